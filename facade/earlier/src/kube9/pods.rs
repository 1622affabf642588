//! Creation and deletion of pods, for the service and for the nodes' own routes.

use super::manifest::{Objects, PodPlacement, PodRequest, links};
use super::record::{NAMESPACE, PodRecord, nodes, pod_name};
use super::route::ErrorResponse;
use super::view::{pod_state, start_error};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_core::application::client::DeleteOptions;
use steersman_core::domain::{ConfigMap, Key, Kind, Pod, Secret};
use steersman_core::{ApiError, Handle, WaitError};
use steersman_domain::meta::condition;

/// Timeout for scheduling. It takes milliseconds, but longer on a busy machine.
const SCHEDULING_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time that a response waits for a pod to start.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for a pod to end: its grace period and the time to report it.
const TERMINATION_TIMEOUT: Duration = Duration::from_secs(30);

/// The pods of a cluster.
#[derive(Debug)]
pub(super) struct Pods {
    pub(super) cluster: Handle,
    /// Data directory of the cluster.
    pub(super) data_dir: PathBuf,
}

impl Pods {
    /// Finds a pod by its ID.
    pub(super) async fn find(&self, id: u32) -> Result<(PodRecord, Arc<Pod>), ErrorResponse> {
        let pod = self.cluster.find::<Pod>(NAMESPACE, &pod_name(id)).await?;
        let found = pod.and_then(|pod| Some((PodRecord::of(&pod)?, pod)));
        found.ok_or_else(|| ErrorResponse::not_found(format!("pod {id} not found")))
    }

    /// Creates the objects of a pod; returns `None` if the ID is in use.
    pub(super) async fn create(
        &self,
        id: u32,
        request: &PodRequest,
        node: Option<&str>,
    ) -> Result<Option<Arc<Pod>>, ErrorResponse> {
        let cluster = &self.cluster;
        let links = if can_mount(cluster).await? { None } else { Some(links(&self.data_dir, id)) };
        let placement = PodPlacement { node: node.map(str::to_owned), links };
        let Objects { pod, config, secret } = request.objects(id, &placement).map_err(ErrorResponse::bad_request)?;
        if cluster.find::<Pod>(NAMESPACE, &pod_name(id)).await?.is_some() {
            return Ok(None);
        }
        // Removes leftovers of an earlier pod with this ID.
        self.delete_related(id).await?;
        cluster.create(config).await?;
        cluster.create(secret).await?;
        match cluster.create(pod).await {
            Ok(pod) => Ok(Some(pod)),
            Err(ApiError::AlreadyExists(_)) => Ok(None),
            Err(error) => {
                self.delete_related(id).await?;
                Err(match error {
                    // The node has too little capacity.
                    ApiError::Conflict { message, .. } => ErrorResponse::bad_request(message),
                    error => error.into(),
                })
            }
        }
    }

    /// Waits until a new pod is scheduled and has started. A pod that fits no node is deleted.
    ///
    /// # Errors
    /// When no node fits, or when the node rejects the pod, which then stays as `failed`.
    pub(super) async fn wait_until_started(&self, id: u32) -> Result<Arc<Pod>, ErrorResponse> {
        let cluster = &self.cluster;
        let name = pod_name(id);
        let gone = || ErrorResponse::internal("the pod was deleted before it started");
        let decided =
            |pod: Option<&Pod>| pod.is_none_or(|pod| !pod.spec.node_name.is_empty() || unschedulable(pod).is_some());
        let pod = cluster.wait_for((NAMESPACE, &name), SCHEDULING_TIMEOUT, decided).await.map_err(wait_error)?;
        let pod = pod.ok_or_else(gone)?;
        if let Some(reason) = unschedulable(&pod).filter(|_| pod.spec.node_name.is_empty()) {
            self.delete(id, true).await?;
            return Err(ErrorResponse::bad_request(format!("no node fits the pod: {reason}")));
        }
        let is_up = |pod: Option<&Pod>| pod.is_none_or(|pod| pod_state(pod) != "pending");
        let pod = match cluster.wait_for((NAMESPACE, &name), START_TIMEOUT, is_up).await {
            Ok(pod) => pod,
            // The pod is scheduled and still starting.
            Err(WaitError::Timeout(_)) => cluster.find(NAMESPACE, &name).await?,
            Err(error) => return Err(wait_error(error)),
        };
        let pod = pod.ok_or_else(gone)?;
        // Pods with a fixed node bypass the scheduler, so the node itself reports missing capacity.
        if pod.status.reason.starts_with("OutOf") {
            self.delete(id, true).await?;
            return Err(ErrorResponse::bad_request(format!(
                "the node does not have enough capacity for the pod: {}",
                pod.status.message
            )));
        }
        match pod.status.container_statuses.iter().find_map(start_error) {
            Some(reason) => Err(ErrorResponse::internal(format!("the node rejected pod {id}: {reason}"))),
            None => Ok(pod),
        }
    }

    /// Deletes a pod and its related objects, and returns once all its processes have ended. With
    /// `force` there is no graceful shutdown, since the node is gone.
    pub(super) async fn delete(&self, id: u32, force: bool) -> Result<(), ErrorResponse> {
        let cluster = &self.cluster;
        let name = pod_name(id);
        let options = DeleteOptions { grace_period_seconds: force.then_some(0), ..DeleteOptions::default() };
        match cluster.client().delete(&Key::new(Kind::Pod, NAMESPACE, &name), &options).await {
            Ok(_) | Err(ApiError::NotFound(_)) => {}
            Err(error) => return Err(error.into()),
        }
        cluster
            .wait_for((NAMESPACE, &name), TERMINATION_TIMEOUT, |pod: Option<&Pod>| pod.is_none())
            .await
            .map_err(wait_error)?;
        self.delete_related(id).await?;
        Ok(())
    }

    /// Deletes the related objects of a pod.
    async fn delete_related(&self, id: u32) -> Result<(), ApiError> {
        let cluster = &self.cluster;
        let name = pod_name(id);
        let links = links(&self.data_dir, id);
        if let Err(error) = std::fs::remove_dir_all(&links)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot remove {}", links.display());
        }
        let config = cluster.delete::<ConfigMap>(NAMESPACE, &name).await;
        let secret = cluster.delete::<Secret>(NAMESPACE, &name).await;
        for deleted in [config, secret] {
            match deleted {
                Ok(()) | Err(ApiError::NotFound(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Returns whether this machine can mount volumes, as reported by any of its nodes.
async fn can_mount(cluster: &Handle) -> Result<bool, ApiError> {
    let nodes = nodes(cluster).await?;
    let reported = nodes.iter().find_map(|(_, node)| condition(&node.status.conditions, "VolumeMounts"));
    Ok(reported.is_none_or(|mounts| mounts.is_true()))
}

/// Returns the reason why the scheduler cannot place a pod.
fn unschedulable(pod: &Pod) -> Option<String> {
    let scheduled = condition(&pod.status.conditions, "PodScheduled")?;
    (!scheduled.is_true() && scheduled.reason == "Unschedulable").then(|| scheduled.message.to_string())
}

fn wait_error(error: WaitError) -> ErrorResponse {
    match error {
        WaitError::Api(error) => error.into(),
        error @ WaitError::Timeout(_) => {
            tracing::warn!(%error, "the cluster did not respond in time");
            ErrorResponse::unavailable("the cluster did not respond in time: try again")
        }
    }
}
