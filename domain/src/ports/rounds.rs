//! Rounds, which copy a volume to a standby. [`VolumeDirectories`](super::VolumeDirectories) has both ends.
//!
//! A standby is a plain directory that shows one past moment of a volume, as a disk does after a power cut. A round sends
//! only the blocks that differ from the standby, and changes the standby completely or not at all.

use super::RuntimeError;
use crate::{Str, Time};
use std::path::PathBuf;

/// A standby that shows one moment of a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standby {
    /// The directory with the files. It stays unchanged until the next round, and nothing else may write to it.
    pub path: PathBuf,
    /// The generation of the volume: see [`RoundRequest::generation`].
    pub generation: u64,
    /// The moment, by the clock of the volume's node.
    pub taken_at: Time,
}

impl Standby {
    /// Creates the description of a standby.
    pub fn new(path: PathBuf, generation: u64, taken_at: Time) -> Self {
        Standby { path, generation, taken_at }
    }
}

/// The sending end of a round to begin.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoundRequest {
    /// Name of the volume's directory.
    pub volume: Str,
    /// A number that rises whenever another directory becomes the volume. A standby refuses rounds of a lower
    /// generation than its own.
    pub generation: u64,
    /// If true, the volume keeps the standby's table of hashes, which the next round then need not fetch. A volume keeps
    /// one table, so this is for its standby on another node.
    pub keeps_table: bool,
    /// A path of the host to send in place of the volume. The standby gets it as its only entry.
    #[doc(hidden)]
    pub host_path: Option<PathBuf>,
}

impl RoundRequest {
    /// Creates a request of generation 0 that keeps no table.
    pub fn new(volume: impl Into<Str>) -> Self {
        RoundRequest { volume: volume.into(), generation: 0, keeps_table: false, host_path: None }
    }
}

/// The sending end of a round. Callers copy, capture while the writers are paused, and commit. Before the commit they may
/// start over with another copy.
///
/// No call is cancel safe, and an error ends the round. A round that is dropped before its commit changes no standby.
#[async_trait::async_trait]
pub trait Round: Send {
    /// Sends what differs from the standby, while the files may be in use.
    async fn copy(&mut self) -> Result<(), RuntimeError>;

    /// Reads what has changed since the copy, without waiting for the standby. Returns whether anything has changed. If
    /// nothing has, the round shows one moment even without a pause.
    async fn capture(&mut self) -> Result<bool, RuntimeError>;

    /// Sends what was captured, and waits until the standby shows it and has it on its disk. Returns the bytes that the
    /// whole round has sent. After an error, the standby shows either this moment or its former one.
    async fn commit(&mut self, taken_at: Time) -> Result<u64, RuntimeError>;
}
