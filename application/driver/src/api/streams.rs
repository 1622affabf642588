//! Streams into pods: selects the container, and opens the stream on the pod's node.

use super::Api;
use super::logs::select_container;
use steersman_application::client::ApiError;
use steersman_domain::ports::{PodStream, StreamRequest};
use steersman_domain::{Key, Pod, Str};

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
    /// Opens a stream into a pod on a node. Returns `Unavailable` if the node's agent is not
    /// connected to this server.
    pub async fn open_stream(&self, node: &str, pod: &Key, request: &StreamRequest) -> Result<PodStream, ApiError> {
        self.logs.open_stream(node, pod, request).await
    }
}
