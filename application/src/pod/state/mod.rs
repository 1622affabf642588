//! The agent's state of one pod: sandbox, volumes, containers and the progress of its termination.
//! Plain data, changed in only two ways: [`PodRuntimeState::begin`] records that a step has
//! started, and [`PodRuntimeState::observe`] applies its result.

mod observe;
mod restore;

use super::compose::stays_ended;
use super::container_run::{ContainerPhase, ContainerRun};
use super::deadlines::{Deadline, Deadlines};
use super::exits::{REPLACED, unknown_exit};
use super::observation::{Block, Observation};
use super::outcome::{can_start_over, final_phase};
use super::roles::{Role, all_containers, find_container};
use super::step::{Progress, TerminationCause};
use std::net::Ipv4Addr;
use std::time::Duration;
use steersman_domain::compose::{is_stopped, keeps_containers};
use steersman_domain::ports::ContainerRecord;
use steersman_domain::{Map, Pod, Str, Time};

/// The sandbox of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SandboxState {
    /// There is none.
    Absent {
        /// Reason why the last attempt to create it failed.
        blocked: Option<Block>,
    },
    /// The runtime creates it.
    Creating,
    /// Containers can run in it.
    Ready {
        /// Its runtime.
        handler: &'static str,
        /// The pod IP.
        ip: Ipv4Addr,
    },
    /// The runtime lost it. A new one replaces it, unless the pod ends.
    Lost {
        /// Its runtime.
        handler: &'static str,
    },
    /// The runtime removes it.
    Removing {
        /// Its runtime.
        handler: &'static str,
    },
}

impl SandboxState {
    /// Returns the pod IP, if there is one.
    pub fn ip(&self) -> Option<Ipv4Addr> {
        match self {
            SandboxState::Ready { ip, .. } => Some(*ip),
            SandboxState::Absent { .. }
            | SandboxState::Creating
            | SandboxState::Lost { .. }
            | SandboxState::Removing { .. } => None,
        }
    }

    /// Returns the runtime of the sandbox.
    pub fn handler(&self) -> Option<&'static str> {
        match self {
            SandboxState::Ready { handler, .. }
            | SandboxState::Lost { handler, .. }
            | SandboxState::Removing { handler } => Some(handler),
            SandboxState::Absent { .. } | SandboxState::Creating => None,
        }
    }
}

/// State of all volumes of the pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct VolumesState {
    /// True if all have been prepared at least once.
    pub(super) ready: bool,
    /// True if they are being prepared.
    pub(super) preparing: bool,
    /// True if a source has changed since they were prepared.
    pub(super) stale: bool,
    /// Reason why the last attempt to prepare them failed.
    pub(super) blocked: Option<Block>,
}

/// A termination in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Termination {
    /// Reason why the pod terminates.
    pub cause: TerminationCause,
    /// Progress of removing the pod from the proxies.
    pub(super) drain: Progress,
    /// Progress of writing the final status, and of deleting the object if that is the cause.
    pub(super) report: Progress,
}

/// The agent's state of a pod.
#[derive(Clone, Debug, PartialEq)]
pub struct PodRuntimeState {
    /// Reason and message if the pod was not admitted. It fails without running.
    pub rejected: Option<(Str, Str)>,
    /// Message if the pod is evicted. It fails, and its object and logs stay.
    pub evicted: Option<Str>,
    /// When the agent accepted the pod.
    pub(super) started_at: Option<Time>,
    /// The sandbox.
    pub sandbox: SandboxState,
    /// The runtime that has the files of a lost sandbox, until a new one has replaced it.
    pub remains: Option<&'static str>,
    /// The volumes.
    pub(super) volumes: VolumesState,
    /// The containers by name.
    pub(super) containers: Map<ContainerRun>,
    /// Progress of releasing a terminated pod's address and volumes. Its logs stay.
    pub(super) release: Progress,
    /// Set once the pod terminates.
    pub termination: Option<Termination>,
    /// Times at which the machine continues without an observation.
    pub(super) deadlines: Deadlines,
}

impl PodRuntimeState {
    /// Returns the initial state of a new pod.
    pub fn new(pod: &Pod, now: Time) -> Self {
        PodRuntimeState {
            rejected: None,
            evicted: None,
            started_at: Some(pod.status.start_time.unwrap_or(now)),
            sandbox: SandboxState::Absent { blocked: None },
            remains: None,
            volumes: VolumesState::default(),
            containers: all_containers(pod).map(|(_, c)| (c.name.clone(), ContainerRun::new())).collect(),
            release: Progress::NotStarted,
            termination: None,
            deadlines: Deadlines::default(),
        }
    }

    /// Adjusts all deadlines after a change of the wall clock by microseconds.
    pub fn shift(&mut self, by: i64) {
        self.deadlines.shift(by);
    }

    /// Returns when the remaining containers are killed, if the pod terminates.
    pub fn kill_at(&self) -> Option<Time> {
        self.termination.as_ref().and_then(|_| self.deadlines.at(&Deadline::Kill))
    }

    /// Has a running container restarted for its resize, which does not count as a crash.
    pub fn restart(&mut self, name: &str) {
        if let Some(run) = self.containers.get_mut(name) {
            run.is_resized = true;
        }
    }

    /// Returns the state of a container.
    pub fn run(&self, name: &str) -> Option<&ContainerRun> {
        self.containers.get(name)
    }

    /// Returns until when the status is held back because a container is being replaced. A quick
    /// replacement is then one change of the status, and the pod stays ready, as with the kubelet.
    pub fn status_held_until(&self, now: Time) -> Option<Time> {
        const HOLD: Duration = Duration::from_millis(500);
        let starting = self.containers.values().filter(|run| run.phase == ContainerPhase::Starting);
        let ends = starting.filter_map(|run| run.last.as_ref().filter(|end| end.reason == REPLACED)?.finished_at);
        ends.filter(|end| *end <= now && now < end.after(HOLD)).min().map(|end| end.after(HOLD))
    }

    /// Returns whether a process of the pod runs or may be running.
    pub(crate) fn any_alive(&self) -> bool {
        self.containers.values().any(ContainerRun::is_alive)
    }

    /// Prepares the containers for a new sandbox. If one of them must not run twice, the pod fails
    /// instead.
    fn start_over(&mut self, pod: &Pod, now: Time) {
        if pod.is_terminal() || final_phase(pod, self).is_some() {
            return;
        }
        let can_start_over = can_start_over(pod, self);
        for (role, container) in all_containers(pod) {
            let Some(run) = self.containers.get_mut(&container.name) else { continue };
            if can_start_over {
                run.start_over(role);
                // A new sandbox has a new container, unless the pod keeps the one that has ended.
                if stays_ended(pod, role, run) && !keeps_containers(pod) && !is_stopped(pod) {
                    run.schedule_restart();
                }
            } else if role == Role::Main && matches!(run.phase, ContainerPhase::Waiting { .. }) {
                let message = "the sandbox was lost, and restartPolicy Never does not allow the pod to start again";
                run.record_exit(unknown_exit(message, None, &Str::default(), now));
            }
        }
    }

    /// Returns whether an observation reports the death of a process that may have served traffic.
    pub fn is_endpoint_lost(&self, pod: &Pod, observation: &Observation) -> bool {
        let served = |name: &str| find_container(pod, name).is_some_and(|(role, _)| role != Role::Init);
        let is_current = |record: &ContainerRecord| {
            self.run(&record.name).is_some_and(|run| run.attempt == record.attempt && run.is_alive())
        };
        self.termination.is_none()
            && match observation {
                Observation::SandboxLost { .. } => true,
                observation => observation.exit().is_some_and(|record| served(&record.name) && is_current(record)),
            }
    }
}
