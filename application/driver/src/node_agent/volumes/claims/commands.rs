//! Carries out the commands of backups and restores.
//!
//! If a stream fails to open, the server waits and retries. A command therefore reports its errors in its output, and
//! fails to open only when waiting can help, or when the node does not support it.

use super::save;
use super::transfer::volume_to_save;
use crate::api::node_request::unknown_request;
use crate::api::saves::{FilesCommand, Measured};
use crate::api::streams::RESTORING;
use crate::node_agent::core::PodFiles;
use crate::node_agent::volumes::Storage;
use crate::node_agent::volumes::rounds::{self, directories};
use crate::replies;
use std::path::Path;
use std::sync::Arc;
use steersman_application::backups::binds;
use steersman_application::client::ApiError;
use steersman_domain::backups::{Place, PlaceState, StandbyMoment};
use steersman_domain::ports::{PodStream, RuntimeError};
use steersman_domain::{Key, Kind, PersistentVolume};

pub(crate) async fn open(storage: &Arc<Storage>, command: FilesCommand) -> Result<PodStream, ApiError> {
    let own = Arc::clone(storage);
    let opened = match command {
        FilesCommand::Look(place) => Ok(replies::later(async move { look(&own, &place).await })),
        FilesCommand::Measure(places) => Ok(replies::later(async move { Ok(measure(&own, &places).await) })),
        FilesCommand::Save(places) => open_save(storage, &places).await,
        FilesCommand::Unpack(place) => return open_unpack(storage, &place).await,
        FilesCommand::Swap(place) => {
            let files = files_to_restore(storage, &place).await?;
            if let Ok(files) = &files {
                ensure_released(storage, files).await?;
            }
            files.map(|_| replies::later(async move { directories(&own)?.swap(&place).await }))
        }
        FilesCommand::Discard(place) => {
            Ok(replies::later(async move { directories(&own)?.discard_unpacked(&place).await }))
        }
    };
    Ok(opened.unwrap_or_else(replies::failure))
}

async fn look(storage: &Storage, place: &Place) -> Result<PlaceState, RuntimeError> {
    let directories = directories(storage)?;
    Ok(match place {
        Place::Volume(name) => PlaceState {
            has_files: directories.exists(name).await?,
            generation: directories.generation(name).await?,
            standby: (directories.standby(name).await?)
                .map(|standby| StandbyMoment { generation: standby.generation, taken_at: standby.taken_at }),
        },
        Place::Host(path) => PlaceState { has_files: directories.host_has_files(path).await?, ..PlaceState::default() },
    })
}

async fn measure(storage: &Storage, places: &[Place]) -> Vec<Measured> {
    let mut all = Vec::new();
    for place in places {
        let measured = async {
            files_to_save(storage, place).await?;
            directories(storage)?.inventory(place).await
        };
        all.push(match measured.await {
            Ok(Some(inventory)) => Measured::Files(inventory),
            Ok(None) => Measured::Unsupported,
            Err(error) => Measured::Unreadable(error.to_string()),
        });
    }
    all
}

async fn open_save(storage: &Arc<Storage>, places: &[Place]) -> Result<PodStream, RuntimeError> {
    let mut files = Vec::new();
    for place in places {
        files.push(files_to_save(storage, place).await?);
    }
    Ok(save::open(storage, files))
}

/// Checks that files are this node's to send.
async fn files_to_save(storage: &Storage, place: &Place) -> Result<PodFiles, RuntimeError> {
    match place {
        Place::Volume(name) => Ok(PodFiles::Volume(volume_to_save(storage, name).await.map_err(refused)?)),
        Place::Host(path) => {
            if stand_in(storage, path).await.map_err(refused)?.is_some() {
                return Err(RuntimeError::Refused("its restore is not complete".into()));
            }
            Ok(PodFiles::Host(path.clone()))
        }
    }
}

fn refused(error: ApiError) -> RuntimeError {
    RuntimeError::Refused(error.to_string())
}

/// Returns the volume that stands in for a path of the host during its restore.
async fn stand_in(storage: &Storage, path: &Path) -> Result<Option<Arc<PersistentVolume>>, ApiError> {
    let Some(claims) = &storage.claims else { return Ok(None) };
    Ok(claims.stand_ins().await?.into_iter().find(|volume| binds::restored_path(volume) == Some(path)))
}

/// Checks that files are marked for a restore, since only that keeps pods from starting meanwhile.
async fn files_to_restore(storage: &Storage, place: &Place) -> Result<Result<PodFiles, RuntimeError>, ApiError> {
    let node = &storage.core.config.node_name;
    let unavailable = |error: ApiError| ApiError::Unavailable(format!("node {node}: {error}"));
    let files = match place {
        Place::Volume(name) => {
            let stored =
                storage.core.client.get(&Key::cluster(Kind::PersistentVolume, name)).await.map_err(unavailable)?;
            let volume = stored.typed::<PersistentVolume>().filter(|volume| volume.made_by() == Some(node));
            volume.filter(|volume| volume.metadata.annotations.contains_key(RESTORING)).cloned().map(PodFiles::Volume)
        }
        Place::Host(path) => stand_in(storage, path).await.map_err(unavailable)?.map(|_| PodFiles::Host(path.clone())),
    };
    Ok(files.ok_or_else(|| RuntimeError::Refused(format!("it is not marked for a restore on node {node}"))))
}

async fn open_unpack(storage: &Storage, place: &Place) -> Result<PodStream, ApiError> {
    let marked = files_to_restore(storage, place).await?;
    let opened = async {
        marked?;
        directories(storage)?.unpack_beside(place).await
    };
    match opened.await {
        Ok(Some(stream)) => Ok(stream),
        // The directories of a host program can only unpack in place.
        Ok(None) => Err(unknown_request()),
        Err(error) => Ok(replies::failure(error)),
    }
}

async fn ensure_released(storage: &Storage, files: &PodFiles) -> Result<(), ApiError> {
    match rounds::running_pods(&storage.core, &|pod| files.are_held_by(pod)).await {
        Ok(pods) => {
            pods.first().map_or(Ok(()), |pod| Err(ApiError::Unavailable(format!("pod {} is still using it", pod.name))))
        }
        Err(error) => Err(ApiError::Unavailable(error.to_string())),
    }
}
