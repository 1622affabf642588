//! The lifecycle of pods: adopting, creating and removing them.

use super::Inner;
use super::kept_files::{self, Files};
use super::lookup;
use super::pod::Pod;
use super::volumes;
use crate::layout;
use crate::process::cgroup;
use crate::process::claim;
use crate::process::node_logs::PodLogs;
use crate::process::record::{self, Isolation, SandboxFile};
use crate::process::shim_version::ShimVersion;
use crate::process::wire::Request;
use std::fs;
use std::io::{self, Write as _};
use std::net::Ipv4Addr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_domain::compose::KEEP_CONTAINERS;
use steersman_domain::ports::{RuntimeError, SandboxSpec};
use steersman_domain::{Backoff, Uid};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

/// Time that a shim and its cgroups have to end before a removal fails with a retryable error.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(10);

impl Inner {
    /// Adopts every pod in the data directory.
    pub(super) async fn adopt_all(self: &Arc<Self>) -> io::Result<()> {
        for entry in fs::read_dir(&self.pods_dir)? {
            let dir = entry?.path();
            let sandbox: SandboxFile = match record::read_json(&dir.join(layout::SANDBOX)) {
                Ok(Some(sandbox)) => sandbox,
                // A crash while a pod is created or removed leaves a directory without a record.
                Ok(None) => {
                    volumes::unmount_all(&dir);
                    if let Err(error) = self.remove_tree(&dir) {
                        tracing::warn!(dir = %dir.display(), %error, "cannot remove the files of a deleted pod");
                    }
                    continue;
                }
                Err(error) => {
                    tracing::warn!(dir = %dir.display(), %error, "unreadable pod record; its directory is left \
                        unchanged");
                    continue;
                }
            };
            let released = sandbox.released;
            if !released {
                self.addresses.lock().reserve(sandbox.ip);
            }
            let pod = Arc::new(Pod::new(sandbox, dir));
            self.pods.lock().insert(pod.uid().clone(), pod.clone());
            if !released {
                self.adopt(&pod).await;
            }
        }
        Ok(())
    }

    async fn adopt(self: &Arc<Self>, pod: &Arc<Pod>) {
        pod.continue_stopped_shim();
        match pod.unless_silent(pod.connection(self)).await {
            Ok(_) => {}
            Err(error) if pod.has_shim() => {
                tracing::warn!(pod = %pod.uid(), %error, "a shim is running but is not responding yet");
            }
            Err(_) => {
                pod.shim_lost(self, "its shim exited while no agent was running (for example, because of a reboot)")
            }
        }
    }

    /// Creates a pod, or returns the address of the existing one. A pod without a shim starts anew,
    /// and keeps only its volumes, its logs and, if possible, its address.
    pub(super) async fn run_sandbox(self: &Arc<Self>, spec: &SandboxSpec) -> Result<Ipv4Addr, RuntimeError> {
        let dir = self.pod_dir(&spec.uid)?;
        let isolation = match &self.images {
            Some(images) => Some(self.isolation(images, &spec.options).await?),
            None => None,
        };
        let registered = self.register(spec, isolation.clone(), dir)?;
        let Some((pod, guard)) = self.lock_pod(registered.uid()).await else {
            return Err(RuntimeError::Unavailable(format!("pod {} was removed", spec.uid)));
        };
        pod.check_not_released()?;
        if pod.has_shim() {
            return pod.connection(self).await.map(|_| pod.sandbox.ip);
        }
        self.stop_pod(&pod, "its shim was lost").await?;
        let old_ip = pod.sandbox.ip;
        let ip = self.address(spec, isolation.as_ref(), Some(old_ip))?;
        let sandbox = self.sandbox_file(spec, ip, isolation);
        let inner = self.clone();
        // Waits for the disk without a lock that other pods need.
        let written = tokio::task::spawn_blocking(move || {
            inner.store_last_address();
            let renewed = inner.renew(&pod, sandbox);
            if ip != old_ip {
                inner.addresses.lock().free(if renewed.is_ok() { old_ip } else { ip });
            }
            renewed.map(|pod| (pod, guard))
        });
        let (pod, _guard) = written.await.map_err(|error| RuntimeError::Unavailable(error.to_string()))??;
        self.start_shim(&pod).await?;
        Ok(ip)
    }

    /// Returns a pod with its `starting` lock, unless it is unknown or was removed during the wait.
    pub(super) async fn lock_pod(&self, uid: &Uid) -> Option<(Arc<Pod>, OwnedMutexGuard<()>)> {
        let lock = self.pod(uid).ok()?.starting.clone();
        let guard = lock.clone().lock_owned().await;
        let pod = self.pod(uid).ok().filter(|pod| Arc::ptr_eq(&pod.starting, &lock))?;
        Some((pod, guard))
    }

    /// Writes the files of a pod as they are due now, and replaces the pod in the table. Those of an
    /// earlier boot may be empty or name cgroups that no longer exist.
    fn renew(&self, old: &Pod, sandbox: SandboxFile) -> Result<Arc<Pod>, RuntimeError> {
        let is_new = !old.dir.exists();
        let unavailable = |error| RuntimeError::Unavailable(format!("pod directory {}: {error}", old.dir.display()));
        if let Err(error) = self.forget_containers(&old.dir).and_then(|()| write_pod(&old.dir, &sandbox)) {
            if is_new {
                let _ignored = fs::remove_dir_all(&old.dir);
                self.pods.lock().remove(old.uid());
                self.addresses.lock().free(old.sandbox.ip);
            }
            return Err(unavailable(error));
        }
        self.bring_back(&old.dir).map_err(unavailable)?;
        let pod = Arc::new(old.successor(sandbox));
        self.pods.lock().insert(pod.uid().clone(), pod.clone());
        Ok(pod)
    }

    /// Removes the records of all containers, and their changes to their images. The logs stay.
    fn forget_containers(&self, dir: &Path) -> io::Result<()> {
        let subdirectories = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
        for attempt in subdirectories(&dir.join(layout::CONTAINERS)).flat_map(|name| subdirectories(&name)) {
            remove_file(&attempt.join(layout::CONTAINER))?;
            let _goes_with_the_attempt = self.remove_tree(&attempt.join(layout::ROOT));
        }
        Ok(())
    }

    fn sandbox_file(&self, spec: &SandboxSpec, ip: Ipv4Addr, isolation: Option<Isolation>) -> SandboxFile {
        SandboxFile {
            spec: spec.clone(),
            ip,
            cgroups: self.detected.cgroups.clone(),
            log_max_bytes: self.config.log_max_bytes,
            log_max_files: self.config.log_max_files,
            released: false,
            isolation,
            shim_version: ShimVersion::CURRENT,
        }
    }

    /// Adds a pod to the table, unless it is there.
    fn register(
        &self,
        spec: &SandboxSpec,
        isolation: Option<Isolation>,
        dir: PathBuf,
    ) -> Result<Arc<Pod>, RuntimeError> {
        let mut pods = self.pods.lock();
        if let Some(pod) = pods.get(&spec.uid) {
            return Ok(pod.clone());
        }
        let ip = self.address(spec, isolation.as_ref(), None)?;
        let pod = Arc::new(Pod::new(self.sandbox_file(spec, ip, isolation), dir));
        pods.insert(spec.uid.clone(), pod.clone());
        Ok(pod)
    }

    /// Returns the address of a pod. It keeps the one from `before`, unless its node has another
    /// range now or another cluster has taken the address meanwhile.
    fn address(
        &self,
        spec: &SandboxSpec,
        isolation: Option<&Isolation>,
        before: Option<Ipv4Addr>,
    ) -> Result<Ipv4Addr, RuntimeError> {
        let options = isolation.is_some().then_some(&spec.options);
        let subnet = options.and_then(|options| options.pod_range).unwrap_or(self.config.pod_subnet);
        let is_usable = |ip: Ipv4Addr| ip.octets()[..3] == subnet.octets()[..3] && !claim::is_claimed(ip);
        let kept = || before.filter(|ip| is_usable(*ip));
        let inherited = || self.addresses.lock().inherit(&heir(spec)?, is_usable);
        let known = options.and_then(|options| options.host_network).or_else(kept).or_else(inherited);
        known.map_or_else(|| self.allocate(subnet), Ok)
    }

    fn free_address(&self, pod: &Pod) {
        match heir(&pod.sandbox.spec) {
            Some(name) => self.addresses.lock().leave_to(name, pod.sandbox.ip),
            None => self.addresses.lock().free(pod.sandbox.ip),
        }
    }

    fn allocate(&self, subnet: Ipv4Addr) -> Result<Ipv4Addr, RuntimeError> {
        // Pods of a crashed cluster may still use addresses in this range.
        self.addresses.lock().allocate(subnet, claim::is_claimed).ok_or_else(|| {
            RuntimeError::Unavailable(format!(
                "all 254 pod addresses of {subnet}/24 are in use: remove pods or add a node"
            ))
        })
    }

    /// Stores the last assigned address. That only affects the order of addresses, so a failure is harmless. Blocks.
    fn store_last_address(&self) {
        let last = format!("{:03}", self.addresses.lock().last());
        // The file is overwritten in place: ext4 writes a truncated file to the disk when it is closed.
        let path = self.config.data_dir.join("next-address");
        let file = fs::File::options().write(true).create(true).truncate(false).open(path);
        if let Err(error) = file.and_then(|mut file| file.write_all(last.as_bytes())) {
            tracing::warn!(%error, "cannot store the last pod address");
        }
    }

    /// Starts the shim of a pod, and connects to it.
    async fn start_shim(self: &Arc<Self>, pod: &Arc<Pod>) -> Result<(), RuntimeError> {
        let started = match pod.sandbox.isolation {
            Some(_) => self.fork_shim(pod.uid()).await,
            None => self.spawn_shim(&pod.dir).await,
        };
        let program = self.config.shim[0].to_string_lossy();
        started.map_err(|error| RuntimeError::Unavailable(format!("cannot start the shim {program}: {error}")))?;
        pod.connection(self).await?;
        pod.renew_lease(self).await
    }

    /// Starts a shim as a program, and waits until its socket is ready.
    async fn spawn_shim(&self, dir: &Path) -> io::Result<()> {
        let output = self.shim_command().map_err(io::Error::other)?.arg("run").arg(dir).output().await?;
        match output.status.success() {
            true => Ok(()),
            false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim())),
        }
    }

    /// Ends and removes a pod. Idempotent: retry after any failure.
    pub(super) async fn remove_sandbox(self: &Arc<Self>, uid: &Uid, files: Files) -> Result<(), RuntimeError> {
        let Some((pod, guard)) = self.lock_pod(uid).await else { return Ok(()) };
        self.stop_pod(&pod, "the pod was removed").await?;
        let pod_ = pod.clone();
        let inner = self.clone();
        let removed = tokio::task::spawn_blocking(move || {
            let _guard = guard;
            let _volumes = pod_.volumes.lock();
            let dir = &pod_.dir;
            volumes::remove_links(dir);
            volumes::unmount_all(dir);
            if files == Files::Keep {
                kept_files::set_aside(dir)?;
            }
            if let Some(logs) = &inner.node.logs {
                logs.keep_pod(dir);
            }
            PodLogs::new(dir, &pod_.sandbox.spec).remove();
            // The record is deleted first. Directories without one are cleaned up at the next
            // start.
            remove_file(&dir.join(layout::SANDBOX))?;
            inner.remove_tree(dir)
        });
        let removed = removed.await.map_err(|e| RuntimeError::Unavailable(e.to_string()))?;
        removed.map_err(|e| RuntimeError::Unavailable(format!("pod directory {}: {e}", pod.dir.display())))?;
        self.pods.lock().remove(uid);
        if !pod.released.load(Ordering::Acquire) {
            self.free_address(&pod);
        }
        Ok(())
    }

    /// Ends what is left of a lost pod, so that [`run_sandbox`](Self::run_sandbox) starts it anew.
    pub(super) async fn reset_sandbox(self: &Arc<Self>, uid: &Uid) -> Result<(), RuntimeError> {
        let Some((pod, _guard)) = self.lock_pod(uid).await else { return Ok(()) };
        self.stop_pod(&pod, "its shim was lost").await
    }

    /// Ends the shim of a pod and all of its processes; the directories stay. Idempotent: retry
    /// after any failure.
    async fn stop_pod(self: &Arc<Self>, pod: &Arc<Pod>, reason: &str) -> Result<(), RuntimeError> {
        let uid = pod.uid();
        pod.removing.store(true, Ordering::Release);
        let deadline = Instant::now() + REMOVE_TIMEOUT;
        let timed_out = |subject: &str| RuntimeError::Unavailable(format!("pod {uid}: {subject} is still running"));
        if let Some(shim) = pod.shim().filter(|shim| shim.is_alive()) {
            match tokio::time::timeout_at(deadline, pod.request(self, Request::Shutdown)).await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) => tracing::debug!(pod = %uid, %error, "a shim did not respond to the shutdown request"),
                Err(_) => return Err(timed_out("one of its processes")),
            }
            wait_until(deadline, || !shim.is_alive()).await.map_err(|()| timed_out("its shim"))?;
        }
        pod.disconnect().await;
        pod.shim_lost(self, reason);
        let groups = || cgroup::remove_groups(&pod.sandbox.cgroups, uid.as_str());
        wait_until(deadline, groups).await.map_err(|()| timed_out("one of its cgroups"))
    }

    /// Releases the address and other resources of a pod that has ended; its records and logs stay.
    /// Idempotent: retry after any failure.
    pub(super) async fn release_sandbox(self: &Arc<Self>, uid: &Uid) -> Result<(), RuntimeError> {
        let Some((pod, guard)) = self.lock_pod(uid).await else { return Ok(()) };
        if pod.released.load(Ordering::Acquire) {
            return Ok(());
        }
        self.stop_pod(&pod, "the pod has terminated").await?;
        let pod_ = pod.clone();
        let sandbox = SandboxFile { released: true, ..pod.sandbox.clone() };
        let inner = self.clone();
        let released = tokio::task::spawn_blocking(move || {
            let _guard = guard;
            let _volumes = pod_.volumes.lock();
            let dir = &pod_.dir;
            volumes::remove_links(dir);
            volumes::unmount_all(dir);
            for part in [layout::VOLUMES, layout::WORK] {
                inner.remove_tree(&dir.join(part))?;
            }
            // Must be durable before another pod can get the address.
            record::write_json(&dir.join(layout::SANDBOX), &sandbox, true)
        });
        let released = released.await.map_err(|e| RuntimeError::Unavailable(e.to_string()))?;
        released.map_err(|e| RuntimeError::Unavailable(format!("pod directory {}: {e}", pod.dir.display())))?;
        pod.released.store(true, Ordering::Release);
        self.free_address(&pod);
        Ok(())
    }
}

/// Polls until a condition holds. The last steps of a process's exit and the removal of a cgroup
/// have no event, and take about a millisecond.
async fn wait_until(deadline: Instant, mut condition: impl FnMut() -> bool) -> Result<(), ()> {
    let mut delay = Backoff::POLL.first;
    while !condition() {
        if Instant::now() >= deadline {
            return Err(());
        }
        tokio::time::sleep(delay).await;
        delay = Backoff::POLL.after(delay);
    }
    Ok(())
}

/// Removes a file. Succeeds if it is missing.
fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn write_pod(dir: &Path, sandbox: &SandboxFile) -> io::Result<()> {
    let mut private = fs::DirBuilder::new();
    private.recursive(true).mode(0o700);
    for part in ["", layout::CONTAINERS, layout::VOLUMES, layout::WORK, layout::MNT] {
        private.create(dir.join(part))?;
    }
    lookup::write(dir, sandbox)?;
    record::write_json(&dir.join(layout::SANDBOX), sandbox, true)
}

/// Returns the name under which a pod passes on its address. Docker gives a new container that of the one which it
/// replaces, and programs that resolve a name only once rely on that.
fn heir(spec: &SandboxSpec) -> Option<String> {
    let is_docker_like = spec.annotations.get(KEEP_CONTAINERS).is_some_and(|value| value == "true");
    is_docker_like.then(|| format!("{}/{}", spec.namespace, spec.name))
}
