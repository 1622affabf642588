//! A client's session with a container: a command of its own, or a copy of the container's output.

use crate::log_format::Stream;
use std::collections::BTreeMap;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::{Duration, Instant};
use steersman_domain::Str;

/// Time for which an attached client that does not read may hold up the container's output. It is
/// detached then.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Sessions by the connection that opened them. A session ends with its connection.
pub(super) type Sessions = BTreeMap<u64, Session>;

#[derive(Debug)]
pub(super) struct Session {
    pub(super) container: Str,
    /// Number of the request that opened it.
    pub(super) request: u64,
    pub(super) kind: SessionKind,
}

#[derive(Debug)]
pub(super) enum SessionKind {
    /// A running command. The agent has its standard streams.
    Command {
        pid: u32,
        is_killed: bool,
    },
    Attachment(Attachment),
}

/// Pipes that get a copy of a container's output.
#[derive(Debug)]
pub(super) struct Attachment {
    pipes: [OwnedFd; 2],
    /// Output that did not fit into the pipes. The container's output is not read while there is any.
    unsent: [Vec<u8>; 2],
    /// Time at which the client is detached, while there is unsent output.
    pub(super) deadline: Option<Instant>,
    /// True once the container has ended.
    pub(super) is_complete: bool,
}

impl Session {
    pub(super) fn attachment(&self) -> Option<&Attachment> {
        match &self.kind {
            SessionKind::Attachment(attachment) => Some(attachment),
            SessionKind::Command { .. } => None,
        }
    }

    pub(super) fn attachment_mut(&mut self) -> Option<&mut Attachment> {
        match &mut self.kind {
            SessionKind::Attachment(attachment) => Some(attachment),
            SessionKind::Command { .. } => None,
        }
    }
}

/// Returns the attachments to the running attempt of a container.
pub(super) fn attached_to<'a>(sessions: &'a mut Sessions, name: &'a str) -> impl Iterator<Item = &'a mut Attachment> {
    let of_container = sessions.values_mut().filter(move |session| session.container == name);
    of_container.filter_map(Session::attachment_mut).filter(|attachment| !attachment.is_complete)
}

/// Returns whether an attached client has to read before the container's output is read again.
pub(super) fn is_held_up(sessions: &Sessions, name: &str) -> bool {
    let of_container = sessions.values().filter(|session| session.container == name);
    of_container.filter_map(Session::attachment).any(|a| a.deadline.is_some() && !a.is_complete)
}

impl Attachment {
    /// Creates an attachment from the non-blocking write ends of two pipes.
    pub(super) fn new(pipes: [OwnedFd; 2]) -> Self {
        Attachment { pipes, unsent: [Vec::new(), Vec::new()], deadline: None, is_complete: false }
    }

    pub(super) fn write(&mut self, stream: Stream, bytes: &[u8]) {
        self.unsent[stream as usize].extend_from_slice(bytes);
        self.flush();
    }

    /// Writes as much as the pipes accept.
    pub(super) fn flush(&mut self) {
        for (pipe, unsent) in self.pipes.iter().zip(&mut self.unsent).filter(|(_, unsent)| !unsent.is_empty()) {
            match rustix::io::write(pipe, unsent) {
                Ok(written) => drop(unsent.drain(..written)),
                Err(rustix::io::Errno::AGAIN | rustix::io::Errno::INTR) => {}
                Err(_) => unsent.clear(),
            }
        }
        let is_behind = self.unsent.iter().any(|unsent| !unsent.is_empty());
        self.deadline = is_behind.then(|| Instant::now() + STALL_TIMEOUT);
    }

    /// Returns the pipes that have unsent output.
    pub(super) fn full_pipes(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.pipes.iter().zip(&self.unsent).filter(|(_, unsent)| !unsent.is_empty()).map(|(pipe, _)| pipe.as_fd())
    }
}
