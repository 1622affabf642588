//! Applies observations to the state of a pod. Pure and idempotent: late and repeated observations
//! have no effect.

use super::{PodRuntimeState, SandboxState, Termination, VolumesState};
use crate::pod::container_run::{ContainerPhase, ContainerRun, ProbeStates, Running};
use crate::pod::deadlines::Deadline;
use crate::pod::exits::{INTERRUPTED, REPLACED, container_id, has_finished_work, terminated, unknown_exit};
use crate::pod::is_recycling;
use crate::pod::observation::{Block, Observation, StartFailure};
use crate::pod::roles::find_container;
use crate::pod::step::{EVICTION_GRACE_PERIOD, Progress, Step, TerminationCause};
use std::net::Ipv4Addr;
use std::time::Duration;
use steersman_domain::compose::{STOPPED, is_stopped};
use steersman_domain::ports::ContainerRecord;
use steersman_domain::{AlwaysI32, ContainerStateTerminated, Pod, RestartPolicy, Str, Time};

/// Delay before a failed stop or removal is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Time after the kill in which a runtime must report exits. Then the sandbox is removed anyway,
/// which kills all remaining processes. A lost response therefore cannot block a pod.
const EXIT_REPORT_TIMEOUT: Duration = Duration::from_secs(10);

impl PodRuntimeState {
    /// Records that a step has started.
    pub fn begin(&mut self, step: &Step) {
        match step {
            Step::RunSandbox => self.sandbox = SandboxState::Creating,
            Step::PrepareVolumes => {
                self.volumes.preparing = true;
                self.volumes.stale = false;
            }
            Step::Start { container, attempt } => {
                // An ephemeral container is unknown until its start.
                if self.run(container).is_none() {
                    self.containers.insert(container.clone(), ContainerRun::new());
                }
                if let Some(run) = self.containers.get_mut(container) {
                    run.begin_start(*attempt);
                }
            }
            Step::ProbePorts { container, attempt } => {
                if let Some(r) = self.running(container, *attempt) {
                    r.ports = Progress::Running;
                }
            }
            Step::Watch { container, attempt, probe } => {
                if let Some(r) = self.running(container, *attempt) {
                    r.probes.of_mut(*probe).active = true;
                }
            }
            Step::Begin { cause, deadline } => self.begin_termination(*cause, *deadline),
            Step::Drain { until } => {
                if let Some(end) = &mut self.termination {
                    end.drain = Progress::Running;
                    self.deadlines.set(Deadline::DrainTimeout, *until);
                }
            }
            Step::Stop { container, attempt, .. } => {
                if let Some(r) = self.running(container, *attempt) {
                    r.stopping = true;
                }
            }
            Step::RemoveSandbox { handler } => self.sandbox = SandboxState::Removing { handler },
            Step::Release { .. } => self.release = Progress::Running,
            Step::Report { .. } => {
                if let Some(end) = &mut self.termination {
                    end.report = Progress::Running;
                }
            }
            Step::Wait { .. } | Step::Done => {}
        }
    }

    /// Applies an observation.
    pub fn observe(&mut self, pod: &Pod, observation: Observation, now: Time) {
        match observation {
            Observation::Sandbox(outcome) => self.sandbox_created(outcome, now),
            Observation::SandboxLost { message } => self.lose_sandbox(pod, &message, now),
            Observation::Volumes(outcome) => self.volumes_prepared(outcome, now),
            Observation::SourcesChanged => self.sources_changed(now),
            Observation::Pulling { container, message } => self.pulling(&container, message),
            Observation::ImageReady { container, id } => self.image_ready(&container, id),
            Observation::Started { record, image, hook } => self.started(pod, &record, image, hook),
            Observation::StartFailed { container, attempt, failure } => {
                self.start_failed(&container, attempt, failure, now);
            }
            Observation::HookDone { container, attempt } => {
                if let Some(r) = self.running(&container, attempt) {
                    r.hook_done = true;
                }
            }
            Observation::PortsOpen { container, attempt } => {
                if let Some(r) = self.running(&container, attempt) {
                    (r.ports, r.closed_port) = (Progress::Done, None);
                }
            }
            Observation::PortClosed { container, attempt, port } => {
                if let Some(r) = self.running(&container, attempt) {
                    r.closed_port = Some(port);
                }
            }
            Observation::Health { container, attempt, probe, well: healthy } => {
                if let Some(r) = self.running(&container, attempt) {
                    r.probes.of_mut(probe).well = Some(healthy);
                }
            }
            Observation::Exited { record } => self.exited(pod, &record),
            Observation::Vanished { container, attempt } => self.vanished(&container, attempt, now),
            Observation::StopFailed { container, attempt } => {
                if let Some(r) = self.running(&container, attempt) {
                    r.stopping = false;
                    self.deadlines.set(Deadline::StopRetry(container), now.after(RETRY_INTERVAL));
                }
            }
            Observation::Drained => {
                if let Some(end) = &mut self.termination {
                    end.drain = Progress::Done;
                }
            }
            Observation::Removed(outcome) => self.removed(outcome, now),
            Observation::Released(Ok(())) => self.release = Progress::Done,
            Observation::Released(Err(_)) => {
                self.release = Progress::NotStarted;
                self.deadlines.set(Deadline::ReleaseRetry, now.after(RETRY_INTERVAL));
            }
            Observation::Reported => {
                if let Some(end) = &mut self.termination {
                    end.report = Progress::Done;
                }
            }
            Observation::Evicted { message } => {
                self.evicted.get_or_insert(message);
                // It may already terminate, with a long grace period.
                self.shorten(now.after(EVICTION_GRACE_PERIOD), now);
            }
            Observation::Gone => self.begin_termination(TerminationCause::Gone, now),
            Observation::StopRequested { grace } => self.stop_requested(now.after(grace), now),
        }
    }

    fn stop_requested(&mut self, deadline: Time, now: Time) {
        match &self.termination {
            Some(end) if end.cause != TerminationCause::DeadlineExceeded => self.shorten(deadline, now),
            Some(_) | None => self.begin_termination(TerminationCause::AgentStop, deadline),
        }
    }

    /// Applies a shorter grace period from a later request: moves the deadline and a running drain
    /// forward, never back.
    pub fn shorten(&mut self, deadline: Time, now: Time) {
        if self.termination.is_some() && self.deadlines.at(&Deadline::Kill).is_some_and(|kill| deadline < kill) {
            self.set_kill(deadline);
            self.deadlines.bring_forward(&Deadline::DrainTimeout, now.after(deadline.since(now) / 2));
        }
    }

    fn set_kill(&mut self, at: Time) {
        self.deadlines.set(Deadline::Kill, at);
        self.deadlines.set(Deadline::ExitReports, at.after(EXIT_REPORT_TIMEOUT));
    }

    pub(super) fn begin_termination(&mut self, cause: TerminationCause, deadline: Time) {
        let continued =
            self.termination.as_ref().filter(|end| end.cause != TerminationCause::DeadlineExceeded || self.any_alive());
        let drain = match continued {
            // A deleted object has no grace period: its address may be reused at any time.
            _ if cause == TerminationCause::Gone => Progress::Done,
            Some(end) => end.drain,
            None => Progress::NotStarted,
        };
        match continued.and_then(|_| self.deadlines.at(&Deadline::Kill)) {
            Some(kill) => self.set_kill(kill.min(deadline)),
            None => {
                self.set_kill(deadline);
                self.deadlines.set(Deadline::DrainTimeout, deadline);
            }
        }
        self.termination = Some(Termination { cause, drain, report: Progress::NotStarted });
    }

    fn running(&mut self, container: &str, attempt: u32) -> Option<&mut Running> {
        let run = self.containers.get_mut(container).filter(|r| r.attempt == attempt)?;
        match &mut run.phase {
            ContainerPhase::Running(running) => Some(running),
            ContainerPhase::Waiting { .. } | ContainerPhase::Starting | ContainerPhase::Exited(_) => None,
        }
    }

    fn handler(&self) -> &'static str {
        self.sandbox.handler().unwrap_or("unknown")
    }

    fn sandbox_created(&mut self, outcome: Result<(&'static str, Ipv4Addr), Block>, now: Time) {
        match outcome {
            Ok((handler, ip)) => {
                self.sandbox = SandboxState::Ready { handler, ip };
                self.remains = None;
                self.volumes = VolumesState::default();
                self.deadlines.clear(&Deadline::VolumesRetry);
            }
            Err(block) if block.is_rejection() => {
                self.rejected = Some((block.reason, format!("Pod was rejected: {}", block.message).into()));
                self.sandbox = SandboxState::Absent { blocked: None };
            }
            Err(block) => {
                self.deadlines.set(Deadline::SandboxRetry, now.after(block.wait));
                self.sandbox = SandboxState::Absent { blocked: Some(block) };
            }
        }
    }

    fn volumes_prepared(&mut self, outcome: Result<(), Block>, now: Time) {
        self.volumes.preparing = false;
        match outcome {
            Ok(()) => {
                self.volumes.ready = true;
                self.volumes.blocked = None;
            }
            Err(block) => {
                self.volumes.stale = self.volumes.ready;
                self.deadlines.set(Deadline::VolumesRetry, now.after(block.wait));
                self.volumes.blocked = Some(block);
            }
        }
    }

    fn sources_changed(&mut self, now: Time) {
        self.volumes.stale = true;
        self.deadlines.bring_forward(&Deadline::VolumesRetry, now);
        for name in self.containers.keys() {
            self.deadlines.bring_forward(&Deadline::StartRetry(name.clone()), now);
        }
    }

    fn pulling(&mut self, container: &str, message: Str) {
        if let Some(run) = self.containers.get_mut(container) {
            run.shown_block = Some(Block::new("ContainerCreating", message, Duration::ZERO));
        }
    }

    fn image_ready(&mut self, container: &str, id: Str) {
        if let Some(run) = self.containers.get_mut(container) {
            run.image_id = id;
        }
    }

    fn started(&mut self, pod: &Pod, record: &ContainerRecord, image: Str, hook: bool) {
        let handler = self.handler();
        let Some(run) = self.containers.get_mut(&record.name).filter(|r| r.attempt == record.attempt) else { return };
        if run.phase != ContainerPhase::Starting {
            return;
        }
        run.attempt_started = true;
        run.phase = ContainerPhase::Running(Running {
            id: container_id(handler, &record.id),
            image,
            started_at: record.started_at,
            adopted: false,
            hook_done: !hook,
            ports: Progress::NotStarted,
            closed_port: None,
            probes: ProbeStates::default(),
            stopping: false,
        });
        if record.exit.is_some() {
            self.exited(pod, record);
        }
    }

    fn start_failed(&mut self, container: &str, attempt: u32, failure: StartFailure, now: Time) {
        let Some(run) = self.containers.get_mut(container).filter(|r| r.attempt == attempt) else { return };
        if run.phase != ContainerPhase::Starting {
            return;
        }
        match failure {
            StartFailure::Blocked(block) => {
                self.deadlines.set(Deadline::StartRetry(container.into()), now.after(block.wait));
                run.phase = ContainerPhase::Waiting { blocked: Some(block) };
            }
            StartFailure::CannotRun { reason, message, exit_code } => {
                let end = ContainerStateTerminated {
                    exit_code: AlwaysI32(exit_code),
                    reason: reason.into(),
                    message: message.into(),
                    started_at: Some(now),
                    finished_at: Some(now),
                    ..ContainerStateTerminated::default()
                };
                self.deadlines.after_exit(container, run.record_exit(end));
            }
        }
    }

    fn exited(&mut self, pod: &Pod, record: &ContainerRecord) {
        let handler = self.handler();
        let terminating = self.termination.is_some();
        let stopped = self.termination.as_ref().is_some_and(|e| e.cause == TerminationCause::AgentStop);
        let Some(exit) = &record.exit else { return };
        let Some(run) = self.containers.get_mut(&record.name).filter(|r| r.attempt == record.attempt) else { return };
        if !run.is_alive() {
            return;
        }
        let mut end = terminated(handler, record, exit);
        let mut is_replaced = false;
        if let ContainerPhase::Running(r) = &run.phase {
            end.container_id = r.id.clone();
            end.started_at = Some(r.started_at);
            let image = find_container(pod, &record.name).map(|(_, c)| &c.image);
            is_replaced =
                r.stopping && !terminating && (run.is_resized || image.is_some_and(|image| *image != r.image));
        }
        let is_done = has_finished_work(handler, exit) && pod.spec.restart_policy != RestartPolicy::Always;
        if stopped && !is_done {
            end.reason = INTERRUPTED.into();
        } else if is_replaced {
            end.reason = REPLACED.into();
        } else if is_stopped(pod) {
            end.reason = STOPPED.into();
        }
        if is_recycling(pod, &record.name, &end) {
            run.crashes = 0;
        }
        self.deadlines.after_exit(&record.name, run.record_exit(end));
        if is_replaced || is_stopped(pod) {
            run.crashes = 0;
        }
        if is_replaced {
            run.schedule_restart();
        }
    }

    fn vanished(&mut self, container: &str, attempt: u32, now: Time) {
        let Some(run) = self.containers.get_mut(container).filter(|r| r.attempt == attempt) else { return };
        if let ContainerPhase::Running(r) = &run.phase {
            let end = unknown_exit("the runtime has no record of the container", Some(r.started_at), &r.id, now);
            self.deadlines.after_exit(container, run.record_exit(end));
        }
    }

    /// Marks everything that ran in the sandbox as exited with unknown result.
    fn lose_sandbox(&mut self, pod: &Pod, message: &str, now: Time) {
        let SandboxState::Ready { handler, .. } = self.sandbox else { return };
        self.sandbox = SandboxState::Lost { handler };
        self.remains = Some(handler);
        self.deadlines.clear(&Deadline::SandboxRetry);
        let message = format!("sandbox lost: {message}");
        for (name, run) in self.containers.iter_mut() {
            match &run.phase {
                ContainerPhase::Running(r) => {
                    let end = unknown_exit(&message, Some(r.started_at), &r.id, now);
                    self.deadlines.after_exit(name, run.record_exit(end));
                }
                ContainerPhase::Starting => run.phase = ContainerPhase::Waiting { blocked: None },
                ContainerPhase::Waiting { .. } | ContainerPhase::Exited(_) => {}
            }
        }
        if self.termination.is_none() {
            self.start_over(pod, now);
        }
    }

    fn removed(&mut self, outcome: Result<(), String>, now: Time) {
        let SandboxState::Removing { handler } = self.sandbox else { return };
        if outcome.is_err() {
            self.sandbox = SandboxState::Lost { handler };
            self.deadlines.set(Deadline::SandboxRetry, now.after(RETRY_INTERVAL));
            return;
        }
        self.sandbox = SandboxState::Absent { blocked: None };
        self.remains = None;
        self.deadlines.clear(&Deadline::SandboxRetry);
        // The removal killed the remaining containers.
        for (name, run) in self.containers.iter_mut() {
            let end = match &run.phase {
                ContainerPhase::Running(r) => {
                    unknown_exit("killed when its sandbox was removed", Some(r.started_at), &r.id, now)
                }
                ContainerPhase::Starting => {
                    unknown_exit("killed when its sandbox was removed", None, &Str::default(), now)
                }
                ContainerPhase::Waiting { .. } | ContainerPhase::Exited(_) => continue,
            };
            self.deadlines.after_exit(name, run.record_exit(end));
        }
    }
}
