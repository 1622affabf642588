//! Rounds: copies of one moment of the node's volumes, each into a standby.
//!
//! A round first copies the volumes while their pods run. It then pauses the pods, captures what has changed meanwhile,
//! and lets them go on before it sends that. [`run`] sends to any streams, and [`copy`] to standbys of this node.

mod pause;
mod temporary;

use super::Storage;
use crate::node_agent::core::PodFiles;
use pause::Pause;
pub(crate) use pause::running_pods;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::ports::{PodStream, Round, RoundRequest, RuntimeError, VolumeDirectories};
use steersman_domain::volume_settings::{Setting, VolumeSettings};
use steersman_domain::{Key, Kind, PersistentVolume, PersistentVolumeClaim, StorageClass, Time};
pub(crate) use temporary::{remove_leftovers, temporary_name};

/// Maximum number of pauses in a round. A pause that was too long has still moved the round forward, so the next one
/// succeeds after a burst of writes or a stall of the disk.
const MAX_ATTEMPTS: u32 = 3;

/// One volume of a round, and the way to its standby.
pub(crate) struct Transfer {
    pub(crate) files: PodFiles,
    pub(crate) request: RoundRequest,
    /// The stream of [`VolumeDirectories::receive_round`], on this node or on another one.
    pub(crate) standby: PodStream,
}

/// The result of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    /// The moment that all standbys show.
    pub(crate) taken_at: Time,
    /// Length of the pause; zero if no container was paused.
    pub(crate) pause: Duration,
    /// Bytes sent to all standbys.
    pub(crate) bytes: u64,
}

/// The reason why a round has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RoundError {
    #[error(
        "reading the changed files takes longer than the allowed pause of {0:?}: raise the annotation \
         steersman.io/max-pause on the claim or the service, or copy the volume while it is less busy"
    )]
    PauseTooLong(Duration),
    #[error("files keep changing, and the volume's pods cannot be paused ({0}): stop those pods during the copy")]
    CannotPause(RuntimeError),
    #[error(
        "files keep changing, although no container that mounts the volume is running: stop the program that writes \
         to the volume"
    )]
    UnknownWriter,
    #[error("the volume's files need {needed} MiB, but the disk has only {available} MiB free")]
    NoRoom { needed: u64, available: u64 },
    /// A volume cannot be read, or its standby cannot be reached or written.
    #[error(transparent)]
    Files(#[from] RuntimeError),
}

/// Brings the standbys of volumes to one common moment, with pauses of at most `max_pause`.
///
/// The standbys are committed one after the other. So after an error, the first ones may show the new moment, and the
/// others their former one. Dropping the future ends the pause.
pub(crate) async fn run(
    storage: &Storage,
    transfers: Vec<Transfer>,
    max_pause: Duration,
) -> Result<Outcome, RoundError> {
    let directories = directories(storage)?;
    let mut volumes = Vec::new();
    let mut rounds = Vec::new();
    for transfer in transfers {
        rounds.push(directories.begin_round(&transfer.request, transfer.standby).await?);
        volumes.push(transfer.files);
    }
    let started = storage.core.clock.monotonic();
    copy_all(&mut rounds).await?;
    // The changes during a long copy would not fit into the pause.
    if storage.core.clock.monotonic().saturating_sub(started) > max_pause {
        copy_all(&mut rounds).await?;
    }
    let mut attempts = 1;
    let mut outcome = loop {
        match capture_moment(storage, &volumes, &mut rounds, max_pause).await {
            Ok(outcome) => break outcome,
            Err(error) if attempts == MAX_ATTEMPTS || matches!(error, RoundError::Files(_)) => return Err(error),
            Err(_) => attempts += 1,
        }
        copy_all(&mut rounds).await?;
    };
    for round in &mut rounds {
        outcome.bytes += round.commit(outcome.taken_at).await?;
    }
    tracing::debug!(volumes = volumes.len(), pause = ?outcome.pause, bytes = outcome.bytes, "finished a sync round");
    Ok(outcome)
}

/// Like [`run`], to new standbys of this node: each volume comes with the name of its standby. The settings of the claims
/// limit the pause.
pub(crate) async fn copy(storage: &Storage, copies: &[(PodFiles, String)]) -> Result<Outcome, RoundError> {
    ensure_room(directories(storage)?, copies).await?;
    let mut limits = Vec::new();
    let mut transfers = Vec::new();
    for (files, name) in copies {
        match files {
            PodFiles::Volume(volume) => {
                let limit = max_pause(storage, volume).await;
                limits.push(limit.map_err(|error| RuntimeError::Unavailable(error.to_string()))?);
            }
            PodFiles::Host(_) => limits.extend(allowed_by_pods(storage, files)),
        }
        let standby = directories(storage)?.receive_round(name).await?;
        transfers.push(Transfer { files: files.clone(), request: files.round_request(), standby });
    }
    run(storage, transfers, limits.into_iter().min().unwrap_or(VolumeSettings::default().max_pause)).await
}

/// Returns the longest pause that the pods of a bind mount allow. They have the annotation, since there is no claim.
fn allowed_by_pods(storage: &Storage, files: &PodFiles) -> Option<Duration> {
    let pods = storage.core.registry.all();
    let users = pods.iter().filter(|(_, pod)| files.are_used_by(pod));
    let values = users.filter_map(|(_, pod)| pod.metadata.annotations.get(Setting::MaxPause.annotation()));
    values.filter_map(|value| Some(VolumeSettings::default().with(Setting::MaxPause, value).ok()?.max_pause)).min()
}

/// Fails if the copies cannot fit. The attempt would first take the room that the volumes need.
async fn ensure_room(directories: &dyn VolumeDirectories, copies: &[(PodFiles, String)]) -> Result<(), RoundError> {
    let mut needed: u64 = 0;
    for (files, _) in copies {
        // The copy of a bind mount ends by itself before it takes the reserve of the disk.
        let PodFiles::Volume(volume) = files else { continue };
        let Some(usage) = directories.usage(&volume.metadata.name).await? else { continue };
        needed = needed.saturating_add(usage.size.bytes);
        if let Some(disk) = usage.disk
            && needed > disk.available
        {
            return Err(RoundError::NoRoom { needed: needed.div_ceil(1 << 20), available: disk.available >> 20 });
        }
    }
    Ok(())
}

/// Returns the node's directories, which also have its standbys.
pub(crate) fn directories(storage: &Storage) -> Result<&dyn VolumeDirectories, RuntimeError> {
    match &storage.claims {
        Some(claims) => Ok(&*claims.directories),
        None => Err(RuntimeError::Refused(format!("node {} has no volume directory", storage.core.config.node_name))),
    }
}

/// Returns the longest pause that the claim of a volume allows.
async fn max_pause(storage: &Storage, volume: &PersistentVolume) -> Result<Duration, ApiError> {
    let mut claim = Arc::<PersistentVolumeClaim>::default();
    let mut class: Option<Arc<StorageClass>> = None;
    if let Some(reference) = &volume.spec.claim_ref {
        match storage
            .core
            .client
            .get(&Key::new(Kind::PersistentVolumeClaim, &reference.namespace, &reference.name))
            .await
        {
            Ok(stored) => claim = stored.typed::<PersistentVolumeClaim>().cloned().unwrap_or_default(),
            // A node may read only the claims of its pods, and other claims need no pause.
            Err(ApiError::NotFound(_) | ApiError::Forbidden { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    if !volume.spec.storage_class_name.is_empty() {
        match storage.core.client.get(&Key::cluster(Kind::StorageClass, &volume.spec.storage_class_name)).await {
            Ok(stored) => class = stored.typed::<StorageClass>().cloned(),
            Err(ApiError::NotFound(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(VolumeSettings::of(&claim, class.as_deref()).max_pause)
}

async fn copy_all(rounds: &mut [Box<dyn Round>]) -> Result<(), RuntimeError> {
    for round in rounds {
        round.copy().await?;
    }
    Ok(())
}

/// Returns whether any volume has changed since its copy.
async fn capture_all(rounds: &mut [Box<dyn Round>]) -> Result<bool, RuntimeError> {
    let mut has_changed = false;
    for round in rounds {
        has_changed |= round.capture().await?;
    }
    Ok(has_changed)
}

/// Captures all volumes in one pause. They show one moment if the pause has lasted, or if nothing has changed anyway.
async fn capture_moment(
    storage: &Storage,
    volumes: &[PodFiles],
    rounds: &mut [Box<dyn Round>],
    max_pause: Duration,
) -> Result<Outcome, RoundError> {
    let pause = Pause::begin(&storage.core, volumes, max_pause).await;
    let taken_at = storage.core.clock.now();
    let mut capture = pin!(capture_all(rounds));
    let in_time = tokio::select! {
        biased;
        captured = &mut capture => Some(captured),
        () = pause.expired() => None,
    };
    let paused = pause.end().await;
    let (has_changed, paused) = match in_time {
        Some(captured) => (captured?, paused),
        None => (capture.await?, paused.and(Err(RoundError::PauseTooLong(max_pause)))),
    };
    match paused {
        Err(error) if has_changed => Err(error),
        paused => Ok(Outcome { taken_at, pause: paused.unwrap_or_default(), bytes: 0 }),
    }
}

/// Returns whether a container may be writing to one of the volumes.
pub(crate) async fn is_in_use(storage: &Storage, volumes: &[PodFiles]) -> Result<bool, RuntimeError> {
    Ok(!running_pods(&storage.core, &|pod| volumes.iter().any(|volume| volume.are_used_by(pod))).await?.is_empty())
}
