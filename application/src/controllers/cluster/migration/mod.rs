//! The controller of StorageVersionMigrations. It rewrites the custom objects that are stored in an earlier version, so
//! that this version can be removed from their definition.
//!
//! The migrations of one resource run in turn. The writes of an outcome may fail one by one, so each of these steps
//! begins only when the snapshot shows the one before:
//!
//! 1. The definition gets the condition `StorageMigrating`.
//! 2. The migration gets the condition `Running`.
//! 3. The objects are rewritten. An update that changes nothing makes the API server store one in the storage version.
//! 4. The definition gets its new `storedVersions`.
//! 5. The migration gets the condition `Succeeded`.

mod definition;
mod request;

use crate::client::{ApiError, Part, Write};
use crate::controllers::outcome::Outcome;
use crate::controllers::reconciler::{Moment, Reconciler};
use crate::snapshot::Snapshot;
use definition::Definition;
use request::{GroupResource, Migration, Status};
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::{CUSTOM_RESOURCE_DEFINITION, STORAGE_VERSION_MIGRATION};
use steersman_domain::ports::Change;
use steersman_domain::{Key, Object, Time};

/// Time for which a migration waits for its resource to be defined, as in Kubernetes.
const DEFINITION_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of rewrites per pass. The API server performs this many at once, so the status shows a webhook that
/// hangs after one timeout.
const MAX_REWRITES_PER_PASS: usize = 24;

/// The controller of StorageVersionMigrations.
#[derive(Debug, Default)]
pub(in crate::controllers) struct Migrations {
    /// The error of the last writes of each migration. A new leader learns it by writing again.
    errors: BTreeMap<Key, ApiError>,
}

impl Reconciler for Migrations {
    fn name(&self) -> &'static str {
        "storage-version-migrator-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        if STORAGE_VERSION_MIGRATION.contains(key) {
            return self.all(snapshot);
        }
        if !CUSTOM_RESOURCE_DEFINITION.contains(key) {
            return Vec::new();
        }
        let mut keys: Vec<Key> = unfinished(snapshot, key).map(|migration| migration.object.key()).collect();
        if snapshot.object(key).is_some_and(is_migrating) {
            keys.push(key.clone());
        }
        keys
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let definitions = snapshot.dynamic(&CUSTOM_RESOURCE_DEFINITION).filter(|definition| is_migrating(definition));
        snapshot.dynamic(&STORAGE_VERSION_MIGRATION).chain(definitions).map(Object::key).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let error = self.errors.remove(key);
        let now = now.time;
        let mut outcome = Outcome::default();
        if CUSTOM_RESOURCE_DEFINITION.contains(key) {
            // The migration has failed, or was deleted.
            if unfinished(snapshot, key).next().is_none() {
                outcome.writes.extend(Definition::find(snapshot, key).and_then(|definition| definition.fail(now)));
            }
            return outcome;
        }
        let Some(migration) = snapshot.object(key).and_then(Migration::of) else { return outcome };
        let mut run = Run { snapshot, migration: &migration, status: migration.status.clone(), outcome, now };
        run.advance(error.as_ref());
        let Run { status, mut outcome, .. } = run;
        outcome.writes.extend(migration.update(&status));
        outcome
    }

    fn answered(&mut self, key: &Key, error: Option<&ApiError>) {
        if let Some(error) = error {
            self.errors.insert(key.clone(), error.clone());
        }
    }

    fn has_slow_writes(&self) -> bool {
        true
    }
}

fn is_migrating(definition: &Object) -> bool {
    Definition::of(definition).is_some_and(|definition| definition.is_migrating())
}

/// Returns the migrations of one resource that run or wait. `definition` is the key that its definition has, or would have.
fn unfinished<'a>(snapshot: &'a Snapshot, definition: &'a Key) -> impl Iterator<Item = Migration<'a>> {
    let all = snapshot.dynamic(&STORAGE_VERSION_MIGRATION).filter_map(Migration::of);
    all.filter(move |migration| !migration.status.is_finished() && migration.resource.definition_key() == *definition)
}

/// One reconciliation of a migration.
struct Run<'a> {
    snapshot: &'a Snapshot,
    migration: &'a Migration<'a>,
    /// The status that the migration gets.
    status: Status,
    outcome: Outcome,
    now: Time,
}

impl Run<'_> {
    /// Takes the next step. `error` is that of the writes of the last one.
    fn advance(&mut self, error: Option<&ApiError>) {
        if self.status.is_finished() {
            self.status.stop(self.now);
            return;
        }
        let migration = self.migration;
        let name = &migration.object.meta().name;
        let key = migration.resource.definition_key();
        if let Some(first) = unfinished(self.snapshot, &key).min_by_key(Migration::turn)
            && first.object.meta().name != *name
        {
            self.outcome.why.push(format!("waiting for the migration {}", first.object.meta().name));
            return;
        }
        let definition = Definition::find(self.snapshot, &key);
        if !self.status.is_running() {
            match definition.and_then(|definition| definition.begin(name, self.now)) {
                Some(write) => self.outcome.writes.push(write),
                None => self.status.run("", self.now),
            }
        } else if migration.resource.is_builtin() {
            self.migrate_builtin(&migration.resource);
        } else {
            self.migrate_custom(definition, error);
        }
    }

    /// Objects of a built-in kind have one stored form in all versions, so none needs a rewrite.
    fn migrate_builtin(&mut self, resource: &GroupResource) {
        // In Kubernetes this migration encrypts Secrets with the newest key. A success would invite removing older keys.
        if resource.group.is_empty() && resource.resource == "secrets" {
            let message = "a migration does not re-encrypt Secrets: run `steer secrets rotate`";
            self.status.fail(message, self.now);
            return;
        }
        self.status.set_resource_version(self.snapshot.revision());
        self.status.succeed(self.now);
    }

    fn migrate_custom(&mut self, definition: Option<Definition<'_>>, error: Option<&ApiError>) {
        let snapshot = self.snapshot;
        let Some(definition) = definition else { return self.wait_for_definition() };
        let Some((kind, version)) = definition.storage() else { return self.wait_for_definition() };
        self.status.set_resource_version(snapshot.revision());
        let api_version = format!("{}/{version}", kind.group);
        let mut outdated = snapshot.dynamic(&kind).filter(|object| !is_stored_in(object, &api_version));
        let batch: Vec<&Object> = outdated.by_ref().take(MAX_REWRITES_PER_PASS).collect();
        let mut progress = String::new();
        if let Some(error) = error {
            let share = format!("{}/{}", batch.len() + outdated.count(), snapshot.dynamic(&kind).count());
            if !matches!(error, ApiError::Unavailable(_) | ApiError::Late(_)) {
                let message = format!("{share} not yet migrated. migration encountered unhandled error: {error}");
                self.status.fail(&message, self.now);
                return;
            }
            progress = format!(", {share} objects not yet migrated; transient error: {error}");
        }
        self.status.run(&progress, self.now);
        if !batch.is_empty() {
            self.outcome.why.push(format!("rewriting the objects that are not stored as {api_version}"));
            self.outcome.writes.extend(batch.into_iter().map(|object| Write::Update(object.clone(), Part::Main)));
            return;
        }
        match definition.succeed(&version, self.now) {
            Some(write) => self.outcome.writes.push(write),
            None => self.status.succeed(self.now),
        }
    }

    fn wait_for_definition(&mut self) {
        let created = self.migration.object.meta().creation_timestamp.unwrap_or_default();
        let deadline = created.after(DEFINITION_TIMEOUT);
        if self.now < deadline {
            self.outcome.why.push("waiting for the definition of its resource".to_owned());
            self.outcome.requeue_after(deadline.since(self.now));
        } else {
            self.status.fail("resource does not exist in discovery, or this cluster does not store it", self.now);
        }
    }
}

fn is_stored_in(object: &Object, api_version: &str) -> bool {
    Dynamic::of(object).is_some_and(|dynamic| dynamic.api_version() == api_version)
}
