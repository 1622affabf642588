//! Compatibility with programs that were written for the original `KubernetesOrchestrator` service:
//! the same names, fields, defaults and results, backed by a real cluster.
//!
//! The pods are ordinary pods, which `kubectl` shows once the cluster listens. New programs should
//! use a [`Cluster`] and its [`Handle`].
//!
//! ```
//! use steersman::compat::{AutoScalingConfig, Pod, PodPhase, get_kubernetes_orchestrator};
//!
//! let k8s = get_kubernetes_orchestrator();
//! let pod = Pod {
//!     pod_id: "pod-123".into(),
//!     name: "my-app".into(),
//!     namespace: "default".into(),
//!     node_id: "".into(),
//!     phase: PodPhase::Pending,
//!     container_image: "nginx:latest".into(),
//!     ..Pod::default()
//! };
//! k8s.schedule_pod(pod);
//!
//! let config = AutoScalingConfig {
//!     config_id: "config-1".into(),
//!     deployment_name: "my-app".into(),
//!     namespace: "default".into(),
//!     min_replicas: 2,
//!     max_replicas: 10,
//!     ..AutoScalingConfig::default()
//! };
//! k8s.configure_autoscaling(config)?;
//!
//! let stats = k8s.get_cluster_stats();
//! println!("Total nodes: {}", stats.total_nodes);
//! println!("Running pods: {}", stats.running_pods);
//! # assert_eq!(stats.total_nodes, 3);
//! # assert!(stats.running_pods >= 1);
//! # Ok::<(), steersman::compat::NotConfigured>(())
//! ```
//!
//! Values that the original service made up are measured here, or marked as declared. See
//! [`Program`] for what an image runs.

mod asynchronous;
mod driver;
mod existing;
mod model;
mod objects;
mod program;
mod scale;
mod schedule;

use crate::functions::Registry;
use crate::mocks::Loans;
use crate::simulation::SimulatedNode;
use crate::{Cluster, ClusterBuilder, Handle, WaitError};
pub use asynchronous::AsyncOrchestrator;
use driver::{ClusterDriver, Live, Simulated};
pub use model::{
    AutoScalingConfig, ClusterStats, ConsensusRole, LogEntry, Node, NodeState, Pod, PodPhase, RaftState,
    ScalingDirection, SelfHealingEvent,
};
pub use program::Program;
pub use scale::NotConfigured;
pub use schedule::NotScheduled;
use serde::Serialize;
use std::sync::OnceLock;
use std::time::Duration;
use steersman_domain::ledger::Resources;

/// Label in the status of a pod that runs nothing. Its value is `simulated`.
pub const RUNTIME: &str = "steersman.io/runtime";

/// The reason why an orchestrator did not start. Nothing is left running.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The cluster did not start.
    #[error(transparent)]
    Cluster(#[from] crate::StartError),
    /// The simulated cluster did not start.
    #[error(transparent)]
    Simulation(#[from] crate::simulation::StartError),
    /// The nodes did not become ready.
    #[error(transparent)]
    Nodes(#[from] WaitError),
    /// The threads could not be started.
    #[error("cannot start threads for the cluster: {0}")]
    Threads(std::io::Error),
}

/// Returns the three nodes of the original service, for use in other clusters.
///
/// They are `node-1` to `node-3` in three zones, with 16 cores and 64,000 MB each. One core and
/// 4,000 MB of that are reserved for the system.
pub fn default_nodes() -> [SimulatedNode; 3] {
    let size = |cores: i64, megabytes: i64, pods: i64| Resources {
        cpu_milli: cores * 1000,
        memory_bytes: megabytes * 1_000_000,
        pods,
        ..Resources::default()
    };
    [1, 2, 3].map(|number| {
        SimulatedNode::new(&format!("node-{number}"), size(16, 64_000, 110))
            .reserved(size(1, 4_000, 0))
            .hostname(&format!("k8s-node-{number}"))
            .label("zone", &format!("zone-{}", number % 3 + 1))
            .label("node-type", "worker")
    })
}

/// The synchronous `KubernetesOrchestrator` interface. Every method blocks until it has a result.
///
/// The methods can be called from anywhere: `main`, any thread, any tokio runtime, and functions of
/// the cluster itself. In async code they block the thread; [`KubernetesOrchestrator::as_async`]
/// has the same methods as futures.
///
/// Each orchestrator has its own cluster with the three [`default_nodes`], on its own threads.
/// [`KubernetesOrchestrator::stop`] shuts it down in order. Dropping it also stops everything, but kills
/// the pods that have not ended after one second.
pub struct KubernetesOrchestrator {
    orchestrator: AsyncOrchestrator,
    driver: ClusterDriver,
    /// The cluster ends on another thread, where the failure of a mock would not fail its test.
    _loans: Loans,
}

impl std::fmt::Debug for KubernetesOrchestrator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KubernetesOrchestrator").field("orchestrator", &self.orchestrator).finish_non_exhaustive()
    }
}

impl Default for KubernetesOrchestrator {
    fn default() -> Self {
        KubernetesOrchestrator::new("node-1")
    }
}

/// Returns the orchestrator that the whole process shares. It starts at the first call and lives as
/// long as the process.
///
/// New code should start a [`Cluster`] in `main`, and pass its [`Handle`] around.
///
/// # Panics
/// As [`KubernetesOrchestrator::new`].
pub fn get_kubernetes_orchestrator() -> &'static KubernetesOrchestrator {
    static SHARED: OnceLock<KubernetesOrchestrator> = OnceLock::new();
    SHARED.get_or_init(KubernetesOrchestrator::default)
}

impl KubernetesOrchestrator {
    /// Starts a cluster in memory with a single server named `node_id`. [`Default`] uses `node-1`.
    ///
    /// New code should use [`Cluster::builder`].
    ///
    /// # Panics
    /// When the threads cannot be started. [`KubernetesOrchestrator::start`] returns an error
    /// instead.
    pub fn new(node_id: &str) -> Self {
        Self::start(node_id, Cluster::builder()).expect("the threads of a cluster can be started")
    }

    /// Starts a cluster with the given configuration. With a data directory it persists its pods
    /// and its log, and runs commands. With a listen address it serves `kubectl`.
    ///
    /// The server is named `node_id`, and its nodes are the [`default_nodes`], unless the configuration
    /// has a server name or declares other nodes. If a running host on the same database has those
    /// nodes, their names here begin with that of the server: `host-b-node-1`.
    ///
    /// # Errors
    /// When the cluster cannot start.
    pub fn start(node_id: &str, mut cluster: ClusterBuilder) -> Result<Self, StartError> {
        let loans = cluster.lend_adapters();
        match Live::start(with_compat_defaults(node_id, cluster)) {
            Ok((orchestrator, live)) => {
                Ok(KubernetesOrchestrator { orchestrator, driver: ClusterDriver::Live(live), _loans: loans })
            }
            Err(error) => {
                loans.end_quietly();
                Err(error)
            }
        }
    }

    /// Drives an existing cluster of Kubernetes or Steersman, which [`Handle::connect`] selects. Pods run their images
    /// there, and stay when the orchestrator is dropped. That cluster's controllers scale and heal them, and its Raft log
    /// is not accessible: `docs/reference/kubernetes.md` lists the differences.
    ///
    /// Needs the feature `kube`.
    ///
    /// # Errors
    /// As [`Handle::connect`].
    #[cfg(feature = "kube")]
    pub fn connect(kubeconfig: Option<&std::path::Path>, context: Option<&str>) -> Result<Self, StartError> {
        let (orchestrator, live) = Live::connect(kubeconfig.map(Into::into), context.map(Into::into))?;
        Ok(KubernetesOrchestrator { orchestrator, driver: ClusterDriver::Live(live), _loans: Loans::default() })
    }

    /// Starts a cluster in virtual time, as a deterministic function of `seed`, for tests of
    /// programs that take an orchestrator.
    ///
    /// Time passes while methods wait and in [`KubernetesOrchestrator::sleep`]. An hour takes
    /// milliseconds.
    ///
    /// ```
    /// use std::time::Duration;
    /// use steersman::compat::{KubernetesOrchestrator, Pod};
    ///
    /// let k8s = KubernetesOrchestrator::simulated("node-1", steersman::Cluster::builder(), 7)?;
    /// assert!(k8s.schedule_pod(Pod { pod_id: "a".into(), name: "app".into(), ..Pod::default() }));
    /// k8s.sleep(Duration::from_secs(3600));
    /// # Ok::<(), steersman::compat::StartError>(())
    /// ```
    ///
    /// # Errors
    /// When the configuration needs the machine; see [`ClusterBuilder::simulated_time`].
    pub fn simulated(node_id: &str, cluster: ClusterBuilder, seed: u64) -> Result<Self, StartError> {
        let (orchestrator, simulated) = Simulated::start(with_compat_defaults(node_id, cluster).simulated_time(seed))?;
        Ok(KubernetesOrchestrator {
            orchestrator,
            driver: ClusterDriver::Simulated(simulated),
            _loans: Loans::default(),
        })
    }

    /// Shuts down as [`Cluster::stop`] does, and blocks until that is done: each pod has its grace period.
    /// Afterwards the blocking methods return empty results. Further calls do nothing.
    ///
    /// Do not call it from a function of this cluster, which would wait for its own end.
    pub fn stop(&self) {
        match &self.driver {
            ClusterDriver::Live(live) => live.stop(),
            ClusterDriver::Simulated(simulated) => simulated.stop(),
        }
    }

    /// Shuts down as [`KubernetesOrchestrator::stop`] does, without blocking the thread. If the future is
    /// dropped, the shutdown goes on.
    pub async fn stop_async(&self) {
        match &self.driver {
            ClusterDriver::Live(live) => live.stop_async().await,
            ClusterDriver::Simulated(simulated) => simulated.stop(),
        }
    }

    /// Returns the same interface as futures. It can outlive the orchestrator: it still reads and
    /// writes objects, but no controller acts on them.
    pub fn as_async(&self) -> &AsyncOrchestrator {
        &self.orchestrator
    }

    /// Returns the handle of the cluster, for new code. Both interfaces see the same objects.
    pub fn handle(&self) -> &Handle {
        self.orchestrator.handle()
    }

    /// Returns the Kubernetes API as a service to mount in a router, as [`Cluster::http`] does. A
    /// [simulated](KubernetesOrchestrator::simulated) cluster has none.
    #[cfg(feature = "server")]
    pub fn http(&self) -> Option<crate::http::HttpApi> {
        self.orchestrator.http()
    }

    /// Returns the registry of functions that images can name; see [`Program`].
    pub fn functions(&self) -> &Registry {
        self.orchestrator.functions()
    }

    /// Sets the program that an image runs. Replaces any earlier one.
    ///
    /// ```
    /// # let k8s = steersman::compat::KubernetesOrchestrator::default();
    /// use steersman::compat::Program;
    ///
    /// k8s.provide("shop/worker:2", Program::function("workers/echo"));
    /// k8s.provide("nginx:latest", Program::command(["python3", "-m", "http.server", "8080"]));
    /// ```
    pub fn provide(&self, image: &str, program: Program) {
        self.orchestrator.provide(image, program);
    }

    /// Blocks for `duration` by the cluster's clock. A simulated cluster runs that long in virtual
    /// time, and the call returns at once.
    pub fn sleep(&self, duration: Duration) {
        let clock = self.handle().clock();
        self.driver.call(async move { clock.sleep(duration).await });
    }

    fn call<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        task: impl FnOnce(AsyncOrchestrator) -> F,
    ) -> Option<T> {
        // Boxed, since it moves through a channel and into a task.
        self.driver.call(Box::pin(task(self.orchestrator.clone())))
    }

    /// Schedules a pod on the best node. Returns whether a node has room for it; the pod is then
    /// running or starting.
    ///
    /// If no node has room, the pod is removed again. [`KubernetesOrchestrator::try_schedule_pod`]
    /// returns the reason.
    ///
    /// An existing pod is left unchanged. One with the same ID but a different specification, or
    /// one that has ended, is replaced. A pod that fails is restarted up to five times, then moved
    /// to another node, and fails if there is none.
    ///
    /// New code should use `cluster.apply(manifest)` or [`Handle::create`]. There, a pod that does
    /// not fit stays pending.
    pub fn schedule_pod(&self, pod: Pod) -> bool {
        self.call(async move |k8s: AsyncOrchestrator| k8s.schedule_pod(pod).await).unwrap_or_default()
    }

    /// Schedules a pod as [`KubernetesOrchestrator::schedule_pod`] does, and returns it as the
    /// cluster has it.
    ///
    /// # Errors
    /// When no node has room for it, or the API rejects it.
    pub fn try_schedule_pod(&self, pod: Pod) -> Result<Pod, NotScheduled> {
        let result = self.call(async move |k8s: AsyncOrchestrator| k8s.try_schedule_pod(pod).await);
        result.unwrap_or_else(|| {
            Err(NotScheduled::NoNode(
                "the cluster has ended, or the call came from one of its \
            own tasks"
                    .into(),
            ))
        })
    }

    /// Returns the pod with this ID. Pods that a controller created are found by the name of their
    /// object.
    ///
    /// New code should use `handle.find::<Pod>(namespace, name)`, and `steer why pod/NAME` for the
    /// reasons.
    pub fn get_pod_status(&self, pod_id: &str) -> Option<Pod> {
        let pod_id = pod_id.to_owned();
        self.call(async move |k8s: AsyncOrchestrator| k8s.get_pod_status(&pod_id).await).flatten()
    }

    /// Returns the node with this ID. Its used resources are those that its pods request.
    ///
    /// New code should use `handle.get::<Node>("", name)`, and `steer top nodes` for measured
    /// usage.
    pub fn get_node_status(&self, node_id: &str) -> Option<Node> {
        let node_id = node_id.to_owned();
        self.call(async move |k8s: AsyncOrchestrator| k8s.get_node_status(&node_id).await).flatten()
    }

    /// Scales a deployment by the measured usage of its pods, every 15 seconds from now on.
    ///
    /// It adds one pod when usage is above any target, and removes one when usage is below half of
    /// all targets. A later configuration of the same deployment replaces this one.
    ///
    /// New code should create a HorizontalPodAutoscaler, as this method does, or use `kubectl
    /// autoscale`.
    ///
    /// # Errors
    /// When the configuration contradicts itself, or a number is out of range.
    pub fn configure_autoscaling(&self, config: AutoScalingConfig) -> Result<(), NotConfigured> {
        let result = self.call(async move |k8s: AsyncOrchestrator| k8s.configure_autoscaling(config).await);
        result.unwrap_or_else(|| Err(NotConfigured::ended()))
    }

    /// Returns the current configurations, each with the time of its last scaling.
    pub fn get_autoscaling_configs(&self) -> Vec<AutoScalingConfig> {
        self.call(async |k8s: AsyncOrchestrator| k8s.get_autoscaling_configs().await).unwrap_or_default()
    }

    /// Evaluates all autoscalers now, and returns the result by deployment name. Calling it is
    /// optional, and does not shorten the cooldowns.
    ///
    /// New code does not need it; `steer why hpa/NAME` explains the decisions.
    pub fn check_autoscaling(&self) -> Vec<(String, ScalingDirection)> {
        self.call(async |k8s: AsyncOrchestrator| k8s.check_autoscaling().await).unwrap_or_default()
    }

    /// Returns the Raft state of the server, with its log.
    ///
    /// New code should use [`Cluster::consensus`].
    pub fn get_raft_state(&self) -> RaftState {
        self.call(async |k8s: AsyncOrchestrator| k8s.get_raft_state().await).unwrap_or_default()
    }

    /// Appends an entry to the replicated log. Returns whether it was committed. Only the leader
    /// can append.
    ///
    /// New code should use `cluster.consensus().append(entry)`. Keep state in objects, such as a
    /// ConfigMap, which can be watched.
    pub fn append_log_entry(&self, entry: impl Serialize) -> bool {
        let entry = serde_json::to_value(entry);
        let Ok(entry) = entry.map_err(|error| tracing::warn!(%error, "cannot serialize the log entry as JSON")) else {
            return false;
        };
        self.call(async move |k8s: AsyncOrchestrator| k8s.append_log_entry(entry).await).unwrap_or_default()
    }

    /// Returns the last `limit` healing actions on pods and nodes, oldest first. The cluster keeps
    /// the last 1000. The original service returned 100 by default.
    ///
    /// New code should use [`Handle::healing_events`], or `kubectl get events`.
    pub fn get_healing_events(&self, limit: usize) -> Vec<SelfHealingEvent> {
        self.call(async move |k8s: AsyncOrchestrator| k8s.get_healing_events(limit).await).unwrap_or_default()
    }

    /// Returns a summary of the cluster.
    ///
    /// New code should use `handle.list::<Node>(…)` and `handle.list::<Pod>(…)`.
    pub fn get_cluster_stats(&self) -> ClusterStats {
        self.call(async |k8s: AsyncOrchestrator| k8s.get_cluster_stats().await).unwrap_or_default()
    }
}

/// Applies the defaults of the original service to settings that are not set.
fn with_compat_defaults(node_id: &str, mut cluster: ClusterBuilder) -> ClusterBuilder {
    cluster.member.get_or_insert_with(|| node_id.into());
    if cluster.declares_nodes() {
        return cluster;
    }
    cluster.has_default_nodes = true;
    default_nodes().into_iter().fold(cluster, ClusterBuilder::declared_node)
}

/// Former name of [`default_nodes`].
#[deprecated(note = "renamed to `default_nodes`")]
pub fn founding_nodes() -> [SimulatedNode; 3] {
    default_nodes()
}
