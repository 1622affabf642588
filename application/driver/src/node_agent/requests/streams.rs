//! Opens streams into the node's pods.

use crate::api::inspection::InspectCommand;
use crate::api::logs::runs::RunCommand;
use crate::api::saves::FilesCommand;
use crate::api::sent_images::command::SentCommand;
use crate::api::streams::VolumeCommand as _;
use crate::node_agent::features::Features;
use crate::node_agent::images;
use crate::node_agent::network::trials;
use crate::replies;
use steersman_application::client::ApiError;
use steersman_application::image_sharing::ImageCommand;
use steersman_domain::container_action::ActionRequest;
use steersman_domain::ports::{PodStream, RuntimeError, StreamRequest};
use steersman_domain::{Key, Kind};

/// Opens a stream to a volume, to the node itself, or in the runtime of a pod.
pub(super) async fn open(features: &Features, pod: &Key, request: &StreamRequest) -> Result<PodStream, ApiError> {
    let core = &features.core;
    if pod.kind == Kind::PersistentVolume {
        return features.storage.open_volume(pod, request).await;
    }
    if pod.kind == Kind::Node {
        if let Some(command) = FilesCommand::of(&request.target) {
            return features.storage.open_files(command).await;
        }
        if let Some(command) = RunCommand::of(&request.target) {
            return features.pod_logs.open(command).await;
        }
        if let Some(command) = InspectCommand::of(&request.target) {
            return Ok(inspect(features, command));
        }
        let store = core.runtimes.values().find_map(|runtime| runtime.images());
        let store = store.ok_or_else(|| ApiError::BadRequest("the node has no images".into()));
        if let Some(command) = SentCommand::of(&request.target) {
            return Ok(images::receive::open(store?, command));
        }
        let Some(command) = ImageCommand::of(&request.target) else {
            return trials::open(core, &*features.traffic, request).await;
        };
        return images::supply::open(&*store?, command).await;
    }
    // The address of an ended pod may belong to another one.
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
    let of_action = ActionRequest::of(&request.target).map(|action| action.container);
    ApiError::BadRequest(match of_action.as_ref().or(request.target.container()) {
        Some(container) => format!("container {container:?} in pod {:?} is not running", pod.name),
        None => format!("pod {:?} is not running", pod.name),
    })
}

/// Returns a stream with what the runtime of a pod sees in it. The work does not hold up the node's other requests.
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
