//! Kube-9 data without a Kubernetes field, stored as JSON in one annotation per object.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use steersman_core::domain::{ConfigMap, MicroTime, Node, Pod};
use steersman_core::{ApiError, Handle, Query};
use steersman_domain::recovery::NodeLife;

/// On Kube-9 nodes and pods: the fields that have no Kubernetes equivalent, as JSON.
pub(super) const ANNOTATION: &str = "steersman.io/kube9";

/// Namespace of pods and their related objects.
pub(super) const NAMESPACE: &str = "default";

/// The ConfigMap with the last assigned IDs.
const COUNTERS: &str = "kube9-counters";

/// A node as requested, with its last heartbeat.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct NodeRecord {
    pub(super) id: u32,
    pub(super) name: String,
    pub(super) node_type: String,
    pub(super) cores: u32,
    /// Number of restarts after failures; never decreases.
    #[serde(default)]
    pub(super) attempts: u32,
    /// The last heartbeat; `None` before the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "heard")]
    pub(super) last_heartbeat: Option<ReceivedHeartbeat>,
}

/// A heartbeat and its time of arrival.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ReceivedHeartbeat {
    pub(super) at: MicroTime,
    #[serde(flatten)]
    pub(super) heartbeat: Heartbeat,
}

/// Reported state of a node. Missing fields keep their last value.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Heartbeat {
    pub(super) pod_ids: Option<Vec<u32>>,
    pub(super) cpu_cores_avail: Option<u32>,
    pub(super) health_status: Option<String>,
    pub(super) components: Option<BTreeMap<String, String>>,
    /// Process ID of the node, with the address of its own routes below.
    pub(super) process_id: Option<u32>,
    pub(super) ip: Option<String>,
    pub(super) port: Option<u16>,
}

impl Heartbeat {
    /// Merges this heartbeat with the previous one.
    pub(super) fn merged_with(self, last: Option<Heartbeat>) -> Self {
        let last = last.unwrap_or_default();
        Heartbeat {
            pod_ids: self.pod_ids.or(last.pod_ids),
            cpu_cores_avail: self.cpu_cores_avail.or(last.cpu_cores_avail),
            health_status: self.health_status.or(last.health_status),
            components: self.components.or(last.components),
            process_id: self.process_id.or(last.process_id),
            ip: self.ip.or(last.ip),
            port: self.port.or(last.port),
        }
    }
}

/// A pod as requested.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct PodRecord {
    pub(super) id: u32,
    pub(super) name: String,
    pub(super) cores: u32,
    pub(super) containers: Vec<ContainerRecord>,
    pub(super) volumes: Vec<VolumeRecord>,
    pub(super) config: Vec<ConfigRecord>,
}

/// A container. In the cluster it is named `cN`, where N is its position from 1.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ContainerRecord {
    pub(super) name: String,
    pub(super) image: String,
    pub(super) cpu_req: f64,
    pub(super) memory_req: f64,
    /// A string or a list of strings; null if nothing runs.
    #[serde(default)]
    pub(super) command: Value,
    #[serde(default)]
    pub(super) args: Value,
}

/// A volume.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct VolumeRecord {
    pub(super) name: String,
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) size: f64,
    pub(super) path: String,
}

/// A config item. Values of secrets are not stored here.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ConfigRecord {
    pub(super) name: String,
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) key: String,
    pub(super) value: String,
}

impl ConfigRecord {
    pub(super) fn is_secret(&self) -> bool {
        self.kind == "secret"
    }
}

impl NodeRecord {
    /// Returns `None` if Kube-9 did not create the node.
    pub(super) fn of(node: &Node) -> Option<Self> {
        serde_json::from_str(node.metadata.annotations.get(ANNOTATION)?).ok()
    }

    pub(super) fn write_to(&self, node: &mut Node) {
        let text = serde_json::to_string(self).expect("strings and numbers always serialize to JSON");
        node.metadata.annotations.insert(ANNOTATION, text.into());
    }

    /// Returns the last reported state of a component; an unreported one does not count as running.
    pub(super) fn component(&self, name: &str) -> &str {
        let components = self.last_heartbeat.as_ref().and_then(|received| received.heartbeat.components.as_ref());
        components.and_then(|all| all.get(name)).map_or("unknown", String::as_str)
    }

    /// Returns whether the node accepts new pods in this state.
    pub(super) fn is_schedulable(&self, state: NodeLife) -> bool {
        let runs = |name| self.component(name) == "running";
        self.node_type == "worker" && state == NodeLife::Healthy && runs("kubelet") && runs("container_runtime")
    }
}

impl PodRecord {
    /// Returns `None` if another client created the pod.
    pub(super) fn of(pod: &Pod) -> Option<Self> {
        serde_json::from_str(pod.metadata.annotations.get(ANNOTATION)?).ok()
    }
}

/// Returns the object name of a node; names sort in the order of IDs.
pub(super) fn node_name(id: u32) -> String {
    format!("node-{id:05}")
}

/// Returns the node ID from an object name.
pub(super) fn node_id(name: &str) -> Option<u32> {
    name.strip_prefix("node-")?.parse().ok()
}

/// Returns the name of a pod's object and of its related objects.
pub(super) fn pod_name(id: u32) -> String {
    format!("pod-{id}")
}

/// Returns the next ID of a kind. IDs are never reused, even after deletions.
pub(super) async fn next_id(cluster: &Handle, kind: &'static str) -> Result<u32, ApiError> {
    let last = |counters: &ConfigMap| counters.data.get(kind).and_then(|id| id.parse().ok()).unwrap_or(0_u32);
    loop {
        let count =
            |counters: &mut ConfigMap| drop(counters.data.insert(kind, (last(counters) + 1).to_string().into()));
        match cluster.edit::<ConfigMap>(NAMESPACE, COUNTERS, count).await {
            Ok(counters) => return Ok(last(&counters)),
            Err(ApiError::NotFound(_)) => {
                let mut counters = ConfigMap::default();
                counters.metadata.name = COUNTERS.into();
                match cluster.create(counters).await {
                    Ok(_) | Err(ApiError::AlreadyExists(_)) => {}
                    Err(error) => return Err(error),
                }
            }
            Err(error) => return Err(error),
        }
    }
}

/// Returns the nodes of Kube-9, sorted by ID.
pub(super) async fn nodes(cluster: &Handle) -> Result<Vec<(NodeRecord, std::sync::Arc<Node>)>, ApiError> {
    let nodes = cluster.list::<Node>(&Query::all()).await?;
    Ok(nodes.into_iter().filter_map(|node| Some((NodeRecord::of(&node)?, node))).collect())
}

/// Returns the pods of Kube-9, sorted by ID.
pub(super) async fn pods(cluster: &Handle) -> Result<Vec<(PodRecord, std::sync::Arc<Pod>)>, ApiError> {
    let pods = cluster.list::<Pod>(&Query::namespace(NAMESPACE)).await?;
    let mut pods: Vec<_> = pods.into_iter().filter_map(|pod| Some((PodRecord::of(&pod)?, pod))).collect();
    pods.sort_by_key(|(record, _)| record.id);
    Ok(pods)
}
