//! The port for files that a server still has to restore to their nodes.
//!
//! A whole cluster's objects are restored while its server is stopped, but restoring files needs the agents, which only
//! a running server can reach. The file restores are therefore queued on the server's disk, which also lets them resume
//! after a crash.

use super::{ArchiveReader, Bind, StoreFailure};
use crate::{Str, Time};
use async_trait::async_trait;
use serde::{Deserialize, Serialize};

/// The progress of a [`Fill`].
///
/// ```text
/// IfMissing → Staged → Marked → Unpacked → Stopped → Copied
///                         └───→ Blocked ───────────────┘
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FillStage {
    /// The node has not yet reported whether it has the files. If it does, they are kept.
    IfMissing,
    /// The node's files are waiting to be replaced.
    Staged,
    /// The volume is annotated so that no new pods can start. Running pods continue.
    Marked,
    /// The node has unpacked the backup's files next to the current ones.
    Unpacked,
    /// The volume's pods have been replaced, and the old ones are stopping so that the files can be swapped in.
    Stopped,
    /// The node can only unpack in place, so the volume's pods have been replaced before the files are copied.
    Blocked,
    /// The restored files are in place.
    Copied,
}

/// A pending restore of one volume or bind mount, from a backup to a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Fill {
    /// The volume's name. A bind mount gets a temporary volume with this name while the restore runs.
    pub volume: Str,
    /// The archive to restore: a snapshot ID for a repository, or a file path for a folder.
    pub snapshot: String,
    /// The name of the backup that made the copy.
    pub backup: String,
    /// When the copy was made.
    pub time: Time,
    /// For a bind mount, its node and path.
    pub bind: Option<Bind>,
    /// Groups the fills that were captured at the same point in time. None of them replaces any files until all of them
    /// are unpacked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<Str>,
}

impl Fill {
    /// Returns whether this is a bind mount that the backup has no files for. If the node does not have the files
    /// either, the pods are held back so that they do not start on an empty directory.
    pub fn lacks_archive(&self) -> bool {
        self.bind.is_some() && self.snapshot.is_empty()
    }
}

/// Stores [`Fill`]s and their stages. Each change is on disk by the time its call returns.
#[async_trait]
pub trait RestoreQueue: Send + Sync {
    /// Returns the remaining fills, by volume name.
    async fn pending(&self) -> Vec<(Fill, FillStage)>;

    /// Adds a fill, replacing any existing one for the same volume.
    async fn add(&self, fill: &Fill, stage: FillStage) -> Result<(), StoreFailure>;

    /// Moves a volume's fill from the stage `from` to the stage `to`, or removes it if `to` is `None`. Does nothing if
    /// the fill has already left `from`.
    async fn advance(&self, volume: &str, from: FillStage, to: Option<FillStage>) -> Result<(), StoreFailure>;

    /// Starts reading the archive for a volume.
    async fn read_archive(&self, volume: &str, stage: FillStage) -> Result<Box<dyn ArchiveReader>, StoreFailure>;
}
