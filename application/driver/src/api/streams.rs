//! Sends requests to nodes, and selects the node and container for a stream into a pod.

use super::Api;
use super::logs::select_container;
use super::node_request::NodeRequest;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::PodStream;
use steersman_domain::{PersistentVolume, Pod, Str};

/// The annotation of a volume that keeps its pods from starting until its files are restored. The
/// value is the progress.
#[doc(hidden)]
pub const RESTORING: &str = steersman_domain::volume_copies::RESTORING;

/// The cluster's other servers, which relay requests to the nodes that are connected to them.
#[doc(hidden)]
#[async_trait::async_trait]
pub trait OtherServers: Send + Sync {
    /// Opens a stream through the server that the node is connected to. Returns `None` if no server reaches the node.
    async fn relay(&self, node: &str, request: &NodeRequest) -> Option<Result<PodStream, ApiError>>;
}

/// Returns whether a pod uses the claim that is bound to a volume.
#[doc(hidden)]
pub fn mounts(pod: &Pod, volume: &PersistentVolume) -> bool {
    let claim = volume.spec.claim_ref.as_ref().filter(|claim| claim.namespace == pod.metadata.namespace);
    claim.is_some_and(|claim| pod.claims().any(|(_, name)| name == claim.name))
}

/// Returns the node of a pod.
///
/// # Errors
/// If the pod is not scheduled.
pub fn node_of(pod: &Pod) -> Result<&Str, ApiError> {
    match pod.spec.node_name.is_empty() {
        true => Err(ApiError::BadRequest(format!("pod {} does not have a host assigned", pod.metadata.name))),
        false => Ok(&pod.spec.node_name),
    }
}

/// Returns the name of the requested container, or of the default one if `requested` is empty.
///
/// # Errors
/// If the pod has no such container, or several and no default.
pub fn container_of(pod: &Pod, requested: &str) -> Result<Str, ApiError> {
    select_container(pod, requested)
}

impl Api {
    /// Sends a request to a node. Returns `Unavailable` if the node's agent is not connected to this server.
    pub async fn open_stream(&self, node: &str, request: &NodeRequest) -> Result<PodStream, ApiError> {
        self.logs.open_stream(node, request).await
    }

    /// Sets the other servers. Later calls have no effect.
    #[doc(hidden)]
    pub fn set_other_servers(&self, servers: Arc<dyn OtherServers>) {
        self.other_servers.get_or_init(|| servers);
    }

    /// Like [`Api::open_stream`], through whichever server the node's agent is connected to.
    #[doc(hidden)]
    pub async fn dial(&self, node: &str, request: &NodeRequest) -> Result<PodStream, ApiError> {
        match (self.open_stream(node, request).await, self.other_servers.get()) {
            (Err(unavailable @ ApiError::Unavailable(_)), Some(servers)) => {
                servers.relay(node, request).await.unwrap_or(Err(unavailable))
            }
            (result, _) => result,
        }
    }
}
