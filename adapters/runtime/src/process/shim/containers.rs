//! The containers of a pod: start, stop and exit.
//!
//! A container counts as ended when its first process has exited, no other process of it is left,
//! its log is complete, *and* its exit record is on disk. Only then is the exit announced.

use super::connection::ResponseTarget;
use super::launch::{self, Program};
use super::log_writer::LogWriter;
use super::running::{Container, MainExit, Running};
use super::session::{attached_to, is_held_up};
use super::state::Shim;
use super::stdio::StdioKind;
use super::{termination, tree};
use crate::log_format::Stream;
use crate::process::cgroup::Group;
use crate::process::node_logs::PublishedLog;
use crate::process::record::{self, ContainerState};
use crate::process::stored_formats::ShimFlags;
use crate::process::wire::{Failure, Launch, Reply};
use crate::tree_removal::remove_tree;
use crate::{layout, log_format};
use rustix::process::WaitOptions;
use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use steersman_domain::Backoff;
use steersman_domain::compose::AWAIT_ATTACH;
use steersman_domain::ports::{ExitCause, ExitRecord};
use steersman_files::rotate_in_place;

/// Size at which the shim's own log is rotated.
const MAX_SHIM_LOG_BYTES: u64 = 1 << 20;

/// The time for which a container waits for the client that has asked for all its output.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(60);

/// Interval between checks whether a killed process tree is gone.
const CHECKS: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(100));

impl Shim {
    /// Starts a container, or returns the existing one for the same attempt.
    pub(super) fn start(&mut self, launch: Launch) -> Result<ContainerState, Failure> {
        if self.shutdown_waiters.is_some() {
            return Err(Failure::Unavailable("the pod is terminating".to_owned()));
        }
        let known = self.containers.get(&launch.name);
        if let Some(known) = known {
            if known.state.attempt == launch.attempt {
                return Ok(known.state.clone());
            }
            if known.state.exit.is_none() {
                return Err(Failure::Unavailable(format!(
                    "container {} is still running as attempt {}: stop it first",
                    launch.name, known.state.attempt
                )));
            }
        }
        let order = known.map_or_else(
            || self.containers.values().map(|c| c.state.order + 1).max().unwrap_or(0),
            |known| known.state.order,
        );
        let dir = layout::attempt_dir(&self.dir, &launch.name, launch.attempt);
        if dir.join(layout::STARTED).exists() {
            let message = "the container's record was lost; it may already have run, and must not be started twice";
            return Err(Failure::CannotRun { message: message.to_owned(), exit_code: 137 });
        }
        self.pod_limits = launch.pod_limits.unwrap_or(self.pod_limits);
        self.has_fixed_pod_limits = launch.restrictions.has_fixed_pod_limits;
        self.limit_pod(Some(launch.limits))?;
        self.remove_old_attempts(&launch);
        // The shim writes there only when it starts a container or crashes.
        let _not_needed_by_the_container = rotate_in_place(&self.dir.join(layout::SHIM_LOG), MAX_SHIM_LOG_BYTES);
        self.is_initializing = launch.is_init;
        let result = self.start_in(&dir, launch, order);
        if result.is_err() {
            let _ignored = remove_tree(&dir);
        }
        result
    }

    /// Keeps the logs of the previous attempt, and removes older ones.
    fn remove_old_attempts(&self, launch: &Launch) {
        let attempts = layout::attempts(&self.dir, &launch.name);
        let old = attempts.iter().rev().filter(|a| **a != launch.attempt).skip(1);
        for attempt in old {
            let _ignored = remove_tree(&layout::attempt_dir(&self.dir, &launch.name, *attempt));
        }
    }

    fn start_in(&mut self, dir: &PathBuf, mut launch: Launch, order: u32) -> Result<ContainerState, Failure> {
        let failed = |step: &str, e: io::Error| Failure::Unavailable(format!("container {}: {step}: {e}", launch.name));
        // Removes leftovers of an earlier start with the same attempt number.
        let _none = remove_tree(dir);
        fs::create_dir_all(dir).map_err(|e| failed("log directory", e))?;
        if launch.starts_once {
            let marked = fs::File::create(dir.join(layout::STARTED)).and_then(|_| fs::File::open(dir)?.sync_all());
            marked.map_err(|e| failed("start marker", e))?;
        }
        let log = LogWriter::create(dir, self.sandbox.log_max_bytes, self.sandbox.log_max_files)
            .map_err(|e| failed("log", e))?;
        let layers = self.prepare_image(&launch)?;
        let work_dir = self.work_dir(&launch).map_err(|e| failed("working directory", e))?;
        let message = termination::prepare(dir, &launch.termination).map_err(|e| failed("termination message", e))?;
        launch.mounts.extend(message);
        let failed = |step: &str, e: io::Error| Failure::Unavailable(format!("container {}: {step}: {e}", launch.name));
        let entry = self.entry_of_container(&launch, dir)?;
        let group_name = format!("{}-{}", launch.name, launch.attempt);
        let pod = self.sandbox.spec.uid.as_str();
        let group = Group::create(&self.sandbox.cgroups, pod, &group_name, &launch.limits)
            .map_err(|e| failed("control group", e))?;
        let program = Program {
            launch: &launch,
            command: &launch.command,
            work_dir,
            scratch: self.dir.join(layout::MNT),
            procs_files: group.procs_files().map_err(|e| failed("control group", e))?,
            namespace: None,
            entry,
            stdio: StdioKind { stdin: launch.stdio.stdin, terminal: launch.stdio.tty.then(Default::default) },
        };
        let started_at_micros = record::now_micros();
        let started = launch::start(program).inspect_err(|_| {
            group.remove();
        })?;
        let state = ContainerState {
            name: launch.name.clone(),
            attempt: launch.attempt,
            id: launch.id.clone(),
            pid: started.pid,
            start_time: record::ProcessStat::read(started.pid).map_or(0, |stat| stat.start_time),
            started_at_micros,
            order,
            shim_flags: ShimFlags::ALL,
            exit: None,
        };
        if let Some(binds) = started.binds {
            self.add_binds(binds);
        }
        let written = record::write_json(&dir.join(layout::CONTAINER), &state, false);
        let awaits_client = self.sandbox.spec.annotations.get(AWAIT_ATTACH).is_some_and(|value| value == "true");
        let running = Running {
            awaits_client_until: (awaits_client && written.is_ok()).then(|| Instant::now() + ATTACH_TIMEOUT),
            launch,
            group,
            _layers: layers,
            dir: dir.clone(),
            log: self.publish_log(log, dir, &state),
            pipes: started.ends.outputs,
            input: started.ends.input,
            waiters: Vec::new(),
            // Without its record, the container could not be adopted.
            deadline: written.is_err().then(Instant::now),
            main_exit: None,
            freezer: None,
        };
        self.containers
            .insert(state.name.clone(), Container { state: state.clone(), running: Some(Box::new(running)) });
        Ok(state)
    }

    /// Shows a new log to collectors. The container runs without that too.
    fn publish_log(&self, mut log: LogWriter, dir: &Path, state: &ContainerState) -> LogWriter {
        match PublishedLog::create(&self.dir, &self.sandbox.spec, &state.name, state.attempt, &log_format::file(dir, 0))
        {
            Ok(published) => log.published = Some(published),
            Err(error) => {
                drop(writeln!(io::stderr(), "failed to link the log of {} for log collectors: {error}", state.name))
            }
        }
        log
    }

    /// Returns the default working directory of a container. It starts empty, and persists across
    /// restarts.
    fn work_dir(&self, launch: &Launch) -> io::Result<PathBuf> {
        if launch.image.is_some() {
            return Ok("/".into());
        }
        let dir = self.dir.join(layout::WORK).join(launch.name.as_str());
        fs::create_dir_all(&dir)?;
        // The user may change between attempts.
        let user = launch.credentials.user.unwrap_or_else(|| rustix::process::geteuid().as_raw());
        std::os::unix::fs::chown(&dir, Some(user), launch.credentials.group)?;
        Ok(dir)
    }

    pub(super) fn stop(&mut self, waiter: ResponseTarget, name: &str, grace: Duration) {
        let Some(container) = self.containers.get_mut(name) else {
            return self.fail(waiter, Failure::NotFound(format!("container {name}")));
        };
        if let Some(exit) = &container.state.exit {
            let record = exit.clone();
            return self.reply(waiter, Reply::Stopped(record));
        }
        let pid = container.state.pid;
        // A grace period beyond the range of `Instant` means no deadline.
        if let Some(deadline) = Instant::now().checked_add(grace) {
            container.advance_deadline(deadline);
        }
        let Some(running) = &mut container.running else { return };
        running.waiters.push(waiter);
        // A paused process could not handle its stop signal.
        running.freezer = None;
        let first = running.waiters.len() == 1;
        if first && !grace.is_zero() && running.main_exit.is_none() {
            running.request_stop(pid);
        }
    }

    /// Reaps all children that have exited.
    pub(super) fn reap(&mut self) {
        while let Ok(Some((pid, status))) = rustix::process::wait(WaitOptions::NOHANG) {
            let pid = pid.as_raw_pid().cast_unsigned();
            let signal = status.terminating_signal().unwrap_or(0);
            let exit_code = status.exit_status().unwrap_or(128 + signal);
            let now = Instant::now();
            let container = self.containers.values_mut().find(|c| c.state.pid == pid && c.state.exit.is_none());
            if let Some(running) = container.and_then(|c| c.running.as_mut()) {
                let finished_at_micros = record::now_micros();
                let is_stopping = running.deadline.is_some() || !running.waiters.is_empty();
                running.main_exit = Some(MainExit {
                    cause: if is_stopping { ExitCause::Stopped } else { ExitCause::Program },
                    term_sent: false,
                    exit_code,
                    signal,
                    finished_at_micros,
                    next_check: now,
                    check_interval: CHECKS.first,
                });
            } else if self.pause_process() == Some(pid) {
                // Its namespace has ended with it. The next container gets a new one.
                self.namespaces.iter_mut().for_each(|pod| pod.pause = None);
            } else {
                self.command_ended(pid, exit_code);
                self.session_command_ended(pid, exit_code);
            }
        }
    }

    /// Runs due actions: kills containers past their deadline, and completes those that have ended.
    pub(super) fn run_due_actions(&mut self, now: Instant) {
        let names: Vec<_> =
            self.containers.values().filter(|c| c.running.is_some()).map(|c| c.state.name.clone()).collect();
        for name in names {
            self.advance_container(&name, now);
        }
        self.kill_expired_commands(now);
        self.end_due_sessions(now);
        self.network.iter_mut().for_each(|network| network.run_due_actions(now));
    }

    /// Handles an expired lease: the containers get SIGTERM, and are killed after the grace period.
    pub(super) fn lease_expired(&mut self) {
        let Some(lease) = self.lease.take() else { return };
        let deadline = Instant::now() + lease.grace;
        for container in self.containers.values_mut().filter(|container| container.state.exit.is_none()) {
            container.advance_deadline(deadline);
            if let Some(running) = container.running.as_ref().filter(|_| !lease.grace.is_zero()) {
                running.request_stop(container.state.pid);
            }
        }
    }

    fn advance_container(&mut self, name: &str, now: Instant) {
        let mains: BTreeSet<u32> = self.first_processes(name);
        let Some(container) = self.containers.get_mut(name) else { return };
        let Some(running) = &mut container.running else { return };
        let main = container.state.pid;
        let due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        if running.awaits_client_until.is_some_and(|until| until > now) {
            return;
        }
        running.awaits_client_until = None;
        if running.main_exit.is_none() {
            if due(running.deadline) {
                tree::kill(&running.group, main, &mains);
                // Until the first process is reaped, all that is left is to repeat the kill.
                running.deadline = Some(now + CHECKS.max);
            }
            return;
        }
        if !due(running.main_exit.as_ref().map(|end| end.next_check)) {
            return;
        }
        // A stopped container has its full grace period, even if its first process exits early: a
        // shell does not wait for the server that it started.
        let has_grace = running.deadline.is_some_and(|at| at > now);
        let term_sent = running.main_exit.as_ref().is_some_and(|end| end.term_sent);
        let gone = match has_grace {
            true => !tree::terminate(&running.group, main, &mains, term_sent),
            false => !tree::kill(&running.group, main, &mains),
        };
        if let Some(end) = running.main_exit.as_mut().filter(|_| !gone) {
            end.term_sent |= has_grace;
            end.next_check = now + end.check_interval;
            end.check_interval = CHECKS.after(end.check_interval);
            return;
        }
        // The pod may be removed as soon as its exit is known, so an attached client must get all of the output first.
        for stream in [Stream::Out, Stream::Err] {
            while running.read_output(stream, &mut self.sessions) {}
        }
        if let Some(end) = &mut running.main_exit
            && is_held_up(&self.sessions, name)
            && !due(running.deadline)
        {
            end.next_check = now + end.check_interval;
            end.check_interval = CHECKS.after(end.check_interval);
            return;
        }
        self.finish(name);
    }

    /// Returns the shim's process, those of commands, and the first processes of all other
    /// containers. Their children do not belong to `name`.
    fn first_processes(&self, name: &str) -> BTreeSet<u32> {
        let running = self.containers.values().filter(|c| c.running.is_some() && c.state.name != name);
        running.map(|c| c.state.pid).chain(self.pause_process()).collect()
    }

    /// Completes the log, writes the exit record and announces the exit, after all processes have
    /// ended.
    fn finish(&mut self, name: &str) {
        let Some(container) = self.containers.get_mut(name) else { return };
        let Some(mut running) = container.running.take() else { return };
        attached_to(&mut self.sessions, name).for_each(|attachment| attachment.is_complete = true);
        running.log.finish();
        let Some(end) = running.main_exit else { return };
        let oom_killed = end.exit_code != 0 && running.group.oom_kills() > 0;
        let mut exit = ExitRecord {
            exit_code: end.exit_code,
            signal: end.signal,
            oom_killed,
            started_at_micros: container.state.started_at_micros,
            finished_at_micros: end.finished_at_micros,
            message: termination::read(&running.dir, &running.launch.termination, end.exit_code).into(),
            cause: end.cause,
        };
        if let Err(error) = record::write_json(&running.dir.join(layout::EXIT), &exit, true) {
            exit.message = format!("cannot write the exit record: {error}").into();
        }
        container.state.exit = Some(exit.clone());
        let state = container.state.clone();
        running.group.remove();
        // Limits that are too high until the next start are harmless.
        let _ignored = self.limit_pod(None);
        self.publish(&Reply::Exited(state));
        for waiter in running.waiters {
            self.reply(waiter, Reply::Stopped(exit.clone()));
        }
        // What is left goes with the attempt or the pod.
        let _left = remove_tree(&running.dir.join(layout::ROOT));
    }
}
