//! The event loop of the shim.

use super::binds::{self, Outcome};
use super::connection::{Connection, ResponseTarget};
use super::lease::Lease;
use super::network::Network;
use super::pause::Pause;
use super::running::Container;
use super::session::{Session, is_held_up};
use super::state::Shim;
use crate::layout;
use crate::log_format::Stream;
use crate::process::cgroup;
use crate::process::sys::signals;
use crate::process::wire::{self, Failure, Frame, Reply, Request};
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::fs::inotify;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};
use steersman_domain::Str;

/// Time that a shim without containers waits for an agent. A restarting agent is back by then.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The same after an init container, whose work would be lost with the namespaces.
const INITIALIZING_TIMEOUT: Duration = Duration::from_secs(600);

/// Interval between checks for the directory if the shim has no inotify watch.
const DIRECTORY_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// A source of events.
#[derive(Clone, Debug)]
enum Source {
    Listener,
    Children,
    Watch,
    Connection(u64),
    Output(Str, Stream),
    Command(u64, Stream),
    Attachment(u64),
    Binds(u64),
    Lease,
    Network,
}

impl Shim {
    /// Runs until the pod has ended.
    pub(super) fn run(&mut self) -> io::Result<()> {
        // Done after the start, since the kernel may be slow and the agent waits for the shim to be
        // ready.
        cgroup::join_shim_group(&self.sandbox.cgroups, self.sandbox.spec.uid.as_str());
        self.update_idle_time();
        while !self.is_finished() {
            let ready = self.wait()?;
            for (source, flags) in ready {
                self.handle(&source, flags);
            }
            if self.watch.is_none() {
                self.check_directory();
            }
            self.advance_pause(Instant::now());
            self.run_due_actions(Instant::now());
            self.update_idle_time();
        }
        self.acknowledge_shutdown();
        Ok(())
    }

    fn idle_deadline(&self) -> Option<Instant> {
        self.idle_since.map(|since| since + if self.is_initializing { INITIALIZING_TIMEOUT } else { IDLE_TIMEOUT })
    }

    fn is_finished(&self) -> bool {
        let idle = self.idle_deadline().is_some_and(|deadline| deadline <= Instant::now());
        (self.shutdown_waiters.is_some() || idle) && self.containers.values().all(|c| c.state.exit.is_some())
    }

    /// Checks whether anything is left to do. All exits are on disk, and a returning agent starts
    /// another shim if it needs one.
    fn update_idle_time(&mut self) {
        let busy = !self.connections.is_empty() || !self.commands.is_empty();
        let idle = !busy && self.containers.values().all(|c| c.state.exit.is_some());
        self.idle_since = idle.then(|| self.idle_since.unwrap_or_else(Instant::now));
    }

    /// Sends the response to the shutdown request, as the last step.
    fn acknowledge_shutdown(&mut self) {
        for waiter in self.shutdown_waiters.take().unwrap_or_default() {
            if let Some(connection) = self.connections.get_mut(&waiter.connection) {
                // The response must be sent before the process exits.
                let _blocks = connection.stream.set_nonblocking(false);
                let _gone = connection.send(waiter.request, Reply::Done);
            }
        }
    }

    fn wait(&self) -> io::Result<Vec<(Source, PollFlags)>> {
        let mut sources: Vec<(Source, BorrowedFd<'_>, PollFlags)> = vec![
            (Source::Children, self.children.as_fd(), PollFlags::IN),
            (Source::Listener, self.listener.as_fd(), PollFlags::IN),
        ];
        sources.extend(self.watch.as_ref().map(|watch| (Source::Watch, watch.as_fd(), PollFlags::IN)));
        sources.extend(self.lease.as_ref().map(|lease| (Source::Lease, lease.timer.as_fd(), PollFlags::IN)));
        sources.extend(self.network.as_ref().map(|network| (Source::Network, network.events(), PollFlags::IN)));
        for (id, fd) in &self.binds {
            sources.push((Source::Binds(*id), fd.as_fd(), PollFlags::IN));
        }
        for (id, connection) in &self.connections {
            let out = if connection.has_output() { PollFlags::OUT } else { PollFlags::empty() };
            sources.push((Source::Connection(*id), connection.stream.as_fd(), PollFlags::IN | out));
        }
        for (id, session) in &self.sessions {
            let full = session.attachment().into_iter().flat_map(|attachment| attachment.full_pipes());
            sources.extend(full.map(|fd| (Source::Attachment(*id), fd, PollFlags::OUT)));
        }
        for (name, container) in self.containers.iter().filter(|(name, _)| !is_held_up(&self.sessions, name)) {
            for (stream, fd) in container.outputs() {
                sources.push((Source::Output(name.clone(), stream), fd, PollFlags::IN));
            }
        }
        for (id, command) in &self.commands {
            for (stream, fd) in command.outputs() {
                sources.push((Source::Command(*id, stream), fd, PollFlags::IN));
            }
        }
        let mut polled: Vec<_> = sources.iter().map(|(_, fd, flags)| PollFd::from_borrowed_fd(*fd, *flags)).collect();
        let timeout = self.next_deadline().map(|at| {
            // Rounded up, because an early wakeup means a second one.
            let left = at.saturating_duration_since(Instant::now()) + Duration::from_micros(100);
            Timespec { tv_sec: left.as_secs().cast_signed(), tv_nsec: left.subsec_nanos().into() }
        });
        match rustix::event::poll(&mut polled, timeout.as_ref()) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let flags: Vec<_> = polled.iter().map(PollFd::revents).collect();
        Ok(sources.into_iter().zip(flags).filter(|(_, f)| !f.is_empty()).map(|((s, _, _), f)| (s, f)).collect())
    }

    fn next_deadline(&self) -> Option<Instant> {
        let containers = self.containers.values().filter_map(Container::next_check);
        let commands = self.commands.values().filter_map(|c| c.deadline);
        let commands = commands.chain(self.sessions.values().filter_map(|session| session.attachment()?.deadline));
        let unwatched = self.watch.is_none().then(|| Instant::now() + DIRECTORY_POLL_INTERVAL);
        let commands = commands.chain(self.network.as_ref().and_then(Network::next_deadline));
        let commands = commands.chain(self.pause.as_ref().map(Pause::next_check));
        containers.chain(commands).chain(self.idle_deadline()).chain(unwatched).min()
    }

    fn handle(&mut self, source: &Source, flags: PollFlags) {
        match source {
            Source::Listener => self.accept(),
            Source::Children => {
                signals::drain(&self.children);
                self.reap();
            }
            Source::Watch => self.check_directory(),
            Source::Connection(id) => self.handle_connection(*id),
            Source::Output(name, stream) => {
                if let Some(container) = self.containers.get_mut(name) {
                    container.read_output(*stream, &mut self.sessions);
                }
            }
            Source::Command(id, stream) => {
                if let Some(command) = self.commands.get_mut(id) {
                    command.read_output(*stream);
                }
            }
            Source::Attachment(id) => {
                if let Some(attachment) = self.sessions.get_mut(id).and_then(Session::attachment_mut) {
                    attachment.flush();
                }
            }
            Source::Binds(id) => self.handle_bind(*id, flags),
            Source::Lease => self.lease_expired(),
            Source::Network => self.network.iter_mut().for_each(Network::handle_events),
        }
    }

    fn accept(&mut self) {
        while let Ok((stream, _)) = self.listener.accept() {
            if let Ok(connection) = Connection::new(stream) {
                let id = self.next_id();
                self.connections.insert(id, connection);
            }
        }
    }

    /// Ends the pod if its record was deleted. Without its directory, no agent could reach it any
    /// more.
    fn check_directory(&mut self) {
        if let Some(watch) = &self.watch {
            let mut space = [MaybeUninit::uninit(); 4096];
            let mut reader = inotify::Reader::new(watch.as_fd(), &mut space);
            while reader.next().is_ok() {}
        }
        // An error of the disk is no reason to end the pod.
        if self.dir.join(layout::SHIM).try_exists().is_ok_and(|exists| !exists) {
            self.shut_down(None);
        }
    }

    fn handle_bind(&mut self, id: u64, flags: PollFlags) {
        let Some(listener) = self.binds.get(&id) else { return };
        if flags.contains(PollFlags::IN) {
            match binds::handle(listener, &mut self.binder) {
                Ok(Outcome::Listening) => self.publish(&Reply::Listening),
                Ok(Outcome::Nothing) => {}
                Err(_) => drop(self.binds.remove(&id)),
            }
        } else if flags.intersects(PollFlags::HUP | PollFlags::ERR | PollFlags::NVAL) {
            // No process uses the filter any more.
            self.binds.remove(&id);
        }
    }

    fn handle_connection(&mut self, id: u64) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let result = connection.flush().and_then(|()| connection.receive());
        match result {
            Ok(frames) => frames.into_iter().for_each(|frame| self.handle_request(id, frame)),
            Err(_) => drop(self.connections.remove(&id)),
        }
    }

    fn handle_request(&mut self, connection: u64, frame: Frame<Request>) {
        let waiter = ResponseTarget { connection, request: frame.id };
        if let Some(pause) = &mut self.pause
            && Pause::delays(&frame.body)
        {
            return pause.delayed.push((connection, frame));
        }
        match frame.body {
            Request::Hello { version } if version != wire::HANDSHAKE_VERSION => {
                let ours = wire::HANDSHAKE_VERSION;
                let message =
                    format!("the pod's shim uses protocol version {ours}, but the agent uses version {version}");
                self.fail(waiter, Failure::Unavailable(message));
            }
            Request::Hello { .. } => {
                if let Some(connection) = self.connections.get_mut(&connection) {
                    connection.subscribed = true;
                }
                let mut containers: Vec<_> = self.containers.values().map(|c| c.state.clone()).collect();
                containers.sort_by_key(|c| c.order);
                self.reply(waiter, Reply::Hello { version: wire::HANDSHAKE_VERSION, containers });
            }
            Request::Start(launch) => {
                let reply = match self.start(*launch) {
                    Ok(state) => Reply::Started(state),
                    Err(failure) => Reply::Failed(failure),
                };
                self.reply(waiter, reply);
            }
            Request::Stop { name, grace_ms } => self.stop(waiter, &name, Duration::from_millis(grace_ms)),
            Request::Resize { name, limits, pod_limits } => {
                let reply = self.resize(&name, limits, pod_limits).map_or_else(Reply::Failed, |()| Reply::Done);
                self.reply(waiter, reply);
            }
            Request::Exec { name, command, timeout_ms } => {
                let timeout = Duration::from_millis(timeout_ms);
                if let Err(failure) = self.run_command(waiter, &name, command, timeout) {
                    self.fail(waiter, failure);
                }
            }
            Request::RenewLease { within_ms, grace_ms } => {
                let within = Duration::from_millis(within_ms);
                let grace = Duration::from_millis(grace_ms);
                match Lease::new(within, grace.min(within)) {
                    Ok(lease) => {
                        self.lease = Some(lease);
                        self.reply(waiter, Reply::Done);
                    }
                    Err(error) => {
                        self.fail(waiter, Failure::Unavailable(format!("cannot set the pod's run limit: {error}")))
                    }
                }
            }
            Request::OpenStream(target) => {
                if let Err(failure) = self.open_stream(waiter, target, None) {
                    self.fail(waiter, failure);
                }
            }
            Request::Act(request, stdio) => {
                if let Err(failure) = self.act(waiter, *request, stdio) {
                    self.fail(waiter, failure);
                }
            }
            Request::Pause { limit_ms } => self.begin_pause(waiter, Duration::from_millis(limit_ms)),
            Request::Resume => {
                let has_lasted = self.pause.as_ref().is_some_and(|pause| pause.has_lasted(waiter, Instant::now()));
                self.end_pause();
                self.reply(waiter, Reply::Resumed { has_lasted });
            }
            Request::Shutdown => self.shut_down(Some(waiter)),
        }
    }

    fn begin_pause(&mut self, waiter: ResponseTarget, limit: Duration) {
        self.end_pause();
        let running = self.containers.values().filter_map(|container| container.running.as_ref());
        // The end of this pause must not thaw a container that a user has paused.
        let unfrozen = running.filter(|running| running.freezer.is_none());
        match Pause::begin(waiter, unfrozen.map(|running| &running.group), limit) {
            Ok(pause) => self.pause = Some(pause),
            Err(failure) => self.fail(waiter, failure),
        }
    }

    /// Responds once the containers stand still, and ends a pause whose time is up or whose agent is gone.
    fn advance_pause(&mut self, now: Instant) {
        let Some(pause) = &mut self.pause else { return };
        let waiter = pause.waiter;
        if pause.deadline <= now || !self.connections.contains_key(&waiter.connection) {
            self.end_pause();
        } else if pause.has_just_frozen() {
            self.reply(waiter, Reply::Done);
        }
    }

    /// Thaws the containers, and handles the requests that have waited for that.
    fn end_pause(&mut self) {
        let Some(mut pause) = self.pause.take() else { return };
        let delayed = std::mem::take(&mut pause.delayed);
        let unanswered = if pause.is_frozen { None } else { Some(pause.waiter) };
        drop(pause);
        if let Some(waiter) = unanswered {
            let message = "timed out freezing a container; it may be waiting for a slow disk";
            self.fail(waiter, Failure::Unavailable(message.to_owned()));
        }
        for (connection, frame) in delayed {
            if self.connections.contains_key(&connection) {
                self.handle_request(connection, frame);
            }
        }
    }

    fn shut_down(&mut self, waiter: Option<ResponseTarget>) {
        self.shutdown_waiters.get_or_insert_default().extend(waiter);
        let now = Instant::now();
        for container in self.containers.values_mut() {
            container.advance_deadline(now);
        }
    }
}
