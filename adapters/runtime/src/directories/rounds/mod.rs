//! Rounds and standbys on a node's disk.
//!
//! Both ends of a round work from a `table` of the standby: its paths, their attributes, and a hash for each block. The
//! sender compares the volume with that table in `scan`, and sends the differences. The receiver stores all of them in
//! `receive`, before `apply` changes a file of the standby. So a crash leaves either the former moment, or all that is
//! needed to reach the new one.
//!
//! Each end blocks, and talks through one socket. Without root it runs in a helper process, which has the users of
//! containers. `driver` joins the socket of the sender to the stream of the standby.

mod apply;
mod attributes;
pub(super) mod driver;
mod frames;
mod hashes;
mod places;
mod receive;
mod scan;
mod send;
pub(super) mod standby;
mod table;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io;
use std::path::PathBuf;

/// Work that needs access to the files of all users of containers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Task {
    /// Sends a volume through the socket. `scratch` is a directory of the node for spools and kept tables.
    Send {
        volume: PathBuf,
        scratch: PathBuf,
        generation: u64,
        keeps_table: bool,
    },
    /// Receives a round from the socket into a standby.
    Receive(PathBuf),
    /// Applies the round that a standby has stored.
    Settle(PathBuf),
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
}

impl Task {
    pub(crate) fn perform(self, socket: Option<File>) -> io::Result<()> {
        let socket = socket.ok_or_else(|| io::Error::other("a round needs a socket"));
        match self {
            Task::Send { volume, scratch, generation, keeps_table } => {
                let kept_table = if keeps_table { volume.file_name().map(|name| scratch.join(name)) } else { None };
                send::send(&socket?, &volume, &scratch, generation, kept_table.as_deref())
            }
            Task::Receive(path) => receive::receive(&socket?, &path),
            Task::Settle(path) => standby::Standby::open(&path)?.settle(),
            Task::Remove(path) => standby::remove(&path),
            Task::Promote { standby, volume } => standby::promote(&standby, &volume),
            Task::Demote { volume, standby, generation, taken_at_micros } => {
                standby::demote(&volume, &standby, generation, taken_at_micros)
            }
        }
    }
}
