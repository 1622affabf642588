//! A backup, as the list of a store shows it.

use crate::{MicroTime, Str, Time};
use serde::{Deserialize, Serialize};

/// A backup in a repository or a folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RepositoryBackup {
    /// The series and the time, such as `scheduled-20260105T120000.002Z`.
    pub name: String,
    /// The prefix of the name. Retention applies to each series.
    pub series: String,
    /// The time at which the backup began.
    pub time: Time,
    /// The UID of the cluster's namespace `kube-system`. A folder does not keep it.
    pub cluster: String,
    /// The ID of the snapshot with the objects.
    pub snapshot: String,
    /// The copies of its volumes, some of which an earlier backup may have made.
    pub copies: Vec<VolumeCopy>,
    /// The names of the volumes without a copy.
    pub missing: Vec<String>,
    /// The data that it was not meant to have, each with the reason. Earlier releases did not record this.
    #[serde(default)]
    pub left_out: Vec<String>,
    /// True if it was meant to have the bind mounts of Compose projects.
    #[serde(default)]
    pub has_binds: bool,
}

/// The copy of a volume or of a bind mount.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VolumeCopy {
    /// The name of the volume, or the one that stands for a bind mount.
    pub volume: String,
    /// `NAMESPACE/NAME` of its claim; empty if it had none.
    pub claim: String,
    /// The ID of the snapshot.
    pub snapshot: String,
    /// The name of the backup at whose time the files were like this.
    pub backup: String,
    /// The place of a bind mount.
    #[serde(default)]
    pub bind: Option<Bind>,
    /// The [fingerprint](super::Inventory::fingerprint) of the files from before the copy.
    #[serde(default)]
    pub fingerprint: Option<String>,
}

/// A path of a host to which the pods of a Compose project write.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Bind {
    /// The node of that host.
    pub node: Str,
    /// The absolute path of a directory or a file.
    pub path: String,
    /// The namespace of the project.
    pub namespace: Str,
}

impl RepositoryBackup {
    /// Returns a backup of a series that has nothing yet.
    pub fn new(series: &str, time: Time, cluster: &str) -> Self {
        RepositoryBackup {
            name: join_name(series, time),
            series: sanitize(series),
            time,
            cluster: cluster.to_owned(),
            snapshot: String::new(),
            copies: Vec::new(),
            missing: Vec::new(),
            left_out: Vec::new(),
            has_binds: false,
        }
    }

    /// Returns the copy of a volume.
    pub fn copy_of(&self, volume: &str) -> Option<&VolumeCopy> {
        self.copies.iter().find(|copy| copy.volume == volume)
    }

    /// Returns the number of volumes whose files of that time this backup lacks.
    pub fn gaps(&self) -> usize {
        self.missing.len() + self.copies.iter().filter(|copy| copy.backup != self.name).count()
    }
}

impl VolumeCopy {
    /// Returns a copy that a backup is about to write.
    pub fn new(volume: &str, backup: &str) -> Self {
        VolumeCopy { volume: volume.to_owned(), backup: backup.to_owned(), ..VolumeCopy::default() }
    }

    /// Returns the time at which the files were like this.
    pub fn time(&self) -> Time {
        split_name(&self.backup).map(|(_, time)| time).unwrap_or_default()
    }
}

/// Replaces characters that are inconvenient in file names, such as the colon of HOST:PORT.
pub fn sanitize(text: &str) -> String {
    text.chars().map(|c| if c.is_ascii_alphanumeric() || matches!(c, '.' | '_') { c } else { '-' }).collect()
}

/// Returns the name of a backup, with its time in milliseconds.
pub fn join_name(series: &str, time: Time) -> String {
    let stamp = MicroTime(time).to_string().replace(['-', ':'], "");
    format!("{}-{}Z", sanitize(series), stamp.get(..19).unwrap_or(&stamp))
}

/// Reverses [`join_name`].
pub fn split_name(name: &str) -> Option<(&str, Time)> {
    let (series, stamp) = name.rsplit_once('-')?;
    let part = |from: usize, to: usize| stamp.get(from..to);
    let date = format!("{}-{}-{}", part(0, 4)?, part(4, 6)?, part(6, 8)?);
    let time = format!("{}:{}:{}", part(9, 11)?, part(11, 13)?, stamp.get(13..)?);
    Some((series, Time::parse(&format!("{date}T{time}")).ok()?))
}
