//! The port for files that a server still has to restore to their nodes.
//!
//! A whole cluster's objects are restored while its server is stopped, but only a running server can reach the agents.
//! So the remaining work is queued on the server's disk, which also lets it resume after a crash.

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
    /// The files are to be replaced.
    Staged,
    /// The volume has the annotation that stops new pods from starting. Running pods continue.
    Marked,
    /// The node has unpacked the backup's files next to the current ones.
    Unpacked,
    /// The pods were replaced, so the old ones are stopping.
    Stopped,
    /// The pods were replaced before the copy, because a node on an earlier release can only unpack in place.
    Blocked,
    /// The files are in their place.
    Copied,
}

/// The files for one volume or bind mount that are being restored from a backup to a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Fill {
    /// The name of the volume. For a bind mount, a volume of this name exists while the restore runs.
    pub volume: Str,
    /// The archive in the store of the queue.
    pub snapshot: String,
    /// The name of the backup that made the copy.
    pub backup: String,
    /// The time of the copy.
    pub time: Time,
    /// The place of a bind mount.
    pub bind: Option<Bind>,
    /// Identifies the fills that were captured at the same point in time. None of them replaces any files until all are
    /// unpacked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<Str>,
}

impl Fill {
    /// Returns whether this is a bind mount that the backup has no files for. If its node lacks them too, its pods are held
    /// back, so that they do not start on an empty directory.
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

    /// Moves a volume's fill from one stage to another, or removes it if you pass `None`. Does nothing if it is no
    /// longer in the expected stage.
    async fn advance(&self, volume: &str, from: FillStage, to: Option<FillStage>) -> Result<(), StoreFailure>;

    /// Starts reading the archive for a volume.
    async fn read_archive(&self, volume: &str, stage: FillStage) -> Result<Box<dyn ArchiveReader>, StoreFailure>;
}
