//! Carries out the leader's commands about standbys on other nodes, moves and promotions.

mod connections;
mod streams;

use super::Storage;
use super::rounds::{self, RoundError, Transfer};
use crate::api::node_request::StandbyCommand;
use crate::node_agent::core::{PodFiles, guarded};
pub(super) use connections::StandbyState;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::volume_jobs::{JobResult, RoundKind, VolumeStep};
use steersman_domain::ports::{PodStream, RoundRequest, RuntimeError};
use steersman_domain::volume_copies::{Cleanup, Copies, Failure, FailureKind, RESTORING, Stage};
use steersman_domain::{Backoff, Key, Kind, PersistentVolume, Str, Time};
use streams::{Pipe, report};

/// Maximum wait for the last pod of a volume. Its object can be gone before its containers are.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a command has failed.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error("the state of volume {0} has changed, so this command no longer applies")]
    Outdated(Str),
    #[error("the directory of volume {0} is missing")]
    Missing(Str),
    #[error("pod {0} may still be using the volume")]
    InUse(Str),
    #[error("the standby of volume {0} predates the volume's last move to another node")]
    OldGeneration(Str),
    #[error(
        "the pod's standbys are from different points in time, because their last sync was interrupted; use `steer \
         volume promote --mixed-moments` to promote them anyway"
    )]
    MixedMoments,
    #[error(
        "the standby of volume {0} is damaged, because {1}; use `steer volume promote --mixed-moments` to promote it \
         anyway, after which you can restore a backup over it"
    )]
    Damaged(Str, String),
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(transparent)]
    Files(#[from] RuntimeError),
    #[error(transparent)]
    Round(#[from] RoundError),
}

impl From<CommandError> for Failure {
    fn from(error: CommandError) -> Self {
        let kind = match &error {
            CommandError::Missing(_) => FailureKind::Missing,
            CommandError::MixedMoments | CommandError::Damaged(..) => FailureKind::MixedMoments,
            CommandError::Round(round) if !matches!(round, RoundError::Files(_)) => FailureKind::Pause,
            _ => FailureKind::Other,
        };
        Failure { kind, message: error.to_string() }
    }
}

/// The part that this node must have in a volume.
#[derive(Clone, Copy)]
enum Role {
    Volume,
    Standby,
}

/// A volume with its record, as the servers have it now.
struct Current {
    volume: Arc<PersistentVolume>,
    copies: Copies,
}

/// Opens the stream of a command about the volume `name`.
pub(super) async fn open(storage: &Arc<Storage>, name: &Str, command: StandbyCommand) -> Result<PodStream, ApiError> {
    let opened = match command {
        StandbyCommand::Receive { step } => receive(storage, &VolumeStep { volume: name.clone(), step }).await,
        StandbyCommand::Connect { step } => {
            let pipe = Pipe::new();
            storage.standbys.connect(name, step, pipe.round, pipe.server_input);
            Ok(pipe.server)
        }
        StandbyCommand::Send { volumes, kind, max_pause_millis } => {
            let storage = Arc::clone(storage);
            let max_pause = Duration::from_millis(max_pause_millis);
            Ok(report(async move { send(&storage, &volumes, kind, max_pause).await.map_err(Failure::from) }))
        }
        StandbyCommand::Activate { volumes, accepts_mixed_moments } => {
            let storage = Arc::clone(storage);
            Ok(report(async move { done(activate(&storage, &volumes, accepts_mixed_moments).await) }))
        }
        StandbyCommand::Tidy(cleanup) => {
            let storage = Arc::clone(storage);
            let name = name.clone();
            Ok(report(async move { done(tidy(&storage, &name, cleanup).await) }))
        }
    };
    // The node was reached, so no other server is to be tried.
    opened.map_err(|error| ApiError::BadRequest(error.to_string()))
}

fn done(result: Result<(), CommandError>) -> JobResult {
    result.map(|()| None).map_err(Failure::from)
}

async fn read(storage: &Storage, name: &Str) -> Result<Current, CommandError> {
    let stored = storage.core.client.get(&Key::cluster(Kind::PersistentVolume, name)).await?;
    let outdated = || CommandError::Outdated(name.clone());
    let volume = stored.typed::<PersistentVolume>().ok_or_else(outdated)?;
    Ok(Current { volume: Arc::clone(volume), copies: Copies::of(volume).ok_or_else(outdated)? })
}

/// Reads a volume that must still be in this step, with this node in this role.
async fn read_step(storage: &Storage, own: &VolumeStep, role: Role) -> Result<Current, CommandError> {
    let current = read(storage, &own.volume).await?;
    let node = match role {
        Role::Volume => current.volume.made_by(),
        Role::Standby => current.copies.standby_node(),
    };
    let is_restoring = current.volume.metadata.annotations.contains_key(RESTORING);
    if current.copies.step != own.step || node != Some(&storage.core.config.node_name) || is_restoring {
        return Err(CommandError::Outdated(own.volume.clone()));
    }
    Ok(current)
}

async fn receive(storage: &Storage, own: &VolumeStep) -> Result<PodStream, CommandError> {
    read_step(storage, own, Role::Standby).await?;
    Ok(rounds::directories(storage)?.receive_round(&own.volume).await?)
}

/// Runs one round, and returns the moment that the standbys show.
async fn send(
    storage: &Storage,
    volumes: &[VolumeStep],
    kind: RoundKind,
    max_pause: Duration,
) -> Result<Option<Time>, CommandError> {
    let mut transfers = Vec::new();
    for own in volumes {
        let connected = storage.standbys.take(&own.volume, own.step);
        let standby = connected.ok_or_else(|| CommandError::Outdated(own.volume.clone()))?;
        let Current { volume, copies } = read_step(storage, own, Role::Volume).await?;
        if kind == RoundKind::Last && !copies.stage.is_sealed() {
            return Err(CommandError::Outdated(own.volume.clone()));
        }
        if !rounds::directories(storage)?.exists(&own.volume).await? {
            return Err(CommandError::Missing(own.volume.clone()));
        }
        let mut request = RoundRequest::new(own.volume.clone());
        request.generation = copies.generation;
        request.keeps_table = true;
        transfers.push(Transfer { files: PodFiles::Volume(volume), request, standby });
    }
    match kind {
        RoundKind::Moment => {}
        RoundKind::Rough => return send_roughly(storage, transfers).await.map(|()| None),
        RoundKind::Last => {
            // A pod that comes later than this reads the sealed record before it starts.
            let volumes: Vec<_> = transfers.iter().map(|transfer| transfer.files.clone()).collect();
            wait_until_released(storage, &volumes).await?;
        }
    }
    Ok(Some(rounds::run(storage, transfers, max_pause).await?.taken_at))
}

/// Copies volumes without a pause. The standbys show no moment, but the next round has little to send.
async fn send_roughly(storage: &Storage, transfers: Vec<Transfer>) -> Result<(), CommandError> {
    for transfer in transfers {
        let mut round = rounds::directories(storage)?.begin_round(&transfer.request, transfer.standby).await?;
        round.copy().await?;
        // The second copy sends the changes during the first one, for which the disk might have no room.
        round.copy().await?;
        round.capture().await?;
        round.commit(storage.core.clock.now()).await?;
    }
    Ok(())
}

/// Waits until no pod of this node has one of the volumes.
async fn wait_until_released(storage: &Storage, volumes: &[PodFiles]) -> Result<(), CommandError> {
    let deadline = storage.core.clock.monotonic() + RELEASE_TIMEOUT;
    let mut wait = Backoff::POLL.first;
    while let Some(pod) = possible_user(storage, volumes).await? {
        if storage.core.clock.monotonic() >= deadline {
            return Err(CommandError::InUse(pod));
        }
        storage.core.clock.sleep(wait).await;
        wait = Backoff::POLL.after(wait);
    }
    Ok(())
}

/// Returns a pod that runs with one of the volumes, or may yet start with it. A sandbox that the agent has not adopted
/// or removed yet may have any volume.
async fn possible_user(storage: &Storage, volumes: &[PodFiles]) -> Result<Option<Str>, RuntimeError> {
    let registry = &storage.core.registry;
    for runtime in storage.core.runtimes.values() {
        for sandbox in guarded(runtime.sandboxes()).await? {
            let uid = &sandbox.spec.uid;
            let runs = sandbox.containers.iter().any(|container| container.exit.is_none());
            let is_user = match registry.view(uid) {
                Some(view) => runs && volumes.iter().any(|volume| volume.are_used_by(&view.pod)),
                None => runs || !registry.has_terminated(uid),
            };
            if is_user {
                return Ok(Some(sandbox.spec.name.clone()));
            }
        }
    }
    for (inbox, pod) in registry.all() {
        let has_ended = registry.view(inbox.uid()).is_none_or(|view| view.status.phase.is_terminal());
        if !has_ended && volumes.iter().any(|volume| volume.are_used_by(&pod)) {
            return Ok(Some(pod.metadata.name.clone()));
        }
    }
    Ok(None)
}

/// Turns standbys into the directories of their volumes. No pod gets them before the controller's handover.
async fn activate(storage: &Storage, volumes: &[VolumeStep], accepts_mixed_moments: bool) -> Result<(), CommandError> {
    let directories = rounds::directories(storage)?;
    let _renaming = storage.standbys.renaming.lock().await;
    let mut moments = BTreeSet::new();
    for own in volumes {
        let Current { copies, .. } = read_step(storage, own, Role::Standby).await?;
        if !matches!(copies.stage, Stage::Activating | Stage::Promoting) {
            return Err(CommandError::Outdated(own.volume.clone()));
        }
        let standby = directories.standby(&own.volume).await?;
        if standby.as_ref().is_some_and(|standby| standby.generation < copies.generation) {
            return Err(CommandError::OldGeneration(own.volume.clone()));
        }
        // A last round has just compared and mended the standby. Without one, nothing else would notice damage.
        if copies.stage == Stage::Promoting
            && !accepts_mixed_moments
            && let Some(damage) = directories.standby_damage(&own.volume).await?
        {
            return Err(CommandError::Damaged(own.volume.clone(), damage));
        }
        // In a move, the last round has given all standbys one moment. In a promotion, each standby has its own.
        if copies.stage == Stage::Promoting {
            moments.insert(standby.map(|standby| standby.taken_at));
        }
    }
    if moments.len() > 1 && !accepts_mixed_moments {
        return Err(CommandError::MixedMoments);
    }
    for own in volumes {
        directories.promote(&own.volume, &own.volume).await?;
    }
    Ok(())
}

async fn tidy(storage: &Storage, name: &Str, cleanup: Cleanup) -> Result<(), CommandError> {
    let directories = rounds::directories(storage)?;
    let node = &storage.core.config.node_name;
    let renaming = storage.standbys.renaming.lock().await;
    let Current { volume, copies } = read(storage, name).await?;
    let outdated = || CommandError::Outdated(name.clone());
    let leftover = copies.next_leftover(node).filter(|leftover| leftover.cleanup == cleanup).ok_or_else(outdated)?;
    // A directory is removed as a standby. A removal that takes long then cannot hit a volume that has returned.
    let (demoted_at, removes) = match cleanup {
        Cleanup::Demote(taken_at) => (Some(taken_at), false),
        Cleanup::RemoveDirectory => (Some(storage.core.clock.now()), true),
        Cleanup::RemoveStandby => (None, true),
    };
    if demoted_at.is_some() && volume.made_by() == Some(node) {
        return Err(outdated());
    }
    // A standby that cannot be read, as on a full disk, must still be removable.
    if let Ok(Some(standby)) = directories.standby(name).await
        && standby.generation > leftover.generation
    {
        let aside = format!("{name}.generation-{}", standby.generation);
        directories.promote(name, &aside).await?;
        directories.remove_standby(name).await?;
        tracing::warn!(volume = %name, "the standby is newer than the cluster's state: keeping its files as {aside}");
    }
    if let Some(taken_at) = demoted_at
        && directories.exists(name).await?
    {
        if leftover.covers_directory(directories.generation(name).await?) {
            directories.demote(name, name, leftover.generation, taken_at).await?;
        } else {
            tracing::warn!(volume = %name, "keeping the directory because it is newer than the cluster state");
        }
    }
    drop(renaming);
    if removes {
        directories.remove_standby(name).await?;
    }
    Ok(())
}
