//! Compatibility with programs that were written for the original `KubernetesOrchestrator` service:
//! the same names, fields, defaults and results, backed by a real cluster.
//!
//! The pods are ordinary pods, so `kubectl` shows them if the cluster has a listen address. New programs should use a
//! [`Cluster`] and its [`Handle`].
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
//! Where the original service made values up, this one measures them or marks them as declared. See [`Program`] for
//! what an image runs.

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

/// The label in the status of a pod that does not run anything. Its value is `simulated`.
pub const RUNTIME: &str = "steersman.io/runtime";

/// An error returned when an orchestrator fails to start. Nothing is left running.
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

/// Returns the original service's three nodes, for use in other clusters.
///
/// The nodes are named `node-1` to `node-3` and are spread over three zones. Each has 16 cores and 64,000 MB, of which
/// one core and 4,000 MB are reserved for the system.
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
/// You can call these methods from anywhere: `main`, any thread, any tokio runtime, or the cluster's own functions.
/// They block the thread even in async code, so use [`KubernetesOrchestrator::as_async`] for async versions.
///
/// Each orchestrator runs its own cluster, with the three [`default_nodes`], on its own threads.
/// [`KubernetesOrchestrator::stop`] shuts it down gracefully. Dropping it also stops everything, but kills any pods
/// that are still running after one second.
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

/// Returns the process-wide orchestrator. It starts on the first call and lives as long as the process.
///
/// New code should start a [`Cluster`] in `main`, and pass its [`Handle`] around.
///
/// # Panics
/// Same as [`KubernetesOrchestrator::new`].
pub fn get_kubernetes_orchestrator() -> &'static KubernetesOrchestrator {
    static SHARED: OnceLock<KubernetesOrchestrator> = OnceLock::new();
    SHARED.get_or_init(KubernetesOrchestrator::default)
}

impl KubernetesOrchestrator {
    /// Starts an in-memory cluster with a single server named `node_id`. [`Default`] uses `node-1`.
    ///
    /// New code should use [`Cluster::builder`].
    ///
    /// # Panics
    /// Panics if the threads cannot be spawned. Use [`KubernetesOrchestrator::start`] to get an error instead.
    pub fn new(node_id: &str) -> Self {
        Self::start(node_id, Cluster::builder()).expect("the threads of a cluster can be started")
    }

    /// Starts a cluster with the given configuration. If it has a data directory, the cluster persists its pods and
    /// log, and can run commands. If it has a listen address, you can use `kubectl` with it.
    ///
    /// The server is named `node_id` and runs the [`default_nodes`], unless the configuration sets a server name or
    /// declares other nodes. If another running host on the same database already has those nodes, the node names here
    /// are prefixed with the server name, as in `host-b-node-1`.
    ///
    /// # Errors
    /// Fails if the cluster cannot start.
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

    /// Drives an existing Kubernetes or Steersman cluster, selected as in [`Handle::connect`].
    ///
    /// Pods run their images on that cluster, and keep running after the orchestrator is dropped. The cluster's own
    /// controllers scale and heal them, and its Raft log is not accessible. See `docs/reference/kubernetes.md` for the
    /// differences.
    ///
    /// Requires the `kube` feature.
    ///
    /// # Errors
    /// Same as [`Handle::connect`].
    #[cfg(feature = "kube")]
    pub fn connect(kubeconfig: Option<&std::path::Path>, context: Option<&str>) -> Result<Self, StartError> {
        let (orchestrator, live) = Live::connect(kubeconfig.map(Into::into), context.map(Into::into))?;
        Ok(KubernetesOrchestrator { orchestrator, driver: ClusterDriver::Live(live), _loans: Loans::default() })
    }

    /// Starts a cluster in virtual time, for testing programs that take an orchestrator. The run is fully determined by
    /// `seed`.
    ///
    /// Time advances while a method is waiting, and during [`KubernetesOrchestrator::sleep`]. An hour takes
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
    /// Fails if the configuration requires a real machine. See [`ClusterBuilder::simulated_time`].
    pub fn simulated(node_id: &str, cluster: ClusterBuilder, seed: u64) -> Result<Self, StartError> {
        let (orchestrator, simulated) = Simulated::start(with_compat_defaults(node_id, cluster).simulated_time(seed))?;
        Ok(KubernetesOrchestrator {
            orchestrator,
            driver: ClusterDriver::Simulated(simulated),
            _loans: Loans::default(),
        })
    }

    /// Shuts down like [`Cluster::stop`], giving each pod its grace period, and blocks until that is done. Afterwards,
    /// the blocking methods return empty results. Calling this again does nothing.
    ///
    /// Do not call this from one of the cluster's own functions, which would end up waiting for itself to exit.
    pub fn stop(&self) {
        match &self.driver {
            ClusterDriver::Live(live) => live.stop(),
            ClusterDriver::Simulated(simulated) => simulated.stop(),
        }
    }

    /// Like [`KubernetesOrchestrator::stop`], but does not block the thread. The shutdown continues even if you drop
    /// the future.
    pub async fn stop_async(&self) {
        match &self.driver {
            ClusterDriver::Live(live) => live.stop_async().await,
            ClusterDriver::Simulated(simulated) => simulated.stop(),
        }
    }

    /// Returns an async version of this interface. It can outlive the orchestrator, in which case it can still read and
    /// write objects, but no controller will act on them.
    pub fn as_async(&self) -> &AsyncOrchestrator {
        &self.orchestrator
    }

    /// Returns the cluster's handle, for use in new code. Both interfaces see the same objects.
    pub fn handle(&self) -> &Handle {
        self.orchestrator.handle()
    }

    /// Returns the Kubernetes API as a service that you can mount in a router, like [`Cluster::http`]. Returns `None`
    /// for a [simulated](KubernetesOrchestrator::simulated) cluster.
    #[cfg(feature = "server")]
    pub fn http(&self) -> Option<crate::http::HttpApi> {
        self.orchestrator.http()
    }

    /// Returns the registry of functions that images can refer to. See [`Program`].
    pub fn functions(&self) -> &Registry {
        self.orchestrator.functions()
    }

    /// Sets the program that an image runs, replacing any previous one.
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

    /// Blocks for `duration` on the cluster's clock. A simulated cluster runs for that long in virtual time, so the
    /// call returns immediately.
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

    /// Schedules a pod on the best node. Returns `true` if a node has capacity for it, in which case the pod is running
    /// or starting.
    ///
    /// If the pod does not fit on any node, it is removed. Use [`KubernetesOrchestrator::try_schedule_pod`] to find out
    /// why.
    ///
    /// Scheduling a pod that already exists leaves it unchanged, unless it has terminated or its specification differs.
    /// In those cases, the pod with that ID is replaced. A failing pod is restarted up to five times and then moved to
    /// another node. If there is no other node, it fails.
    ///
    /// New code should use `cluster.apply(manifest)` or [`Handle::create`], which leave a pod pending if it does not
    /// fit.
    pub fn schedule_pod(&self, pod: Pod) -> bool {
        self.call(async move |k8s: AsyncOrchestrator| k8s.schedule_pod(pod).await).unwrap_or_default()
    }

    /// Like [`KubernetesOrchestrator::schedule_pod`], but returns the pod as stored in the cluster.
    ///
    /// # Errors
    /// Fails if the pod does not fit on any node, or the API rejects it.
    pub fn try_schedule_pod(&self, pod: Pod) -> Result<Pod, NotScheduled> {
        let result = self.call(async move |k8s: AsyncOrchestrator| k8s.try_schedule_pod(pod).await);
        result.unwrap_or_else(|| {
            Err(NotScheduled::NoNode("the cluster has stopped, or the call came from one of its own tasks".into()))
        })
    }

    /// Returns the pod with this ID. For a pod that a controller created, use its object name as the ID.
    ///
    /// New code should use `handle.find::<Pod>(namespace, name)`, and `steer why pod/NAME` for the
    /// reasons.
    pub fn get_pod_status(&self, pod_id: &str) -> Option<Pod> {
        let pod_id = pod_id.to_owned();
        self.call(async move |k8s: AsyncOrchestrator| k8s.get_pod_status(&pod_id).await).flatten()
    }

    /// Returns the node with this ID. Its used resources are the sum of its pods' requests.
    ///
    /// New code should use `handle.get::<Node>("", name)`, and `steer top nodes` for measured
    /// usage.
    pub fn get_node_status(&self, node_id: &str) -> Option<Node> {
        let node_id = node_id.to_owned();
        self.call(async move |k8s: AsyncOrchestrator| k8s.get_node_status(&node_id).await).flatten()
    }

    /// Starts scaling a deployment based on its pods' measured usage, which is evaluated every 15 seconds.
    ///
    /// The autoscaler adds one pod when usage is above any target, and removes one when usage is below half of every
    /// target. Configuring the same deployment again replaces this configuration.
    ///
    /// New code should create a HorizontalPodAutoscaler, as this method does, or use `kubectl
    /// autoscale`.
    ///
    /// # Errors
    /// Fails if the configuration is inconsistent or a number is out of range.
    pub fn configure_autoscaling(&self, config: AutoScalingConfig) -> Result<(), NotConfigured> {
        let result = self.call(async move |k8s: AsyncOrchestrator| k8s.configure_autoscaling(config).await);
        result.unwrap_or_else(|| Err(NotConfigured::ended()))
    }

    /// Returns the current configurations, each with the time it last scaled.
    pub fn get_autoscaling_configs(&self) -> Vec<AutoScalingConfig> {
        self.call(async |k8s: AsyncOrchestrator| k8s.get_autoscaling_configs().await).unwrap_or_default()
    }

    /// Evaluates all autoscalers now, and returns the results by deployment name. You don't have to call this, and
    /// doing so does not shorten the cooldowns.
    ///
    /// New code does not need this. Run `steer why hpa/NAME` for an explanation of the autoscaler's decisions.
    pub fn check_autoscaling(&self) -> Vec<(String, ScalingDirection)> {
        self.call(async |k8s: AsyncOrchestrator| k8s.check_autoscaling().await).unwrap_or_default()
    }

    /// Returns the server's Raft state, including its log.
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
