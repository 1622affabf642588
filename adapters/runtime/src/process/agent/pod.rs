//! The state of one pod in the agent.

use super::Inner;
use super::connection::ShimConnection;
use crate::layout;
use crate::process::cgroup;
use crate::process::config::UsageSource;
use crate::process::record::{self, ContainerState, ProcessId, SandboxFile};
use crate::process::shim_version::Feature;
use crate::process::usage;
use crate::process::wire::{HANDSHAKE_VERSION, Reply, Request, millis};
use parking_lot::Mutex;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};
use steersman_domain::Uid;
use steersman_domain::ports::{ContainerReading, ExitRecord, ResizeSpec, RuntimeError, RuntimeEvent, SandboxRecord};
use tokio::sync::Notify;

/// One pod.
pub(super) struct Pod {
    pub(super) sandbox: SandboxFile,
    pub(super) dir: PathBuf,
    containers: Mutex<Vec<ContainerState>>,
    /// The shim as it was last read from the disk.
    last_shim: Mutex<Option<ProcessId>>,
    /// The connection to the shim. Locked while connecting, so that there is only one.
    connection: tokio::sync::Mutex<Option<Arc<ShimConnection>>>,
    /// Locked while the shim starts or ends and while the directory is cleared. File operations
    /// continue after their caller was dropped, so they hold the lock themselves.
    pub(super) starting: Arc<tokio::sync::Mutex<()>>,
    /// The pod is being removed or replaced, so the end of its shim is expected.
    pub(super) removing: AtomicBool,
    /// The address was released. Nothing can start in this pod any more.
    pub(super) released: AtomicBool,
    /// Locked while a volume is written and while the directory is removed.
    pub(super) volumes: Mutex<()>,
    /// Exclusive while a volume is updated, and shared while a container mounts a `subPath`. An update removes the former
    /// files, and the kernel mounts no file that was removed after it was opened.
    pub(super) file_updates: Arc<tokio::sync::RwLock<()>>,
    /// Locked while a thread looks into the pod.
    pub(super) inspecting: Arc<tokio::sync::Mutex<()>>,
    /// Notified when a process of the pod is about to listen.
    pub(super) listening: Notify,
    /// The time until which the pod may run without a renewal, and its grace period, which is the
    /// last part of that.
    pub(super) lease: Mutex<Option<(Instant, Duration)>>,
    /// The checks of `shim_watch` since the shim's last response to one.
    pub(super) open_checks: AtomicU32,
}

impl Pod {
    pub(super) fn new(sandbox: SandboxFile, dir: PathBuf) -> Self {
        let containers = record::load_containers(&dir);
        let released = AtomicBool::new(sandbox.released);
        Pod {
            sandbox,
            released,
            dir,
            containers: Mutex::new(containers),
            last_shim: Mutex::default(),
            connection: tokio::sync::Mutex::default(),
            starting: Arc::default(),
            removing: AtomicBool::new(false),
            volumes: Mutex::default(),
            file_updates: Arc::default(),
            inspecting: Arc::default(),
            listening: Notify::new(),
            lease: Mutex::default(),
            open_checks: AtomicU32::new(0),
        }
    }

    /// Returns the pod that takes the place of this one, with a new shim.
    pub(super) fn successor(&self, sandbox: SandboxFile) -> Self {
        let lease = Mutex::new(*self.lease.lock());
        Pod { starting: self.starting.clone(), lease, ..Pod::new(sandbox, self.dir.clone()) }
    }

    pub(super) fn check_not_released(&self) -> Result<(), RuntimeError> {
        match self.released.load(Ordering::Acquire) {
            true => Err(RuntimeError::Refused(format!(
                "pod {} has terminated: no more processes can be started in it",
                self.uid()
            ))),
            false => Ok(()),
        }
    }

    /// Returns whether the pod's shim has a feature.
    pub(super) fn supports(&self, feature: Feature<'_>) -> bool {
        self.sandbox.shim_version_with(&self.containers.lock()).supports(feature)
    }

    /// Fails if the pod's shim is too old for a feature.
    pub(super) fn require(&self, feature: Feature<'_>) -> Result<(), RuntimeError> {
        if self.supports(feature) { Ok(()) } else { Err(feature.refusal(&self.sandbox.spec.name)) }
    }

    /// Fails if the pod's shim is too old for a feature that a container needs in order to start.
    ///
    /// If no container is running, the error is `NotFound`, which makes the node agent replace the sandbox. The pod then
    /// gets a current shim without anyone having to recreate it.
    pub(super) fn require_for_start(&self, feature: Feature<'_>) -> Result<(), RuntimeError> {
        if !self.supports(feature) && !self.has_running_containers() {
            return Err(RuntimeError::NotFound(format!("a shim that supports {feature} for pod {}", self.uid())));
        }
        self.require(feature)
    }

    pub(super) fn has_shim(&self) -> bool {
        self.shim().is_some_and(|shim| shim.is_alive())
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connection.try_lock().is_ok_and(|slot| slot.is_some())
    }

    pub(super) fn has_running_containers(&self) -> bool {
        self.containers.lock().iter().any(|container| container.exit.is_none())
    }

    pub(super) fn uid(&self) -> &Uid {
        &self.sandbox.spec.uid
    }

    pub(super) fn to_record(&self) -> SandboxRecord {
        SandboxRecord {
            spec: self.sandbox.spec.clone(),
            ip: self.sandbox.ip,
            released: self.released.load(Ordering::Acquire),
            containers: self.containers.lock().iter().map(ContainerState::to_record).collect(),
        }
    }

    /// Returns the usage of its running containers, as far as it is known.
    pub(super) fn usage(&self, gauge: UsageSource) -> Vec<ContainerReading> {
        let running: Vec<ContainerState> =
            self.containers.lock().iter().filter(|c| c.exit.is_none()).cloned().collect();
        let reading = |container: ContainerState| {
            let group = format!("{}-{}", container.name, container.attempt);
            let (cpu_nanos, memory) =
                usage::measure(&self.sandbox.cgroups, self.uid().as_str(), &group, container.pid, gauge)?;
            let memory_bytes = Some(memory);
            Some(ContainerReading { name: container.name, attempt: container.attempt, cpu_nanos, memory_bytes })
        };
        running.into_iter().filter_map(reading).collect()
    }

    /// Returns the latest attempt of a container.
    pub(super) fn container(&self, name: &str) -> Option<ContainerState> {
        self.containers.lock().iter().find(|c| c.name == name).cloned()
    }

    /// Records the state of a container. A new exit is reported to all subscribers.
    pub(super) fn record_state(&self, inner: &Inner, state: ContainerState) {
        let mut containers = self.containers.lock();
        let ended = state.exit.is_some();
        match containers.iter_mut().find(|c| c.name == state.name) {
            // A response can overtake an event. Older states are ignored.
            Some(known) if known.attempt > state.attempt => return,
            Some(known) if known.attempt == state.attempt && known.exit.is_some() => return,
            Some(known) => *known = state.clone(),
            None => containers.push(state.clone()),
        }
        if ended {
            // Sent under the lock, so that events have the order of the changes.
            inner.publish(&RuntimeEvent::Exited { pod: self.uid().clone(), container: state.to_record() });
        }
    }

    /// Records an exit that is the response to a stop request.
    pub(super) fn record_exit(&self, inner: &Inner, stopped: ContainerState, exit: ExitRecord) {
        self.record_state(inner, ContainerState { exit: Some(exit), ..stopped });
    }

    /// Returns the process of its shim, if one was started. A disk that gives errors must not hide a running shim,
    /// which would then never be stopped.
    pub(super) fn shim(&self) -> Option<ProcessId> {
        let read = record::read_json(&self.dir.join(layout::SHIM));
        let mut last = self.last_shim.lock();
        if let Ok(shim) = read {
            *last = shim;
        }
        last.clone()
    }

    /// Returns the connection to the shim, and connects if necessary. `Unavailable` if the shim is
    /// not running.
    pub(super) async fn connection(self: &Arc<Self>, inner: &Arc<Inner>) -> Result<Arc<ShimConnection>, RuntimeError> {
        let mut slot = self.connection.lock().await;
        if let Some(connection) = slot.as_ref().filter(|connection| connection.is_open()) {
            return Ok(connection.clone());
        }
        let connection = self.connect(inner).await?;
        *slot = Some(connection.clone());
        Ok(connection)
    }

    async fn connect(self: &Arc<Self>, inner: &Arc<Inner>) -> Result<Arc<ShimConnection>, RuntimeError> {
        let unavailable =
            |e: io::Error| RuntimeError::Unavailable(format!("pod {}: its shim is not responding: {e}", self.uid()));
        if !self.has_shim() {
            return Err(RuntimeError::Unavailable(format!("pod {}: its shim is not running", self.uid())));
        }
        let pod = Arc::downgrade(self);
        let runtime = Arc::downgrade(inner);
        let on_event = move |reply| {
            let (Some(pod), Some(inner)) = (pod.upgrade(), runtime.upgrade()) else { return };
            match reply {
                Reply::Exited(state) => pod.record_state(&inner, state),
                Reply::Listening => pod.listening.notify_waiters(),
                _ => {}
            }
        };
        let pod = Arc::downgrade(self);
        let runtime = Arc::downgrade(inner);
        let on_close = move || {
            if let (Some(pod), Some(inner)) = (pod.upgrade(), runtime.upgrade()) {
                spawn_close_handler(pod, inner);
            }
        };
        let connection = ShimConnection::connect(&self.dir, on_event, on_close).await.map_err(unavailable)?;
        let hello = Request::Hello { version: HANDSHAKE_VERSION };
        match connection.request(hello).await? {
            Reply::Failed(failure) => return Err(failure.into()),
            Reply::Hello { containers, .. } => containers.into_iter().for_each(|state| self.record_state(inner, state)),
            other => return Err(unexpected(&other)),
        }
        Ok(connection)
    }

    /// Sends a request to the shim. If the connection breaks, the outcome is unknown and the error
    /// is `Unavailable`.
    pub(super) async fn request(self: &Arc<Self>, inner: &Arc<Inner>, request: Request) -> Result<Reply, RuntimeError> {
        match self.connection(inner).await?.request(request).await? {
            Reply::Failed(failure) => Err(failure.into()),
            reply => Ok(reply),
        }
    }

    /// Changes the limits of a running container, and those of the pod.
    pub(super) async fn resize(self: &Arc<Self>, inner: &Arc<Inner>, spec: &ResizeSpec) -> Result<(), RuntimeError> {
        if self.container(&spec.name).is_some() {
            self.require(Feature::Resize)?;
        }
        let request = Request::Resize { name: spec.name.clone(), limits: spec.limits, pod_limits: spec.pod_limits };
        match self.request(inner, request).await? {
            Reply::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    /// Freezes the running containers for at most `limit`.
    pub(super) async fn pause(self: &Arc<Self>, inner: &Arc<Inner>, limit: Duration) -> Result<(), RuntimeError> {
        if !self.has_running_containers() {
            return Err(RuntimeError::NotFound(format!("a running container of pod {}", self.uid())));
        }
        self.require(Feature::Pause)?;
        match self.request(inner, Request::Pause { limit_ms: millis(limit) }).await? {
            Reply::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    /// Ends a pause. Returns whether it has lasted until now.
    pub(super) async fn resume(self: &Arc<Self>, inner: &Arc<Inner>) -> Result<bool, RuntimeError> {
        if !self.supports(Feature::Pause) || self.containers.lock().is_empty() {
            return Ok(false);
        }
        match self.request(inner, Request::Resume).await? {
            Reply::Resumed { has_lasted } => Ok(has_lasted),
            other => Err(unexpected(&other)),
        }
    }

    /// Handles a connection that the shim has closed, either after its shutdown or because it was
    /// killed.
    pub(super) async fn connection_closed(self: &Arc<Self>, inner: &Arc<Inner>) {
        // A successor must not start meanwhile: it has the same cgroups.
        let _guard = self.starting.lock().await;
        if self.removing.load(Ordering::Acquire) || self.connection(inner).await.is_ok() {
            return;
        }
        self.shim_lost(inner, "its shim was killed");
        let message = format!("pod {}/{}: its shim was killed", self.sandbox.spec.namespace, self.sandbox.spec.name);
        tracing::warn!("{message}");
        inner.publish(&RuntimeEvent::SandboxLost { pod: self.uid().clone(), message });
    }

    /// Handles the loss of a shim: kills the remaining processes of its containers, and writes the
    /// missing exit records.
    pub(super) fn shim_lost(&self, inner: &Inner, reason: &str) {
        let known = self.containers.lock().clone();
        let shim = self.shim();
        for mut state in known.into_iter().filter(|c| c.exit.is_none()) {
            // The shim may have written the record before it ended.
            if let Some(latest) =
                record::load_container(&self.dir, &state.name, state.attempt).filter(|c| c.exit.is_some())
            {
                self.record_state(inner, latest);
                continue;
            }
            kill_session(shim.as_ref(), &state);
            if let Err(error) = record::record_lost(&self.dir, &mut state, reason) {
                tracing::warn!(pod = %self.uid(), container = %state.name, %error, "cannot write an exit record");
            }
            self.record_state(inner, state);
        }
        cgroup::remove_groups(&self.sandbox.cgroups, self.uid().as_str());
    }

    /// Sends the pod's run limit to the shim, if it has one.
    pub(super) async fn renew_lease(self: &Arc<Self>, inner: &Arc<Inner>) -> Result<(), RuntimeError> {
        let Some((until, grace)) = *self.lease.lock() else { return Ok(()) };
        let within_ms = millis(until.saturating_duration_since(Instant::now()));
        match self.request(inner, Request::RenewLease { within_ms, grace_ms: millis(grace) }).await? {
            Reply::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn disconnect(&self) {
        self.connection.lock().await.take();
    }
}

/// Handles a closed connection. A separate function, because its future contains the one that
/// connects.
fn spawn_close_handler(pod: Arc<Pod>, inner: Arc<Inner>) {
    tokio::spawn(async move { pod.connection_closed(&inner).await });
}

/// Returns the error for a response of the wrong type, which means that agent and shim are
/// incompatible.
pub(super) fn unexpected(reply: &Reply) -> RuntimeError {
    let shown = format!("{reply:?}");
    RuntimeError::Unavailable(format!("unexpected response from the shim: {shown:.60}"))
}

/// Kills the processes that a container without a shim has left in its session; its cgroup, if any,
/// covers the rest. Process IDs are reused, so this does nothing after a reboot or if another
/// process leads the session.
fn kill_session(shim: Option<&ProcessId>, container: &ContainerState) {
    if !shim.is_some_and(ProcessId::is_of_this_boot) {
        return;
    }
    if record::ProcessStat::read(container.pid).is_ok_and(|leader| leader.start_time != container.start_time) {
        return;
    }
    for entry in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|n| n.parse::<u32>().ok()) else { continue };
        let ours = record::ProcessStat::read(pid)
            .is_ok_and(|stat| stat.session == container.pid && stat.start_time >= container.start_time);
        if let Some(pid) = rustix::process::Pid::from_raw(pid.cast_signed()).filter(|_| ours) {
            let _gone = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
        }
    }
}
