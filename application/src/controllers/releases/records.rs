//! The records of releases in a snapshot.

use crate::client::Write;
use crate::controllers::cluster::cleanup::delete;
use crate::releases::{Record, RecordName, Release, TooLarge, WRITTEN_BY};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::{Key, Kind, Object, Secret};

fn secrets<'a>(release: &'a Release, name: RecordName, snapshot: &'a Snapshot) -> impl Iterator<Item = &'a Secret> {
    let names = name.secret_names(&release.metadata.name);
    names.map_while(|name| snapshot.get::<Secret>(&release.metadata.namespace, &name).map(|secret| &**secret))
}

/// Returns a record of a release, if it is complete and has only the release's own routes.
pub(super) fn read(release: &Release, name: RecordName, snapshot: &Snapshot) -> Option<Record> {
    Record::from_secrets(secrets(release, name, snapshot)).filter(|record| release.authorizes_routes(record, name))
}

/// Returns the manifests that were sent for this very release. A copy of a Release, as a restore into another
/// namespace makes it, has another uid and must not run again.
pub(super) fn read_sent(release: &Release, snapshot: &Snapshot) -> Option<Record> {
    let mark = release.mark();
    Record::from_secrets(
        secrets(release, RecordName::Manifests, snapshot).take_while(|secret| is_written_by(secret, &mark)),
    )
}

/// Returns whether a Secret was written by the release with this mark.
fn is_written_by(secret: &Secret, mark: &str) -> bool {
    secret.metadata.annotations.get(WRITTEN_BY).is_some_and(|found| *found == mark)
}

/// Returns the writes that store a record. There are none if the snapshot has it.
pub(super) fn save(
    record: &Record,
    release: &Release,
    name: RecordName,
    snapshot: &Snapshot,
) -> Result<Vec<Write>, TooLarge> {
    let mut parts = record.to_secrets(release, name)?.into_iter();
    let mut writes = Vec::new();
    for name in name.secret_names(&release.metadata.name) {
        let stored = snapshot.object(&Key::new(Kind::Secret, &release.metadata.namespace, &name));
        match (stored, parts.next()) {
            (Some(Object::Secret(stored)), Some(part)) if is_same(stored, &part) => {}
            // These Secrets are immutable.
            (Some(stored), _) => writes.push(delete(stored)),
            (None, Some(part)) => writes.push(Write::Create(Object::Secret(Arc::new(part)))),
            (None, None) => {}
        }
    }
    Ok(writes)
}

fn is_same(stored: &Secret, part: &Secret) -> bool {
    stored.data == part.data && stored.metadata.owner_references == part.metadata.owner_references
}
