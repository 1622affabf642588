//! Fills the volumes of clones. `steersman_application::claims::source` describes the steps around this.
//!
//! Each namespace has one clone at a time, so a large one holds up only its own namespace.
//!
//! A round copies the original into a temporary standby, which then becomes the directory of the clone. So that
//! directory is complete if it exists, and after a crash the copy either begins anew or only lacks its finalizer.

use super::{ClaimDirectories, Volume, options, with_finalizers};
use crate::api::streams::RESTORING;
use crate::node_agent::core::PodFiles;
use crate::node_agent::volumes::Storage;
use crate::node_agent::volumes::rounds::{self, RoundError};
use crate::overlap::Running;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_application::claims::source::{CLONE_FAILED, CLONE_WAITING, awaited_original};
use steersman_application::client::{ApiError, Part};
use steersman_domain::ports::RuntimeError;
use steersman_domain::{Backoff, DIRECTORY, Key, Kind, PersistentVolume, Str};

/// Delay before the next attempt. It grows long, since an attempt may read the whole original and pause its pods.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));
/// Maximum number of clones at a time. They share the disk and the memory of the node.
const MAX_RUNNING: usize = 4;

#[derive(Debug, thiserror::Error)]
enum CloneError {
    #[error("the claim was deleted")]
    GivenUp,
    #[error("the source volume is no longer on this node: create the claim again")]
    OriginalGone,
    #[error("the source volume is being restored from a backup")]
    OriginalRestoring,
    #[error(transparent)]
    Round(#[from] RoundError),
    #[error(transparent)]
    Files(#[from] RuntimeError),
    #[error(transparent)]
    Api(#[from] ApiError),
}

/// The attempts at one clone.
#[derive(Clone, Default)]
struct Attempts {
    /// The namespace of its claim.
    namespace: Str,
    count: u32,
    /// Time of the next one, by the monotonic clock.
    due: Duration,
    /// True once its claim knows that it waits for other clones.
    is_told: bool,
}

/// Returns the name of the volume to copy, if a claim still waits for that.
fn wanted_original(volume: &PersistentVolume) -> Option<&Str> {
    if volume.metadata.is_deleting() || volume.status.phase == "Released" {
        return None;
    }
    awaited_original(volume)
}

/// Runs until it is dropped.
pub(crate) async fn run(storage: &Storage, claims: &ClaimDirectories) {
    let mut volumes = claims.volumes.subscribe();
    let mut pending = BTreeMap::<Str, Attempts>::new();
    // The namespace of each clone that runs.
    let mut busy = BTreeMap::<Str, Str>::new();
    let mut running = Running::new();
    loop {
        pending = select(&volumes.borrow_and_update(), &pending, claims.clock.monotonic());
        let now = claims.clock.monotonic();
        let mut due: Vec<_> =
            pending.iter_mut().filter(|(name, it)| it.due <= now && !busy.contains_key(*name)).collect();
        due.sort_by_key(|(_, attempts)| attempts.due);
        for (name, attempts) in due {
            let name = name.clone();
            let obstacle = if busy.values().any(|namespace| *namespace == attempts.namespace) {
                "another clone in the same namespace"
            } else if busy.len() == MAX_RUNNING {
                "clones in other namespaces"
            } else {
                busy.insert(name.clone(), attempts.namespace.clone());
                running.push(async move {
                    attempt(storage, claims, &name).await;
                    Some(name)
                });
                continue;
            };
            if !std::mem::replace(&mut attempts.is_told, true) {
                running.push(async move {
                    tell(
                        claims,
                        &name,
                        "Normal",
                        CLONE_WAITING,
                        &format!("node {} is waiting for {obstacle}", claims.node),
                    )
                    .await;
                    None
                });
            }
        }
        let next_due = pending.values().map(|attempts| attempts.due).filter(|due| *due > now).min();
        tokio::select! {
            biased;
            ended = running.next() => if let Some(name) = ended {
                let namespace = busy.remove(&name);
                record_attempt(&mut pending, &name, namespace.as_ref(), claims.clock.monotonic());
            },
            _ = volumes.changed() => {}
            () = claims.clock.sleep(next_due.unwrap_or(now) - now), if next_due.is_some() => {}
        }
    }
}

/// Delays the next attempt at a clone, and puts the others of its namespace behind those that wait already.
fn record_attempt(pending: &mut BTreeMap<Str, Attempts>, name: &Str, namespace: Option<&Str>, now: Duration) {
    for attempts in pending.values_mut().filter(|attempts| Some(&attempts.namespace) == namespace) {
        attempts.due = attempts.due.max(now);
    }
    if let Some(attempts) = pending.get_mut(name) {
        attempts.due = now + RETRY.delay(attempts.count);
        attempts.count = attempts.count.saturating_add(1);
    }
}

/// Returns the volumes that wait for their files, with the former attempts at each.
fn select(volumes: &BTreeMap<Str, Volume>, former: &BTreeMap<Str, Attempts>, now: Duration) -> BTreeMap<Str, Attempts> {
    let mut selected = BTreeMap::new();
    for (name, volume) in volumes.iter().filter(|(_, volume)| wanted_original(volume).is_some()) {
        let namespace = volume.spec.claim_ref.as_ref().map(|claim| claim.namespace.clone()).unwrap_or_default();
        let new = Attempts { namespace, due: now, ..Attempts::default() };
        selected.insert(name.clone(), former.get(name).cloned().unwrap_or(new));
    }
    selected
}

/// Records an Event about the claim of a clone.
async fn tell(claims: &ClaimDirectories, name: &Str, kind: &'static str, reason: &'static str, message: &str) {
    let claim = claims.volumes.borrow().get(name).and_then(|volume| volume.spec.claim_ref.clone());
    if let Some(claim) = claim
        && let Err(error) = claims.events().record(claim, kind, reason, message).await
    {
        tracing::debug!(volume = %name, %error, "failed to record a clone Event");
    }
}

/// Tries to complete a clone, and tells its claim of a failure.
async fn attempt(storage: &Storage, claims: &ClaimDirectories, name: &Str) {
    let volume = claims.volumes.borrow().get(name).cloned();
    let Some(volume) = volume else { return };
    let Some(original) = wanted_original(&volume) else { return };
    let message = match complete(storage, claims, name, original).await {
        Ok(()) | Err(CloneError::GivenUp) => return,
        Err(CloneError::Api(error)) => return tracing::debug!(volume = %name, %error, "cannot report a clone yet"),
        Err(error) => format!("node {} cannot copy volume {original}: {error}", claims.node),
    };
    tracing::warn!(volume = %name, "{message}");
    tell(claims, name, "Warning", CLONE_FAILED, &message).await;
}

/// Gives a volume its directory, and then the finalizer that says so.
async fn complete(storage: &Storage, claims: &ClaimDirectories, name: &Str, original: &Str) -> Result<(), CloneError> {
    // The watch may be behind, and still show a clone that is complete.
    if read_volume(claims, name).await?.is_none_or(|volume| wanted_original(&volume).is_none()) {
        return Ok(());
    }
    let is_new = !claims.directories.exists(name).await?;
    if is_new {
        fill(storage, claims, name, original).await?;
    }
    match read_volume(claims, name).await? {
        Some(volume) if volume.metadata.has_finalizer(DIRECTORY) => {}
        Some(volume) if wanted_original(&volume).is_some() => {
            let updated = with_finalizers(&volume, |finalizers| finalizers.push(DIRECTORY.into()));
            claims.client.update(updated, Part::Main, &options()).await?;
        }
        // The claim was deleted meanwhile. Only of a new directory is it certain that no pod has written to it.
        _ if is_new => claims.directories.remove(name).await?,
        _ => {}
    }
    Ok(())
}

async fn read_volume(claims: &ClaimDirectories, name: &Str) -> Result<Option<Volume>, ApiError> {
    match claims.client.get(&Key::cluster(Kind::PersistentVolume, name)).await {
        Ok(stored) => Ok(stored.typed::<PersistentVolume>().cloned()),
        Err(ApiError::NotFound(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Creates the directory of a clone, unless its claim gives up first.
async fn fill(storage: &Storage, claims: &ClaimDirectories, name: &Str, original: &Str) -> Result<(), CloneError> {
    let directories = &claims.directories;
    let original = claims.volumes.borrow().get(original).cloned().ok_or(CloneError::OriginalGone)?;
    if original.metadata.annotations.contains_key(RESTORING) {
        return Err(CloneError::OriginalRestoring);
    }
    // No pod has used the original yet, so it is empty. After a restore of the cluster's objects, a directory may lack
    // its finalizer and still have files.
    if !original.metadata.has_finalizer(DIRECTORY) && !directories.exists(&original.metadata.name).await? {
        return Ok(directories.make(name).await?);
    }
    let standby = rounds::temporary_name(storage).await;
    let copies = [(PodFiles::Volume(original), standby.clone())];
    let copied = tokio::select! {
        biased;
        () = given_up(claims, name) => Err(CloneError::GivenUp),
        copied = rounds::copy(storage, &copies) => copied.map_err(CloneError::from),
    };
    let result = match copied {
        Ok(_) => directories.promote(&standby, name).await.map_err(CloneError::from),
        Err(error) => Err(error),
    };
    if let Err(error) = directories.remove_standby(&standby).await {
        tracing::warn!(standby, %error, "failed to remove a temporary standby; it will be removed when the agent restarts");
    }
    result
}

/// Returns once no claim waits for a volume.
async fn given_up(claims: &ClaimDirectories, name: &Str) {
    let mut volumes = claims.volumes.subscribe();
    while volumes.borrow_and_update().get(name).is_some_and(|volume| wanted_original(volume).is_some()) {
        let _sender_outlives_this = volumes.changed().await;
    }
}
