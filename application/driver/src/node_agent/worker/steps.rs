//! Execution of the state machine's steps by the pod worker.

use super::effects::{ContainerTarget, Effect, EffectInput};
use super::{Worker, sandbox, start, stop};
use crate::node_agent::core::EventRecord;
use crate::node_agent::health::{self, ProbeTask};
use crate::node_agent::{network, volumes};
use crate::spawner::Task;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use steersman_application::pod::{ContainerPhase, Observation, Step, TerminationCause};
use steersman_domain::ports::Runtime;
use steersman_domain::{Container, ProbeKind, Shared as Sub, Str, Time};
use tokio::sync::watch;

/// Probes whose failure restarts a container. They do not apply to a terminating pod.
const RESTART_PROBES: &[ProbeKind] = &[ProbeKind::Startup, ProbeKind::Liveness];

impl Worker {
    pub(super) fn runtime(&self) -> Option<Arc<dyn Runtime>> {
        self.state.sandbox.handler().and_then(|h| self.core.runtimes.get(h)).cloned()
    }

    fn container(&self, name: &str) -> Option<Sub<Container>> {
        self.pod.any_container(name)
    }

    /// Starts a step.
    pub(super) async fn perform(&mut self, step: Step) {
        match step {
            Step::RunSandbox => {
                // All other tasks concern a lost sandbox.
                self.effects.0.clear();
                let lost = self.state.remains.and_then(|handler| self.core.runtimes.get(handler)).cloned();
                self.spawn(Effect::Sandbox, Box::pin(sandbox::run_sandbox(self.effect_input(), lost)));
            }
            Step::PrepareVolumes => {
                let Some(runtime) = self.runtime() else { return };
                let EffectInput { context, features, state } = self.effect_input();
                let task = async move {
                    volumes::prepare_volumes(context, &features.storage, &state.certificates, runtime).await
                };
                self.spawn(Effect::Volumes, Box::pin(task));
            }
            Step::Start { container, attempt } => self.start(&container, attempt),
            Step::ProbePorts { container, attempt } => {
                let (Some(runtime), Some(spec)) = (self.runtime(), self.container(&container)) else { return };
                let started_at = match self.state.run(&container).map(|run| &run.phase) {
                    Some(ContainerPhase::Running(running)) => running.started_at,
                    _ => return,
                };
                let task = health::wait_for_ports(self.context(), runtime, spec, attempt, started_at);
                self.spawn(Effect::Ports(container), Box::pin(task));
            }
            Step::Watch { container, attempt, probe } => self.start_probe(&container, attempt, probe),
            Step::Begin { cause, .. } => {
                if cause == TerminationCause::DeadlineExceeded && !self.pod.is_terminal() {
                    let exceeded = "Pod was active on the node longer than the specified deadline";
                    let event = match &self.state.evicted {
                        Some(message) => EventRecord::warning("Evicted", "", message.to_string()),
                        None => EventRecord::normal("DeadlineExceeded", "", exceeded),
                    };
                    self.core.record_event(&self.pod, event);
                }
                self.limit_kill_times();
                self.effects.end(|effect| matches!(effect, Effect::Probe(_, kind) if RESTART_PROBES.contains(kind)));
                // Publishes the pod as not ready first, so that endpoints are removed while
                // connections drain.
                self.publish().await;
            }
            Step::Drain { until } => {
                let timeout = until.since(self.core.clock.now());
                let task = network::drain(self.context(), Arc::clone(&self.features.traffic), timeout);
                self.spawn(Effect::Drain, Box::pin(task));
            }
            Step::Stop { container, attempt, deadline } => self.stop(container, attempt, deadline),
            Step::RemoveSandbox { handler } => match self.core.runtimes.get(handler).cloned() {
                Some(runtime) => {
                    // All other tasks concern the sandbox that is now removed.
                    self.effects.0.clear();
                    let cause = self.state.termination.as_ref().map(|end| end.cause);
                    let returns = cause == Some(TerminationCause::AgentStop);
                    let task = sandbox::remove_sandbox(self.effect_input(), runtime, returns);
                    self.spawn(Effect::Sandbox, Box::pin(task));
                }
                None => self.inbox.push(Observation::Removed(Ok(()))),
            },
            Step::Release { handler } => match self.core.runtimes.get(handler).cloned() {
                Some(runtime) => {
                    self.spawn(Effect::Sandbox, Box::pin(sandbox::release_sandbox(self.effect_input(), runtime)));
                }
                None => self.inbox.push(Observation::Released(Ok(()))),
            },
            Step::Report { delete } => self.report(delete),
            Step::Wait { .. } | Step::Done => {}
        }
    }

    fn start(&mut self, name: &Str, attempt: u32) {
        let (Some(runtime), Some(container), Some(ip)) =
            (self.runtime(), self.container(name), self.state.sandbox.ip())
        else {
            return;
        };
        self.resize.record_enacted(&container);
        let target = ContainerTarget { runtime, ip, container, attempt };
        self.effects.remove(&Effect::Ports(name.clone()));
        self.effects.remove(&Effect::Stop(name.clone()));
        let task = start::start(self.effect_input(), target, self.credentials.clone());
        self.spawn(Effect::Start(name.clone()), Box::pin(task));
    }

    fn stop(&mut self, container: Str, attempt: u32, deadline: Time) {
        let (Some(runtime), Some(spec), Some(ip)) =
            (self.runtime(), self.container(&container), self.state.sandbox.ip())
        else {
            return;
        };
        // A running postStart hook ends with its container.
        self.effects.remove(&Effect::Start(container.clone()));
        self.effects.remove(&Effect::Ports(container.clone()));
        // Readiness is probed until the container has ended.
        self.stop_probes(&container, RESTART_PROBES);
        let (sender, kill_time) = watch::channel(deadline);
        self.kill_times.insert(container.clone(), sender);
        let reason = self.stop_reason(&container);
        self.log_stop(&container);
        let target = ContainerTarget { runtime, ip, container: spec, attempt };
        let task = stop::stop(self.context(), target, reason, kill_time);
        self.spawn(Effect::Stop(container), Box::pin(task));
    }

    /// Maintains the credentials for the API while the pod has a sandbox and has not ended.
    pub(super) fn keep_credentials(&mut self) {
        if self.state.sandbox.ip().is_none() || self.pod.is_terminal() {
            self.effects.remove(&Effect::Credentials);
            self.credentials = None;
        } else if self.credentials.is_none()
            && let Some(runtime) =
                self.runtime().filter(|it| volumes::provides_credentials(&self.core, &self.pod, &**it))
        {
            let (ready, receiver) = watch::channel(false);
            self.credentials = Some(receiver);
            let task = volumes::keep_credentials(self.context(), Arc::clone(&self.features.storage), runtime, ready);
            self.spawn(Effect::Credentials, Box::pin(task));
        }
    }

    /// Returns a step, or a wait in place of the removal of a pod whose volumes are leaving the node. The status shows
    /// meanwhile that the pod has ended, which lets their last round begin.
    pub(super) fn after_departure(&mut self, step: Step) -> Step {
        if !matches!(step, Step::Report { delete: true }) {
            // Another step may abort the effect, which then has to begin again.
            self.departure = None;
            return step;
        }
        if self.departure.is_none() && volumes::may_depart(&self.features.storage, &self.pod) {
            let is_over = Arc::new(AtomicBool::new(false));
            self.departure = Some(Arc::clone(&is_over));
            let task = volumes::await_departure(self.context(), Arc::clone(&self.features.storage), is_over);
            self.spawn(Effect::Departure, Box::pin(task));
        }
        match &self.departure {
            Some(is_over) if !is_over.load(Ordering::Acquire) => Step::Wait { until: None },
            Some(_) | None => step,
        }
    }

    fn start_probe(&mut self, name: &Str, attempt: u32, kind: ProbeKind) {
        let (Some(runtime), Some(container), Some(ip)) =
            (self.runtime(), self.container(name), self.state.sandbox.ip())
        else {
            return;
        };
        let Some(ContainerPhase::Running(running)) = self.state.run(name).map(|run| &run.phase) else { return };
        let started_at = running.started_at;
        let adopted = running.adopted;
        let healthy = running.probes.of(kind).well;
        let Some(monitor) = self.features.monitors.of(&*runtime) else { return };
        let task = ProbeTask { runtime, monitor, ip, container, attempt, kind, started_at, adopted, healthy };
        self.spawn(Effect::Probe(name.clone(), kind), Box::pin(health::run_probes(self.context(), task)));
    }

    /// Ends the probes of a container that has exited or is about to.
    pub(super) fn stop_probes(&mut self, name: &Str, kinds: &[ProbeKind]) {
        for kind in kinds {
            self.effects.remove(&Effect::Probe(name.clone(), *kind));
        }
    }

    /// Returns the probe for whose failure a container is stopped.
    pub(super) fn failed_probe(&self, name: &str) -> Option<ProbeKind> {
        match self.state.run(name).map(|run| &run.phase) {
            Some(ContainerPhase::Running(running)) if self.state.termination.is_none() => running.unwell(),
            _ => None,
        }
    }

    /// Returns why a container is stopped, for the event.
    fn stop_reason(&self, name: &str) -> String {
        match self.failed_probe(name) {
            Some(kind) => {
                format!("Container {name} failed {} probe, will be restarted", kind.name().to_ascii_lowercase())
            }
            None => format!("Stopping container {name}"),
        }
    }

    fn spawn(&mut self, effect: Effect, task: Task) {
        // Aborts the old task before the new one starts.
        self.effects.remove(&effect);
        let handle = self.core.spawner.spawn("agent-effect", task);
        self.effects.0.push((effect, handle));
    }
}
