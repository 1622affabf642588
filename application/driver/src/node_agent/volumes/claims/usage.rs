//! Measures the directories of claims, also of those that no pod mounts. The pages of the node show the readings, and
//! `steersman_application::claims::usage` decides on warnings.

use super::{ClaimDirectories, Volume};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_application::claims::usage::{RECOVERED, UsageHistory};
use steersman_domain::ports::VolumeUsage;
use steersman_domain::{Backoff, DIRECTORY, Key, Kind, ObjectReference, PersistentVolume, Str, Time};

/// Interval between the measurements of a volume. It begins short, since a new volume is often filled at once.
const INTERVAL: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// The measurements of a volume take at most one part in this many of the time.
const DIVISOR: u32 = 50;

/// The last measurement of a claim.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClaimReading {
    pub(crate) at: Time,
    pub(crate) usage: VolumeUsage,
}

/// The readings by the key of their claim.
#[derive(Default)]
pub(crate) struct Readings(Mutex<BTreeMap<Key, ClaimReading>>);

impl Readings {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Key, ClaimReading>> {
        self.0.lock()
    }

    pub(crate) fn all(&self) -> BTreeMap<Key, ClaimReading> {
        self.lock().clone()
    }
}

/// The measurements of one volume.
#[derive(Default)]
struct Measurements {
    claim: ObjectReference,
    requested: u64,
    count: u32,
    /// Time of the next one, by the monotonic clock.
    due: Duration,
    history: UsageHistory,
}

impl Measurements {
    fn claim_key(&self) -> Key {
        Key::new(Kind::PersistentVolumeClaim, &self.claim.namespace, &self.claim.name)
    }
}

/// Returns the claim of a volume whose directory exists.
fn claim_with_directory(volume: &PersistentVolume) -> Option<&ObjectReference> {
    let claim = volume.spec.claim_ref.as_ref()?;
    let has_claim = !claim.uid.0.is_empty() && volume.status.phase != "Released";
    (has_claim && volume.metadata.has_finalizer(DIRECTORY) && !volume.metadata.is_deleting()).then_some(claim)
}

/// Returns the volumes to measure. Each keeps its former measurements while it has the same claim.
fn select(volumes: &BTreeMap<Str, Volume>, mut former: BTreeMap<Str, Measurements>) -> BTreeMap<Str, Measurements> {
    let mut selected = BTreeMap::new();
    for (name, volume) in volumes {
        let Some(claim) = claim_with_directory(volume) else { continue };
        let mut measurements = former.remove(name).filter(|former| former.claim.uid == claim.uid).unwrap_or_default();
        measurements.claim = ObjectReference { kind: "PersistentVolumeClaim".into(), ..claim.clone() };
        measurements.requested = volume.size().unsigned_abs();
        selected.insert(name.clone(), measurements);
    }
    selected
}

/// Runs until it is dropped.
pub(super) async fn run(claims: &ClaimDirectories) {
    let mut volumes = claims.volumes.subscribe();
    let mut measured = BTreeMap::<Str, Measurements>::new();
    loop {
        measured = select(&volumes.borrow_and_update(), measured);
        let keys: BTreeSet<Key> = measured.values().map(Measurements::claim_key).collect();
        claims.readings.lock().retain(|claim, _| keys.contains(claim));
        for (name, measurements) in &mut measured {
            if measurements.due <= claims.clock.monotonic() {
                measure(claims, name, measurements).await;
            }
        }
        let next = measured.values().map(|measurements| measurements.due).min();
        let timer = async {
            match next {
                Some(due) => claims.clock.sleep(due.saturating_sub(claims.clock.monotonic())).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = volumes.changed() => {}
            () = timer => {}
        }
    }
}

async fn measure(claims: &ClaimDirectories, volume: &str, measurements: &mut Measurements) {
    let started = claims.clock.monotonic();
    let usage = claims.directories.usage(volume).await.unwrap_or_else(|error| {
        tracing::warn!(volume, %error, "failed to measure a volume's usage");
        None
    });
    let now = claims.clock.monotonic();
    measurements.due = started + INTERVAL.delay(measurements.count).max(now.saturating_sub(started) * DIVISOR);
    measurements.count = measurements.count.saturating_add(1);
    let Some(usage) = usage else {
        claims.readings.lock().remove(&measurements.claim_key());
        return;
    };
    claims.readings.lock().insert(measurements.claim_key(), ClaimReading { at: claims.clock.now(), usage });

    let Some(report) = measurements.history.observe(measurements.requested, &usage, now) else { return };
    let (kind, reason) = match report.concern {
        Some(concern) => ("Warning", concern.reason()),
        None => ("Normal", RECOVERED),
    };
    match claims.events().record(measurements.claim.clone(), kind, reason, &report.message).await {
        Ok(()) => measurements.history.confirm(&report, now),
        Err(error) => tracing::debug!(volume, %error, "failed to record a volume's usage"),
    }
}
