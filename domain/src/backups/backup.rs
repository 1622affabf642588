//! A backup, as it appears in a store's listing.

use crate::{MicroTime, Str, Time};
use serde::{Deserialize, Serialize};

/// A backup in a repository or a folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RepositoryBackup {
    /// The series followed by the start time, such as `scheduled-20260105T120000.002Z`.
    pub name: String,
    /// The series that the backup belongs to, such as `scheduled`. Retention applies to each series separately.
    pub series: String,
    /// The time at which the backup began.
    pub time: Time,
    /// The cluster's identity, which is the UID of its `kube-system` namespace. Backups in a folder do not record it.
    pub cluster: String,
    /// The ID of the snapshot that contains the objects.
    pub snapshot: String,
    /// The backup's volume copies, some of which may have been made by an earlier backup.
    pub copies: Vec<VolumeCopy>,
    /// The names of the volumes that the backup has no copy of.
    pub missing: Vec<String>,
    /// The data that was deliberately left out, each with a reason. Empty if the backup does not record this.
    #[serde(default)]
    pub left_out: Vec<String>,
    /// Whether the backup was meant to include the bind mounts of Compose projects.
    #[serde(default)]
    pub has_binds: bool,
    /// The images that cannot be pulled from any registry, newest first. Only repositories store images.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub images: Vec<ImageCopy>,
    /// Whether the last full check failed to read some of the backup's data. This is only set in listings from a
    /// server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_damaged: bool,
}

/// A container image in a backup. An image with several names has one entry for each, and they share a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageCopy {
    /// The namespace that uses the image.
    pub namespace: Str,
    /// The name by which the namespace's pods or releases refer to the image.
    pub name: Str,
    /// The ID of the image.
    pub id: Str,
    /// The ID of the snapshot.
    pub snapshot: String,
}

/// Whether a copy contains files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CopyContent {
    /// The node or the server that made the copy did not report this.
    #[default]
    Unknown,
    /// The copy contains files.
    Files,
    /// The copy is empty, and that is expected.
    Empty,
    /// The copy is empty, but an earlier one was not. Holds the ID of the last snapshot that contains files.
    Emptied(String),
}

impl CopyContent {
    /// Classifies a new copy, given the `previous` copy of the same files.
    pub fn of(has_files: Option<bool>, previous: Option<&VolumeCopy>) -> Self {
        match (has_files, previous) {
            (None, _) => CopyContent::Unknown,
            (Some(true), _) => CopyContent::Files,
            (Some(false), Some(VolumeCopy { content: CopyContent::Files, snapshot, .. }))
            | (Some(false), Some(VolumeCopy { content: CopyContent::Emptied(snapshot), .. })) => {
                CopyContent::Emptied(snapshot.clone())
            }
            (Some(false), _) => CopyContent::Empty,
        }
    }
}

/// The copy of a volume or of a bind mount.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VolumeCopy {
    /// The volume's name, or the name that represents a bind mount.
    pub volume: String,
    /// The volume's claim as `NAMESPACE/NAME`, or empty if it had none.
    pub claim: String,
    /// The ID of the snapshot.
    pub snapshot: String,
    /// The name of the backup that made the copy.
    pub backup: String,
    /// For a bind mount, its node and path.
    #[serde(default)]
    pub bind: Option<Bind>,
    /// The files' [fingerprint](super::Inventory::fingerprint), taken before the copy.
    #[serde(default)]
    pub fingerprint: Option<String>,
    /// Whether the copy contains files.
    #[serde(default)]
    pub content: CopyContent,
}

/// A host path that a Compose project's pods write to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Bind {
    /// The node that the path is on.
    pub node: Str,
    /// The absolute path of a directory or a file.
    pub path: String,
    /// The project's namespace.
    pub namespace: Str,
}

impl RepositoryBackup {
    /// Returns an empty backup in the given series.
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
            images: Vec::new(),
            is_damaged: false,
        }
    }

    /// Returns the copy of a volume.
    pub fn copy_of(&self, volume: &str) -> Option<&VolumeCopy> {
        self.copies.iter().find(|copy| copy.volume == volume)
    }

    /// Returns the IDs of all snapshots that the backup consists of.
    pub fn snapshots(&self) -> impl Iterator<Item = &str> {
        let copies = self.copies.iter().map(|copy| &copy.snapshot);
        copies.chain(self.images.iter().map(|image| &image.snapshot)).chain([&self.snapshot]).map(String::as_str)
    }

    /// Returns the number of volumes for which this backup has no up-to-date copy.
    pub fn gaps(&self) -> usize {
        self.missing.len() + self.copies.iter().filter(|copy| copy.backup != self.name).count()
    }
}

impl VolumeCopy {
    /// Creates the record for a copy that `backup` is about to write.
    pub fn new(volume: &str, backup: &str) -> Self {
        VolumeCopy { volume: volume.to_owned(), backup: backup.to_owned(), ..VolumeCopy::default() }
    }

    /// Returns the namespace of the copy's claim or bind mount. It is empty for a volume without a claim.
    pub fn namespace(&self) -> &str {
        self.bind.as_ref().map_or_else(|| self.claim.split('/').next().unwrap_or_default(), |bind| &bind.namespace)
    }

    /// Returns when the copy was made.
    pub fn time(&self) -> Time {
        split_name(&self.backup).map(|(_, time)| time).unwrap_or_default()
    }
}

/// Replaces characters that are inconvenient in file names, such as the colon of HOST:PORT.
pub fn sanitize(text: &str) -> String {
    text.chars().map(|c| if c.is_ascii_alphanumeric() || matches!(c, '.' | '_') { c } else { '-' }).collect()
}

/// Builds a backup's name from its series and its time, with millisecond precision.
pub fn join_name(series: &str, time: Time) -> String {
    let stamp = MicroTime(time).to_string().replace(['-', ':'], "");
    format!("{}-{}Z", sanitize(series), stamp.get(..19).unwrap_or(&stamp))
}

/// Splits a backup's name into its series and its time. This reverses [`join_name`].
pub fn split_name(name: &str) -> Option<(&str, Time)> {
    let (series, stamp) = name.rsplit_once('-')?;
    let part = |from: usize, to: usize| stamp.get(from..to);
    let date = format!("{}-{}-{}", part(0, 4)?, part(4, 6)?, part(6, 8)?);
    let time = format!("{}:{}:{}", part(9, 11)?, part(11, 13)?, stamp.get(13..)?);
    Some((series, Time::parse(&format!("{date}T{time}")).ok()?))
}
