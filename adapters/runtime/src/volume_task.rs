//! The work on volumes that needs access to the files of all container users. Without root, a task is serialised and
//! sent to a helper process. `directories/task.rs` performs it.

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// One task. Most read their input from a socket, and write their output to it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Task {
    /// Sends a round. `scratch` is a directory of the node for spools and kept tables.
    Send {
        volume: PathBuf,
        #[serde(default)]
        only: Option<PathBuf>,
        scratch: PathBuf,
        generation: u64,
        keeps_table: bool,
    },
    /// Receives a round into a standby.
    Receive(PathBuf),
    /// Applies the round that a standby has stored.
    Settle(PathBuf),
    /// Writes the first difference between a standby and its table, if there is one.
    Compare(PathBuf),
    /// Removes a standby.
    Remove(PathBuf),
    Promote {
        standby: PathBuf,
        volume: PathBuf,
    },
    Demote {
        volume: PathBuf,
        standby: PathBuf,
        generation: u64,
        taken_at_micros: i64,
    },
    /// Writes an archive. Like `tar`, it exits with 1 if files change while it reads them.
    Pack(Source),
    /// Writes the inventory of some files as JSON.
    Inventory(Source),
    /// Unpacks an archive beside a place.
    Unpack {
        place: PathBuf,
        top: Top,
        /// If true, it writes a warning if files lack attributes. Servers of earlier releases take any output for the end.
        warns: bool,
    },
    /// Removes what [`Task::Unpack`] has left.
    Discard(PathBuf),
}

/// The files that are read.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Source {
    pub(crate) top: PathBuf,
    /// The only entry of the top that belongs to them. A bind mount is read like this, since it may be a single file.
    pub(crate) only: Option<PathBuf>,
}

impl Source {
    /// Returns all files below a directory.
    pub(crate) fn directory(top: PathBuf) -> Self {
        Source { top, only: None }
    }
}

/// The meaning of the top directory of an archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Top {
    /// It is the volume.
    Volume,
    /// It only holds the one entry of a bind mount, so its attributes do not count.
    Wrapper,
}
