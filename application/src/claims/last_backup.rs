//! The record of a volume's last backup. Each backup of the files writes the record, so that the diagnosis of lost data
//! can name the backup without access to the place where backups are kept.

use serde::{Deserialize, Serialize};
use steersman_domain::{PersistentVolume, Time};

/// On a volume: a JSON record of its last backup.
///
/// See [`LastBackup`].
pub const LAST_BACKUP: &str = "steersman.io/last-backup";

/// The place of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum BackupPlace {
    /// The path of a tar archive, on the machine where `steer backup save` ran.
    Archive(String),
    /// The name of a backup in the cluster's repository.
    Repository(String),
}

/// The last backup that has the files of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LastBackup {
    /// The time at which the copy began.
    pub time: Time,
    /// Its place.
    pub place: BackupPlace,
}

impl LastBackup {
    /// Creates a record.
    pub fn new(time: Time, place: BackupPlace) -> Self {
        LastBackup { time, place }
    }

    /// Reads the record of a volume.
    pub fn of(volume: &PersistentVolume) -> Option<Self> {
        serde_json::from_str(volume.metadata.annotations.get(LAST_BACKUP)?).ok()
    }

    /// Returns the value of the annotation.
    pub fn to_annotation(&self) -> String {
        serde_json::json!(self).to_string()
    }
}
