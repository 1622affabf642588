//! Opens streams into the node's pods.

mod trials;

use super::shared::Shared;
use crate::api::saves::FilesCommand;
use crate::api::streams::VolumeCommand as _;
use crate::volume_jobs::command::StandbyCommand;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_application::image_sharing::ImageCommand;
use steersman_domain::ports::{PodStream, RuntimeError, StreamRequest};
use steersman_domain::{Key, Kind};

/// Opens a stream in the runtime of the pod.
pub(super) async fn open(shared: &Arc<Shared>, pod: &Key, request: &StreamRequest) -> Result<PodStream, ApiError> {
    if pod.kind == Kind::PersistentVolume {
        if let Some(command) = StandbyCommand::of(&request.target) {
            return super::standbys::open(shared, &pod.name, command).await;
        }
        return super::claim_directories::transfer::open(shared, pod, request).await;
    }
    if pod.kind == Kind::Node {
        if let Some(command) = FilesCommand::of(&request.target) {
            return Box::pin(super::claim_directories::commands::open(shared, command)).await;
        }
        let Some(command) = ImageCommand::of(&request.target) else { return trials::open(shared, request).await };
        let store = shared.runtimes.values().find_map(|runtime| runtime.images());
        let store = store.ok_or_else(|| ApiError::BadRequest("the node has no images".into()))?;
        return super::image_supply::open(&*store, command).await;
    }
    let not_running = || {
        ApiError::BadRequest(match request.target.container() {
            Some(container) => format!("container {container:?} in pod {:?} is not running", pod.name),
            None => format!("pod {:?} is not running", pod.name),
        })
    };
    // The address of an ended pod may belong to another one.
    let view = shared.registry.view(&request.pod).filter(|view| !view.status.phase.is_terminal());
    let runtime = view.and_then(|view| shared.runtimes.get(view.handler?)).ok_or_else(not_running)?;
    runtime.open_stream(request).await.map_err(|error| match error {
        RuntimeError::NotFound(_) => not_running(),
        RuntimeError::Refused(message) | RuntimeError::CannotRun { message, .. } => ApiError::BadRequest(message),
        RuntimeError::Unavailable(message) => {
            ApiError::Unavailable(format!("node {}: {message}", shared.config.node_name))
        }
    })
}
