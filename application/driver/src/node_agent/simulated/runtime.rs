//! A simulated runtime without processes: containers exist in memory and follow the clock and a
//! script. For scale tests with many nodes, for the simulator and for what-if analysis. It fulfils
//! the runtime port's contract, except that it does not survive its process.

mod readings;
mod streams;

use super::behavior::{AnnotatedBehavior, SimulatedLife};
use crate::spawner::{SpawnHandle, Spawner};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use steersman_domain::ports::{
    Clock, ContainerRecord, ContainerSpec, ExecOutput, ExitCause, ExitRecord, LogQuery, LogStream, ResizeSpec, Runtime,
    RuntimeError, RuntimeEvent, RuntimeEvents, SandboxRecord, SandboxSpec, VolumeContent,
};
use steersman_domain::{Condition, NfsVolumeSource, Str, Uid};
use streams::{SimulatedEvents, SimulatedLog, log_line};
use tokio::sync::{mpsc, watch};

/// Determines the behavior of an attempt; annotations of the pod override it.
pub type Script = Arc<dyn Fn(&ContainerSpec) -> SimulatedLife + Send + Sync>;

/// The script that gives every container the same behavior.
static DEFAULT_SCRIPT: LazyLock<Script> = LazyLock::new(|| Arc::new(|_| SimulatedLife::default()));

/// Settings of a simulated runtime.
#[derive(Clone)]
pub struct SimulatedConfig {
    /// Handler name for runtime classes.
    pub handler: &'static str,
    /// Delay between a start request and the running program.
    pub start_delay: Duration,
    /// First pod IP; the others follow in order.
    pub first_address: Ipv4Addr,
    /// Behavior of containers.
    pub script: Script,
}

impl Default for SimulatedConfig {
    fn default() -> Self {
        SimulatedConfig {
            handler: "simulated",
            start_delay: Duration::ZERO,
            first_address: Ipv4Addr::new(10, 0, 0, 1),
            script: DEFAULT_SCRIPT.clone(),
        }
    }
}

impl std::fmt::Debug for SimulatedConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SimulatedConfig").field("handler", &self.handler).finish_non_exhaustive()
    }
}

struct Container {
    record: ContainerRecord,
    behavior: SimulatedLife,
    /// Set when the container exits.
    exited: watch::Sender<bool>,
    /// Timer for a container that exits by itself.
    _timer: Option<SpawnHandle>,
}

struct Sandbox {
    /// Handler of the runtime that created it.
    handler: &'static str,
    spec: SandboxSpec,
    annotated: AnnotatedBehavior,
    ip: Ipv4Addr,
    containers: Vec<Container>,
    volumes: BTreeMap<String, VolumeContent>,
    released: bool,
    /// Stops the pod unless its deadline is extended.
    lease: Option<SpawnHandle>,
    /// End of its pause, by the monotonic clock.
    paused_until: Option<Duration>,
}

impl State {
    /// Sends an event to the subscribers of a handler.
    fn notify_subscribers(&mut self, handler: &str, event: &RuntimeEvent) {
        self.subscribers.retain(|(subscribed, sender)| *subscribed != handler || sender.send(event.clone()).is_ok());
    }
}

impl Sandbox {
    fn find(&mut self, name: &str) -> Option<&mut Container> {
        self.containers.iter_mut().find(|c| c.record.name == name)
    }
}

#[derive(Default)]
struct State {
    sandboxes: BTreeMap<Uid, Box<Sandbox>>,
    /// Unbounded, because the port requires delivery of every event. Each container has at most one
    /// pending exit.
    subscribers: Vec<(&'static str, mpsc::UnboundedSender<RuntimeEvent>)>,
    addresses: u32,
}

struct Inner {
    config: SimulatedConfig,
    clock: Arc<dyn Clock>,
    spawner: Arc<dyn Spawner>,
    state: Mutex<State>,
}

/// A simulated runtime; clones share its containers.
#[derive(Clone)]
pub struct SimulatedRuntime(Arc<Inner>, &'static str);

impl std::fmt::Debug for SimulatedRuntime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SimulatedRuntime")
            .field("config", &self.0.config)
            .field("handler", &self.1)
            .finish_non_exhaustive()
    }
}

fn unknown_pod(pod: &Uid) -> RuntimeError {
    RuntimeError::NotFound(format!("pod {pod}"))
}

fn unknown_container(pod: &Uid, name: &str) -> RuntimeError {
    RuntimeError::NotFound(format!("container {name} of pod {pod}"))
}

impl SimulatedRuntime {
    /// Creates an empty runtime.
    pub fn new(config: SimulatedConfig, clock: Arc<dyn Clock>, spawner: Arc<dyn Spawner>) -> Self {
        let handler = config.handler;
        SimulatedRuntime(Arc::new(Inner { config, clock, spawner, state: Mutex::default() }), handler)
    }

    /// Returns the same runtime under another handler, whose pods are then simulated too. Addresses
    /// come from one range. Each handler sees only its own pods.
    #[must_use]
    pub fn with_handler(&self, handler: &'static str) -> Self {
        SimulatedRuntime(self.0.clone(), handler)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }

    /// Terminates a running container, like a fault. Returns whether it was running.
    pub fn exit(&self, pod: &Uid, name: &str, exit_code: i32) -> bool {
        self.mark_exited(pod, name, None, exit_code).is_some()
    }

    /// Removes a sandbox with all its containers, like the death of a shim. Returns whether it
    /// existed.
    pub fn lose(&self, pod: &Uid, message: &str) -> bool {
        let mut state = self.lock();
        let found = state.sandboxes.remove(pod);
        if let Some(sandbox) = &found {
            state.notify_subscribers(
                sandbox.handler,
                &RuntimeEvent::SandboxLost { pod: pod.clone(), message: message.to_owned() },
            );
        }
        found.is_some()
    }

    /// Returns whether a pod is paused. A test that writes in the pod's place must not do so then.
    pub fn is_paused(&self, pod: &Uid) -> bool {
        let until = self.lock().sandboxes.get(pod).and_then(|sandbox| sandbox.paused_until);
        until.is_some_and(|until| self.0.clock.monotonic() < until)
    }

    /// Returns the last prepared content of a volume.
    pub fn volume(&self, pod: &Uid, name: &str) -> Option<VolumeContent> {
        self.lock().sandboxes.get(pod)?.volumes.get(name).cloned()
    }

    /// Marks a running attempt as exited (`None`: the current one) and notifies the subscribers.
    fn mark_exited(&self, pod: &Uid, name: &str, attempt: Option<u32>, exit_code: i32) -> Option<ExitRecord> {
        let now = self.0.clock.now();
        let mut state = self.lock();
        let sandbox = state.sandboxes.get_mut(pod)?;
        let handler = sandbox.handler;
        let container = sandbox.find(name)?;
        if container.record.exit.is_some() || attempt.is_some_and(|a| a != container.record.attempt) {
            return None;
        }
        let exit = ExitRecord {
            exit_code,
            signal: if (129..=192).contains(&exit_code) { exit_code - 128 } else { 0 },
            oom_killed: false,
            started_at_micros: container.record.started_at.micros(),
            finished_at_micros: now.micros(),
            message: Str::default(),
            cause: ExitCause::Program,
        };
        container.record.exit = Some(exit.clone());
        container.exited.send_replace(true);
        let event = RuntimeEvent::Exited { pod: pod.clone(), container: container.record.clone() };
        state.notify_subscribers(handler, &event);
        Some(exit)
    }

    fn timer(&self, spec: &ContainerSpec, behavior: SimulatedLife) -> Option<SpawnHandle> {
        let (after, code) = behavior.exit?;
        let this = self.clone();
        let pod = spec.pod.clone();
        let name = spec.name.clone();
        let attempt = spec.attempt;
        let task = async move {
            this.0.clock.sleep(after).await;
            this.mark_exited(&pod, &name, Some(attempt), code);
        };
        Some(self.0.spawner.spawn("simulated-exit", Box::pin(task)))
    }

    /// Returns the running containers of a pod.
    fn all_running(&self, pod: &Uid) -> Vec<Str> {
        let state = self.lock();
        let containers = state.sandboxes.get(pod).map_or(&[][..], |sandbox| &sandbox.containers);
        containers.iter().filter(|c| c.record.exit.is_none()).map(|c| c.record.name.clone()).collect()
    }

    /// Returns the running attempt of a container, with a receiver that signals its exit.
    fn running(&self, pod: &Uid, name: &str) -> Result<(u32, SimulatedLife, watch::Receiver<bool>), RuntimeError> {
        let mut state = self.lock();
        let sandbox = state.sandboxes.get_mut(pod).ok_or_else(|| unknown_pod(pod))?;
        let container = sandbox.find(name).filter(|c| c.record.exit.is_none());
        let container = container.ok_or_else(|| unknown_container(pod, name))?;
        Ok((container.record.attempt, container.behavior, container.exited.subscribe()))
    }
}

#[async_trait::async_trait]
impl Runtime for SimulatedRuntime {
    fn handler(&self) -> &'static str {
        self.1
    }

    /// Simulated containers need no images, so no pod has to wait for those of its volumes either.
    fn accepts_image_volumes(&self) -> bool {
        true
    }

    /// No program runs, so only a script can read them.
    fn reads_variables(&self) -> bool {
        !Arc::ptr_eq(&self.0.config.script, &DEFAULT_SCRIPT)
    }

    async fn conditions(&self) -> Vec<Condition> {
        Vec::new()
    }

    async fn run_sandbox(&self, spec: &SandboxSpec) -> Result<Ipv4Addr, RuntimeError> {
        let annotated = AnnotatedBehavior::read(&spec.annotations)?;
        let mut state = self.lock();
        if let Some(sandbox) = state.sandboxes.get(&spec.uid) {
            return Ok(sandbox.ip);
        }
        let first = u32::from(self.0.config.first_address);
        let ip = Ipv4Addr::from(first.wrapping_add(state.addresses));
        state.addresses = state.addresses.wrapping_add(1);
        let containers = Vec::with_capacity(1);
        let volumes = BTreeMap::new();
        let spec = spec.clone();
        let sandbox = Sandbox {
            handler: self.1,
            spec,
            annotated,
            ip,
            containers,
            volumes,
            released: false,
            lease: None,
            paused_until: None,
        };
        state.sandboxes.insert(sandbox.spec.uid.clone(), Box::new(sandbox));
        Ok(ip)
    }

    async fn sandboxes(&self) -> Result<Vec<SandboxRecord>, RuntimeError> {
        let record = |s: &Sandbox| SandboxRecord {
            spec: s.spec.clone(),
            ip: s.ip,
            released: s.released,
            containers: s.containers.iter().map(|c| c.record.clone()).collect(),
        };
        Ok(self.lock().sandboxes.values().filter(|s| s.handler == self.1).map(|s| record(s)).collect())
    }

    async fn prepare_volume(&self, pod: &Uid, name: &str, content: &VolumeContent) -> Result<(), RuntimeError> {
        let mut state = self.lock();
        let sandbox = state.sandboxes.get_mut(pod).ok_or_else(|| unknown_pod(pod))?;
        sandbox.volumes.insert(name.to_owned(), content.clone());
        Ok(())
    }

    /// No server is contacted. The volume appears as a directory of the host with the name `SERVER:PATH`.
    async fn mount_nfs(&self, pod: &Uid, name: &str, source: &NfsVolumeSource, _: &[Str]) -> Result<(), RuntimeError> {
        let path = format!("{}:{}", source.server, source.path).into();
        self.prepare_volume(pod, name, &VolumeContent::Host { path, create: false }).await
    }

    async fn start_container(&self, spec: &ContainerSpec) -> Result<ContainerRecord, RuntimeError> {
        if !self.0.config.start_delay.is_zero() {
            self.0.clock.sleep(self.0.config.start_delay).await;
        }
        let behavior = (self.0.config.script)(spec);
        let now = self.0.clock.now();
        let mut state = self.lock();
        let sandbox = state.sandboxes.get_mut(&spec.pod).ok_or_else(|| unknown_pod(&spec.pod))?;
        if sandbox.released {
            return Err(RuntimeError::Refused("the pod has terminated".to_owned()));
        }
        if let Some(existing) = sandbox.find(&spec.name).filter(|c| c.record.attempt >= spec.attempt) {
            return Ok(existing.record.clone());
        }
        let behavior = sandbox.annotated.override_behavior(behavior, spec);
        let record = ContainerRecord {
            name: spec.name.clone(),
            attempt: spec.attempt,
            id: format!("{}-{}-{}", spec.pod, spec.name, spec.attempt).into(),
            pid: None,
            started_at: now,
            exit: None,
        };
        let timer = self.timer(spec, behavior);
        let container =
            Container { record: record.clone(), behavior, exited: watch::Sender::new(false), _timer: timer };
        match sandbox.find(&spec.name) {
            Some(slot) => *slot = container,
            None => sandbox.containers.push(container),
        }
        Ok(record)
    }

    async fn resize_container(&self, spec: &ResizeSpec) -> Result<(), RuntimeError> {
        self.running(&spec.pod, &spec.name).map(drop)
    }

    async fn pause_pod(&self, pod: &Uid, limit: Duration) -> Result<(), RuntimeError> {
        if self.all_running(pod).is_empty() {
            return Err(RuntimeError::NotFound(format!("a running container of pod {pod}")));
        }
        let until = self.0.clock.monotonic().saturating_add(limit);
        self.lock().sandboxes.get_mut(pod).ok_or_else(|| unknown_pod(pod))?.paused_until = Some(until);
        Ok(())
    }

    async fn resume_pod(&self, pod: &Uid) -> Result<bool, RuntimeError> {
        let until = self.lock().sandboxes.get_mut(pod).and_then(|sandbox| sandbox.paused_until.take());
        Ok(until.is_some_and(|until| self.0.clock.monotonic() < until))
    }

    async fn stop_container(&self, pod: &Uid, name: &str, grace: Duration) -> Result<ExitRecord, RuntimeError> {
        let exit_record = |this: &Self| {
            let mut state = this.lock();
            let container = state.sandboxes.get_mut(pod)?.find(name)?;
            container.record.exit.clone()
        };
        if let Some(exit) = exit_record(self) {
            return Ok(exit);
        }
        let (attempt, behavior, mut exited) = self.running(pod, name)?;
        let (wait, code) = if behavior.ends_in < grace { (behavior.ends_in, behavior.term_code) } else { (grace, 137) };
        if !wait.is_zero() {
            tokio::select! {
                biased;
                _ = exited.wait_for(|exited| *exited) => {}
                () = self.0.clock.sleep(wait) => {}
            }
        }
        let exit = self.mark_exited(pod, name, Some(attempt), code).or_else(|| exit_record(self));
        exit.ok_or_else(|| unknown_container(pod, name))
    }

    async fn run_on(&self, pod: &Uid, within: Duration, grace: Duration) -> Result<(), RuntimeError> {
        let this = self.clone();
        let uid = pod.clone();
        let this_spawner = self.0.spawner.clone();
        let task = async move {
            this.0.clock.sleep(within.saturating_sub(grace)).await;
            for name in this.all_running(&uid) {
                let this = this.clone();
                let uid = uid.clone();
                let stop = async move { drop(this.stop_container(&uid, &name, grace.min(within)).await) };
                this_spawner.spawn("simulated-stop", Box::pin(stop)).detach();
            }
        };
        let lease = self.0.spawner.spawn("simulated-lease", Box::pin(task));
        let old = self.lock().sandboxes.get_mut(pod).ok_or_else(|| unknown_pod(pod))?.lease.replace(lease);
        drop(old);
        Ok(())
    }

    async fn exec(&self, pod: &Uid, name: &str, _: &[String], _: Duration) -> Result<ExecOutput, RuntimeError> {
        self.running(pod, name)?;
        Ok(ExecOutput { exit_code: 0, output: Vec::new() })
    }

    async fn ports_open(&self, pod: &Uid, _ports: &[u16]) -> Result<(), RuntimeError> {
        let opens = {
            let state = self.lock();
            let sandbox = state.sandboxes.get(pod).ok_or_else(|| unknown_pod(pod))?;
            let alive = sandbox.containers.iter().filter(|c| c.record.exit.is_none());
            alive.map(|c| c.record.started_at.after(c.behavior.ports_open_after)).max().unwrap_or_default()
        };
        let wait = opens.since(self.0.clock.now());
        if !wait.is_zero() {
            self.0.clock.sleep(wait).await;
        }
        Ok(())
    }

    async fn logs(&self, query: LogQuery) -> Result<Box<dyn LogStream>, RuntimeError> {
        let mut state = self.lock();
        let sandbox = state.sandboxes.get_mut(&query.pod).ok_or_else(|| unknown_pod(&query.pod))?;
        let container = sandbox.find(&query.container);
        let container = container.filter(|c| query.attempt.is_none_or(|a| a == c.record.attempt));
        let container = container.ok_or_else(|| unknown_container(&query.pod, &query.container))?;
        let record = &container.record;
        let line = format!("simulated {} attempt {}\n", record.name, record.attempt);
        Ok(Box::new(SimulatedLog {
            line: log_line(&query, record.started_at, line),
            follow: query.follow.then(|| container.exited.subscribe()),
        }))
    }

    async fn release_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        for name in self.all_running(pod) {
            self.mark_exited(pod, &name, None, 137);
        }
        if let Some(sandbox) = self.lock().sandboxes.get_mut(pod) {
            sandbox.released = true;
            sandbox.volumes.clear();
        }
        Ok(())
    }

    async fn remove_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        let removed = self.lock().sandboxes.remove(pod);
        // Dropped outside the lock, because dropping aborts timers.
        drop(removed);
        Ok(())
    }

    async fn events(&self) -> Box<dyn RuntimeEvents> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.lock().subscribers.push((self.1, sender));
        Box::new(SimulatedEvents(receiver))
    }
}
