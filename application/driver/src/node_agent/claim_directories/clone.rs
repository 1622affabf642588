//! Fills the volumes of clones, one at a time. `steersman_application::claims::source` describes the steps around this.
//!
//! A round copies the original into a temporary standby, which then becomes the directory of the clone. So that
//! directory is complete if it exists, and after a crash the copy either begins anew or only lacks its finalizer.

use super::{ClaimDirectories, Volume, events, options, with_finalizers};
use crate::api::streams::RESTORING;
use crate::node_agent::rounds::{self, RoundError};
use crate::node_agent::shared::Shared;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_application::claims::source::{CLONE_FAILED, awaited_original};
use steersman_application::client::{ApiError, Part};
use steersman_domain::ports::RuntimeError;
use steersman_domain::{Backoff, DIRECTORY, Key, Kind, PersistentVolume, Str};

/// Delay before the next attempt. It grows long, since an attempt may read the whole original and pause its pods.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

#[derive(Debug, thiserror::Error)]
enum CloneError {
    #[error("the claim was deleted")]
    GivenUp,
    #[error("that volume is no longer on this node: create the claim again")]
    OriginalGone,
    #[error("that volume is being restored from a backup")]
    OriginalRestoring,
    #[error(transparent)]
    Round(#[from] RoundError),
    #[error(transparent)]
    Files(#[from] RuntimeError),
    #[error(transparent)]
    Api(#[from] ApiError),
}

/// The attempts at one clone.
#[derive(Clone, Copy, Default)]
struct Attempts {
    count: u32,
    /// Time of the next one, by the monotonic clock.
    due: Duration,
}

/// Returns the name of the volume to copy, if a claim still waits for that.
fn wanted_original(volume: &PersistentVolume) -> Option<&Str> {
    if volume.metadata.is_deleting() || volume.status.phase == "Released" {
        return None;
    }
    awaited_original(volume)
}

/// Runs until it is dropped.
pub(in crate::node_agent) async fn run(shared: &Shared, claims: &ClaimDirectories) {
    let mut volumes = claims.volumes.subscribe();
    let mut pending = BTreeMap::<Str, Attempts>::new();
    loop {
        pending = select(&volumes.borrow_and_update(), &pending);
        let Some((name, attempts)) = pending.iter_mut().min_by_key(|(_, attempts)| attempts.due) else {
            let _sender_outlives_this = volumes.changed().await;
            continue;
        };
        let wait = attempts.due.saturating_sub(claims.clock.monotonic());
        if !wait.is_zero() {
            tokio::select! {
                biased;
                _ = volumes.changed() => {}
                () = claims.clock.sleep(wait) => {}
            }
            continue;
        }
        // A round is large, and most nodes never need one.
        Box::pin(attempt(shared, claims, name)).await;
        attempts.due = claims.clock.monotonic() + RETRY.delay(attempts.count);
        attempts.count = attempts.count.saturating_add(1);
    }
}

/// Returns the volumes that wait for their files, with the former attempts at each.
fn select(volumes: &BTreeMap<Str, Volume>, former: &BTreeMap<Str, Attempts>) -> BTreeMap<Str, Attempts> {
    let waiting = volumes.iter().filter(|(_, volume)| wanted_original(volume).is_some());
    waiting.map(|(name, _)| (name.clone(), former.get(name).copied().unwrap_or_default())).collect()
}

/// Tries to complete a clone, and tells its claim of a failure.
async fn attempt(shared: &Shared, claims: &ClaimDirectories, name: &Str) {
    let volume = claims.volumes.borrow().get(name).cloned();
    let Some(volume) = volume else { return };
    let Some(original) = wanted_original(&volume) else { return };
    let message = match complete(shared, claims, name, original).await {
        Ok(()) | Err(CloneError::GivenUp) => return,
        Err(CloneError::Api(error)) => return tracing::debug!(volume = %name, %error, "cannot report a clone yet"),
        Err(error) => format!("node {} cannot copy volume {original}: {error}", claims.node),
    };
    tracing::warn!(volume = %name, "{message}");
    if let Some(claim) = volume.spec.claim_ref.clone()
        && let Err(error) = events::record(claims, claim, "Warning", CLONE_FAILED, &message).await
    {
        tracing::debug!(volume = %name, %error, "cannot record the failure of a clone");
    }
}

/// Gives a volume its directory, and then the finalizer that says so.
async fn complete(shared: &Shared, claims: &ClaimDirectories, name: &Str, original: &Str) -> Result<(), CloneError> {
    // The watch may be behind, and still show a clone that is complete.
    if read_volume(claims, name).await?.is_none_or(|volume| wanted_original(&volume).is_none()) {
        return Ok(());
    }
    let is_new = !claims.directories.exists(name).await?;
    if is_new {
        fill(shared, claims, name, original).await?;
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
async fn fill(shared: &Shared, claims: &ClaimDirectories, name: &Str, original: &Str) -> Result<(), CloneError> {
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
    let standby = rounds::temporary_name(shared).await;
    let copies = [(original, standby.clone())];
    let copied = tokio::select! {
        biased;
        () = given_up(claims, name) => Err(CloneError::GivenUp),
        copied = rounds::copy(shared, &copies) => copied.map_err(CloneError::from),
    };
    let result = match copied {
        Ok(_) => directories.promote(&standby, name).await.map_err(CloneError::from),
        Err(error) => Err(error),
    };
    if let Err(error) = directories.remove_standby(&standby).await {
        tracing::warn!(standby, %error, "a temporary standby stays until the next start of the agent");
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
