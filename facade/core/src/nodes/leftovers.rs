//! Pods and agents that are still running in a data directory after the server or agent that started them has exited.

use crate::data_dir::{DataDir, DataDirError, stored_block};
use crate::nodes::local::processes::node_cgroup;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use steersman_data_path::{CONTAINERS_DIR, stop_processes};
use steersman_domain::compose::stop_turns;
use steersman_domain::ports::{NodeProvisioner as _, ProvisionError, Runtime, RuntimeError};
use steersman_domain::{ObjectMeta, Str, Uid};
use steersman_runtime::{LocalNodes, LocalNodesConfig, OpenError, ProcessConfig};
use tokio::task::JoinSet;

/// An error returned when leftover pods and agents cannot be found or stopped.
#[derive(Debug, thiserror::Error)]
pub enum LeftoversError {
    /// The data directory is unusable, or is in use by a running server or agent.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The directory does not exist.
    #[error("data directory {path} does not exist: use the one that the server or agent was started with")]
    Absent {
        /// The directory.
        path: PathBuf,
    },
    /// The records of a node are unreadable.
    #[error(transparent)]
    Records(#[from] OpenError),
    /// The agents of provisioned nodes could not be stopped.
    #[error(transparent)]
    Agents(#[from] ProvisionError),
    /// A pod could not be ended.
    #[error("pod {pod} is still running: {source}")]
    Pod {
        /// Namespace and name of the pod.
        pod: String,
        /// The error of the runtime.
        source: RuntimeError,
    },
}

/// A running pod.
struct RunningPod {
    runtime: std::sync::Arc<dyn Runtime>,
    uid: Uid,
    /// Namespace and name.
    name: String,
    containers: Vec<Str>,
    /// The namespace, the labels and the annotations, which decide the order of the stops.
    metadata: ObjectMeta,
}

/// Pods and agents that were left running in a data directory with no server or agent. The directory stays locked for
/// as long as this value exists.
pub struct Leftovers {
    pods: Vec<RunningPod>,
    /// The agents of provisioned nodes, which end their own pods, and the names of the running
    /// ones.
    agents: Option<(LocalNodes, Vec<Str>)>,
    data_dir: Arc<DataDir>,
}

impl std::fmt::Debug for Leftovers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Leftovers").field("pods", &self.pods().collect::<Vec<_>>()).finish_non_exhaustive()
    }
}

/// Returns the subdirectories of a directory, or none if it is missing.
fn subdirs(path: &Path) -> Result<Vec<PathBuf>, DataDirError> {
    let failed = |source| DataDirError::Io { path: path.to_owned(), source };
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(failed)?,
    };
    let paths = entries.map(|entry| entry.map(|entry| entry.path())).collect::<io::Result<Vec<_>>>().map_err(failed)?;
    Ok(paths.into_iter().filter(|path| path.is_dir()).collect())
}

impl Leftovers {
    /// Finds the running pods and agents. `shim` is the command passed to
    /// [`ClusterBuilder::shim`](crate::ClusterBuilder::shim), or `None` for the current program.
    ///
    /// # Errors
    /// Fails if the directory does not exist, is in use by a server or agent, or contains unreadable records.
    pub async fn find(data_dir: &Path, shim: Option<Vec<OsString>>) -> Result<Self, LeftoversError> {
        if !data_dir.is_dir() {
            return Err(LeftoversError::Absent { path: data_dir.to_owned() });
        }
        let locked = DataDir::open(data_dir)?;
        let default_shim =
            || vec![std::env::current_exe().map_or_else(|_| "steer".into(), OsString::from), "__shim".into()];
        Self::within(Arc::new(locked), shim.unwrap_or_else(default_shim)).await
    }

    /// Finds the running pods and agents in a directory that this process has locked.
    pub(crate) async fn within(locked: Arc<DataDir>, shim: Vec<OsString>) -> Result<Self, LeftoversError> {
        let mut nodes = subdirs(&locked.path().join("nodes"))?;
        let agents_dir = locked.path().join("agents");
        let mut agents = None;
        if agents_dir.is_dir() {
            // It only stops agents, so the command that starts them is not needed.
            let config = LocalNodesConfig { data_dir: agents_dir.clone(), agent: Vec::new(), shim: shim.clone() };
            let local = LocalNodes::open(config)?;
            let fleet = local.nodes().await?;
            let running: Vec<Str> =
                fleet.nodes.into_iter().filter(|node| node.ended.is_none()).map(|node| node.name).collect();
            for agent_dir in subdirs(&agents_dir)? {
                // A running agent manages its pods itself.
                if !running.iter().any(|name| agent_dir.ends_with(name.as_str())) {
                    nodes.extend(subdirs(&agent_dir.join("nodes"))?);
                }
            }
            agents = Some((local, running));
        }
        let mut pods = Vec::new();
        for node in nodes {
            pods.extend(pods_of(&node, &shim).await?);
        }
        Ok(Leftovers { pods, agents, data_dir: locked })
    }

    /// Returns the running pods that have no agent, as `NAMESPACE/NAME`.
    pub fn pods(&self) -> impl Iterator<Item = &str> {
        self.pods.iter().filter(|pod| !pod.containers.is_empty()).map(|pod| pod.name.as_str())
    }

    /// Returns the nodes whose agents are still running.
    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        self.agents.iter().flat_map(|(_, running)| running).map(Str::as_str)
    }

    /// Stops all pods and agents concurrently.
    ///
    /// Each program is signalled to exit, and is killed after `grace`. Agents honour each pod's own grace period. The
    /// objects are kept, so the pods run again on the next start.
    ///
    /// # Errors
    /// Returns the error from the first pod that could not be stopped. All the other pods have stopped.
    pub async fn end(self, grace: Duration) -> Result<(), LeftoversError> {
        let agents = async {
            if let Some((agents, _)) = &self.agents {
                agents.stop().await;
            }
        };
        let ((), ended) = tokio::join!(agents, end_pods(&self.pods, grace));
        let agents = subdirs(&self.data_dir.path().join("agents"))?;
        for dir in agents.iter().map(PathBuf::as_path).chain([self.data_dir.path()]) {
            stop_processes(dir).await;
        }
        ended
    }
}

/// Ends the pods that still run in the directory of a node without an agent.
pub(crate) async fn end_pods_of(node: &Path, shim: &[OsString]) -> Result<(), LeftoversError> {
    /// The default grace period of pods.
    const GRACE: Duration = Duration::from_secs(30);
    end_pods(&pods_of(node, shim).await?, GRACE).await
}

/// Ends pods, each before those that it depends on. Returns the error of the first that could not be ended.
async fn end_pods(pods: &[RunningPod], grace: Duration) -> Result<(), LeftoversError> {
    let mut results = Vec::new();
    for turn in stop_turns(&pods.iter().map(|pod| &pod.metadata).collect::<Vec<_>>()) {
        let mut ending = JoinSet::new();
        for RunningPod { runtime, uid, name, containers, .. } in turn.into_iter().map(|index| &pods[index]) {
            for container in containers.clone() {
                let runtime = runtime.clone();
                let uid = uid.clone();
                let pod = name.clone();
                ending.spawn(async move {
                    let stopped = runtime.stop_container(&uid, &container, grace).await;
                    stopped.map(drop).map_err(|source| LeftoversError::Pod { pod, source })
                });
            }
        }
        results.extend(ending.join_all().await);
    }
    results.into_iter().collect::<Result<(), _>>()?;
    // Their shims would stay for some seconds, and with them the network.
    for pod in pods {
        let reset = pod.runtime.reset_sandbox(&pod.uid).await;
        reset.map_err(|source| LeftoversError::Pod { pod: pod.name.clone(), source })?;
    }
    Ok(())
}

/// Returns the processes and containers in the directory of a node.
async fn pods_of(node: &Path, shim: &[OsString]) -> Result<Vec<RunningPod>, LeftoversError> {
    let mut pods = Vec::new();
    // Nothing is started here, so any address range will do.
    let mut config = ProcessConfig::new(node.to_owned(), Ipv4Addr::new(127, 72, 0, 0), shim.to_vec());
    // The runtimes remove the node's cgroups when they are dropped.
    if let Some((block, name)) = node.ancestors().nth(2).and_then(stored_block).zip(node.file_name()) {
        config.cgroup_parent = node_cgroup(block, &name.to_string_lossy());
    }
    // Containers are only stopped here, which works as for processes.
    for data_dir in [node.join(CONTAINERS_DIR), node.to_owned()].into_iter().filter(|dir| dir.join("pods").is_dir()) {
        pods.extend(running_pods(ProcessConfig { data_dir, ..config.clone() }).await?);
    }
    Ok(pods)
}

/// Returns the pods of a runtime, also those without a running container.
async fn running_pods(config: ProcessConfig) -> Result<Vec<RunningPod>, LeftoversError> {
    let runtime = steersman_runtime::open(config, None).await?;
    let sandboxes = runtime.sandboxes().await.unwrap_or_default();
    let pods = sandboxes.into_iter().map(|sandbox| RunningPod {
        runtime: runtime.clone(),
        name: format!("{}/{}", sandbox.spec.namespace, sandbox.spec.name),
        uid: sandbox.spec.uid,
        metadata: ObjectMeta {
            namespace: sandbox.spec.namespace,
            labels: sandbox.spec.labels,
            annotations: sandbox.spec.annotations,
            ..ObjectMeta::default()
        },
        containers: sandbox.containers.into_iter().filter(|c| c.exit.is_none()).map(|c| c.name).collect(),
    });
    Ok(pods.collect())
}
