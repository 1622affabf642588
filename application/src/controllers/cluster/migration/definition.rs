//! The status of a CustomResourceDefinition whose objects are migrated. Reasons and messages are those of Kubernetes.

use crate::client::{Part, Write};
use crate::snapshot::Snapshot;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use steersman_domain::dynamic::definition::{defined_kind, storage_version};
use steersman_domain::dynamic::{Dynamic, DynamicKind};
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::{Condition, Key, Object, Str, Time};

const MIGRATING: &str = "StorageMigrating";

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    accepted_names: Value,
    conditions: Vec<Condition>,
    stored_versions: Vec<Str>,
}

/// A definition with its decoded status.
pub(super) struct Definition<'a> {
    object: &'a Object,
    status: Status,
}

impl<'a> Definition<'a> {
    /// Returns `None` for a definition that has no status yet.
    pub(super) fn of(object: &'a Object) -> Option<Self> {
        let status = serde_json::from_slice(Dynamic::of(object)?.status()?.as_bytes()).ok()?;
        Some(Definition { object, status })
    }

    pub(super) fn find(snapshot: &'a Snapshot, key: &Key) -> Option<Self> {
        Definition::of(snapshot.object(key)?)
    }

    /// Returns the kind and its storage version, once the definition is established.
    pub(super) fn storage(&self) -> Option<(DynamicKind, Str)> {
        Some((defined_kind(self.object)?, storage_version(self.object)?))
    }

    pub(super) fn is_migrating(&self) -> bool {
        self.running_condition().is_some()
    }

    /// Returns the write that marks the start of a migration, unless the definition has that mark.
    pub(super) fn begin(self, migration: &str, now: Time) -> Option<Write> {
        self.update(true, "MigrationRunning", &format!("Migration {migration} is running"), now)
    }

    /// Returns the write that ends a migration after which all objects are stored in `version`. Returns `None` if the
    /// definition has no running one.
    pub(super) fn succeed(mut self, version: &str, now: Time) -> Option<Write> {
        // After a change of the spec, another server may still be about to store an object in another version.
        let result = if self.running_condition()?.observed_generation == self.object.meta().generation {
            self.status.stored_versions = vec![version.into()];
            "and the stored versions have been updated"
        } else {
            "but the stored versions have not been updated due to a generation mismatch"
        };
        self.update(false, "MigrationSucceeded", &format!("The migration has succeeded {result}"), now)
    }

    /// Returns the write that ends a migration without success, if the definition has a running one. The stored
    /// versions stay, since objects may remain in each.
    pub(super) fn fail(self, now: Time) -> Option<Write> {
        if !self.is_migrating() {
            return None;
        }
        self.update(false, "MigrationFailed", "The migration has failed", now)
    }

    fn running_condition(&self) -> Option<&Condition> {
        condition(&self.status.conditions, MIGRATING).filter(|condition| condition.is_true())
    }

    fn update(mut self, is_migrating: bool, reason: &str, message: &str, now: Time) -> Option<Write> {
        let mut condition = Condition::new(MIGRATING, is_migrating, reason, message, now.truncated());
        condition.observed_generation = self.object.meta().generation;
        if !set_condition(&mut self.status.conditions, condition) {
            return None;
        }
        Some(Write::Update(Dynamic::of(self.object)?.with_status(&json!(self.status)), Part::Status))
    }
}
