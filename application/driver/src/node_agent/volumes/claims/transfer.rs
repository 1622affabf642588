//! Opens the streams by which servers and clients of earlier releases save and restore the node's volumes.

use super::{Volume, save};
use crate::api::saves::SaveVolumes;
use crate::api::streams::{RESTORING, UNKNOWN_STREAM, VolumeCommand as _, VolumeTransfer, mounts};
use crate::node_agent::core::{PodFiles, PodView};
use crate::node_agent::volumes::Storage;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::{PodStream, RuntimeError, StreamRequest};
use steersman_domain::{Key, Kind, PersistentVolume, Str};

/// Opens a stream from or to the directory of a volume.
pub(crate) async fn open(storage: &Arc<Storage>, key: &Key, request: &StreamRequest) -> Result<PodStream, ApiError> {
    if let Some(command) = SaveVolumes::of(&request.target) {
        let mut volumes = Vec::new();
        for name in &command.volumes {
            volumes.push(PodFiles::Volume(volume_to_save(storage, name).await?));
        }
        return Ok(save::open(storage, volumes, true));
    }
    let node = &storage.core.config.node_name;
    let name = &key.name;
    let refused = |reason: &str| ApiError::BadRequest(format!("volume {name} on node {node}: {reason}"));
    let stored = storage.core.client.get(key).await?;
    let volume = stored.typed::<PersistentVolume>().filter(|volume| volume.made_by() == Some(node));
    let (Some(volume), Some(claims)) = (volume, &storage.claims) else {
        return Err(refused("this node did not provision it"));
    };
    let is_restoring = volume.metadata.annotations.contains_key(RESTORING);
    let opened = match (VolumeTransfer::of(&request.target), is_restoring) {
        (None, _) => return Err(refused(UNKNOWN_STREAM)),
        (Some(VolumeTransfer::Save), true) => {
            return Err(refused("its restore is not complete: run the restore again, or delete its claim"));
        }
        (Some(VolumeTransfer::Save), false) => {
            Ok(save::open(storage, vec![PodFiles::Volume(Arc::clone(volume))], false))
        }
        // Only the annotation keeps pods from starting meanwhile.
        (Some(VolumeTransfer::Restore), false) => return Err(refused("it is not marked for a restore")),
        (Some(VolumeTransfer::Restore), true) => {
            let mut pods = storage
                .core
                .registry
                .all()
                .into_iter()
                .filter_map(|(inbox, _)| storage.core.registry.view(inbox.uid()));
            if let Some(view) = pods.find(|view| runs_with(view, volume)) {
                return Err(ApiError::Unavailable(format!("pod {} is still using it", view.pod.metadata.name)));
            }
            claims.directories.unpack(name).await
        }
    };
    opened.map_err(|error| match error {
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

/// Returns whether a pod has the claim of a volume, and a running container.
fn runs_with(view: &PodView, volume: &PersistentVolume) -> bool {
    let mut containers = view.status.init_container_statuses.iter().chain(&view.status.container_statuses);
    mounts(&view.pod, volume) && containers.any(|container| container.state.running.is_some())
}
