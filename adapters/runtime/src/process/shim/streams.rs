//! Exec and attach. The agent opens a connection for each, and gets file descriptors in the
//! response. So the data of commands bypasses the shim, and pipes provide the back pressure.

use super::connection::ResponseTarget;
use super::session::{Attachment, Session, SessionKind};
use super::state::Shim;
use super::stdio::StdioKind;
use crate::process::wire::{Failure, Launch, Reply, StreamEnds};
use std::io;
use std::os::fd::OwnedFd;
use std::time::Instant;
use steersman_domain::Str;
use steersman_domain::ports::{StdioOptions, StreamTarget};

/// Maximum sessions of a pod. Each takes up to three of the shim's descriptors, of which it has 1024
/// on most hosts.
const MAX_SESSIONS: usize = 128;

/// A new session, with the descriptors for the agent.
struct Opened {
    kind: SessionKind,
    ends: StreamEnds,
    descriptors: Vec<OwnedFd>,
}

impl Shim {
    /// Opens a session on a connection.
    /// For a command, `changed` replaces the container's settings.
    pub(super) fn open_stream(
        &mut self,
        waiter: ResponseTarget,
        target: StreamTarget,
        changed: Option<&Launch>,
    ) -> Result<(), Failure> {
        if self.sessions.len() >= MAX_SESSIONS || self.sessions.contains_key(&waiter.connection) {
            return Err(Failure::Refused(format!(
                "the pod has reached the limit of {MAX_SESSIONS} exec and attach sessions: close some and retry"
            )));
        }
        let (opened, container) = match target {
            StreamTarget::Exec { container, command, stdio } => {
                (self.exec(&container, &command, changed, stdio)?, container)
            }
            StreamTarget::Attach { container, stdio } => (self.attach(&container, stdio)?, container),
            StreamTarget::Port(_) | StreamTarget::Action { .. } => {
                return Err(Failure::Refused("the shim opens only exec and attach sessions".to_owned()));
            }
        };
        self.sessions.insert(waiter.connection, Session { container, request: waiter.request, kind: opened.kind });
        let reply = Reply::StreamOpened(opened.ends);
        if let Some(connection) = self.connections.get_mut(&waiter.connection)
            && connection.send_with(waiter.request, reply, &opened.descriptors).is_err()
        {
            self.connections.remove(&waiter.connection);
        }
        Ok(())
    }

    fn exec(
        &mut self,
        name: &str,
        command: &[String],
        changed: Option<&Launch>,
        stdio: StdioOptions,
    ) -> Result<Opened, Failure> {
        let process =
            self.start_beside(name, command, changed, StdioKind { stdin: stdio.stdin, terminal: stdio.terminal })?;
        let ends = StreamEnds {
            has_stderr: stdio.terminal.is_none(),
            accepts_data: stdio.stdin,
            is_terminal: stdio.terminal.is_some(),
            ends_with_input: false,
        };
        let descriptors = process.ends.outputs.into_iter().chain([process.ends.input]).flatten().collect();
        Ok(Opened { kind: SessionKind::Command { pid: process.pid, is_killed: false }, ends, descriptors })
    }

    fn attach(&mut self, name: &Str, stdio: StdioOptions) -> Result<Opened, Failure> {
        let running = self.containers.get_mut(name).and_then(|container| container.running.as_mut());
        let running = running.ok_or_else(|| Failure::NotFound(format!("running container {name}")))?;
        let failed = |error: io::Error| Failure::Unavailable(format!("cannot attach to container {name}: {error}"));
        let pipe = || {
            let flags = rustix::pipe::PipeFlags::CLOEXEC | rustix::pipe::PipeFlags::NONBLOCK;
            rustix::pipe::pipe_with(flags).map_err(|error| failed(error.into()))
        };
        let (out, out_copy) = pipe()?;
        let (err, err_copy) = pipe()?;
        running.awaits_client_until = None;
        let spec = running.launch.stdio;
        let accepts_data = stdio.stdin && spec.stdin;
        let is_last_input = accepts_data && spec.stdin_once && !spec.tty;
        let input = match &running.input {
            // The container reads the end of its input when the agent closes the only write end.
            Some(_) if is_last_input => running.input.take(),
            Some(input) if accepts_data || spec.tty => Some(input.try_clone().map_err(failed)?),
            Some(_) | None => None,
        };
        let ends_with_input = accepts_data && !is_last_input;
        Ok(Opened {
            kind: SessionKind::Attachment(Attachment::new([out_copy, err_copy])),
            ends: StreamEnds { has_stderr: true, accepts_data, is_terminal: spec.tty, ends_with_input },
            descriptors: [out, err].into_iter().chain(input).collect(),
        })
    }

    /// Reports the exit of a child, if it is the command of a session.
    pub(super) fn session_command_ended(&mut self, child: u32, exit_code: i32) {
        let is_its = |session: &Session| matches!(session.kind, SessionKind::Command { pid, .. } if pid == child);
        if let Some(connection) = self.sessions.iter().find(|(_, session)| is_its(session)).map(|(id, _)| *id) {
            self.end_session(connection, Reply::StreamEnded { exit_code });
        }
    }

    fn end_session(&mut self, connection: u64, reply: Reply) {
        if let Some(session) = self.sessions.remove(&connection) {
            self.reply(ResponseTarget { connection, request: session.request }, reply);
        }
    }

    /// Ends the sessions whose client or container is gone, and those of clients that do not read.
    pub(super) fn end_due_sessions(&mut self, now: Instant) {
        let mut ended = Vec::new();
        let mut killed = Vec::new();
        for (id, session) in &mut self.sessions {
            let is_connected = self.connections.contains_key(id);
            let running = self.containers.get(&session.container).and_then(|container| container.running.as_ref());
            let is_running = running.is_some_and(|running| running.main_exit.is_none());
            match &mut session.kind {
                SessionKind::Command { pid, is_killed } if !(*is_killed || is_connected && is_running) => {
                    *is_killed = true;
                    killed.push(*pid);
                }
                SessionKind::Attachment(copy) if !is_connected || copy.is_complete && copy.deadline.is_none() => {
                    ended.push((*id, Reply::StreamEnded { exit_code: 0 }));
                }
                SessionKind::Attachment(copy) if copy.deadline.is_some_and(|deadline| deadline <= now) => {
                    let message = "detached because the client was not reading the container's output".to_owned();
                    ended.push((*id, Reply::Failed(Failure::Unavailable(message))));
                }
                SessionKind::Command { .. } | SessionKind::Attachment(_) => {}
            }
        }
        killed.into_iter().for_each(|pid| self.kill_command(pid));
        ended.into_iter().for_each(|(connection, reply)| self.end_session(connection, reply));
    }
}
