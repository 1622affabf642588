//! Restores a volume in place, and checks that a volume may be saved.

use super::Volume;
use crate::api::streams::{RESTORING, mounts};
use crate::node_agent::core::PodView;
use crate::node_agent::volumes::Storage;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::{PodStream, RuntimeError};
use steersman_domain::{Key, Kind, PersistentVolume, Str};

/// Opens a stream that replaces a volume's files in place.
pub(crate) async fn open_restore(storage: &Storage, name: &Str) -> Result<PodStream, ApiError> {
    let node = &storage.core.config.node_name;
    let refused = |reason: &str| ApiError::BadRequest(format!("volume {name} on node {node}: {reason}"));
    let stored = storage.core.client.get(&Key::cluster(Kind::PersistentVolume, name)).await?;
    let volume = stored.typed::<PersistentVolume>().filter(|volume| volume.made_by() == Some(node));
    let (Some(volume), Some(claims)) = (volume, &storage.claims) else {
        return Err(refused("this node did not provision it"));
    };
    // Only this annotation keeps pods from starting during the restore.
    if !volume.metadata.annotations.contains_key(RESTORING) {
        return Err(refused("it is not marked for a restore"));
    }
    let registry = &storage.core.registry;
    let mut pods = registry.all().into_iter().filter_map(|(inbox, _)| registry.view(inbox.uid()));
    if let Some(view) = pods.find(|view| runs_with(view, volume)) {
        return Err(ApiError::Unavailable(format!("pod {} is still using it", view.pod.metadata.name)));
    }
    claims.directories.unpack(name).await.map_err(|error| match error {
        RuntimeError::Unavailable(message) => ApiError::Unavailable(format!("node {node}: {message}")),
        error => refused(&error.to_string()),
    })
}

pub(super) async fn volume_to_save(storage: &Storage, name: &Str) -> Result<Volume, ApiError> {
    let node = &storage.core.config.node_name;
    let stored = storage.core.client.get(&Key::cluster(Kind::PersistentVolume, name)).await?;
    let reason = match stored.typed::<PersistentVolume>().filter(|volume| volume.made_by() == Some(node)) {
        None => "this node did not provision it",
        Some(volume) if volume.metadata.annotations.contains_key(RESTORING) => "its restore is not complete",
        Some(volume) => return Ok(Arc::clone(volume)),
    };
    Err(ApiError::BadRequest(format!("volume {name} on node {node}: {reason}")))
}

/// Returns whether a pod uses a volume and has a running container.
fn runs_with(view: &PodView, volume: &PersistentVolume) -> bool {
    let mut containers = view.status.init_container_statuses.iter().chain(&view.status.container_statuses);
    mounts(&view.pod, volume) && containers.any(|container| container.state.running.is_some())
}
