//! The implementation of the runtime port for functions.

use super::super::state::{Sandbox, State};
use super::super::volumes::{self, Volumes};
use super::{TaskRuntime, sockets, unknown_container, unknown_pod};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{
    ContainerReading, ContainerRecord, ContainerSpec, ExecOutput, ExitRecord, HealthAction, HealthCheck, HealthMonitor,
    LogQuery, LogStream, MetricsSource, PodReading, PodStream, ResizeSpec, Runtime, RuntimeError, RuntimeEvent,
    RuntimeEvents, SandboxRecord, SandboxSpec, StreamRequest, StreamTarget, Unhealthy, VolumeContent,
};
use steersman_domain::{Condition, Uid};
use tokio::sync::mpsc;

/// Command of an exec probe that checks a function by a round trip through its mailbox.
pub const MAILBOX_PROBE: &str = "mailbox";

#[async_trait::async_trait]
impl HealthMonitor for TaskRuntime {
    async fn check(&self, check: &HealthCheck) -> Result<(), Unhealthy> {
        match &check.action {
            HealthAction::Exec(command) if command[..] == [MAILBOX_PROBE] => self.round_trip(check).await,
            HealthAction::Exec(_) => Err(Unhealthy(format!(
                "{} is a function and cannot run commands: use exec with the command [\"{MAILBOX_PROBE}\"] to check \
                 that the function's mailbox responds",
                check.container
            ))),
            _ if !self.0.config.live => Err(Unhealthy("sockets are not available in virtual time".to_owned())),
            _ => sockets::probe(check).await,
        }
    }
}

/// Functions share the memory of the host program, so only their CPU time is reported.
#[async_trait::async_trait]
impl MetricsSource for TaskRuntime {
    async fn usage(&self) -> Vec<PodReading> {
        let state = self.0.state.lock();
        let pods = state.sandboxes.iter().map(|(uid, sandbox)| {
            let running = sandbox.containers.iter().filter(|c| c.record.exit.is_none());
            let containers = running.map(|c| ContainerReading {
                name: c.record.name.clone(),
                attempt: c.record.attempt,
                cpu_nanos: c.activity.busy(),
                memory_bytes: None,
            });
            PodReading { pod: uid.clone(), containers: containers.collect() }
        });
        pods.filter(|pod| !pod.containers.is_empty()).collect()
    }
}

impl TaskRuntime {
    /// Kills a pod's functions and frees its address. Its volumes stay.
    fn release(&self, pod: &Uid) {
        self.kill_all(pod, "killed: its pod has ended");
        let mut state = self.0.state.lock();
        let State { sandboxes, used_addresses, .. } = &mut *state;
        if let Some(sandbox) = sandboxes.get_mut(pod).filter(|s| !s.released) {
            sandbox.released = true;
            sandbox.slot.remove_sandbox();
            used_addresses.remove(&(u32::from(sandbox.ip) - u32::from(self.0.config.addresses.first)));
            let lease = sandbox.lease.take();
            drop(state);
            drop(lease);
        }
    }
}

#[async_trait::async_trait]
impl Runtime for TaskRuntime {
    fn handler(&self) -> &'static str {
        "task"
    }

    async fn conditions(&self) -> Vec<Condition> {
        Vec::new()
    }

    async fn run_sandbox(&self, spec: &SandboxSpec) -> Result<Ipv4Addr, RuntimeError> {
        let mut state = self.0.state.lock();
        if let Some(sandbox) = state.sandboxes.get(&spec.uid) {
            return Ok(sandbox.ip);
        }
        let addresses = self.0.config.addresses;
        let Some(ip) = state.allocate_address(addresses) else {
            let reason = format!("all {} function addresses on this node are in use", addresses.count);
            return Err(RuntimeError::Unavailable(reason));
        };
        let slot = self.0.config.switchboard.slot(&spec.namespace, &spec.name);
        slot.add_sandbox();
        let sandbox = Sandbox {
            spec: spec.clone(),
            ip,
            slot,
            volumes: Volumes::default(),
            containers: Vec::new(),
            released: false,
            lease: None,
        };
        state.sandboxes.insert(spec.uid.clone(), sandbox);
        Ok(ip)
    }

    async fn sandboxes(&self) -> Result<Vec<SandboxRecord>, RuntimeError> {
        let record = |s: &Sandbox| SandboxRecord {
            spec: s.spec.clone(),
            ip: s.ip,
            released: s.released,
            containers: s.containers.iter().map(|c| c.record.clone()).collect(),
        };
        Ok(self.0.state.lock().sandboxes.values().map(record).collect())
    }

    async fn prepare_volume(&self, pod: &Uid, name: &str, content: &VolumeContent) -> Result<(), RuntimeError> {
        let known = self.0.state.lock().sandboxes.get(pod).map(|s| (s.volumes.clone(), s.spec.fs_group));
        let (volumes, group) = known.ok_or_else(|| unknown_pod(pod))?;
        if group.is_some() {
            let reason = format!("volume {name}: functions always run as the host program's user: remove fsGroup");
            return Err(RuntimeError::Refused(reason));
        }
        let scratch = self.0.config.scratch.as_ref().map(|scratch| scratch.join(pod.0.as_str()));
        volumes.put(name, content, scratch, self.0.config.live)
    }

    async fn start_container(&self, spec: &ContainerSpec) -> Result<ContainerRecord, RuntimeError> {
        let prepared = self.prepare(spec)?;
        self.start(spec, prepared)
    }

    /// Functions have no limits to change.
    async fn resize_container(&self, _: &ResizeSpec) -> Result<(), RuntimeError> {
        Ok(())
    }

    async fn stop_container(&self, pod: &Uid, name: &str, grace: Duration) -> Result<ExitRecord, RuntimeError> {
        let (attempt, mut ended, slot) = {
            let mut state = self.0.state.lock();
            let sandbox = state.sandboxes.get_mut(pod).ok_or_else(|| unknown_pod(pod))?;
            let slot = sandbox.slot.clone();
            let container = sandbox.find(name).ok_or_else(|| unknown_container(pod, name))?;
            if let Some(exit) = &container.record.exit {
                return Ok(exit.clone());
            }
            container.stop.send_replace(true);
            (container.record.attempt, container.ended.subscribe(), slot)
        };
        // The mailbox rejects new messages. Those in it can still be answered.
        slot.close(&(pod.clone(), attempt));
        if !grace.is_zero() {
            tokio::select! {
                biased;
                _ = ended.wait_for(|ended| *ended) => {}
                () = self.0.config.clock.sleep(grace) => {}
            }
        }
        if self.exit_of(pod, name).is_none() {
            self.kill(pod, name, attempt, String::new());
        }
        self.exit_of(pod, name).ok_or_else(|| unknown_container(pod, name))
    }

    async fn run_on(&self, pod: &Uid, within: Duration, grace: Duration) -> Result<(), RuntimeError> {
        // Finished pods are kept for a while, and need no timer.
        if self.0.state.lock().sandboxes.get(pod).is_some_and(|sandbox| sandbox.released) {
            return Ok(());
        }
        let inner = Arc::downgrade(&self.0);
        let uid = pod.clone();
        let clock = self.0.config.clock.clone();
        let task = async move {
            clock.sleep(within.saturating_sub(grace)).await;
            let Some(this) = inner.upgrade().map(TaskRuntime::from_inner) else { return };
            this.signal_stop(&uid);
            drop(this);
            clock.sleep(grace.min(within)).await;
            if let Some(this) = inner.upgrade().map(TaskRuntime::from_inner) {
                this.kill_all(&uid, "killed: the node was disconnected, and the pod may be running elsewhere");
            }
        };
        let lease = self.0.config.spawner.spawn("function-lease", Box::pin(task));
        let old = self.0.state.lock().sandboxes.get_mut(pod).ok_or_else(|| unknown_pod(pod))?.lease.replace(lease);
        drop(old);
        Ok(())
    }

    async fn exec(&self, _: &Uid, name: &str, _: &[String], _: Duration) -> Result<ExecOutput, RuntimeError> {
        Err(RuntimeError::Refused(format!(
            "{name} is a function and cannot run other programs: send it a message instead"
        )))
    }

    async fn open_stream(&self, request: &StreamRequest) -> Result<PodStream, RuntimeError> {
        let port = match &request.target {
            StreamTarget::Port(port) if self.0.config.live => *port,
            StreamTarget::Port(_) => return Err(RuntimeError::Refused("simulated pods have no ports".to_owned())),
            StreamTarget::Exec { .. } | StreamTarget::Attach { .. } | StreamTarget::Action { .. } => {
                let container = request.target.container().cloned().unwrap_or_default();
                return Err(RuntimeError::Refused(format!(
                    "{container} is a function, which supports neither exec nor attach: send it a message instead"
                )));
            }
        };
        let ip = self.0.state.lock().sandboxes.get(&request.pod).filter(|s| !s.released).map(|s| s.ip);
        let ip = ip.ok_or_else(|| unknown_pod(&request.pod))?;
        sockets::connect(ip, port).await
    }

    async fn ports_open(&self, pod: &Uid, ports: &[u16]) -> Result<(), RuntimeError> {
        const POLL_INTERVAL: Duration = Duration::from_millis(20);
        let ip = self.0.state.lock().sandboxes.get(pod).map(|s| s.ip).ok_or_else(|| unknown_pod(pod))?;
        for port in ports.iter().filter(|_| self.0.config.live) {
            while tokio::net::TcpStream::connect((ip, *port)).await.is_err() {
                self.0.config.clock.sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    async fn logs(&self, query: LogQuery) -> Result<Box<dyn LogStream>, RuntimeError> {
        let mut state = self.0.state.lock();
        let sandbox = state.sandboxes.get_mut(&query.pod).ok_or_else(|| unknown_pod(&query.pod))?;
        let container =
            sandbox.find(&query.container).ok_or_else(|| unknown_container(&query.pod, &query.container))?;
        let log = match query.attempt {
            None => container.logs.last(),
            Some(attempt) => container.logs.iter().find(|(of, _)| *of == attempt),
        };
        let gone = || RuntimeError::NotFound(format!("the log for the requested attempt of {}", query.container));
        log.map(|(_, log)| log.read(&query)).ok_or_else(gone)
    }

    async fn release_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.release(pod);
        self.discard_kept_files(pod).await
    }

    async fn remove_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.suspend_sandbox(pod).await?;
        self.discard_kept_files(pod).await
    }

    async fn suspend_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.release(pod);
        let removed = self.0.state.lock().sandboxes.remove(pod);
        // Dropped outside the lock.
        drop(removed);
        Ok(())
    }

    async fn pods_with_kept_files(&self) -> Vec<Uid> {
        volumes::owners(self.0.config.scratch.as_deref())
    }

    async fn discard_kept_files(&self, pod: &Uid) -> Result<(), RuntimeError> {
        volumes::clear(self.0.config.scratch.as_deref(), pod);
        Ok(())
    }

    async fn events(&self) -> Box<dyn RuntimeEvents> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.0.state.lock().subscribers.push(sender);
        Box::new(TaskEvents(receiver))
    }
}

struct TaskEvents(mpsc::UnboundedReceiver<RuntimeEvent>);

#[async_trait::async_trait]
impl RuntimeEvents for TaskEvents {
    async fn next(&mut self) -> Option<RuntimeEvent> {
        self.0.recv().await
    }
}
