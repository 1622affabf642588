//! The processes of a pod: the latest attempt of each container, and commands beside them.

use super::connection::ResponseTarget;
use super::log_writer::LogWriter;
use super::session::{Sessions, attached_to};
use crate::log_format::Stream;
use crate::process::cgroup::{Freezer, Group};
use crate::process::record::ContainerState;
use crate::process::sys::signals;
use crate::process::wire::Launch;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use steersman_domain::ports::ExitCause;

/// Maximum size of a command's output in the response, in bytes.
const MAX_OUTPUT: usize = 10 * 1024;

/// The latest attempt of a container.
#[derive(Debug)]
pub(super) struct Container {
    pub(super) state: ContainerState,
    /// State of the running container. `None` once it has ended.
    pub(super) running: Option<Box<Running>>,
}

/// A running container.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) launch: Launch,
    pub(super) group: Group,
    /// Locks that keep the layers of its image and of its image volumes in the store.
    pub(super) _layers: Vec<std::fs::File>,
    pub(super) dir: PathBuf,
    pub(super) log: LogWriter,
    pub(super) pipes: [Option<OwnedFd>; 2],
    /// Standard input or the terminal, for attached clients.
    pub(super) input: Option<OwnedFd>,
    /// The time until which its output and its end wait for a client to attach.
    pub(super) awaits_client_until: Option<Instant>,
    pub(super) waiters: Vec<ResponseTarget>,
    /// Time at which all processes are killed.
    pub(super) deadline: Option<Instant>,
    /// Set when the first process has exited.
    pub(super) main_exit: Option<MainExit>,
    /// Set while a user has paused the container. Dropping it thaws the container.
    pub(super) freezer: Option<Freezer>,
}

/// The exit of the first process, while others are left.
#[derive(Debug)]
pub(super) struct MainExit {
    /// Processes that outlived the first one got a signal to end, too.
    pub(super) term_sent: bool,
    pub(super) exit_code: i32,
    pub(super) signal: i32,
    pub(super) cause: ExitCause,
    pub(super) finished_at_micros: i64,
    pub(super) next_check: Instant,
    pub(super) check_interval: Duration,
}

impl Container {
    pub(super) fn outputs(&self) -> impl Iterator<Item = (Stream, BorrowedFd<'_>)> {
        let running = self.running.iter().filter(|running| running.awaits_client_until.is_none());
        let pipes = running.flat_map(|r| [Stream::Out, Stream::Err].into_iter().zip(&r.pipes));
        pipes.filter_map(|(stream, pipe)| Some((stream, pipe.as_ref()?.as_fd())))
    }

    /// Moves output to the log and to attached clients. One read per call, so that a noisy container
    /// does not delay others.
    pub(super) fn read_output(&mut self, stream: Stream, sessions: &mut Sessions) {
        if let Some(running) = &mut self.running {
            running.read_output(stream, sessions);
        }
    }

    /// Moves the time of the kill forward.
    pub(super) fn advance_deadline(&mut self, at: Instant) {
        if let Some(running) = &mut self.running {
            running.awaits_client_until = None;
            running.deadline = Some(running.deadline.map_or(at, |current| current.min(at)));
        }
    }

    /// Returns the time of the next check, if there is no event before.
    pub(super) fn next_check(&self) -> Option<Instant> {
        let running = self.running.as_ref()?;
        let after_exit = running.main_exit.as_ref().map(|main_exit| main_exit.next_check);
        running.awaits_client_until.or(after_exit).or(running.deadline)
    }
}

impl Running {
    /// Asks the first process to end.
    pub(super) fn request_stop(&self, pid: u32) {
        signals::send(pid, self.launch.image.as_ref().and_then(|image| image.stop_signal).unwrap_or(libc::SIGTERM));
    }

    /// Returns whether there may be more.
    pub(super) fn read_output(&mut self, stream: Stream, sessions: &mut Sessions) -> bool {
        let Some(pipe) = &self.pipes[stream as usize] else { return false };
        let mut buffer = [0; 64 * 1024];
        match rustix::io::read(pipe, &mut buffer) {
            Ok(0) => {
                self.pipes[stream as usize] = None;
                false
            }
            Ok(n) => {
                if !self.launch.restrictions.discards_output {
                    self.log.write(stream, &buffer[..n]);
                }
                attached_to(sessions, &self.launch.name).for_each(|attachment| attachment.write(stream, &buffer[..n]));
                true
            }
            Err(rustix::io::Errno::INTR) => true,
            Err(rustix::io::Errno::AGAIN) => false,
            Err(_) => {
                self.pipes[stream as usize] = None;
                false
            }
        }
    }
}

/// A command that runs beside a container.
#[derive(Debug)]
pub(super) struct RunningCommand {
    pub(super) pid: u32,
    pub(super) waiter: ResponseTarget,
    pub(super) timeout: Duration,
    pub(super) deadline: Option<Instant>,
    pub(super) pipes: [Option<OwnedFd>; 2],
    pub(super) output: Vec<u8>,
}

impl RunningCommand {
    pub(super) fn outputs(&self) -> impl Iterator<Item = (Stream, BorrowedFd<'_>)> {
        let pipes = [Stream::Out, Stream::Err].into_iter().zip(&self.pipes);
        pipes.filter_map(|(stream, pipe)| Some((stream, pipe.as_ref()?.as_fd())))
    }

    /// Keeps the start of the output and drops the rest. Returns whether there may be more.
    pub(super) fn read_output(&mut self, stream: Stream) -> bool {
        let Some(pipe) = &self.pipes[stream as usize] else { return false };
        let mut buffer = [0; 16 * 1024];
        match rustix::io::read(pipe, &mut buffer) {
            Ok(n) if n > 0 => {
                let remaining = MAX_OUTPUT - self.output.len();
                self.output.extend_from_slice(&buffer[..n.min(remaining)]);
                true
            }
            Err(rustix::io::Errno::INTR) => true,
            Err(rustix::io::Errno::AGAIN) => false,
            Ok(_) | Err(_) => {
                self.pipes[stream as usize] = None;
                false
            }
        }
    }
}
