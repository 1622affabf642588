//! The record of the backups of a cluster, in a ConfigMap. Servers write it, and the diagnosis reads it, so that a finding
//! is the same on every server and outlasts a restart.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_domain::backups::{DataPart, sanitize};
use steersman_domain::{ConfigMap, Key, Kind, Str, Time};

const NAMESPACE: &str = "kube-system";
const NAME: &str = "steersman-backups";
const REPOSITORY: &str = "repository";
const SERVERS: &str = "servers";
const IMAGES: &str = "images";
/// Maximum number of entries in a list of the record.
const MAX_ENTRIES: usize = 5;
/// The name under which an on-demand backup's problem is recorded, instead of a server name.
const ON_DEMAND: &str = "on-demand";
/// How long an incomplete on-demand backup is reported, unless a complete backup follows.
const ON_DEMAND_VALIDITY: Duration = Duration::from_secs(24 * 3600);

/// The reasons of findings and Events.
pub const FAILED: &str = "BackupFailed";
/// The last backup lacks the files of a volume.
pub const PARTIAL: &str = "BackupIncomplete";
/// The last whole backup is older than two periods of the schedule.
pub const OVERDUE: &str = "BackupOverdue";
/// A check has found the repository damaged.
pub const DAMAGED: &str = "BackupDamaged";
/// A volume or bind mount that used to contain files was empty in the last backup.
pub const EMPTIED: &str = "VolumeEmptied";
/// The reason of a node's Event about a pod that a restore of the cluster has removed, and of the finding for it.
pub const NEWER_THAN_BACKUP: &str = "NewerThanBackup";
/// The reason of the Event of a claim whose restore was given up, and of those that end such a state.
pub const RESTORE_FAILED: &str = "RestoreFailed";
/// The files of a backup are in their place.
pub const RESTORED: &str = "Restored";
/// The files of a backup were not needed.
pub const RESTORE_SKIPPED: &str = "RestoreSkipped";
/// The condition of a node with files that belong to no volume, and the reason of findings about anything kept aside.
pub const KEPT_ASIDE: &str = "FilesKeptAside";

/// Returns the key of the record.
pub fn key() -> Key {
    Key::new(Kind::ConfigMap, NAMESPACE, NAME)
}

/// The whole record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// The state of the repository.
    pub repository: RepositoryHealth,
    /// The troubles of single servers, by their reason and the name of the server.
    pub servers: BTreeMap<String, ServerTrouble>,
    /// The images that are being restored from the repository.
    pub images: Option<ImageRestore>,
}

/// A restore of the images that only the repository has. Pods cannot pull those in the meantime.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageRestore {
    /// The names of the images, by namespace.
    pub names: BTreeMap<Str, BTreeSet<Str>>,
    /// The time from which a failed pull counts as a failure again, even if the server is gone by then.
    pub until: Time,
}

/// The state of the backups in the repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RepositoryHealth {
    /// The time of the last backup with all volumes.
    pub last_whole: Option<Time>,
    /// The time from which the next one is overdue; `None` without a schedule.
    pub overdue_at: Option<Time>,
    /// The error of the last scheduled backup, or of the check or the removal after it.
    pub failure: Option<String>,
    /// The first of the volumes that the last backup lacks, each with the cause.
    pub gaps: Vec<String>,
    /// The first of the volumes that used to contain files and were empty in the last backup, each as a sentence.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub emptied: Vec<String>,
    /// The snapshots that the last full check could not read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub damaged_snapshots: Vec<String>,
    /// The result of a check that has failed. It stays until a check of the same data passes.
    pub damage: Option<Damage>,
    /// The number of scheduled checks that have passed, from which the part to read next follows.
    pub checks: u64,
}

impl RepositoryHealth {
    /// Takes over what the repository shows when a server begins to write its scheduled backups. A cluster that has never
    /// had a whole backup keeps its deadline, so that restarts do not put it off.
    pub fn resume(&mut self, last_whole: Option<Time>, overdue_at: Option<Time>) {
        if last_whole.is_some() || self.overdue_at.is_none() {
            self.overdue_at = overdue_at;
        }
        self.last_whole = last_whole;
    }

    /// Records a backup after which the check has passed. [`Self::gaps`] are already those of that backup.
    pub fn add_backup(&mut self, time: Time, overdue_at: Option<Time>, is_scheduled: bool) {
        self.failure = None;
        self.checks += u64::from(is_scheduled);
        if self.gaps.is_empty() {
            self.last_whole = Some(time);
            self.overdue_at = overdue_at;
        }
    }

    /// Forgets what only a schedule would bring up to date.
    pub fn end_schedule(&mut self) {
        self.overdue_at = None;
        self.failure = None;
    }
}

/// Damage to a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    /// The output of the check.
    pub message: String,
    /// The data that it has read.
    pub part: Option<DataPart>,
}

/// A trouble of one server. The server renews it, so that it ends by itself when that server is gone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerTrouble {
    /// [`FAILED`], [`PARTIAL`] or [`KEPT_ASIDE`].
    pub reason: String,
    /// Its description.
    pub message: String,
    /// The end of its validity.
    pub until: Time,
}

/// Returns the beginning of a list, and the number of the others.
pub fn first_of(mut entries: Vec<String>) -> Vec<String> {
    if entries.len() > MAX_ENTRIES {
        let more = entries.len() - MAX_ENTRIES;
        entries.truncate(MAX_ENTRIES);
        entries.push(format!("and {more} more"));
    }
    entries
}

fn part<T: DeserializeOwned + Default>(map: &ConfigMap, name: &str) -> T {
    map.data.get(name).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}

impl Health {
    /// Reads the record.
    pub fn of(map: &ConfigMap) -> Self {
        Health { repository: part(map, REPOSITORY), servers: part(map, SERVERS), images: part(map, IMAGES) }
    }

    /// Edits the record in a ConfigMap, which may be a new one. The ConfigMap stays untouched if nothing changes.
    pub fn edit(map: &mut ConfigMap, edit: &dyn Fn(&mut Health)) {
        let before = Health::of(map);
        let mut after = before.clone();
        edit(&mut after);
        if after != before {
            after.write_to(map);
        }
    }

    /// Records why an on-demand backup to a folder is incomplete. A complete one has every volume, so it also makes up
    /// for the gaps in the servers' scheduled backups.
    pub fn add_on_demand_backup(&mut self, problem: Option<&str>, now: Time) {
        let Some(message) = problem else {
            return self.servers.retain(|_, trouble| trouble.reason != PARTIAL);
        };
        let until = now.after(ON_DEMAND_VALIDITY);
        let trouble = ServerTrouble { reason: PARTIAL.into(), message: message.to_owned(), until };
        self.set_trouble(ON_DEMAND, PARTIAL, Some(trouble), now);
    }

    /// Forgets an incomplete on-demand backup, because a later backup has every volume.
    pub fn clear_on_demand_gaps(&mut self, now: Time) {
        self.set_trouble(ON_DEMAND, PARTIAL, None, now);
    }

    fn write_to(&self, map: &mut ConfigMap) {
        map.metadata.namespace = NAMESPACE.into();
        map.metadata.name = NAME.into();
        map.data.insert(REPOSITORY, serde_json::json!(self.repository).to_string().into());
        map.data.insert(SERVERS, serde_json::json!(self.servers).to_string().into());
        map.data.insert(IMAGES, serde_json::json!(self.images).to_string().into());
    }

    /// Sets or ends the trouble of a server that has a reason, and forgets those that have expired.
    pub fn set_trouble(&mut self, server: &str, reason: &str, trouble: Option<ServerTrouble>, now: Time) {
        let name = format!("{reason}.{}", sanitize(server));
        self.servers.retain(|other, known| *other != name && known.until > now);
        self.servers.extend(trouble.map(|trouble| (name, trouble)));
    }
}
