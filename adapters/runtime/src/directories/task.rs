//! Performs a [`Task`], either in the agent or in a helper process.

use super::budget::Budget;
use super::inventory::inventory;
use super::rounds::{receive, send, standby};
use super::{pack, restore};
use crate::volume_task::{Source, Task};
use std::fs::File;
use std::io::{self, Write as _};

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
