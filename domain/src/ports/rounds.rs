//! Replication rounds, which copy a volume to a standby. [`VolumeDirectories`](super::VolumeDirectories) provides both
//! the sending and receiving ends.
//!
//! A standby is a plain directory that holds a crash-consistent, point-in-time copy of a volume, like a disk after a
//! power cut. A round only sends the blocks that differ from the standby, and updates the standby atomically.

use super::RuntimeError;
use crate::{Str, Time};
use std::path::PathBuf;

/// A standby that holds a point-in-time copy of a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standby {
    /// The directory that contains the files. It does not change until the next round, and nothing else may write to
    /// it.
    pub path: PathBuf,
    /// The volume's generation. See [`RoundRequest::generation`].
    pub generation: u64,
    /// When the copy was taken, according to the clock on the volume's node.
    pub taken_at: Time,
}

impl Standby {
    /// Creates the description of a standby.
    pub fn new(path: PathBuf, generation: u64, taken_at: Time) -> Self {
        Standby { path, generation, taken_at }
    }
}

/// A request to begin the sending end of a round.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoundRequest {
    /// Name of the volume's directory.
    pub volume: Str,
    /// The volume's generation, which increases whenever another directory takes over as the volume, for example after
    /// a move. A standby rejects rounds from a lower generation than its own.
    pub generation: u64,
    /// If true, the sender caches the standby's table of block hashes, so that the next round doesn't have to fetch it.
    /// Only one table is cached per volume, so set this for the volume's standby on another node.
    pub keeps_table: bool,
    /// A host path to send instead of the volume. It becomes the standby's only entry.
    #[doc(hidden)]
    pub host_path: Option<PathBuf>,
}

impl RoundRequest {
    /// Creates a request with generation 0 that does not cache the table.
    pub fn new(volume: impl Into<Str>) -> Self {
        RoundRequest { volume: volume.into(), generation: 0, keeps_table: false, host_path: None }
    }
}

/// The sending end of a round. Call `copy`, then `capture` while the writers are paused, then `commit`. You can start
/// over with another copy at any point before the commit.
///
/// None of the methods are cancel safe, and any error ends the round. Dropping a round before its commit leaves the
/// standby unchanged.
#[async_trait::async_trait]
pub trait Round: Send {
    /// Sends whatever differs from the standby. The files may still be in use.
    async fn copy(&mut self) -> Result<(), RuntimeError>;

    /// Reads whatever has changed since `copy`, without waiting for the standby, and returns whether there were any
    /// changes. If there were none, the round is a consistent point-in-time copy even if the writers were not paused.
    async fn capture(&mut self) -> Result<bool, RuntimeError>;

    /// Sends the captured changes and waits until the standby has applied them and written them to disk.
    ///
    /// Returns the number of bytes sent during the whole round. After an error, the standby holds either the new copy
    /// or the previous one.
    async fn commit(&mut self, taken_at: Time) -> Result<u64, RuntimeError>;
}
