//! The worker of one pod: gets the next step, starts it and applies its result. It decides nothing
//! itself, but ensures the order: a dead process is first reported to the proxies, then applied to
//! the state, then written to the status.

mod effects;
mod resize;
mod sandbox;
mod start;
mod steps;
mod stop;
mod stop_log;

use super::core::{Context, Core, EventRecord, Inbox, PendingStatus, PodView, SharedStatus};
use super::features::{Features, PodState};
use super::fence::lift_deadline;
use super::volumes::CredentialsReady;
use effects::{Effect, EffectInput, Effects};
pub(super) use sandbox::discard_kept_files;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use steersman_application::csi::is_released;
use steersman_application::disk_health::withhold_readiness;
use steersman_application::fencing::is_fenced;
use steersman_application::pod::config::has_downward_files;
use steersman_application::pod::{
    Observation, PodRuntimeState, Resize, Step, TerminationCause, back_off_event, deletion_grace, merge, next, status,
    stop_delay, update_transition_times, was_overwritten,
};
use steersman_application::sandbox::used_volumes;
use steersman_domain::compose::RunRequest;
use steersman_domain::{Pod, PodStatus, ProbeKind, Str, Time, meta};
use tokio::sync::watch;

pub(super) struct Worker {
    core: Arc<Core>,
    features: Arc<Features>,
    inbox: Arc<Inbox>,
    /// The state of the features for this pod.
    shared: Arc<PodState>,
    /// The pod with the resources that the node has allocated to it.
    pod: Arc<Pod>,
    state: PodRuntimeState,
    resize: Resize,
    effects: Effects,
    /// State of the credentials for the API, if the pod can have any.
    credentials: Option<CredentialsReady>,
    /// Set while a deleted pod may have to wait for its volumes to leave the node. The value is true once that is over.
    departure: Option<Arc<AtomicBool>>,
    /// The monotonic time at which the deletion of the pod was noticed.
    deleted_at: Option<Duration>,
    /// Time at which each stopping container is killed.
    kill_times: BTreeMap<Str, watch::Sender<Time>>,
    /// The newest status, written or queued.
    status: SharedStatus,
    /// True if the pod was removed from the proxies because a process died.
    endpoint_down: bool,
    /// When to overwrite a condition that another writer has changed.
    overwrite_at: Option<Time>,
    /// Time of the last such overwrite.
    last_overwrite: Option<Time>,
    /// Last values of the wall clock and the monotonic clock.
    clocks: (Time, Duration),
}

/// Minimum difference between both clocks, in microseconds, that counts as a change of the wall
/// clock. Gradual corrections by NTP are smaller.
const CLOCK_CHANGE_THRESHOLD_MICROS: i64 = 1_000_000;

/// Minimum interval between overwrites of the agent's conditions, so that two writers do not loop.
const OVERWRITE_INTERVAL: Duration = Duration::from_secs(5);

impl Worker {
    pub(super) fn new(
        features: Arc<Features>,
        inbox: Arc<Inbox>,
        pod: Arc<Pod>,
        state: PodRuntimeState,
        shared: PodState,
    ) -> Self {
        let core = Arc::clone(&features.core);
        let status = SharedStatus::Stored(Arc::clone(&pod));
        let clocks = (core.clock.now(), core.clock.monotonic());
        let (resize, pod) = Resize::restore(&pod, clocks.0);
        Worker {
            core,
            features,
            inbox,
            shared: Arc::new(shared),
            pod,
            state,
            resize,
            effects: Effects::default(),
            credentials: None,
            departure: None,
            deleted_at: None,
            kill_times: BTreeMap::new(),
            status,
            endpoint_down: false,
            overwrite_at: None,
            last_overwrite: None,
            clocks,
        }
    }

    /// Runs until the pod no longer belongs to this node. Every pod has this future, so it must be small: it would hold
    /// an unboxed worker twice, and keep room for the largest step.
    pub(super) async fn run(mut self: Box<Self>) {
        loop {
            let now = self.now();
            self.keep_credentials();
            Box::pin(self.resize(now)).await;
            if self.state.termination.is_some() {
                self.inbox.begin_termination();
            }
            let step = self.next_step(now);
            let step = self.after_dependents(step, now);
            match self.after_departure(step) {
                Step::Wait { until } => {
                    let held_until = self.state.status_held_until(now);
                    if held_until.is_none() {
                        Box::pin(self.publish()).await;
                    }
                    let publish_at = held_until.or(self.overwrite_at);
                    let until = until.into_iter().chain(publish_at).chain(self.resize.retry_at()).min();
                    self.wait(until).await;
                }
                Step::Done => break,
                step => {
                    self.state.begin(&step);
                    Box::pin(self.perform(step)).await;
                }
            }
        }
        let uid = self.inbox.uid().clone();
        self.core.sources.unsubscribe(&uid);
        let gone = self.state.termination.as_ref().is_some_and(|end| end.cause == TerminationCause::Gone);
        if gone || self.pod.metadata.is_deleting() {
            Box::pin(discard_kept_files(&self.core, &uid)).await;
        }
        self.core.registry.remove(&uid, gone);
    }

    /// Returns the next step, and releases the CSI volumes of a pod that has ended. A deleted pod stays until they are
    /// unpublished, since its claims could be deleted right after it.
    fn next_step(&self, now: Time) -> Step {
        let step = next(&self.pod, &self.state, now);
        if self.pod.spec.volumes.is_empty() || !is_released(&self.pod, &self.state, &step) {
            return step;
        }
        let is_published = self.features.storage.release_mounts(|pod| pod == self.inbox.uid());
        if is_published && matches!(step, Step::Report { .. }) { Step::Wait { until: None } } else { step }
    }

    /// Returns a step, or a wait in place of the termination of a pod that others still need.
    fn after_dependents(&mut self, step: Step, now: Time) -> Step {
        if !matches!(step, Step::Begin { cause: TerminationCause::Deleted, .. }) {
            return step;
        }
        let monotonic = self.core.clock.monotonic();
        let waited = monotonic.saturating_sub(*self.deleted_at.get_or_insert(monotonic));
        let remaining = stop_delay(&self.pod).saturating_sub(waited);
        if remaining.is_zero() { step } else { Step::Wait { until: Some(now.after(remaining)) } }
    }

    /// Returns the wall clock time. Deadlines use the wall clock, like those in objects. If it is
    /// set, they are adjusted.
    fn now(&mut self) -> Time {
        let now = self.core.clock.now();
        let monotonic = self.core.clock.monotonic();
        let (before, since) = self.clocks;
        let jump = now.micros().saturating_sub(before.after(monotonic.saturating_sub(since)).micros());
        if jump.saturating_abs() > CLOCK_CHANGE_THRESHOLD_MICROS {
            self.state.shift(jump);
            for time in self.kill_times.values() {
                time.send_modify(|time| *time = Time::from_micros(time.micros().saturating_add(jump)));
            }
        }
        self.clocks = (now, monotonic);
        now
    }

    async fn wait(&mut self, until: Option<Time>) {
        let clock = Arc::clone(&self.core.clock);
        let pause = async {
            match until {
                Some(until) => clock.sleep(until.since(clock.now())).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = self.inbox.wait_for_message() => {}
            () = pause => {}
        }
        // Adjusts the existing times before an observation is added.
        self.now();
        let messages = self.inbox.take();
        if let Some(pod) = messages.pod {
            let was_fenced = is_fenced(&self.pod);
            self.pod_changed(pod);
            // The server may be lost before the next renewal.
            if was_fenced
                && !is_fenced(&self.pod)
                && let Some(runtime) = self.runtime()
            {
                Box::pin(lift_deadline(&*runtime, &self.pod)).await;
            }
        }
        for observation in messages.observations {
            Box::pin(self.observe(observation)).await;
        }
    }

    fn pod_changed(&mut self, pod: Arc<Pod>) {
        if pod.metadata.resource_version <= self.pod.metadata.resource_version {
            return;
        }
        if was_overwritten(&self.pod.status, &pod.status, &self.status) {
            let now = self.core.clock.now();
            self.overwrite_at = Some(self.last_overwrite.map_or(now, |last| now.max(last.after(OVERWRITE_INTERVAL))));
        }
        self.status = SharedStatus::new(&pod, merge(&pod.status, &self.status));
        let old = &self.pod.metadata;
        let new = &pod.metadata;
        let has_new_files =
            has_downward_files(&pod) && (old.labels != new.labels || old.annotations != new.annotations);
        // An ephemeral container may mount a volume that was unused so far.
        let has_new_mounts = pod.spec.ephemeral_containers != self.pod.spec.ephemeral_containers
            && used_volumes(&pod).len() != used_volumes(&self.pod).len();
        if has_new_files || has_new_mounts {
            self.state.observe(&pod, Observation::SourcesChanged, self.core.clock.now());
        }
        let grace = deletion_grace(&pod);
        let shorter =
            pod.metadata.is_deleting() && (!self.pod.metadata.is_deleting() || grace < deletion_grace(&self.pod));
        let run_request = RunRequest::of(&pod);
        if run_request != RunRequest::of(&self.pod)
            && let Some(RunRequest::Stop { grace_seconds: Some(seconds) }) = run_request
        {
            self.kill_by(self.core.clock.now().after(Duration::from_secs(seconds.into())));
        }
        self.pod = self.resize.update(pod, &self.pod);
        if shorter && self.state.termination.as_ref().is_some_and(|end| end.cause == TerminationCause::Deleted) {
            let now = self.core.clock.now();
            self.state.shorten(now.after(grace), now);
            self.limit_kill_times();
        }
    }

    async fn observe(&mut self, observation: Observation) {
        let now = self.now();
        if self.state.is_endpoint_lost(&self.pod, &observation) {
            self.endpoint_down = true;
            self.features.traffic.endpoint_down(self.inbox.uid()).await;
        }
        let subject = observation.ended_container().cloned();
        if let Observation::SandboxLost { message } = &observation {
            self.core.record_event(
                &self.pod,
                EventRecord::warning("SandboxChanged", "", format!("sandbox lost: {message}")),
            );
        }
        let before = subject.as_ref().and_then(|name| self.state.run(name)).cloned();
        self.state.observe(&self.pod, observation, now);
        self.limit_kill_times();
        if let Some(name) = &subject {
            self.stop_probes(name, &ProbeKind::ALL);
            self.effects.remove(&Effect::Ports(name.clone()));
        }
        if let Some(name) = subject
            && before.as_ref() != self.state.run(&name)
        {
            self.log_fencing(&name);
            self.record_back_off(&name);
        }
    }

    fn record_back_off(&self, name: &str) {
        if let Some(message) = back_off_event(&self.pod, &self.state, name) {
            self.core.record_event(&self.pod, EventRecord::warning("BackOff", name, message));
        }
    }

    /// Ends the grace period of every stopping container no later than that of the pod.
    fn limit_kill_times(&self) {
        if let Some(limit) = self.state.kill_at() {
            self.kill_by(limit);
        }
    }

    fn kill_by(&self, limit: Time) {
        for time in self.kill_times.values().filter(|time| *time.borrow() > limit) {
            time.send_replace(limit);
        }
    }

    fn context(&self) -> Context {
        Context { core: Arc::clone(&self.core), inbox: Arc::clone(&self.inbox), pod: Arc::clone(&self.pod) }
    }

    fn effect_input(&self) -> EffectInput {
        EffectInput { context: self.context(), features: Arc::clone(&self.features), state: Arc::clone(&self.shared) }
    }

    fn current_status(&self) -> PodStatus {
        let now = self.core.clock.now();
        let mut status = status(&self.pod, &self.status, &self.state, &self.core.config.host_ips, now);
        if !self.status.phase.is_terminal() {
            self.resize.report(&self.pod, &self.state, &mut status, now);
            self.shared.images.unkept_volumes.report(&mut status, now);
        }
        if self.features.pressure.disks.failure().is_some() {
            withhold_readiness(&mut status, &self.status, now);
        }
        status
    }

    /// Queues the status if it changed.
    async fn publish(&mut self) {
        if self.state.termination.as_ref().is_some_and(|end| end.cause == TerminationCause::Gone) {
            return;
        }
        let mut status = self.current_status();
        let now = self.core.clock.now();
        let overwrite = self.overwrite_at.is_some_and(|due| due <= now);
        if overwrite {
            update_transition_times(&self.pod.status, &mut status, now);
            (self.overwrite_at, self.last_overwrite) = (None, Some(now));
        }
        let changed = overwrite || status != *self.status;
        if changed {
            self.status = SharedStatus::new(&self.pod, status);
        }
        self.update_view();
        if changed {
            self.core.writes.push_status(self.pending(None));
        }
        let ready = meta::condition(&self.status.conditions, "Ready").is_some_and(|c| c.is_true());
        if self.endpoint_down && ready && self.state.termination.is_none() {
            self.endpoint_down = false;
            self.features.traffic.endpoint_up(self.inbox.uid()).await;
        }
    }

    fn update_view(&self) {
        let view =
            PodView { pod: Arc::clone(&self.pod), status: self.status.clone(), handler: self.state.sandbox.handler() };
        self.core.registry.set_view(self.inbox.uid(), view);
    }

    fn report(&mut self, delete: bool) {
        self.status = SharedStatus::new(&self.pod, self.current_status());
        self.update_view();
        self.core.writes.push_status(self.pending(Some(delete)));
    }

    fn pending(&self, report: Option<bool>) -> PendingStatus {
        PendingStatus {
            base: Arc::clone(&self.pod),
            status: self.status.clone(),
            inbox: Arc::clone(&self.inbox),
            report,
        }
    }
}
