//! The service: converts requests for nodes and pods to objects of the cluster in this process,
//! which does the work.

use super::machines::Machines;
use super::manifest::PodRequest;
use super::pods::Pods;
use super::record::{
    Heartbeat, NodeRecord, PodRecord, ReceivedHeartbeat, next_id, node_id, node_name, nodes, pods as all_pods,
};
use super::route::ErrorResponse;
use super::view::{ClusterSnapshot, state};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use steersman_application::healing::nodes::begin;
use steersman_core::domain::ports::{NodeProvisioner as _, SpawnHandle};
use steersman_core::domain::{MicroTime, Node, Pod, Str};
use steersman_core::{ApiError, Handle, Query, WaitError, WatchEvent};
use steersman_domain::recovery::{NodeLife, Recovery};
use steersman_driver::provisioning::Provisioning;

/// Timeout for the first heartbeat of a new node process.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout until a node is removed, or is detected as failed.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(75);

/// The label that says whether a Kube-9 node accepts pods.
const SCHEDULABLE_LABEL: &str = "steersman.io/kube9-takes-pods";

/// The Kube-9 service.
pub(super) struct Service {
    pub(super) cluster: Handle,
    pub(super) machines: Machines,
    pub(super) provisioning: Provisioning,
    pub(super) pods: Pods,
    /// Supervisors of the node processes, by node ID.
    pub(super) supervisors: Mutex<BTreeMap<u32, SpawnHandle>>,
    /// Held while a name is assigned, so that names are unique.
    pub(super) name_lock: tokio::sync::Mutex<()>,
    /// True while the service is shutting down; nodes and pods stay for the next start.
    pub(super) is_stopping: AtomicBool,
}

/// A node record with its cluster object.
pub(super) type NodeEntry = (NodeRecord, Arc<Node>);

fn wait_error(error: WaitError) -> ErrorResponse {
    match error {
        WaitError::Api(error) => error.into(),
        error @ WaitError::Timeout(_) => {
            tracing::warn!(%error, "a node did not change its state in time");
            ErrorResponse::internal("timed out waiting for the node: see GET /nodes/ID")
        }
    }
}

impl Service {
    /// Returns a snapshot of all nodes and pods.
    pub(super) async fn snapshot(&self) -> Result<ClusterSnapshot, ApiError> {
        let (nodes, pods) = tokio::try_join!(nodes(&self.cluster), all_pods(&self.cluster))?;
        Ok(ClusterSnapshot { nodes, pods, max_attempts: self.machines.max_attempts })
    }

    pub(super) async fn node(&self, id: u32) -> Result<NodeEntry, ErrorResponse> {
        let node = self.cluster.find::<Node>("", &node_name(id)).await?;
        let found = node.and_then(|node| Some((NodeRecord::of(&node)?, node)));
        found.ok_or_else(|| ErrorResponse::not_found(format!("node {id} not found")))
    }

    /// Starts supervising a node process, or removes it if `wanted` is false.
    fn supervise(&self, id: u32, wanted: bool) {
        let name = Str::from(node_name(id));
        let mut supervisors = self.supervisors.lock();
        // The previous supervisor ends first, so there is never more than one.
        drop(supervisors.remove(&id));
        supervisors.insert(id, self.provisioning.keep_up(&name, wanted));
    }

    /// Stops supervising all nodes, so that none is restarted.
    pub(super) fn stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.supervisors.lock().clear();
    }

    /// Creates a node and returns after the first heartbeat of its process. A node that fails to
    /// start is removed.
    pub(super) async fn create_node(
        &self,
        name: &str,
        node_type: &str,
        cores: u32,
    ) -> Result<NodeEntry, ErrorResponse> {
        let id = {
            let _guard = self.name_lock.lock().await;
            if nodes(&self.cluster).await?.iter().any(|(record, _)| record.name == name) {
                return Err(ErrorResponse::bad_request(format!("name: node {name:?} already exists")));
            }
            let id = next_id(&self.cluster, "node").await?;
            let mut node = begin(&node_name(id), None, None, false, self.cluster.clock().now());
            let name = name.to_owned();
            let node_type = node_type.to_owned();
            NodeRecord { id, name, node_type, cores, attempts: 0, last_heartbeat: None }.write_to(&mut node);
            self.cluster.create(node).await?;
            id
        };
        self.supervise(id, true);
        let is_decided = |node: Option<&Node>| {
            let record = node.and_then(|node| Some(state(&NodeRecord::of(node)?, node)));
            record != Some("initializing")
        };
        let joined = self.cluster.wait_for(("", &node_name(id)), JOIN_TIMEOUT, is_decided).await;
        let reason = match joined {
            Ok(Some(node)) => match NodeRecord::of(&node) {
                Some(record) if state(&record, &node) == "healthy" => return Ok((record, node)),
                _ => node.recovery().map(|recovery| recovery.reason.to_string()).unwrap_or_default(),
            },
            Ok(None) => "the node was deleted in the meantime".to_owned(),
            Err(WaitError::Timeout(_)) => "its process did not send a heartbeat in time".to_owned(),
            Err(WaitError::Api(error)) => error.to_string(),
        };
        self.remove_node(id).await?;
        Err(ErrorResponse::internal(format!("node {name:?} did not start: {reason}")))
    }

    /// Ends the process of a node with all its pods, and deletes its object.
    async fn remove_node(&self, id: u32) -> Result<(), ErrorResponse> {
        self.supervise(id, false);
        let is_gone = |node: Option<&Node>| node.is_none();
        self.cluster.wait_for(("", &node_name(id)), CHANGE_TIMEOUT, is_gone).await.map_err(wait_error)?;
        drop(self.supervisors.lock().remove(&id));
        Ok(())
    }

    /// Deletes a node without pods, or a permanently failed node with its remaining pods.
    pub(super) async fn delete_node(&self, id: u32) -> Result<(), ErrorResponse> {
        let (record, node) = self.node(id).await?;
        let snapshot = self.snapshot().await?;
        let pods: Vec<u32> = snapshot.pods_on(&node).map(|(pod, _)| pod.id).collect();
        if state(&record, &node) != "permanently_failed" && !pods.is_empty() {
            let count = pods.len();
            return Err(ErrorResponse::bad_request(format!(
                "node {id} has {count} pods: delete them first, or deregister the node"
            )));
        }
        for pod in pods {
            self.pods.delete(pod, true).await?;
        }
        self.remove_node(id).await
    }

    /// Records a heartbeat and returns the resulting state of the node.
    pub(super) async fn record_heartbeat(
        &self,
        (record, _): &NodeEntry,
        heartbeat: Heartbeat,
    ) -> Result<&'static str, ApiError> {
        let at = MicroTime(self.cluster.clock().now());
        let update = |node: &mut Node| {
            if let Some(mut record) = NodeRecord::of(node) {
                let last = record.last_heartbeat.take().map(|received| received.heartbeat);
                record.last_heartbeat = Some(ReceivedHeartbeat { at, heartbeat: heartbeat.clone().merged_with(last) });
                record.write_to(node);
            }
        };
        let node = self.cluster.edit::<Node>("", &node_name(record.id), update).await?;
        Ok(NodeRecord::of(&node).map_or("unknown", |record| state(&record, &node)))
    }

    /// Kills the process of a node to simulate a crash. Recovery proceeds as after a real one.
    pub(super) async fn fail_node(&self, id: u32) -> Result<(), ErrorResponse> {
        let (record, node) = self.node(id).await?;
        match state(&record, &node) {
            "permanently_failed" => {
                return Err(ErrorResponse::bad_request(format!("node {id} has already failed permanently")));
            }
            "failed" => return Ok(()),
            _ => {}
        }
        let name = node_name(id);
        self.machines.local.crash(&name).await.map_err(|error| ErrorResponse::internal(error.to_string()))?;
        // The node may already be recovering.
        let is_seen = |node: Option<&Node>| {
            let now = node.and_then(|node| Some((NodeRecord::of(node)?, node)));
            now.is_none_or(|(now, node)| now.attempts > record.attempts || state(&now, node).ends_with("failed"))
        };
        self.cluster.wait_for(("", &name), CHANGE_TIMEOUT, is_seen).await.map_err(wait_error)?;
        Ok(())
    }

    /// Deregisters a node: its process ends, and its pods move to other nodes.
    pub(super) async fn deregister_node(&self, id: u32) -> Result<(), ErrorResponse> {
        if self.is_stopping.load(Ordering::Relaxed) {
            return Err(ErrorResponse::unavailable(
                "the service is shutting down and will restore its nodes at the next start",
            ));
        }
        self.node(id).await?;
        let since = MicroTime(self.cluster.clock().now());
        let give_up = |node: &mut Node| {
            if let Some(last) = node.recovery().filter(|last| last.state != NodeLife::PermanentlyFailed) {
                let reason = "deregistered: its pods move to other nodes".into();
                node.decide(&Recovery { state: NodeLife::PermanentlyFailed, since, reason, ..last });
            }
        };
        self.cluster.edit_status::<Node>("", &node_name(id), give_up).await?;
        Ok(())
    }

    /// Removes the remaining process of a permanently failed node.
    pub(super) async fn clean_up_node(&self, id: u32) -> Result<(), ErrorResponse> {
        let (record, node) = self.node(id).await?;
        let health = state(&record, &node);
        if health != "permanently_failed" {
            return Err(ErrorResponse::bad_request(format!(
                "node {id} is {health}: only permanently_failed nodes can be cleaned up"
            )));
        }
        self.machines.remove(&node_name(id)).await.map_err(|error| ErrorResponse::internal(error.to_string()))
    }

    /// Updates the label of schedulable nodes in an endless loop. A label change makes the
    /// scheduler retry pending pods.
    pub(super) async fn label_nodes(&self) -> Result<(), ApiError> {
        let is_schedulable = |node: &Node| {
            let recovery = node.recovery()?;
            Some(NodeRecord::of(node)?.is_schedulable(recovery.state))
        };
        let label = |node: &mut Node| {
            if let Some(schedulable) = is_schedulable(node) {
                node.metadata.labels.insert(SCHEDULABLE_LABEL, schedulable.to_string().into());
            }
        };
        let mut watch = self.cluster.watch::<Node>(&Query::all())?;
        loop {
            if let WatchEvent::Applied(node) = watch.next().await? {
                let current = node.metadata.labels.get(SCHEDULABLE_LABEL).map(Str::as_str);
                if is_schedulable(&node)
                    .is_some_and(|schedulable| current != Some(if schedulable { "true" } else { "false" }))
                {
                    match self.cluster.edit::<Node>("", &node.metadata.name, label).await {
                        Ok(_) | Err(ApiError::NotFound(_)) => {}
                        Err(error) => return Err(error),
                    }
                }
            }
        }
    }

    /// Creates a pod and returns once it runs or has failed to start.
    pub(super) async fn create_pod(&self, request: &PodRequest) -> Result<(PodRecord, Arc<Pod>), ErrorResponse> {
        let id = {
            let _guard = self.name_lock.lock().await;
            if all_pods(&self.cluster).await?.iter().any(|(record, _)| record.name == request.name) {
                return Err(ErrorResponse::bad_request(format!("name: pod {:?} already exists", request.name)));
            }
            loop {
                let id = next_id(&self.cluster, "pod").await?;
                // Nodes also assign IDs through their own routes.
                if self.pods.create(id, request, None).await?.is_some() {
                    break id;
                }
            }
        };
        let pod = self.pods.wait_until_started(id).await?;
        let record = PodRecord::of(&pod).ok_or_else(|| ErrorResponse::internal("the pod was replaced"))?;
        Ok((record, pod))
    }

    /// Deletes a pod and returns once its cores are free.
    pub(super) async fn delete_pod(&self, id: u32) -> Result<(), ErrorResponse> {
        let (_, pod) = self.pods.find(id).await?;
        let snapshot = self.snapshot().await?;
        let is_healthy = snapshot.node_of(&pod).is_some_and(|(record, node)| state(record, node) == "healthy");
        self.pods.delete(id, !is_healthy).await
    }

    /// Restores the nodes of an earlier run. Nodes without a heartbeat are removed, permanently
    /// failed nodes stay, and all others restart with their pods.
    pub(super) async fn restore_nodes(&self) -> Result<(), ErrorResponse> {
        let found = self.machines.nodes().await.map_err(|error| ErrorResponse::internal(error.to_string()))?;
        for (record, node) in nodes(&self.cluster).await? {
            let name = &node.metadata.name;
            let has_failed = node.recovery().is_some_and(|recovery| recovery.state == NodeLife::PermanentlyFailed);
            if record.last_heartbeat.is_some() && !has_failed {
                let process = found.nodes.iter().find(|process| process.name == *name);
                let now = self.cluster.clock().now();
                let start = |node: &mut Node| *node = begin(name, Some(&node.clone()), process, false, now);
                self.cluster.edit_status::<Node>("", name, start).await?;
            }
            self.supervise(record.id, record.last_heartbeat.is_some());
        }
        self.reap().await.map_err(ErrorResponse::internal)
    }

    /// Removes processes without a node, and nodes that were deleted by other means than this
    /// service.
    pub(super) async fn reap(&self) -> Result<(), String> {
        let nodes = self.cluster.list::<Node>(&Query::all()).await.map_err(|error| error.to_string())?;
        let bare = nodes.iter().filter(|node| node.recovery().is_some() && NodeRecord::of(node).is_none());
        for id in bare.filter_map(|node| node_id(&node.metadata.name)) {
            self.supervise(id, false);
        }
        self.machines.reap().await
    }
}
