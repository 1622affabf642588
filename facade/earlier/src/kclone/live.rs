//! The pods with a command, which run as processes of a live cluster. The cluster starts with the
//! first such pod. Their nodes in kclone are simulated capacity, so all of them run on the single
//! node of this machine. Services get local addresses; the cluster forwards connections from the
//! service port to the pod port.

use super::codec;
use super::labels::Labels;
use super::state::{Phase, Pod, Service, State, uid_number};
use anyhow::Context as _;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use steersman_core::domain;
use steersman_core::domain::{Resource, Str};
use steersman_core::{Cluster, Leftovers, Query, Storage};
use steersman_domain::meta::condition;
use steersman_domain::{names, object};
use steersman_serving::PROGRAM;
use steersman_serving::stop::{PodShutdown, StopSignals, shut_down};

/// Grace period for pods that a killed loop has left running.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// Number of pod addresses of a node.
const MAX_PODS: u16 = 254;
/// The label of all objects created from the state.
const COMMON_LABEL: &str = "kclone";
/// The annotation with the source of an object. A different source requires a new object.
const SOURCE: &str = "kclone/source";

/// The live cluster.
#[derive(Debug)]
pub(super) struct LiveCluster {
    /// Its directory, next to the database.
    dir: PathBuf,
    cluster: Option<Cluster>,
}

impl LiveCluster {
    /// Prepares the cluster for a database without starting it.
    pub(super) fn new(database: &Path) -> anyhow::Result<Self> {
        let mut dir = std::path::absolute(database)?.into_os_string();
        dir.push(".pods");
        Ok(LiveCluster { dir: dir.into(), cluster: None })
    }

    async fn start(&self) -> anyhow::Result<Cluster> {
        if self.dir.exists() {
            Leftovers::find(&self.dir, None).await?.end(GRACE_PERIOD).await?;
        }
        let builder = Cluster::builder().data_dir(&self.dir).storage(Storage::Memory).runtimes(&["process"]);
        let builder = builder.listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).program_name(PROGRAM);
        Ok(builder.node_name("kclone").max_pods(MAX_PODS).start().await?)
    }

    /// Records restart counts and errors of processes in the state.
    pub(super) async fn observe(&self, state: &mut State) -> anyhow::Result<()> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        let objects = cluster.list::<domain::Pod>(&Query::all().label(COMMON_LABEL)).await?;
        let objects: BTreeMap<_, _> =
            objects.iter().filter_map(|object| Some((uid_number(&object.metadata.name)?, object))).collect();
        for pod in &mut state.pods {
            let Some(object) = objects.get(&pod.uid) else { continue };
            let restarts = object.status.container_statuses.first().map_or(0, |container| container.restart_count.0);
            pod.restarts = u64::try_from(restarts).unwrap_or(0);
            pod.message = problem(object);
        }
        Ok(())
    }

    /// Starts the processes of placed pods, and ends those of all other pods.
    pub(super) async fn run(&mut self, state: &State) -> anyhow::Result<()> {
        let placed = state.pods.iter().filter(|pod| pod.phase == Phase::Running && !pod.template.command.is_empty());
        let pods = placed.map(pod_object).collect::<anyhow::Result<Vec<_>>>()?;
        if self.cluster.is_none() {
            if pods.is_empty() {
                return Ok(());
            }
            self.cluster = Some(self.start().await.context("cannot start the cluster that runs pods")?);
        }
        let Some(cluster) = &self.cluster else { return Ok(()) };
        // Services come first, so that new pods have their addresses in the environment.
        sync(cluster, state.services.iter().map(service_object).collect::<anyhow::Result<_>>()?).await?;
        sync(cluster, pods).await
    }

    /// Ends all processes and the cluster.
    pub(super) async fn shut_down(self, stop: &mut StopSignals) {
        if let Some(cluster) = self.cluster {
            shut_down(cluster, stop, PodShutdown::Terminate).await;
            // The remaining files have no use; the next loop creates the directory again.
            let _removed = std::fs::remove_dir_all(&self.dir);
        }
    }
}

/// Creates the missing objects of a kind, and deletes those that the state no longer has.
async fn sync<T: Resource>(cluster: &Cluster, wanted: Vec<T>) -> anyhow::Result<()> {
    let mut wanted: BTreeMap<Str, T> = wanted.into_iter().map(|object| (object.meta().name.clone(), object)).collect();
    for existing in cluster.list::<T>(&Query::all().label(COMMON_LABEL)).await? {
        let meta = existing.meta();
        let source = |object: &T| object.meta().annotations.get(SOURCE).cloned();
        // The old object must be gone first; the next pass creates the new one.
        let new = wanted.remove(&meta.name);
        if new.is_none_or(|new| source(&new) != source(&existing)) && !meta.is_deleting() {
            cluster.delete::<T>("default", &meta.name).await?;
        }
    }
    for (name, object) in wanted {
        cluster.create(object).await.with_context(|| name.to_string())?;
    }
    Ok(())
}

/// Converts labels for the cluster: each pair becomes one key, so that it may contain any text.
fn labels(labels: &Labels) -> Value {
    let key = |pair: (&str, &str)| {
        let mut hasher = DefaultHasher::new();
        pair.hash(&mut hasher);
        format!("{COMMON_LABEL}-{:016x}", hasher.finish())
    };
    let keys = labels.iter().map(key).chain([COMMON_LABEL.to_owned()]);
    keys.map(|key| (key, "".into())).collect::<serde_json::Map<_, Value>>().into()
}

fn pod_object(pod: &Pod) -> anyhow::Result<domain::Pod> {
    let node = pod.node.as_deref().unwrap_or_default();
    let source = format!("{} on {node}: {}", pod.name, codec::template_json(&pod.template));
    let metadata = json!({"name": pod.id(), "labels": labels(&pod.template.labels), "annotations": {SOURCE: source}});
    let container = json!({"name": "main", "command": pod.template.command});
    let spec = json!({"runtimeClassName": "process", "restartPolicy": "Always", "containers": [container]});
    Ok(object::from_value(&json!({"metadata": metadata, "spec": spec}))?)
}

fn service_object(service: &Service) -> anyhow::Result<domain::Service> {
    // The cluster's own API is also a service.
    let is_free = names::label_1035(&service.name).is_ok() && service.name != "kubernetes";
    let name = if is_free { service.name.clone() } else { format!("vip-{}", service.vip).replace('.', "-") };
    let port = service.port;
    let target_port = service.target_port;
    let source = format!("{}: {port} to {target_port} of {}", service.name, service.selector);
    let metadata = json!({"name": name, "labels": {COMMON_LABEL: ""}, "annotations": {SOURCE: source}});
    let spec = json!({"selector": labels(&service.selector), "ports": [{"port": port, "targetPort": target_port}]});
    Ok(object::from_value(&json!({"metadata": metadata, "spec": spec}))?)
}

/// Returns the reason why a pod does not run; empty while it runs or starts.
fn problem(pod: &domain::Pod) -> String {
    let Some(container) = pod.status.container_statuses.first() else {
        let scheduled = condition(&pod.status.conditions, "PodScheduled").filter(|scheduled| !scheduled.is_true());
        return scheduled.map(|scheduled| scheduled.message.to_string()).unwrap_or_default();
    };
    let waiting = container.state.waiting.as_ref().filter(|waiting| waiting.reason != "ContainerCreating");
    let Some(waiting) = waiting else { return String::new() };
    match &container.last_state.terminated {
        Some(end) if end.message.is_empty() => format!("{}: exited with {}", waiting.reason, end.exit_code.0),
        Some(end) => format!("{}: {}", waiting.reason, end.message),
        None => format!("{}: {}", waiting.reason, waiting.message),
    }
}
