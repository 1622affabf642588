//! Reports directories that belong to no volume: those of retained volumes that were deleted, and
//! those that a restore or a promotion has left or replaced. They may hold the only copy of data, so they stay.

use super::ClaimDirectories;
use parking_lot::{Mutex, MutexGuard};
use std::path::Path;
use std::time::Duration;
use steersman_application::backups::health::KEPT_ASIDE;
use steersman_application::client::{ApiError, Selection};
use steersman_domain::volume_copies::Copies;
use steersman_domain::{Condition, Key, Kind, ObjectReference, PersistentVolume};

/// Interval between the looks at stray directories, so that the report ends soon after their removal.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Interval between equal Events, so that one exists for as long as directories are left.
const REPORT_INTERVAL: Duration = Duration::from_secs(1800);
/// Maximum number of names in a report.
const MAX_NAMES: usize = 10;
const REASON: &str = "StrayVolumeDirectories";

/// The last report, with its time by the monotonic clock.
#[derive(Default)]
pub(crate) struct Stray(Mutex<Option<(String, Duration)>>);

impl Stray {
    fn lock(&self) -> MutexGuard<'_, Option<(String, Duration)>> {
        self.0.lock()
    }

    /// Returns the condition of the node, while it has such directories.
    pub(crate) fn condition(&self) -> Option<Condition> {
        let message = self.lock().as_ref()?.0.as_str().into();
        Some(Condition {
            kind: KEPT_ASIDE.into(),
            status: "True".into(),
            reason: REASON.into(),
            message,
            ..Condition::default()
        })
    }

    /// Sets the report. Returns whether an Event is due.
    fn update(&self, message: &str, now: Duration) -> bool {
        let mut last = self.lock();
        let is_due = last.as_ref().is_none_or(|(text, at)| text != message || *at + REPORT_INTERVAL <= now);
        if is_due {
            *last = Some((message.to_owned(), now));
        }
        is_due
    }
}

/// Reports the stray directories of a node in its condition, in the log and by an Event. Returns whether there are any.
/// `volumes` selects the volumes of the node.
pub(super) async fn report(claims: &ClaimDirectories, volumes: &Selection) -> Result<bool, ApiError> {
    // Read first, since a directory is made after its volume.
    let mut stray = claims.directories.list().await.unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to list volume directories");
        Vec::new()
    });
    let volumes = if stray.is_empty() { Vec::new() } else { claims.client.list(volumes).await?.items };
    let volumes: Vec<&PersistentVolume> = volumes.iter().filter_map(|stored| Some(&**stored.typed()?)).collect();
    stray.retain(|name| !volumes.iter().any(|volume| volume.metadata.name == name.as_str()));
    for name in std::mem::take(&mut stray) {
        if !has_moved_away(claims, &name).await {
            stray.push(name);
        }
    }
    if stray.is_empty() {
        *claims.stray.lock() = None;
        return Ok(false);
    }
    let more = match stray.len().saturating_sub(MAX_NAMES) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    stray.truncate(MAX_NAMES);
    let paths: Vec<String> = stray.iter().map(|name| describe(claims.root(), name, &volumes)).collect();
    let message = format!(
        "found directories that do not belong to any volume: {}{more}; delete them when their files are no longer \
         needed",
        paths.join(", ")
    );
    if !claims.stray.update(&message, claims.clock.monotonic()) {
        return Ok(true);
    }
    tracing::warn!(node = %claims.node, "{message}");
    // As with a kubelet, the name of the node stands in for its UID.
    let node = ObjectReference {
        kind: Kind::Node.info().kind.into(),
        name: claims.node.clone(),
        uid: claims.node.as_str().into(),
        ..ObjectReference::default()
    };
    if let Err(error) = claims.events().record(node, "Warning", REASON, &message).await {
        tracing::debug!(%error, "failed to record stray volume directories");
    }
    Ok(true)
}

/// Returns the path of a stray directory, with the claim whose former files it has. `name` may be an absolute path already.
fn describe(root: &Path, name: &str, volumes: &[&PersistentVolume]) -> String {
    let path = root.join(name);
    let former = name.rsplit_once('.').and_then(|(stem, _)| volumes.iter().find(|it| it.metadata.name == stem));
    match former.and_then(|volume| volume.spec.claim_ref.as_ref()) {
        Some(claim) => format!("{} (previous files of claim {}/{})", path.display(), claim.namespace, claim.name),
        None => path.display().to_string(),
    }
}

/// Returns whether a directory is that of a volume which has moved, so that the node is about to tidy it up or has done so.
async fn has_moved_away(claims: &ClaimDirectories, name: &str) -> bool {
    // Files that were kept aside beside a bind mount are listed with their path.
    if name.starts_with('/') {
        return false;
    }
    let stored = claims.client.get(&Key::cluster(Kind::PersistentVolume, name)).await.ok();
    let copies = stored.as_ref().and_then(|stored| Copies::of(stored.typed::<PersistentVolume>()?));
    let leftovers = copies.unwrap_or_default().leftovers;
    let Ok(generation) = claims.directories.generation(name).await else { return false };
    leftovers.iter().any(|leftover| leftover.node == claims.node && leftover.covers_directory(generation))
        || claims.directories.exists(name).await == Ok(false)
}
