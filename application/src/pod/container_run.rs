//! State and history of one container.

use super::backoff;
use super::observation::Block;
use super::roles::Role;
use super::step::Progress;
use steersman_domain::{Container, ContainerStateTerminated, ProbeKind, Str, Time};

/// State of a probe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProbeState {
    /// True if the probe task runs.
    pub(super) active: bool,
    /// The last result; `None`: unknown.
    pub well: Option<bool>,
}

/// State of all probes of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProbeStates {
    startup: ProbeState,
    liveness: ProbeState,
    readiness: ProbeState,
}

impl ProbeStates {
    /// Returns the initial state for an adopted container.
    pub(super) fn adopted(started: bool, ready: bool) -> Self {
        let state = |healthy: bool| ProbeState { active: false, well: healthy.then_some(true) };
        ProbeStates { startup: state(started), liveness: ProbeState::default(), readiness: state(ready) }
    }

    /// Returns the state of a probe.
    pub fn of(&self, kind: ProbeKind) -> &ProbeState {
        match kind {
            ProbeKind::Startup => &self.startup,
            ProbeKind::Liveness => &self.liveness,
            ProbeKind::Readiness => &self.readiness,
        }
    }

    /// Returns the state of a probe for a change.
    pub(super) fn of_mut(&mut self, kind: ProbeKind) -> &mut ProbeState {
        match kind {
            ProbeKind::Startup => &mut self.startup,
            ProbeKind::Liveness => &mut self.liveness,
            ProbeKind::Readiness => &mut self.readiness,
        }
    }
}

/// State of a running container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Running {
    /// Container id as in the pod status.
    pub(super) id: Str,
    /// The image it was started with. A different image in the pod requires a restart.
    pub(super) image: Str,
    /// When it was started.
    pub started_at: Time,
    /// True if it was started by an earlier agent.
    pub adopted: bool,
    /// True if the postStart hook has completed, or there is none.
    pub(super) hook_done: bool,
    /// Progress of the wait for declared ports.
    pub(super) ports: Progress,
    /// A declared port that does not accept connections.
    pub(super) closed_port: Option<u16>,
    /// State of the probes.
    pub probes: ProbeStates,
    /// True if a stop was requested.
    pub(super) stopping: bool,
}

impl Running {
    /// Returns whether the container has started: its postStart hook is done and its startup probe,
    /// if any, has succeeded.
    pub(super) fn has_started(&self, container: &Container) -> bool {
        self.hook_done && (container.startup_probe.is_none() || self.probes.startup.well == Some(true))
    }

    /// Returns the failed probe that requires a restart.
    pub fn unwell(&self) -> Option<ProbeKind> {
        [ProbeKind::Startup, ProbeKind::Liveness].into_iter().find(|kind| self.probes.of(*kind).well == Some(false))
    }
}

/// Lifecycle state of a container.
#[derive(Clone, Debug, PartialEq)]
pub enum ContainerPhase {
    /// To be started when its turn comes.
    Waiting {
        /// Reason why the last start failed.
        blocked: Option<Block>,
    },
    /// The runtime starts it.
    Starting,
    /// It runs.
    Running(Running),
    /// It has ended.
    Exited(ContainerStateTerminated),
}

/// A container and its history.
#[derive(Clone, Debug, PartialEq)]
pub struct ContainerRun {
    /// Number of the current or next attempt, from 0.
    pub(super) attempt: u32,
    /// True if that attempt was started.
    pub(super) attempt_started: bool,
    /// Current phase.
    pub phase: ContainerPhase,
    /// Termination of the previous attempt.
    pub(super) last: Option<ContainerStateTerminated>,
    /// Consecutive exits without ten minutes of running in between.
    pub(super) crashes: u32,
    /// The `imageID` of the latest attempt; empty in runtimes without images.
    pub(super) image_id: Str,
    /// The state to show while it starts: the reason of the last failure, or the progress of a pull.
    pub(super) shown_block: Option<Block>,
    /// True if the running attempt must make way for one with other resources.
    pub(super) is_resized: bool,
    /// True if all its attempts were in an earlier sandbox.
    pub(super) is_outdated: bool,
}

impl ContainerRun {
    /// Returns a container that was never started.
    pub(super) fn new() -> Self {
        ContainerRun {
            attempt: 0,
            attempt_started: false,
            phase: ContainerPhase::Waiting { blocked: None },
            last: None,
            crashes: 0,
            image_id: Str::default(),
            shown_block: None,
            is_resized: false,
            is_outdated: false,
        }
    }

    /// Returns the number of restarts.
    pub(super) fn restarts(&self) -> u32 {
        if self.attempt_started { self.attempt } else { self.attempt.saturating_sub(1) }
    }

    /// Returns the number of the next attempt.
    pub(super) fn next_attempt(&self) -> u32 {
        if self.attempt_started { self.attempt.saturating_add(1) } else { self.attempt }
    }

    /// Returns whether any attempt was started.
    pub(super) fn ever_started(&self) -> bool {
        self.attempt_started || self.attempt > 0 || self.last.is_some()
    }

    /// Returns whether a process runs or may be running.
    pub(super) fn is_alive(&self) -> bool {
        match self.phase {
            ContainerPhase::Starting | ContainerPhase::Running(_) => true,
            ContainerPhase::Waiting { .. } | ContainerPhase::Exited(_) => false,
        }
    }

    /// Returns whether the container has exited with 0, as init containers must.
    pub(super) fn has_succeeded(&self) -> bool {
        matches!(&self.phase, ContainerPhase::Exited(end) if end.exit_code.0 == 0)
    }

    /// Returns whether a sidecar has started at least once in the current sandbox.
    pub(super) fn has_started_once(&self, container: &Container) -> bool {
        match &self.phase {
            ContainerPhase::Running(running) => running.has_started(container),
            ContainerPhase::Waiting { .. } | ContainerPhase::Starting | ContainerPhase::Exited(_) => {
                self.ever_started() && !self.is_outdated
            }
        }
    }

    /// Records that an attempt starts.
    pub(super) fn begin_start(&mut self, attempt: u32) {
        if let ContainerPhase::Exited(end) = &self.phase {
            self.last = Some(end.clone());
        }
        // Otherwise the status would change twice with every retry.
        self.shown_block = match &self.phase {
            ContainerPhase::Waiting { blocked } => blocked.clone(),
            ContainerPhase::Starting | ContainerPhase::Running(_) | ContainerPhase::Exited(_) => None,
        };
        self.is_resized = false;
        self.attempt = attempt;
        self.attempt_started = false;
        self.phase = ContainerPhase::Starting;
    }

    /// Records the end of the attempt. Returns when the container may restart.
    pub(super) fn record_exit(&mut self, end: ContainerStateTerminated) -> Time {
        self.attempt_started = true;
        self.is_outdated = false;
        let at = end.finished_at.unwrap_or_default();
        self.crashes = backoff::count(self.crashes, end.started_at, at);
        let restart_at = backoff::due_at(&end, self.crashes);
        self.phase = ContainerPhase::Exited(end);
        restart_at
    }

    /// Prepares the container for a new sandbox, in which init containers and sidecars run again
    /// before those that follow them.
    pub(super) fn start_over(&mut self, role: Role) {
        self.is_outdated = true;
        if role == Role::Sidecar || role == Role::Init && self.has_succeeded() {
            self.schedule_restart();
        }
    }

    /// Schedules an exited container to restart at once, whatever its restart policy.
    pub(super) fn schedule_restart(&mut self) {
        if let ContainerPhase::Exited(end) = &self.phase {
            self.last = Some(end.clone());
            self.attempt = self.next_attempt();
            self.attempt_started = false;
            self.phase = ContainerPhase::Waiting { blocked: None };
        }
    }
}
