//! The steps before a release changes anything: its turn, its manifests, and a record of the state before it.

use super::target::{Target, manifest_of};
use super::{of_project, records};
use crate::client::Write;
use crate::releases::{Entry, Phase, Record, RecordName, Release, RouteChecksums, TooLarge, current};
use crate::snapshot::Snapshot;
use steersman_domain::object::DecodeError;

/// The next step of a pending release.
pub(super) enum Start {
    /// The release with this name goes first.
    After(String),
    /// The client has not yet sent all manifests.
    AwaitManifests,
    /// These writes store its records.
    Save(Vec<Write>),
    /// Its records are stored, and it has this state to reach. The checksums are for the routes in the saved state.
    Ready(Target, RouteChecksums),
}

/// The reason why a release cannot start.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("release {0} did not succeed, or is no longer kept")]
    NoSource(u64),
    #[error("one of its objects is malformed: {0}")]
    Malformed(#[from] DecodeError),
    #[error("its Gateway API routes differ from those that it was created with: update `steer`, and try again")]
    OtherRoutes,
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
}

pub(super) fn next_step(release: &Release, snapshot: &Snapshot) -> Result<Start, Refusal> {
    let all = of_project(release, snapshot);
    if let Some(first) = all.iter().find(|other| goes_first(other, release)) {
        return Ok(Start::After(first.metadata.name.to_string()));
    }
    let mut writes = Vec::new();
    let manifests = if let Some(number) = release.spec.rollback_to
        && !release.keeps_values()
    {
        let manifests = of_rollback(number, &all, snapshot).ok_or(Refusal::NoSource(number))?;
        writes = records::save(&manifests, release, RecordName::Manifests, snapshot)?;
        manifests
    } else {
        let Some(manifests) = records::read_sent(release, snapshot) else { return Ok(Start::AwaitManifests) };
        if !release.authorizes_routes(&manifests, RecordName::Manifests) {
            return Err(Refusal::OtherRoutes);
        }
        manifests
    };
    let namespace = &release.metadata.namespace;
    let target = Target::decode(&manifests, namespace)?;
    let before = state_before(&manifests, namespace, snapshot);
    writes.extend(records::save(&before, release, RecordName::Before, snapshot)?);
    Ok(if writes.is_empty() { Start::Ready(target, before.route_checksums()) } else { Start::Save(writes) })
}

/// Returns whether `release` has to wait for `other`, which is either in progress or pending with a lower number.
fn goes_first(other: &Release, release: &Release) -> bool {
    match other.phase() {
        Phase::Pending => other.spec.number < release.spec.number,
        phase => !phase.is_final(),
    }
}

/// Returns the manifests of an earlier release, and removes the objects that have been added since.
fn of_rollback(number: u64, all: &[Release], snapshot: &Snapshot) -> Option<Record> {
    let source = all.iter().find(|other| other.spec.number == number && other.phase() == Phase::Succeeded)?;
    let source = records::read(source, RecordName::Manifests, snapshot)?;
    let running = current(all).and_then(|running| records::read(running, RecordName::Manifests, snapshot));
    let mut rollback = source.for_rollback(&running.unwrap_or_default());
    // A client that may change routes sends the objects itself.
    rollback.remove_gateway_routes();
    Some(rollback)
}

/// Returns the present state of all objects that a release may change. It includes changes by hand since the last
/// release, and exists also for a project that has never had one.
fn state_before(manifests: &Record, namespace: &str, snapshot: &Snapshot) -> Record {
    let mut before = Record::default();
    let removed = manifests.removed.iter().filter(|reference| reference.kind != "Job");
    let references = manifests.state().map(|entry| &entry.reference).chain(removed);
    for reference in references.cloned() {
        let live = reference.key(namespace).and_then(|key| snapshot.object(&key));
        match live.filter(|object| !object.meta().is_deleting()) {
            Some(object) => before.objects.push(Entry { reference, stage: 0, manifest: manifest_of(object) }),
            None => before.removed.push(reference),
        }
    }
    before
}
