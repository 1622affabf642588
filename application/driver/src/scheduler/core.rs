//! The scheduler's state and passes, without waiting: changes go in, writes come out, results go
//! back in.

use super::inputs::affects_custom_scheduler;
use super::meter::{Attempt, SchedulerMeter};
use super::pass::{Group, Pass, bind, group_decisions};
use super::phase::WaitReason;
use super::queue::Queue;
use super::rebalancer::Rebalancer;
use super::records::Records;
use super::suspects::Suspects;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, DeleteOptions, Part, Write};
use steersman_application::scheduling::{Budget, Nodes, Scheduler, SchedulingContext};
use steersman_domain::meta::set_condition;
use steersman_domain::ports::{Change, Clock, Decision, Entropy, Placement};
use steersman_domain::selector::Selector;
use steersman_domain::{
    Condition, Event, EventSource, Key, MicroTime, Object, ObjectMeta, ObjectReference, Pod, PodDisruptionBudget,
    Resource, Stored, Str, names,
};

/// Maximum number of pods per pass; limits the group in the store and the delay until the next
/// change is seen.
const MAX_PODS_PER_PASS: usize = 1000;

/// The scheduler without its event loop.
pub struct SchedulerCore {
    pub(super) scheduler: Arc<dyn Scheduler>,
    pub(super) context: SchedulingContext,
    pub(super) nodes: Nodes,
    pub(super) queue: Queue,
    pub(super) suspects: Suspects,
    /// True if a panic has interrupted a change of `nodes`. Nothing is decided until the next reset.
    pub(super) is_damaged: bool,
    /// True if the host program has replaced the built-in scheduler.
    pub(super) is_custom: bool,
    /// Pods with scheduling gates.
    gated: BTreeSet<Key>,
    pub(super) records: Records,
    pub(super) clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    /// Metrics only; no decision depends on them.
    meter: Arc<SchedulerMeter>,
    pub(super) rebalancer: Option<Rebalancer>,
}

impl std::fmt::Debug for SchedulerCore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SchedulerCore").field("queue", &self.queue).finish_non_exhaustive()
    }
}

impl SchedulerCore {
    /// Creates a scheduler without state.
    pub fn new(
        scheduler: Arc<dyn Scheduler>,
        context: SchedulingContext,
        records: Records,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Self {
        SchedulerCore {
            scheduler,
            context,
            nodes: Nodes::default(),
            queue: Queue::default(),
            suspects: Suspects::default(),
            is_damaged: false,
            is_custom: false,
            gated: BTreeSet::new(),
            records,
            clock,
            entropy,
            meter: Arc::default(),
            rebalancer: None,
        }
    }

    /// Records metrics in this meter, which may contain values of earlier schedulers.
    #[must_use]
    pub fn with_meter(self, meter: Arc<SchedulerMeter>) -> Self {
        SchedulerCore { meter, ..self }
    }

    /// With `true`, retries rejected pods after any change to the nodes or their pods, not just the changes that matter to
    /// the built-in filters.
    #[must_use]
    pub fn custom(self, is_custom: bool) -> Self {
        SchedulerCore { is_custom, ..self }
    }

    /// Clears the state except the records and the suspects of panics, before a new list.
    pub fn reset(&mut self) {
        self.nodes = Nodes::default();
        self.queue = Queue::default();
        self.is_damaged = false;
        self.gated.clear();
        self.context.clear_classes();
        self.context.set_policies([]);
    }

    /// Applies a change of a node, pod, namespace or runtime class.
    pub fn apply(&mut self, change: &Change) {
        match change {
            Change::Put { after, .. } => self.put(after),
            Change::Delete { last, .. } => self.remove(last),
        }
        if self.is_custom && affects_custom_scheduler(change) {
            self.queue.wake();
        }
    }

    /// Applies the current state of an object.
    pub fn put(&mut self, stored: &Stored) {
        let wake = match &stored.object {
            Object::Node(node) => {
                self.nodes.put_node(node.clone()) | self.context.apply_node(&node.metadata.name, Some(node))
            }
            Object::Pod(pod) => self.put_pod(pod),
            Object::Namespace(namespace) => self.nodes.put_namespace(namespace),
            Object::RuntimeClass(class) => {
                self.context.put_class(class.clone());
                true
            }
            Object::PodDisruptionBudget(budget) => {
                self.put_budget(budget);
                self.rebalancer.iter_mut().for_each(Rebalancer::request_run);
                false
            }
            Object::PersistentVolumeClaim(claim) => self.nodes.put_claim(claim),
            Object::PersistentVolume(volume) => self.nodes.put_volume(volume),
            Object::StorageClass(class) => self.nodes.put_storage_class(class),
            Object::Lease(lease) => {
                self.put_heartbeat(lease);
                false
            }
            other => self.context.apply_policy(other, true) || self.nodes.apply_driver_object(other, true),
        };
        if wake {
            self.queue.wake();
        }
    }

    fn put_pod(&mut self, pod: &Arc<Pod>) -> bool {
        // The result of a bind can be newer than the next watch events.
        if self.nodes.bound_revision(&pod.key()).is_some_and(|known| known > pod.metadata.resource_version) {
            return false;
        }
        self.gated.remove(&pod.key());
        let is_pending = pod.spec.node_name.is_empty() && pod.is_active() && self.context.profile(pod).is_some();
        if !is_pending {
            self.queue.remove(&pod.key());
            let freed = self.nodes.put_pod(pod);
            self.estimate_usage(pod);
            return freed;
        }
        let gates = &pod.spec.scheduling_gates;
        if gates.is_empty() {
            self.queue.put(pod);
            self.nodes.put_nominated(pod, &self.context);
        } else {
            self.queue.remove(&pod.key());
            self.gated.insert(pod.key());
            let names: Vec<&str> = gates.iter().map(|g| g.name.as_str()).collect();
            self.records.record_gated(
                &pod.key(),
                format!("waiting for scheduling gates: {}", names.join(", ")),
                self.clock.now(),
            );
        }
        false
    }

    fn put_budget(&mut self, budget: &PodDisruptionBudget) {
        match budget.spec.selector.as_ref().map(Selector::from_labels) {
            Some(Ok(selector)) => {
                let namespace = budget.metadata.namespace.clone();
                let allowed = budget.status.disruptions_allowed.0.into();
                self.nodes.put_budget(budget.key(), Budget { namespace, selector, allowed });
            }
            Some(Err(_)) | None => self.nodes.remove_budget(&budget.key()),
        }
    }

    fn remove(&mut self, stored: &Stored) {
        let wake = match &stored.object {
            Object::Node(node) => {
                self.nodes.remove_node(&node.metadata.name);
                self.forget_usage(&node.metadata.name);
                self.context.apply_node(&node.metadata.name, None)
            }
            Object::Pod(pod) => {
                self.queue.remove(&pod.key());
                self.gated.remove(&pod.key());
                self.nodes.remove_pod(&pod.key())
            }
            Object::Namespace(namespace) => self.nodes.remove_namespace(&namespace.metadata.name),
            Object::RuntimeClass(class) => self.context.remove_class(&class.metadata.name),
            Object::PodDisruptionBudget(budget) => {
                self.nodes.remove_budget(&budget.key());
                false
            }
            Object::PersistentVolumeClaim(claim) => {
                self.nodes.remove_claim(claim);
                false
            }
            Object::PersistentVolume(volume) => {
                self.nodes.remove_volume(&volume.metadata.name);
                false
            }
            Object::StorageClass(class) => {
                self.nodes.remove_storage_class(&class.metadata.name);
                false
            }
            other => self.context.apply_policy(other, false) || self.nodes.apply_driver_object(other, false),
        };
        if wake {
            self.queue.wake();
        }
    }

    /// Returns the time until the next back-off ends; `None`: no back-off; zero: work is ready.
    pub fn wait(&self) -> Option<Duration> {
        if !self.queue.is_idle() {
            return Some(Duration::ZERO);
        }
        let moves = self.rebalancer.as_ref().and_then(|rebalancer| rebalancer.next_run(self.nodes.changes()));
        let next = self.queue.next_tick().into_iter().chain(moves).min();
        next.map(|at| at.saturating_sub(self.clock.monotonic()))
    }

    /// Decides on ready pods. Placements apply at once; `apply_results` reverts those that fail.
    pub fn pass(&mut self) -> Pass {
        let started_at = self.clock.monotonic();
        self.queue.tick(started_at);
        let mut reports = Vec::new();
        let decisions = if self.is_damaged {
            Vec::new()
        } else {
            let mut pods = self.suspects.take_batch(&mut self.queue, MAX_PODS_PER_PASS, started_at);
            self.set_aside(&mut pods, &mut reports);
            self.decide(&pods, &mut reports)
        };
        let (bound, groups) = group_decisions(&decisions, &self.nodes);
        let mut writes: Vec<Write> = bound.iter().filter_map(|at| bind(&decisions[*at])).collect();
        writes.extend(reports);
        let mut victims = Vec::new();
        for decision in &decisions {
            match &decision.placement {
                Placement::Node(_) => {}
                Placement::Unschedulable(reason) => {
                    self.queue.unschedulable(&decision.pod.key());
                    writes.extend(self.unschedulable_writes(&decision.pod, reason, ""));
                }
                Placement::Preempt(preemption) => {
                    self.queue.unschedulable(&decision.pod.key());
                    let reason = format!("{} It {}.", preemption.unschedulable, preemption.why);
                    writes.extend(self.unschedulable_writes(&decision.pod, &reason, &preemption.node));
                    self.meter.record_preemption(preemption.victims.len());
                    victims.extend(preemption.victims.iter().map(|victim| (victim.clone(), decision.pod.clone())));
                }
            }
            let waits_for = match &decision.placement {
                Placement::Node(_) => None,
                Placement::Unschedulable(_) => self.queue.wait_reason(&decision.pod.key()),
                Placement::Preempt(_) => Some(WaitReason::Victims),
            };
            self.records.record_decision(decision, waits_for, self.clock.now());
        }
        let victims: Vec<(usize, Key, Arc<Pod>)> = victims
            .into_iter()
            .filter_map(|(victim, preemptor)| {
                self.evict(&victim, &preemptor, &mut writes).map(|at| (at, victim, preemptor))
            })
            .collect();
        self.meter.set_pending(self.queue.lengths(), self.gated.len());
        Pass { decisions, writes, bound, groups, started_at, victims }
    }

    /// Returns the writes for a group of decisions. Called when its turn comes, because earlier
    /// groups may have bound the volumes it needs.
    pub fn group(&mut self, pass: &Pass, decisions: &[usize]) -> Group {
        let mut bound = BTreeMap::new();
        let mut requested = BTreeMap::new();
        let mut volumes_taken = false;
        let pods = || decisions.iter().filter_map(|at| pass.decisions.get(*at)).map(|decision| &decision.pod);
        for pod in pods() {
            match self.nodes.volume_writes(&pod.key()) {
                Some(due) => {
                    bound.extend(due.bound);
                    requested.extend(due.asked);
                }
                None => volumes_taken = true,
            }
        }
        if volumes_taken {
            return Group::Waits(pods().flat_map(|pod| self.retry_volumes(pod)).collect());
        }
        if requested.is_empty() {
            return Group::Together(pass.binds(decisions).into_iter().chain(bound.into_values().flatten()).collect());
        }
        let mut writes = Vec::new();
        for pod in pods() {
            let key = pod.key();
            let now = self.clock.now();
            self.nodes.remove_pod(&key);
            let awaited: Vec<&str> = requested.values().map(|(_, awaited)| awaited.as_str()).collect();
            let reason = format!("waiting for {}", awaited.join(", and for "));
            self.queue.unschedulable(&key);
            writes.extend(self.unschedulable_writes(pod, &reason, ""));
            self.records.record_volume_wait(&key, reason, now);
        }
        let requested = requested.into_values().map(|(write, _)| write);
        Group::Waits(requested.chain(writes).collect())
    }

    /// Appends the writes that preempt a pod: first the reason, then the deletion. Returns the
    /// index of the deletion.
    fn evict(&self, victim: &Key, preemptor: &Pod, writes: &mut Vec<Write>) -> Option<usize> {
        let pod = self.nodes.bound(victim)?;
        let mut updated = Pod::clone(pod);
        let message = format!(
            "default-scheduler: preempting to accommodate a higher priority pod ({}/{})",
            preemptor.metadata.namespace, preemptor.metadata.name
        );
        let now = self.clock.now().truncated();
        let condition = Condition::new("DisruptionTarget", true, "PreemptionByScheduler", &message, now);
        if set_condition(&mut updated.status.conditions, condition) {
            // The status update may fail if the pod has changed; the deletion must not.
            updated.metadata.resource_version = pod.metadata.resource_version;
            writes.push(Write::Update(Object::Pod(Arc::new(updated)), Part::Status));
        }
        let options = DeleteOptions { uid: Some(pod.metadata.uid.clone()), ..DeleteOptions::default() };
        writes.push(Write::Delete(victim.clone(), options));
        let deletion = writes.len() - 1;
        let preempted = format!(
            "Preempted by pod {}/{} on node {}",
            preemptor.metadata.namespace, preemptor.metadata.name, pod.spec.node_name
        );
        writes.push(self.event(pod, "Normal", "Preempted", preempted));
        Some(deletion)
    }

    /// Applies the results of binds. Returns the events to record.
    pub fn apply_bind_results(
        &mut self,
        pass: &Pass,
        decisions: &[usize],
        results: &[Result<Arc<Stored>, ApiError>],
    ) -> Vec<Write> {
        let mut events = Vec::new();
        let binds = || decisions.iter().filter_map(|at| pass.decisions.get(*at)).zip(results);
        self.record_attempts(
            pass,
            binds().map(|(decision, result)| match result {
                Ok(_) => (decision, Attempt::Scheduled),
                Err(_) => (decision, Attempt::Error),
            }),
        );
        for (decision, result) in binds() {
            let Placement::Node(node) = &decision.placement else { continue };
            let key = decision.pod.key();
            match result {
                Ok(stored) => {
                    self.put(stored);
                    let pod = &decision.pod.metadata;
                    let message = format!("Successfully assigned {}/{} to {node}", pod.namespace, pod.name);
                    events.push(self.event(&decision.pod, "Normal", "Scheduled", message));
                }
                Err(ApiError::NotFound(_)) => {
                    self.queue.remove(&key);
                    self.nodes.remove_pod(&key);
                }
                Err(error) => {
                    self.nodes.remove_pod(&key);
                    self.queue.failed(&key, self.clock.monotonic());
                    let message = format!("binding to {node} failed: {error}");
                    // One failure is an ordinary race with another write, and an outage takes no report.
                    if self.queue.failures(&key) > 1 && !matches!(error, ApiError::Unavailable(_)) {
                        events.extend(self.report_error(&decision.pod, message));
                    } else {
                        self.records.record_failure(&key, message, self.clock.now());
                    }
                }
            }
        }
        // Volumes and claims that were written with the binds.
        results.iter().skip(decisions.len()).flatten().for_each(|stored| self.put(stored));
        events
    }

    /// Applies the results of the writes of a pass. Returns the events to record.
    pub fn apply_results(&mut self, pass: &Pass, results: &[Result<Arc<Stored>, ApiError>]) -> Vec<Write> {
        let events = self.apply_bind_results(pass, &pass.bound, results);
        let is_pending = |decision: &&Decision| !matches!(decision.placement, Placement::Node(_));
        self.record_attempts(
            pass,
            pass.decisions.iter().filter(is_pending).map(|decision| (decision, Attempt::Unschedulable)),
        );
        for (at, victim, preemptor) in &pass.victims {
            match results.get(*at) {
                Some(Ok(stored)) => self.put_deleted(stored),
                // Already gone; the watch reports it.
                Some(Err(ApiError::NotFound(_))) | None => {}
                Some(Err(error)) => {
                    self.nodes.set_terminating(victim, false);
                    self.queue.failed(&preemptor.key(), self.clock.monotonic());
                    self.records.record_failure(
                        &preemptor.key(),
                        format!("failed to preempt {victim}: {error}"),
                        self.clock.now(),
                    );
                }
            }
        }
        self.meter.set_pending(self.queue.lengths(), self.gated.len());
        events
    }

    /// Counts the results of decisions.
    fn record_attempts<'a>(&self, pass: &Pass, attempts: impl Iterator<Item = (&'a Decision, Attempt)>) {
        let mut counts = BTreeMap::<(&str, Attempt), usize>::new();
        for (decision, attempt) in attempts {
            *counts.entry((decision.pod.scheduler_name(), attempt)).or_default() += 1;
        }
        let elapsed = self.clock.monotonic().saturating_sub(pass.started_at);
        for ((profile, attempt), pods) in counts {
            self.meter.record_attempts(profile, attempt, pods, elapsed);
        }
    }

    /// Applies the result of a deletion: the terminating pod, or its last state.
    pub(super) fn put_deleted(&mut self, stored: &Stored) {
        // A pod without grace period is gone at once. Its last state still names a node, so only
        // terminating pods are applied.
        if stored.object.meta().is_deleting() && stored.object.meta().deletion_grace_period_seconds != Some(0) {
            self.put(stored);
        }
    }

    fn unschedulable_writes(&self, pod: &Arc<Pod>, message: &str, nominated: &str) -> Vec<Write> {
        self.pending_writes(pod, "Unschedulable", message, nominated)
    }

    /// Returns the condition and event that say why a pod is pending, and its nominated node. Empty
    /// if nothing has changed.
    pub(super) fn pending_writes(&self, pod: &Arc<Pod>, reason: &str, message: &str, nominated: &str) -> Vec<Write> {
        let mut changed = Pod::clone(pod);
        let condition = Condition::new("PodScheduled", false, reason, message, self.clock.now().truncated());
        let is_new = set_condition(&mut changed.status.conditions, condition);
        if !is_new && changed.status.nominated_node_name == nominated {
            return Vec::new();
        }
        changed.status.nominated_node_name = nominated.into();
        let event = is_new.then(|| self.event(pod, "Warning", "FailedScheduling", message.to_owned()));
        [Write::Update(Object::Pod(Arc::new(changed)), Part::Status)].into_iter().chain(event).collect()
    }

    pub(super) fn event(&self, pod: &Pod, kind: &str, reason: &str, message: String) -> Write {
        let now = self.clock.now();
        let suffix = format!(".{:016x}", self.entropy.random());
        let meta = &pod.metadata;
        let event = Event {
            metadata: ObjectMeta {
                name: names::generated(&meta.name, &suffix).into(),
                namespace: meta.namespace.clone(),
                ..ObjectMeta::default()
            },
            involved_object: ObjectReference {
                kind: "Pod".into(),
                api_version: "v1".into(),
                namespace: meta.namespace.clone(),
                name: meta.name.clone(),
                uid: meta.uid.clone(),
                resource_version: meta.resource_version.to_string().into(),
                ..ObjectReference::default()
            },
            reason: reason.into(),
            message: message.into(),
            source: EventSource { component: COMPONENT, ..EventSource::default() },
            first_timestamp: Some(now.truncated()),
            last_timestamp: Some(now.truncated()),
            event_time: Some(MicroTime(now)),
            count: 1,
            kind: kind.into(),
            action: "Binding".into(),
            reporting_component: COMPONENT,
            reporting_instance: COMPONENT,
            ..Event::default()
        };
        Write::Create(Object::Event(Arc::new(event)))
    }

    /// Returns the decision records.
    pub fn records(&self) -> &Records {
        &self.records
    }

    /// Returns what a pod waits for; `None`: it is not pending here.
    pub fn waits_for(&self, pod: &Key) -> Option<&'static str> {
        self.queue.waits_for(pod)
    }
}

/// Reporting component of the events.
const COMPONENT: Str = Str::new_static("default-scheduler");
