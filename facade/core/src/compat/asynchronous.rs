//! The async version of the `KubernetesOrchestrator` interface, for any live or simulated cluster.

use super::model::{ClusterStats, Node, NodeState, Pod, RaftState, SelfHealingEvent};
use super::objects::{self, id_of};
use super::program::{Images, Program};
use crate::functions::Registry;
use crate::simulation::SimulatedCluster;
use crate::{Cluster, Handle, Query};
use serde::Serialize;
use std::sync::Arc;
use steersman_application::snapshot::Snapshot;
use steersman_domain::healing::{HealingEvent, MAX_HEALING_EVENTS};
use steersman_domain::ledger::Resources;
use steersman_domain::ports::{Consensus, NodeList, NodeView as _};
use steersman_domain::{MicroTime, PodPhase};
use steersman_driver::node_agent::LEASE_NAMESPACE;
#[cfg(feature = "server")]
use steersman_http::HttpApi;
use tokio::sync::Mutex;

/// The async version of [`KubernetesOrchestrator`](super::KubernetesOrchestrator); see that type for method
/// documentation. Clones are cheap and refer to the same cluster.
///
/// It works with any cluster: `AsyncOrchestrator::from(&cluster)` takes a [`Cluster`], or a
/// [`SimulatedCluster`] in virtual time.
#[derive(Clone)]
pub struct AsyncOrchestrator {
    pub(super) handle: Handle,
    pub(super) images: Images,
    /// `None` for a cluster in another process.
    pub(super) consensus: Option<Arc<dyn Consensus>>,
    #[cfg(feature = "server")]
    http: Option<HttpApi>,
    /// Locked while the pods of a deployment change, so that the number of replicas stays right.
    pub(super) replicas_lock: Arc<Mutex<()>>,
}

impl std::fmt::Debug for AsyncOrchestrator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AsyncOrchestrator").field("images", &self.images).finish_non_exhaustive()
    }
}

#[cfg(any(feature = "raft", all(feature = "replication", feature = "testing")))]
impl crate::simulation::SimulatedServers {
    /// Returns the `KubernetesOrchestrator` interface for a running server.
    ///
    /// # Panics
    /// Panics if the server has crashed.
    pub fn orchestrator(&self, number: usize) -> AsyncOrchestrator {
        AsyncOrchestrator::new(&self.server(number), self.functions(), Some(&self.consensus(number)))
    }
}

impl From<&Cluster> for AsyncOrchestrator {
    fn from(cluster: &Cluster) -> Self {
        Self {
            #[cfg(feature = "server")]
            http: Some(cluster.http()),
            ..Self::new(cluster.handle(), cluster.functions(), Some(cluster.consensus()))
        }
    }
}

impl From<&SimulatedCluster> for AsyncOrchestrator {
    fn from(cluster: &SimulatedCluster) -> Self {
        Self::new(cluster.handle(), &cluster.functions(), Some(cluster.consensus()))
    }
}

impl AsyncOrchestrator {
    /// Drives an existing cluster through a handle from [`Handle::connect`]. See
    /// [`KubernetesOrchestrator::connect`](super::KubernetesOrchestrator::connect).
    #[cfg(feature = "kube")]
    pub fn on_existing(handle: &Handle) -> Self {
        Self::new(handle, &Registry::new(), None)
    }

    pub(crate) fn new(handle: &Handle, functions: &Registry, consensus: Option<&Arc<dyn Consensus>>) -> Self {
        let images = Images::new(functions.clone());
        AsyncOrchestrator {
            handle: handle.clone(),
            images,
            consensus: consensus.cloned(),
            #[cfg(feature = "server")]
            http: None,
            replicas_lock: Arc::default(),
        }
    }

    /// Returns the cluster's handle, for use in new code.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// See [`KubernetesOrchestrator::http`](super::KubernetesOrchestrator::http).
    #[cfg(feature = "server")]
    pub fn http(&self) -> Option<HttpApi> {
        self.http.clone()
    }

    /// Returns the registry of functions that images can refer to.
    pub fn functions(&self) -> &Registry {
        self.images.functions()
    }

    /// See [`KubernetesOrchestrator::provide`](super::KubernetesOrchestrator::provide).
    pub fn provide(&self, image: &str, program: Program) {
        self.images.provide(image, program);
    }

    /// See [`KubernetesOrchestrator::get_pod_status`](super::KubernetesOrchestrator::get_pod_status).
    pub async fn get_pod_status(&self, pod_id: &str) -> Option<Pod> {
        log_error(self.find(pod_id).await)?.map(|pod| objects::pod(&pod))
    }

    /// See [`KubernetesOrchestrator::get_node_status`](super::KubernetesOrchestrator::get_node_status).
    pub async fn get_node_status(&self, node_id: &str) -> Option<Node> {
        let node = log_error(self.handle.find("", node_id).await)??;
        let pods = log_error(self.handle.list(&Query::all().field(&format!("spec.nodeName={node_id}"))).await)?;
        let lease = log_error(self.handle.find(LEASE_NAMESPACE, node_id).await).flatten();
        Some(objects::node(&node, &pods, lease.as_deref()))
    }

    /// See [`KubernetesOrchestrator::get_raft_state`](super::KubernetesOrchestrator::get_raft_state).
    pub async fn get_raft_state(&self) -> RaftState {
        let Some(consensus) = &self.consensus else { return RaftState::default() };
        let state = consensus.state().await;
        let log = consensus.entries(state.oldest.saturating_sub(1), usize::MAX).await;
        RaftState {
            node_id: state.member.to_string(),
            role: state.role,
            term: state.term,
            voted_for: state.voted_for.map(|name| name.to_string()),
            commit_index: state.commit_index,
            last_applied: state.last_applied,
            log: log_error(log).unwrap_or_default(),
            votes_received: state.votes.iter().map(ToString::to_string).collect(),
            election_timeout: state.election_timeout.as_secs_f64(),
            last_heartbeat_time: MicroTime(state.last_heard),
        }
    }

    /// See [`KubernetesOrchestrator::append_log_entry`](super::KubernetesOrchestrator::append_log_entry).
    pub async fn append_log_entry(&self, entry: impl Serialize) -> bool {
        let Some(entry) = log_error(serde_json::to_value(entry)) else { return false };
        let Some(consensus) =
            log_error(self.consensus.as_ref().ok_or("cannot append to the log of an existing cluster"))
        else {
            return false;
        };
        log_error(consensus.append(entry).await).is_some()
    }

    /// See [`KubernetesOrchestrator::get_healing_events`](super::KubernetesOrchestrator::get_healing_events).
    pub async fn get_healing_events(&self, limit: usize) -> Vec<SelfHealingEvent> {
        let Some(events) = log_error(self.handle.healing_events(limit).await).filter(|all| !all.is_empty()) else {
            return Vec::new();
        };
        let Some(snapshot) = log_error(self.handle.snapshot().await) else { return Vec::new() };
        events.into_iter().map(|event| healing_event(&snapshot, event)).collect()
    }

    /// See [`KubernetesOrchestrator::get_cluster_stats`](super::KubernetesOrchestrator::get_cluster_stats).
    pub async fn get_cluster_stats(&self) -> ClusterStats {
        let nodes = log_error(self.handle.node_repository().list(None).await).unwrap_or_default();
        let pods = log_error(self.handle.pod_repository().list(None).await).unwrap_or_default();
        let events = log_error(self.handle.healing_events(MAX_HEALING_EVENTS).await).unwrap_or_default();
        let (raft_role, raft_term) = match &self.consensus {
            Some(consensus) => {
                let group = consensus.state().await;
                (group.role, group.term)
            }
            None => Default::default(),
        };
        let mut capacity = Resources::default();
        let mut requested = Resources::default();
        for (node, of_pods) in NodeList::new(nodes.clone(), pods.clone()).nodes() {
            capacity.add(&Resources::of_list(&node.status.capacity));
            requested.add(of_pods);
        }
        let percent = |part: i64, whole: i64| if whole > 0 { part as f64 / whole as f64 * 100.0 } else { 0.0 };
        let in_phase = |phase: PodPhase| pods.iter().filter(|pod| pod.status.phase == phase).count();
        ClusterStats {
            total_nodes: nodes.len(),
            ready_nodes: nodes.iter().filter(|node| objects::state(node) == NodeState::Ready).count(),
            total_pods: pods.len(),
            running_pods: in_phase(PodPhase::Running),
            failed_pods: in_phase(PodPhase::Failed),
            cpu_utilization: percent(requested.cpu_milli, capacity.cpu_milli),
            memory_utilization: percent(requested.memory_bytes, capacity.memory_bytes),
            raft_role,
            raft_term,
            healing_events: events.len(),
        }
    }
}

/// Logs an error and returns `None`, since this interface has no errors.
pub(super) fn log_error<T, E: std::fmt::Display>(result: Result<T, E>) -> Option<T> {
    result.map_err(|error| tracing::warn!(%error, "request failed; returning nothing")).ok()
}

fn healing_event(snapshot: &Snapshot, event: HealingEvent) -> SelfHealingEvent {
    // A deleted pod is identified by the name of its object.
    let (namespace, name) = event.pod_id.split_once('/').unwrap_or(("", &event.pod_id));
    let pod = snapshot.get::<steersman_domain::Pod>(namespace, name);
    SelfHealingEvent {
        event_id: event.event_id.to_string(),
        timestamp: MicroTime(event.timestamp),
        event_type: event.event_type.to_string(),
        pod_id: pod.map_or_else(|| name.to_owned(), |pod| id_of(pod)),
        node_id: event.node_id.to_string(),
        description: event.description.to_string(),
        action_taken: event.action_taken.to_string(),
        success: event.success,
        metadata: event.metadata.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
    }
}
