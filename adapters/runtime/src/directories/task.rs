//! The work that needs access to the files of all users of containers. Without root, a helper process does it.

use super::budget::Budget;
use super::inventory::inventory;
use super::rounds::{receive, send, standby};
use super::unpack::Top;
use super::walk::Source;
use super::{pack, restore};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Write as _};
use std::path::PathBuf;

/// A piece of such work. Most read their input from a socket, and write their output to it.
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
    /// Writes an archive. The exit code is 1 if files have changed meanwhile, as that of `tar` is.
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

impl Task {
    /// Blocks until the work is done, and returns its exit code.
    pub(crate) fn perform(self, socket: Option<File>, budget: &Budget<'_>) -> io::Result<i32> {
        let socket = socket.ok_or_else(|| io::Error::other("the task needs a socket"));
        match self {
            Task::Send { volume, only, scratch, generation, keeps_table } => {
                let kept_table = if keeps_table { volume.file_name().map(|name| scratch.join(name)) } else { None };
                let source = Source { top: volume, only };
                send::send(&socket?, &source, &scratch, generation, kept_table.as_deref(), budget)?;
            }
            Task::Receive(path) => receive::receive(&socket?, &path, budget)?,
            Task::Settle(path) => standby::Standby::open(&path)?.settle()?,
            Task::Compare(path) => socket?.write_all(standby::damage(&path, budget)?.unwrap_or_default().as_bytes())?,
            Task::Remove(path) => standby::remove(&path)?,
            Task::Promote { standby, volume } => standby::promote(&standby, &volume)?,
            Task::Demote { volume, standby, generation, taken_at_micros } => {
                standby::demote(&volume, &standby, generation, taken_at_micros)?;
            }
            Task::Pack(source) => return Ok((!pack::pack(&source, socket?, budget)?).into()),
            Task::Inventory(source) => socket?.write_all(&serde_json::to_vec(&inventory(&source, budget)?)?)?,
            Task::Unpack { place, top, warns } => {
                let mut socket = socket?;
                let incomplete = restore::unpack_beside(&socket, &place, top, budget)?;
                if warns && incomplete > 0 {
                    let cause = "the node's filesystem or privileges do not allow setting them";
                    socket
                        .write_all(format!("{incomplete} files are missing extended attributes: {cause}").as_bytes())?;
                }
            }
            Task::Discard(place) => restore::discard(&place)?,
        }
        Ok(0)
    }
}
