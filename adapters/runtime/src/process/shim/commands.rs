//! Commands that run beside a container, with its environment, identity and limits: exec probes and
//! lifecycle hooks.

use super::connection::ResponseTarget;
use super::launch::{self, Process, Program};
use super::running::{Running, RunningCommand};
use super::state::Shim;
use super::stdio::StdioKind;
use super::tree;
use crate::layout;
use crate::log_format::Stream;
use crate::process::wire::{Failure, Launch, Reply};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::fs::File;
use std::time::{Duration, Instant};
use steersman_domain::compose::variables::fill_helpers;

impl Shim {
    /// Returns a running container, with the ID of its first process.
    pub(super) fn running(&self, name: &str) -> Result<(u32, &Running), Failure> {
        let container = self.containers.get(name).ok_or_else(|| Failure::NotFound(format!("container {name}")))?;
        let running =
            container.running.as_ref().ok_or_else(|| Failure::NotFound(format!("running container {name}")))?;
        Ok((container.state.pid, running))
    }

    /// Starts a process beside a running container. `changed` replaces the container's settings.
    pub(super) fn start_beside(
        &mut self,
        name: &str,
        command: &[String],
        changed: Option<&Launch>,
        stdio: StdioKind,
    ) -> Result<Process, Failure> {
        let (pid, running) = self.running(name)?;
        // The process would freeze before its `exec`, and the shim would wait for it forever.
        if running.freezer.is_some() {
            return Err(Failure::Refused(format!("container {name} is paused: unpause it first")));
        }
        let failed = |e: std::io::Error| Failure::Unavailable(format!("container {name}: command: {e}"));
        let entry = self.entry_beside(pid)?;
        let has_namespace = entry.is_none() && (!running.launch.mounts.is_empty() || running.launch.read_only_root);
        let namespace = format!("/proc/{pid}/ns/mnt");
        let program = Program {
            launch: changed.unwrap_or(&running.launch),
            command,
            work_dir: self.dir.join(layout::WORK).join(name),
            scratch: self.dir.join(layout::MNT),
            procs_files: running.group.procs_files_beside(pid).map_err(failed)?,
            namespace: has_namespace.then(|| File::open(namespace)).transpose().map_err(failed)?,
            stdio,
            entry,
        };
        let mut started = launch::start(program)?;
        if let Some(binds) = started.binds.take() {
            self.add_binds(binds);
        }
        Ok(started)
    }

    /// Starts a command. The response follows when it has ended.
    pub(super) fn run_command(
        &mut self,
        waiter: ResponseTarget,
        name: &str,
        command: Vec<String>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let variables = &self.running(name)?.1.launch.env;
        let value_of =
            |wanted: &str| variables.iter().rfind(|(name, _)| name == wanted).map(|(_, value)| value.as_str());
        let command: Vec<String> = command.into_iter().map(|word| fill_helpers(&word, value_of)).collect();
        let started = self.start_beside(name, &command, None, StdioKind::default())?;
        self.track_command(started, waiter, timeout);
        Ok(())
    }

    /// Reads the output of a command until it ends, and then responds to `waiter`.
    pub(super) fn track_command(&mut self, started: Process, waiter: ResponseTarget, timeout: Duration) {
        let id = self.next_id();
        let command = RunningCommand {
            pid: started.pid,
            waiter,
            timeout,
            deadline: Instant::now().checked_add(timeout),
            pipes: started.ends.outputs,
            output: Vec::new(),
        };
        self.commands.insert(id, command);
    }

    /// Handles the exit of a child that is not a container: a command, or an orphan.
    pub(super) fn command_ended(&mut self, pid: u32, exit_code: i32) {
        let Some(id) = self.commands.iter().find(|(_, c)| c.pid == pid).map(|(id, _)| *id) else { return };
        let Some(mut command) = self.commands.remove(&id) else { return };
        for stream in [Stream::Out, Stream::Err] {
            while command.read_output(stream) {}
        }
        self.reply(command.waiter, Reply::Executed { exit_code, output: command.output });
    }

    /// Kills a command with all of its child processes.
    pub(super) fn kill_command(&self, command: u32) {
        let containers: BTreeSet<u32> = self.containers.values().map(|c| c.state.pid).collect();
        for pid in tree::members(&tree::all(), command, std::process::id(), &containers, false) {
            tree::signal(pid, Signal::KILL);
        }
    }

    /// Kills commands that exceed their timeout, with all of their child processes.
    pub(super) fn kill_expired_commands(&mut self, now: Instant) {
        let expired: Vec<u64> = self
            .commands
            .iter()
            .filter(|(_, c)| c.deadline.is_some_and(|deadline| deadline <= now))
            .map(|(id, _)| *id)
            .collect();
        for id in expired {
            let Some(command) = self.commands.remove(&id) else { continue };
            self.kill_command(command.pid);
            let message = format!("the command timed out after {} ms", command.timeout.as_millis());
            self.fail(command.waiter, Failure::Unavailable(message));
        }
    }
}
