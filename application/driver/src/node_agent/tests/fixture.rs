//! Test fixture: an agent with a recording runtime and an in-memory API.

use super::api::{ApiHandle, MemoryApi};
use crate::node_agent::{
    Agent, AgentConfig, AgentPorts, SimulatedConfig, SimulatedDirectories, SimulatedLife, SimulatedRuntime, Stop,
    TrafficDrain,
};
use crate::spawner::{SpawnHandle, Spawner, Task};
use parking_lot::Mutex;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use steersman_application::client::{DeleteOptions, Write};
use steersman_domain::csi::VolumeDrivers;
use steersman_domain::ports::{
    Clock, ContainerRecord, ContainerSpec, DiskCheck, ExecOutput, ExitRecord, HealthAction, HealthCheck, HealthMonitor,
    ImageStore, LogQuery, LogStream, MetricsSource, PodReading, Runtime, RuntimeError, RuntimeEvents, SandboxRecord,
    SandboxSpec, Unhealthy, VolumeContent,
};
use steersman_domain::testing::{ManualClock, SeededEntropy};
use steersman_domain::{Condition, Key, Kind, NfsVolumeSource, Object, Pod, Str, Uid};
use tokio::sync::watch;

pub(super) struct TokioSpawner;

impl Spawner for TokioSpawner {
    #[allow(clippy::disallowed_methods)]
    fn spawn(&self, _: &'static str, task: Task) -> SpawnHandle {
        let handle = tokio::spawn(task).abort_handle();
        SpawnHandle::new(move || handle.abort())
    }
}

/// Recorded calls of the runtime and the traffic port, in order.
#[derive(Clone, Default)]
pub(super) struct Journal(Arc<Mutex<Vec<String>>>);

impl Journal {
    pub(super) fn record(&self, line: impl Into<String>) {
        self.0.lock().push(line.into());
    }

    pub(super) fn lines(&self) -> Vec<String> {
        self.0.lock().clone()
    }

    pub(super) fn position(&self, line: &str) -> usize {
        let lines = self.lines();
        lines.iter().position(|l| l == line).unwrap_or_else(|| panic!("no {line:?} in {lines:#?}"))
    }
}

/// The simulated runtime under the name `process`, with a call journal and injected failures.
pub(super) struct ScriptedRuntime {
    pub(super) inner: SimulatedRuntime,
    journal: Journal,
    /// Errors that the next starts return.
    pub(super) refusals: Mutex<Vec<RuntimeError>>,
    /// Ports that never open.
    pub(super) closed_ports: Mutex<Vec<u16>>,
    /// Specifications of all starts.
    pub(super) starts: Mutex<Vec<ContainerSpec>>,
    pub(super) accepts_credentials: AtomicBool,
    pub(super) images: Mutex<Option<Arc<dyn ImageStore>>>,
    /// While one of them fails, no sandbox can be removed.
    pub(super) disks: Mutex<Vec<Arc<dyn DiskCheck>>>,
    /// The CSI drivers of the next agent.
    pub(super) drivers: Mutex<Option<Arc<dyn VolumeDrivers>>>,
}

#[async_trait::async_trait]
impl MetricsSource for ScriptedRuntime {
    async fn usage(&self) -> Vec<PodReading> {
        self.inner.usage().await
    }
}

#[async_trait::async_trait]
impl HealthMonitor for ScriptedRuntime {
    async fn check(&self, check: &HealthCheck) -> Result<(), Unhealthy> {
        if let HealthAction::Http { port, path, .. } = &check.action {
            self.journal.record(format!("get {port}{path}"));
        }
        self.inner.check(check).await
    }
}

#[async_trait::async_trait]
impl Runtime for ScriptedRuntime {
    fn handler(&self) -> &'static str {
        self.inner.handler()
    }

    fn accepts_credentials(&self) -> bool {
        self.accepts_credentials.load(Ordering::Relaxed)
    }

    fn images(&self) -> Option<Arc<dyn ImageStore>> {
        self.images.lock().clone()
    }

    fn accepts_image_volumes(&self) -> bool {
        self.images().is_some()
    }

    fn disks(&self) -> Vec<Arc<dyn DiskCheck>> {
        self.disks.lock().clone()
    }

    async fn conditions(&self) -> Vec<Condition> {
        Vec::new()
    }

    async fn run_sandbox(&self, spec: &SandboxSpec) -> Result<Ipv4Addr, RuntimeError> {
        self.journal.record(format!("sandbox {}", spec.name));
        self.inner.run_sandbox(spec).await
    }

    async fn sandboxes(&self) -> Result<Vec<SandboxRecord>, RuntimeError> {
        self.inner.sandboxes().await
    }

    async fn pause_pod(&self, pod: &Uid, limit: Duration) -> Result<(), RuntimeError> {
        self.inner.pause_pod(pod, limit).await
    }

    async fn resume_pod(&self, pod: &Uid) -> Result<bool, RuntimeError> {
        self.inner.resume_pod(pod).await
    }

    async fn prepare_volume(&self, pod: &Uid, name: &str, content: &VolumeContent) -> Result<(), RuntimeError> {
        self.journal.record(format!("volume {name}"));
        self.inner.prepare_volume(pod, name, content).await
    }

    async fn mount_nfs(
        &self,
        pod: &Uid,
        name: &str,
        source: &NfsVolumeSource,
        options: &[Str],
    ) -> Result<(), RuntimeError> {
        self.journal.record(format!("nfs {name} {}:{} {options:?}", source.server, source.path));
        self.inner.mount_nfs(pod, name, source, options).await
    }

    async fn start_container(&self, spec: &ContainerSpec) -> Result<ContainerRecord, RuntimeError> {
        self.journal.record(format!("start {} {}", spec.name, spec.attempt));
        let refusal = self.refusals.lock().pop();
        if let Some(refusal) = refusal {
            return Err(refusal);
        }
        self.starts.lock().push(spec.clone());
        self.inner.start_container(spec).await
    }

    async fn stop_container(&self, pod: &Uid, name: &str, grace: Duration) -> Result<ExitRecord, RuntimeError> {
        self.journal.record(format!("stop {name} {}s", grace.as_secs()));
        self.inner.stop_container(pod, name, grace).await
    }

    async fn run_on(&self, pod: &Uid, within: Duration, grace: Duration) -> Result<(), RuntimeError> {
        self.journal.record(format!("run on {pod} {}s", within.as_secs()));
        self.inner.run_on(pod, within, grace).await
    }

    async fn exec(
        &self,
        pod: &Uid,
        name: &str,
        command: &[String],
        timeout: Duration,
    ) -> Result<ExecOutput, RuntimeError> {
        self.journal.record(format!("exec {name} {}", command.join(" ")));
        self.inner.exec(pod, name, command, timeout).await
    }

    async fn ports_open(&self, pod: &Uid, ports: &[u16]) -> Result<(), RuntimeError> {
        let is_closed = self.closed_ports.lock().iter().any(|port| ports.contains(port));
        if is_closed {
            std::future::pending::<()>().await;
        }
        self.inner.ports_open(pod, ports).await
    }

    async fn logs(&self, query: LogQuery) -> Result<Box<dyn LogStream>, RuntimeError> {
        self.inner.logs(query).await
    }

    async fn release_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.journal.record(format!("release {pod}"));
        self.inner.release_sandbox(pod).await
    }

    async fn remove_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        for disk in self.disks() {
            disk.check().await.map_err(|error| RuntimeError::Unavailable(error.to_string()))?;
        }
        self.journal.record(format!("remove {pod}"));
        self.inner.remove_sandbox(pod).await
    }

    async fn events(&self) -> Box<dyn RuntimeEvents> {
        self.inner.events().await
    }
}

struct JournalTraffic(Journal);

#[async_trait::async_trait]
impl TrafficDrain for JournalTraffic {
    fn is_routed(&self) -> bool {
        true
    }

    /// Reports no router once the journal has a line `no router: REASON`.
    fn conditions(&self) -> Vec<Condition> {
        let lines = self.0.lines();
        let reason = lines.iter().find_map(|line| line.strip_prefix("no router: "));
        Vec::from_iter(reason.map(|reason| Condition::new("PodNetwork", false, reason, "", Default::default())))
    }

    /// Fails until the journal has the line `router works`.
    async fn attach(&self, _: &Arc<Pod>, _: Ipv4Addr) -> std::io::Result<()> {
        let works = self.0.lines().iter().any(|line| line == "router works");
        self.0.record(if works { "attached" } else { "not attached" });
        works.then_some(()).ok_or_else(|| std::io::Error::other("no router"))
    }

    async fn endpoint_down(&self, pod: &Uid) {
        self.0.record(format!("down {pod}"));
    }

    async fn endpoint_up(&self, pod: &Uid) {
        self.0.record(format!("up {pod}"));
    }

    async fn drain(&self, pod: &Uid, deadline: Duration) {
        self.0.record(format!("drain {pod} {}s", deadline.as_secs()));
    }

    /// The pod `busy` has a request that never ends.
    async fn drain_requests(&self, pod: &Uid, deadline: Duration) {
        self.0.record(format!("drain requests {pod} {}s", deadline.as_secs()));
        if pod.as_str() == "uid-busy" {
            std::future::pending::<()>().await;
        }
    }
}

/// An agent with its environment.
pub(super) struct AgentFixture {
    pub(super) api: Arc<MemoryApi>,
    pub(super) clock: Arc<ManualClock>,
    pub(super) runtime: Arc<ScriptedRuntime>,
    pub(super) journal: Journal,
    pub(super) directories: Arc<SimulatedDirectories>,
    pub(super) agent: Arc<Agent>,
    pub(super) stop: watch::Sender<Stop>,
    running: Option<SpawnHandle>,
    finished: watch::Receiver<bool>,
}

impl AgentFixture {
    /// Starts an agent whose containers behave as `behavior` defines by name.
    pub(super) fn new(behavior: impl Fn(&ContainerSpec) -> SimulatedLife + Send + Sync + 'static) -> Self {
        AgentFixture::with(SimulatedConfig {
            handler: "process",
            script: Arc::new(behavior),
            ..SimulatedConfig::default()
        })
    }

    pub(super) fn with(config: SimulatedConfig) -> Self {
        let clock = Arc::new(ManualClock::default());
        let journal = Journal::default();
        let inner = SimulatedRuntime::new(config, Arc::clone(&clock) as Arc<dyn Clock>, Arc::new(TokioSpawner));
        let runtime = Arc::new(ScriptedRuntime {
            inner,
            journal: journal.clone(),
            refusals: Mutex::default(),
            closed_ports: Mutex::default(),
            starts: Mutex::default(),
            images: Mutex::default(),
            disks: Mutex::default(),
            drivers: Mutex::default(),
            accepts_credentials: AtomicBool::new(false),
        });
        let api = Arc::new(MemoryApi::default());
        *api.clock.lock() = Arc::clone(&clock);
        AgentFixture::from_parts(api, clock, runtime, journal, Arc::new(SimulatedDirectories::new("/volumes")))
    }

    fn from_parts(
        api: Arc<MemoryApi>,
        clock: Arc<ManualClock>,
        runtime: Arc<ScriptedRuntime>,
        journal: Journal,
        directories: Arc<SimulatedDirectories>,
    ) -> Self {
        let mut config = AgentConfig::new("n1");
        config.host_ips = vec!["127.0.0.1".into()];
        config.api_server = Some(("127.0.0.1".into(), 6443));
        config.capacity.pods = 5;
        let ports = AgentPorts {
            client: Arc::new(ApiHandle(Arc::clone(&api))),
            runtimes: vec![Arc::clone(&runtime) as Arc<dyn Runtime>],
            metrics: None,
            clock: Arc::clone(&clock) as Arc<dyn Clock>,
            entropy: Arc::new(SeededEntropy::new(1)),
            spawner: Arc::new(TokioSpawner),
            traffic: Arc::new(JournalTraffic(journal.clone())),
            directories: Some(directories.clone()),
        };
        let drivers = runtime.drivers.lock().clone();
        let agent = Arc::new(Agent::new(config, ports).with_volume_drivers(drivers));
        let (stop, stop_rx) = watch::channel(Stop::Run);
        let (done, finished) = watch::channel(false);
        let runs = Arc::clone(&agent);
        let running = TokioSpawner.spawn(
            "agent",
            Box::pin(async move {
                runs.run(stop_rx).await;
                done.send_replace(true);
            }),
        );
        AgentFixture { api, clock, runtime, journal, directories, agent, stop, running: Some(running), finished }
    }

    /// Starts the next agent with the same API and runtime. With `reboot` the runtime has lost all
    /// state.
    pub(super) async fn restarted(mut self, reboot: bool) -> AgentFixture {
        drop(self.running.take());
        yield_to_tasks().await;
        if reboot {
            for record in self.runtime.inner.sandboxes().await.expect("a list") {
                self.runtime.inner.remove_sandbox(&record.spec.uid).await.expect("removed");
            }
        }
        let journal = self.journal.clone();
        let directories = Arc::clone(&self.directories);
        AgentFixture::from_parts(
            Arc::clone(&self.api),
            Arc::clone(&self.clock),
            Arc::clone(&self.runtime),
            journal,
            directories,
        )
    }

    pub(super) fn create(&self, object: Object) {
        self.api.apply(Write::Create(object));
    }

    /// Creates a pod bound to the node, from its spec as JSON.
    pub(super) fn create_pod(&self, name: &str, spec: &str) {
        self.create(Object::Pod(Arc::new(pod(name, spec))));
    }

    pub(super) fn delete_pod(&self, name: &str, grace: Option<i64>) {
        let options = DeleteOptions { grace_period_seconds: grace, ..DeleteOptions::default() };
        self.api.apply(Write::Delete(Key::new(Kind::Pod, "default", name), options));
    }

    /// Waits for a condition; panics with the pod if it is never met.
    pub(super) async fn until(&self, name: &str, predicate: impl Fn(&Pod) -> bool) -> Arc<Pod> {
        for _ in 0..ROUNDS {
            if let Some(pod) = self.api.pod(name).filter(|p| predicate(p)) {
                return pod;
            }
            tokio::task::yield_now().await;
        }
        panic!("never; the pod is {:#?}\n{:#?}", self.api.pod(name).map(|p| p.status.clone()), self.journal.lines());
    }

    pub(super) async fn until_line(&self, line: &str) {
        for _ in 0..ROUNDS {
            if self.journal.lines().iter().any(|l| l == line) {
                return;
            }
            tokio::task::yield_now().await;
        }
        panic!("no {line:?} in {:#?}", self.journal.lines());
    }

    pub(super) async fn until_gone(&self, name: &str) {
        for _ in 0..ROUNDS {
            if self.api.pod(name).is_none() {
                return;
            }
            tokio::task::yield_now().await;
        }
        panic!("still there: {:#?}\n{:#?}", self.api.pod(name), self.journal.lines());
    }

    pub(super) async fn until_stopped(&self) {
        for _ in 0..ROUNDS {
            if *self.finished.borrow() {
                return;
            }
            tokio::task::yield_now().await;
        }
        panic!("the agent still runs: {:#?}", self.journal.lines());
    }

    /// Advances the clock after all tasks are idle, and waits until they are idle again.
    pub(super) async fn advance(&self, by: Duration) {
        yield_to_tasks().await;
        self.clock.advance(by);
        yield_to_tasks().await;
    }

    pub(super) fn uid(&self, name: &str) -> Uid {
        Uid::from(format!("uid-{name}").as_str())
    }
}

/// Number of scheduling rounds before a wait fails: a limit, not a measure of time.
const ROUNDS: usize = 5000;

/// Runs all tasks until they are idle.
pub(super) async fn yield_to_tasks() {
    for _ in 0..200 {
        tokio::task::yield_now().await;
    }
}

/// Returns a pod bound to the node.
pub(super) fn pod(name: &str, spec: &str) -> Pod {
    let mut pod = Pod { spec: serde_json::from_str(spec).expect("the spec of a pod"), ..Pod::default() };
    pod.metadata.name = name.into();
    pod.metadata.namespace = "default".into();
    pod.metadata.uid = Uid::from(format!("uid-{name}").as_str());
    pod.spec.node_name = "n1".into();
    pod
}

/// Returns the waiting reason of a container.
pub(super) fn waiting_reason(pod: &Pod, container: &str) -> String {
    let all = pod.status.container_statuses.iter().chain(&pod.status.init_container_statuses);
    let status = all.filter(|s| s.name == container).find_map(|s| s.state.waiting.as_ref());
    status.map(|w| w.reason.to_string()).unwrap_or_default()
}
