//! Dispatches a server's requests to the node's features.

use crate::api::node_request::{InspectCommand, NodeRequest};
use crate::node_agent::core::Core;
use crate::node_agent::features::Features;
use crate::node_agent::images;
use crate::node_agent::network::trials;
use crate::replies;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::Key;
use steersman_domain::ports::{ImageStore, PodStream, RuntimeError, StreamRequest};

/// Opens the stream that answers a request.
pub(super) async fn open(features: &Features, request: NodeRequest) -> Result<PodStream, ApiError> {
    let Features { core, storage, .. } = features;
    match request {
        NodeRequest::Pod { key, stream } => open_in_pod(core, &key, &stream).await,
        NodeRequest::Files(command) => storage.open_files(command).await,
        NodeRequest::Logs(command) => features.pod_logs.open(command).await,
        NodeRequest::Inspect(command) => Ok(inspect(features, command)),
        NodeRequest::SentImage(command) => Ok(images::receive::open(image_store(core)?, command)),
        NodeRequest::Image(command) => images::supply::open(&*image_store(core)?, command).await,
        NodeRequest::Trials(request) => trials::open(core, &*features.traffic, request).await,
        NodeRequest::Standby(volume, command) => storage.open_standby(&volume.name, command).await,
        NodeRequest::RestoreVolume(volume) => storage.open_restore(&volume.name).await,
    }
}

fn image_store(core: &Core) -> Result<Arc<dyn ImageStore>, ApiError> {
    let store = core.runtimes.values().find_map(|runtime| runtime.images());
    store.ok_or_else(|| ApiError::BadRequest("the node has no images".into()))
}

async fn open_in_pod(core: &Core, pod: &Key, request: &StreamRequest) -> Result<PodStream, ApiError> {
    // A finished pod's address may already belong to another pod.
    let view = core.registry.view(&request.pod).filter(|view| !view.status.phase.is_terminal());
    let runtime = view.and_then(|view| core.runtimes.get(view.handler?)).ok_or_else(|| not_running(pod, request))?;
    runtime.open_stream(request).await.map_err(|error| match error {
        RuntimeError::NotFound(_) => not_running(pod, request),
        RuntimeError::Refused(message) | RuntimeError::CannotRun { message, .. } => ApiError::BadRequest(message),
        RuntimeError::Unavailable(message) => {
            ApiError::Unavailable(format!("node {}: {message}", core.config.node_name))
        }
    })
}

/// Returns the error for a stream to a pod or container that is not running.
fn not_running(pod: &Key, request: &StreamRequest) -> ApiError {
    ApiError::BadRequest(match request.target.container() {
        Some(container) => format!("container {container:?} in pod {:?} is not running", pod.name),
        None => format!("pod {:?} is not running", pod.name),
    })
}

/// Inspects a pod when the stream is read, so that the work does not delay the node's other requests.
fn inspect(features: &Features, command: InspectCommand) -> PodStream {
    let InspectCommand { pod, query } = command;
    let core = &features.core;
    let runtime = core.registry.view(&pod).and_then(|view| core.runtimes.get(view.handler?)).cloned();
    replies::later(async move {
        match runtime {
            Some(runtime) if query.is_bounded() => Ok(runtime.inspect(&pod, query).await),
            _ => Ok(None),
        }
    })
}
