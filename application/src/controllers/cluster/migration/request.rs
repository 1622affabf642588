//! A StorageVersionMigration and its status. Reasons and messages are those of Kubernetes.

use crate::client::{Part, Write};
use serde::{Deserialize, Serialize};
use serde_json::json;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::{self, CUSTOM_RESOURCE_DEFINITION};
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::{Condition, Key, Kind, Object, Revision, Str, Time};

const RUNNING: &str = "Running";
const SUCCEEDED: &str = "Succeeded";
const FAILED: &str = "Failed";
const COMPLETED: &str = "Migration completed";
/// Maximum length of a message in characters. A message may quote a webhook, and validation refuses more than 32 KiB.
const MAX_MESSAGE_CHARS: usize = 2048;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Content {
    spec: Spec,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Spec {
    resource: GroupResource,
}

/// The resource to migrate.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct GroupResource {
    pub(super) group: Str,
    /// The plural of its kind.
    pub(super) resource: Str,
}

impl GroupResource {
    /// Returns the key of its definition, whether it has one or not.
    pub(super) fn definition_key(&self) -> Key {
        CUSTOM_RESOURCE_DEFINITION.key("", &format!("{}.{}", self.resource, self.group))
    }

    pub(super) fn is_builtin(&self) -> bool {
        Kind::ALL.iter().any(|kind| self.group == kind.info().group && self.resource == kind.info().plural)
            || builtin::ALL.iter().any(|kind| self.group == kind.group && self.resource == kind.plural)
    }
}

/// A decoded StorageVersionMigration.
pub(super) struct Migration<'a> {
    pub(super) object: &'a Object,
    pub(super) resource: GroupResource,
    pub(super) status: Status,
}

/// The place of a migration among those of its resource. The least one runs.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueuePosition {
    is_waiting: bool,
    created: Option<Time>,
    name: Str,
}

impl<'a> Migration<'a> {
    pub(super) fn of(object: &'a Object) -> Option<Self> {
        let dynamic = Dynamic::of(object)?;
        let content: Content = serde_json::from_slice(dynamic.content().as_bytes()).ok()?;
        let status = serde_json::from_slice(dynamic.status().unwrap_or("{}").as_bytes()).ok()?;
        Some(Migration { object, resource: content.spec.resource, status })
    }

    pub(super) fn turn(&self) -> QueuePosition {
        let meta = self.object.meta();
        QueuePosition {
            is_waiting: !self.status.is_running(),
            created: meta.creation_timestamp,
            name: meta.name.clone(),
        }
    }

    /// Returns the write of a status, unless the migration has it.
    pub(super) fn update(&self, status: &Status) -> Option<Write> {
        if *status == self.status {
            return None;
        }
        Some(Write::Update(Dynamic::of(self.object)?.with_status(&json!(status)), Part::Status))
    }
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Status {
    conditions: Vec<Condition>,
    #[serde(skip_serializing_if = "String::is_empty")]
    resource_version: String,
}

impl Status {
    pub(super) fn is_running(&self) -> bool {
        self.is_true(RUNNING)
    }

    pub(super) fn is_finished(&self) -> bool {
        self.is_true(SUCCEEDED) || self.is_true(FAILED)
    }

    /// Records the revision at which the rewrites begin. It never changes afterwards.
    pub(super) fn set_resource_version(&mut self, revision: Revision) {
        if self.resource_version.is_empty() {
            self.resource_version = revision.0.to_string();
        }
    }

    /// Marks the migration as running. `progress` continues the message.
    pub(super) fn run(&mut self, progress: &str, now: Time) {
        self.set(RUNNING, true, "MigrationRunning", &format!("The migration is running{progress}"), now);
    }

    pub(super) fn succeed(&mut self, now: Time) {
        self.set(SUCCEEDED, true, "StorageVersionMigrationSucceeded", COMPLETED, now);
        self.stop(now);
    }

    pub(super) fn fail(&mut self, message: &str, now: Time) {
        self.set(FAILED, true, "StorageVersionMigrationFailed", message, now);
        self.stop(now);
    }

    /// Ends the condition `Running`, if it holds.
    pub(super) fn stop(&mut self, now: Time) {
        if self.is_running() {
            self.set(RUNNING, false, "MigrationCompleted", COMPLETED, now);
        }
    }

    fn is_true(&self, kind: &str) -> bool {
        condition(&self.conditions, kind).is_some_and(Condition::is_true)
    }

    fn set(&mut self, kind: &str, status: bool, reason: &str, message: &str, now: Time) {
        let message: String = message.chars().take(MAX_MESSAGE_CHARS).collect();
        set_condition(&mut self.conditions, Condition::new(kind, status, reason, message, now.truncated()));
    }
}
