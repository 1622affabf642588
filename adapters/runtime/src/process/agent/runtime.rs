//! The implementation of the runtime port.

use super::kept_files::Files;
use super::pod::unexpected;
use super::{
    ProcessRuntime, block_volumes, devices, image_launch, inspection, launch, logs, network, nfs, restrictions,
    streams, volumes,
};
use crate::layout;
use crate::process::disk_check::CheckedDirectory;
use crate::process::wire::{Reply, Request, millis};
use crate::process::{cgroup, disk_usage, headroom, usage};
use async_trait::async_trait;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman_domain::inspection::{Inspection, Query};
use steersman_domain::pod_logs::RunId;
use steersman_domain::ports::{
    ContainerRecord, ContainerSpec, DiskCheck, DiskUsage, ExecOutput, ExitRecord, Headroom, HealthAction, HealthCheck,
    HealthMonitor, ImageStore, LogQuery, LogStream, MachineReading, MetricsSource, PodReading, PodStream, ResizeSpec,
    Runtime, RuntimeError, RuntimeEvent, RuntimeEvents, SandboxRecord, SandboxSpec, Statistics, StreamRequest,
    StreamTarget, Unhealthy, VolumeContent,
};
use steersman_domain::{Condition, Map, NfsVolumeSource, Str, Uid};
use steersman_network::health;
use tokio::sync::mpsc;

#[async_trait]
impl HealthMonitor for ProcessRuntime {
    async fn check(&self, check: &HealthCheck) -> Result<(), Unhealthy> {
        let HealthAction::Exec(command) = &check.action else {
            // A probe may still be due after its pod has been removed.
            let pod = self.inner.pod(&check.pod);
            if pod.is_ok_and(|pod| !pod.sandbox.is_confined()) {
                return health::run_probe(check).await;
            }
            return health::run_confined_probe(check).await;
        };
        match self.exec(&check.pod, &check.container, command, check.timeout).await {
            Ok(result) => health::exec_result(result.exit_code, &result.output),
            Err(error) => Err(Unhealthy(error.to_string())),
        }
    }
}

#[async_trait]
impl MetricsSource for ProcessRuntime {
    async fn usage(&self) -> Vec<PodReading> {
        let pods: Vec<_> = self.inner.pods.lock().values().cloned().collect();
        let gauge = self.inner.config.usage_source;
        let measured = tokio::task::spawn_blocking(move || {
            let readings = pods.iter().map(|pod| PodReading { pod: pod.uid().clone(), containers: pod.usage(gauge) });
            readings.filter(|reading| !reading.containers.is_empty()).collect()
        });
        measured.await.unwrap_or_default()
    }

    async fn machine(&self) -> Option<MachineReading> {
        if !self.inner.config.whole_machine {
            return None;
        }
        tokio::task::spawn_blocking(usage::machine).await.ok()?
    }

    async fn statistics(&self, pod: &Uid, container: &str) -> Statistics {
        let Ok(pod) = self.inner.pod(pod) else { return Statistics::new() };
        let Some(container) = pod.container(container).filter(|c| c.exit.is_none()) else { return Statistics::new() };
        tokio::task::spawn_blocking(move || usage::statistics(&pod.sandbox, &container)).await.unwrap_or_default()
    }
}

#[async_trait]
impl Runtime for ProcessRuntime {
    fn accepts_credentials(&self) -> bool {
        true
    }

    fn accepts_binary_variables(&self) -> bool {
        true
    }

    fn accepts_image_volumes(&self) -> bool {
        self.inner.images.is_some()
    }

    fn handler(&self) -> &'static str {
        if self.inner.images.is_some() { "container" } else { "process" }
    }

    fn images(&self) -> Option<Arc<dyn ImageStore>> {
        Some(Arc::new(self.inner.images.clone()?))
    }

    fn disks(&self) -> Vec<Arc<dyn DiskCheck>> {
        let mut disks: Vec<Arc<dyn DiskCheck>> = vec![Arc::new(CheckedDirectory(self.inner.config.data_dir.clone()))];
        // The images may have a disk of their own.
        if let Some(images) = &self.inner.images {
            disks.push(Arc::new(CheckedDirectory(images.directory().to_owned())));
        }
        disks
    }

    async fn is_available(&self) -> bool {
        match &self.inner.images {
            Some(images) => self.inner.container_support(images).await.is_ok(),
            None => true,
        }
    }

    async fn conditions(&self) -> Vec<Condition> {
        let mut conditions = self.inner.conditions().await;
        conditions.extend(self.inner.silent_shims());
        conditions.extend(devices::node_condition(&self.inner).await);
        conditions
    }

    async fn devices(&self) -> Map<i64> {
        devices::inventory(&self.inner).await.amounts
    }

    async fn run_sandbox(&self, spec: &SandboxSpec) -> Result<Ipv4Addr, RuntimeError> {
        self.inner.run_sandbox(spec).await
    }

    async fn sandboxes(&self) -> Result<Vec<SandboxRecord>, RuntimeError> {
        Ok(self.inner.pods.lock().values().map(|pod| pod.to_record()).collect())
    }

    async fn prepare_volume(&self, pod: &Uid, name: &str, content: &VolumeContent) -> Result<(), RuntimeError> {
        let pod = self.inner.pod(pod)?;
        let inner = self.inner.clone();
        let name = name.to_owned();
        let content = content.clone();
        let updating = Arc::clone(&pod.file_updates).write_owned().await;
        let prepared = tokio::task::spawn_blocking(move || {
            let _updating = updating;
            let _guard = pod.volumes.lock();
            volumes::prepare(&inner, &pod, &name, &content)
        });
        prepared.await.map_err(|e| RuntimeError::Unavailable(e.to_string()))?
    }

    async fn mount_nfs(
        &self,
        pod: &Uid,
        name: &str,
        source: &NfsVolumeSource,
        options: &[Str],
    ) -> Result<(), RuntimeError> {
        let pod = self.inner.pod(pod)?;
        if !self.inner.privileges.can_mount() {
            return Err(RuntimeError::Refused("nfs volumes need steer to run as root".to_owned()));
        }
        nfs::mount(pod, name, source, options).await
    }

    async fn start_container(&self, spec: &ContainerSpec) -> Result<ContainerRecord, RuntimeError> {
        // Waits for a shim that is starting or ending.
        let locked = self.inner.lock_pod(&spec.pod).await.map(|(pod, _)| pod);
        let pod = locked.ok_or_else(|| RuntimeError::NotFound(format!("pod {}", spec.pod)))?;
        if let Some(known) = pod.container(&spec.name).filter(|c| c.attempt == spec.attempt) {
            return Ok(known.to_record());
        }
        pod.check_not_released()?;
        if !pod.has_shim() {
            return Err(RuntimeError::NotFound(format!("the shim of pod {}", spec.pod)));
        }
        launch::check(&self.inner, spec)?;
        let mut launch = match &self.inner.images {
            Some(images) => image_launch::prepare(&self.inner, images, &pod, spec).await?,
            None => launch::prepare(&self.inner, &pod, spec, self.inner.rewriting().await.is_ok())?,
        };
        launch::add_binary_variables(&pod, spec, &mut launch)?;
        restrictions::add(&self.inner, &pod, spec, &mut launch)?;
        block_volumes::add(&self.inner, &pod, &spec.volume_devices, &mut launch)?;
        devices::add(&self.inner, &pod, &spec.devices, &spec.env, &mut launch).await?;
        if let Some(logs) = &self.inner.node.logs {
            let directory = pod.dir.clone();
            let next = RunId { uid: spec.pod.clone(), container: spec.name.clone(), attempt: spec.attempt };
            logs.in_thread(move |logs| logs.prepare_start(&directory, &next)).await?;
        }
        inspection::remember(&pod.dir, &launch);
        let has_sub_path = launch.mounts.iter().any(|mount| !mount.sub_path.as_os_str().is_empty());
        let mounting = if has_sub_path { Some(pod.file_updates.read().await) } else { None };
        let reply = pod.request(&self.inner, Request::Start(Box::new(launch))).await;
        drop(mounting);
        match reply? {
            Reply::Started(state) => {
                pod.record_state(&self.inner, state.clone());
                // The container may have ended already, and its exit may be recorded before this
                // response.
                let latest = pod.container(&spec.name).filter(|c| c.attempt == spec.attempt);
                Ok(latest.unwrap_or(state).to_record())
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn headroom(&self) -> Option<Headroom> {
        let inner = self.inner.clone();
        tokio::task::spawn_blocking(move || headroom::measure(&inner.pods_dir)).await.ok()
    }

    async fn disk_usage(&self, pod: &Uid) -> Option<DiskUsage> {
        let pod = self.inner.pod(pod).ok()?;
        let helper = self.inner.images.as_ref().map(|images| images.helper().clone());
        tokio::task::spawn_blocking(move || disk_usage::of_pod(&pod.dir, helper.as_ref())).await.ok()
    }

    async fn task_count(&self, pod: &Uid) -> Option<u64> {
        let groups = cgroup::pod_groups(&self.inner.pod(pod).ok()?.sandbox.cgroups, pod.as_str());
        groups.iter().find_map(|(dir, _)| std::fs::read_to_string(dir.join("pids.current")).ok()?.trim().parse().ok())
    }

    async fn memory_usage(&self, pod: &Uid) -> Option<u64> {
        let pod = self.inner.pod(pod).ok()?;
        tokio::task::spawn_blocking(move || usage::pod_memory(&pod.sandbox.cgroups, pod.uid().as_str())).await.ok()?
    }

    async fn resize_container(&self, spec: &ResizeSpec) -> Result<(), RuntimeError> {
        self.inner.pod(&spec.pod)?.resize(&self.inner, spec).await
    }

    async fn pause_pod(&self, pod: &Uid, limit: Duration) -> Result<(), RuntimeError> {
        self.inner.pod(pod)?.pause(&self.inner, limit).await
    }

    async fn resume_pod(&self, pod: &Uid) -> Result<bool, RuntimeError> {
        self.inner.pod(pod)?.resume(&self.inner).await
    }

    async fn stop_container(&self, pod: &Uid, name: &str, grace: Duration) -> Result<ExitRecord, RuntimeError> {
        let pod = self.inner.pod(pod)?;
        let known = pod.container(name).ok_or_else(|| RuntimeError::NotFound(format!("container {name}")))?;
        if let Some(exit) = known.exit {
            return Ok(exit);
        }
        let request = Request::Stop { name: name.into(), grace_ms: millis(grace) };
        match pod.request(&self.inner, request).await {
            Ok(Reply::Stopped(exit)) => {
                pod.record_exit(&self.inner, known, exit.clone());
                Ok(exit)
            }
            Ok(other) => Err(unexpected(&other)),
            // The shim may have been lost in the meantime. Its containers have exit records then.
            Err(error) => pod.container(name).and_then(|c| c.exit).ok_or(error),
        }
    }

    async fn run_on(&self, pod: &Uid, within: Duration, grace: Duration) -> Result<(), RuntimeError> {
        let pod = self.inner.pod(pod)?;
        *pod.lease.lock() = Some((Instant::now() + within, grace));
        // Without a running shim, the next one gets the limit before it starts anything.
        if pod.has_shim() { pod.unless_silent(pod.renew_lease(&self.inner)).await } else { Ok(()) }
    }

    async fn exec(
        &self,
        pod: &Uid,
        name: &str,
        command: &[String],
        timeout: Duration,
    ) -> Result<ExecOutput, RuntimeError> {
        let pod = self.inner.pod(pod)?;
        if command.first().is_none_or(String::is_empty) {
            return Err(RuntimeError::Refused("the command is empty".to_owned()));
        }
        let request = Request::Exec { name: name.into(), command: command.to_vec(), timeout_ms: millis(timeout) };
        match pod.request(&self.inner, request).await? {
            Reply::Executed { exit_code, output } => Ok(ExecOutput { exit_code, output }),
            other => Err(unexpected(&other)),
        }
    }

    async fn open_stream(&self, request: &StreamRequest) -> Result<PodStream, RuntimeError> {
        let pod = self.inner.pod(&request.pod)?;
        match &request.target {
            StreamTarget::Exec { stdio, .. }
            | StreamTarget::Attach { stdio, .. }
            | StreamTarget::Action { stdio, .. } => streams::open(&pod, &request.target, *stdio).await,
            StreamTarget::Port(port) => network::connect(&self.inner, &pod, *port).await,
        }
    }

    async fn inspect(&self, pod: &Uid, query: Query) -> Option<Inspection> {
        inspection::inspect(&self.inner, self.inner.pod(pod).ok()?, query).await
    }

    async fn ports_open(&self, pod: &Uid, ports: &[u16]) -> Result<(), RuntimeError> {
        network::ports_open(&*self.inner.pod(pod)?, ports).await;
        Ok(())
    }

    async fn logs(&self, query: LogQuery) -> Result<Box<dyn LogStream>, RuntimeError> {
        let pod = self.inner.pod(&query.pod)?;
        Ok(Box::new(logs::open(&pod.dir, &query)?))
    }

    async fn release_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.inner.release_sandbox(pod).await
    }

    async fn remove_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.inner.remove_sandbox(pod, Files::Remove).await
    }

    async fn suspend_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.inner.remove_sandbox(pod, Files::Keep).await
    }

    async fn reset_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.inner.reset_sandbox(pod).await
    }

    async fn pods_with_kept_files(&self) -> Vec<Uid> {
        let inner = self.inner.clone();
        tokio::task::spawn_blocking(move || inner.pods_with_kept_files()).await.unwrap_or_default()
    }

    async fn discard_kept_files(&self, pod: &Uid) -> Result<(), RuntimeError> {
        let dir = layout::kept_dir(&self.inner.pod_dir(pod)?);
        if !dir.exists() {
            return Ok(());
        }
        let inner = self.inner.clone();
        let removed = tokio::task::spawn_blocking(move || inner.remove_tree(&dir)).await;
        removed.map_err(std::io::Error::other).flatten().map_err(|error| RuntimeError::Unavailable(error.to_string()))
    }

    async fn events(&self) -> Box<dyn RuntimeEvents> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.inner.subscribers.lock().push(sender);
        Box::new(Subscription { receiver })
    }
}

/// Receives all events since its creation.
struct Subscription {
    receiver: mpsc::UnboundedReceiver<RuntimeEvent>,
}

#[async_trait]
impl RuntimeEvents for Subscription {
    async fn next(&mut self) -> Option<RuntimeEvent> {
        self.receiver.recv().await
    }
}
