//! The port for the files that a server has yet to bring to their nodes.
//!
//! The objects of a whole cluster are restored while its server is stopped, and only a running server reaches agents.
//! So the work waits on the server's disk, from where it also goes on after a crash.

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
    /// The node has yet to say whether it has the files. If it has, they stay.
    IfMissing,
    /// The files are to be replaced.
    Staged,
    /// The volume has the annotation that keeps further pods from starting. Those that run go on.
    Marked,
    /// The node has the files of the backup beside the present ones.
    Unpacked,
    /// The pods were replaced, so the former ones end.
    Stopped,
    /// The pods were replaced before the copy, since a node of an earlier release unpacks only in place.
    Blocked,
    /// The files are in their place.
    Copied,
}

/// The files of one volume or bind mount on their way from a backup to a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Fill {
    /// The name of the volume. For a bind mount, a volume of this name exists while the restore runs.
    pub volume: Str,
    /// The archive in the store of the queue.
    pub snapshot: String,
    /// The name of the backup that has made the copy.
    pub backup: String,
    /// The time of the copy.
    pub time: Time,
    /// The place of a bind mount.
    pub bind: Option<Bind>,
}

/// Keeps [`Fill`]s with their stages. Each change is on the disk when its call returns.
#[async_trait]
pub trait RestoreQueue: Send + Sync {
    /// Returns all that are left, by the names of their volumes.
    async fn pending(&self) -> Vec<(Fill, FillStage)>;

    /// Adds one, in place of any other for its volume.
    async fn add(&self, fill: &Fill, stage: FillStage) -> Result<(), StoreFailure>;

    /// Takes the one for a volume from a stage to another, or with `None` removes it. Does nothing if it is no longer in
    /// that stage.
    async fn advance(&self, volume: &str, from: FillStage, to: Option<FillStage>) -> Result<(), StoreFailure>;

    /// Begins to read the archive for a volume.
    async fn read_archive(&self, volume: &str, stage: FillStage) -> Result<Box<dyn ArchiveReader>, StoreFailure>;
}
