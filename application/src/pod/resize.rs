//! Changes of the resources of a pod on its node, in two steps as in the kubelet:
//!
//! | Step | Until it succeeds |
//! |---|---|
//! | the node *allocates* the desired resources, if they fit beside those of its other pods | `PodResizePending` |
//! | the runtime *enacts* the allocated resources, in place or by a restart | `PodResizeInProgress` |
//!
//! The rest of the machine sees only the pod with the allocated resources. So a container that
//! restarts in between never gets more than the node has granted.

use super::container_run::{ContainerPhase, ContainerRun};
use super::roles::{all_containers, find_container};
use super::state::PodRuntimeState;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ledger::Resources;
use steersman_domain::meta::set_condition;
use steersman_domain::ports::Limits;
use steersman_domain::{
    Condition, Container, Map, Pod, PodStatus, RESIZE_IN_PROGRESS, RESIZE_INFEASIBLE, RESIZE_PENDING,
    ResourceRequirements, Shared, Str, Time,
};

/// Interval between attempts while other pods hold the resources, or the runtime refuses them.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The reason why a node has not allocated the desired resources.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unallocated {
    /// `Deferred`, or `Infeasible` if they exceed the whole node.
    pub reason: &'static str,
    /// The resource that is short.
    pub message: String,
}

/// The way in which a running container gets its allocated resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Enactment {
    /// The runtime changes its limits.
    InPlace(Limits),
    /// Its `resizePolicy` demands a restart.
    Restart,
}

/// The progress of a pod towards its desired resources.
#[derive(Clone, Debug)]
pub struct Resize {
    desired: Arc<Pod>,
    /// Each container as of its last start or change.
    enacted: Map<Shared<Container>>,
    unallocated: Option<Unallocated>,
    /// The last refusal of the runtime.
    error: Option<Str>,
    retry_at: Option<Time>,
}

fn containers(pod: &Pod) -> impl Iterator<Item = &Shared<Container>> {
    pod.spec.init_containers.iter().chain(&pod.spec.containers)
}

fn has_same_resources(one: &Pod, other: &Pod) -> bool {
    containers(one).zip(containers(other)).all(|(a, b)| Shared::ptr_eq(a, b) || a.resources == b.resources)
}

/// Returns a pod with other resources for the containers that `of` knows.
fn with_resources(pod: &Arc<Pod>, of: impl Fn(&str) -> Option<ResourceRequirements>) -> Arc<Pod> {
    let mut changed = Arc::clone(pod);
    for (at, container) in containers(pod).enumerate() {
        if let Some(resources) = of(&container.name).filter(|resources| *resources != container.resources) {
            let spec = &mut Arc::make_mut(&mut changed).spec;
            if let Some(container) = spec.init_containers.iter_mut().chain(&mut spec.containers).nth(at) {
                Shared::make_mut(container).resources = resources;
            }
        }
    }
    changed
}

impl Resize {
    /// Returns the state that the status of a pod records, and the pod with its allocated resources.
    pub fn restore(pod: &Arc<Pod>, now: Time) -> (Self, Arc<Pod>) {
        let allocated = with_resources(pod, |name| pod.status.container(name)?.resources.get().cloned());
        let enacted = containers(&allocated).map(|container| (container.name.clone(), container.clone())).collect();
        let pending = steersman_domain::meta::condition(&pod.status.conditions, RESIZE_PENDING);
        let is_open = !has_same_resources(pod, &allocated);
        let unallocated = is_open.then(|| Unallocated {
            reason: if pending.is_some_and(|c| c.reason == RESIZE_INFEASIBLE) { RESIZE_INFEASIBLE } else { "Deferred" },
            message: pending.map_or_else(|| "the agent is starting".into(), |c| c.message.to_string()),
        });
        // An agent that is starting does not know all its pods yet.
        let retry_at = is_open.then(|| now.after(RETRY_INTERVAL));
        (Resize { desired: Arc::clone(pod), enacted, unallocated, error: None, retry_at }, allocated)
    }

    /// Takes a new version of the pod, and returns it with the resources of `allocated`.
    pub fn update(&mut self, pod: Arc<Pod>, allocated: &Pod) -> Arc<Pod> {
        if !has_same_resources(&pod, &self.desired) {
            self.unallocated = None;
            self.retry_at = None;
        }
        self.desired = Arc::clone(&pod);
        if has_same_resources(&pod, allocated) {
            return pod;
        }
        with_resources(&pod, |name| Some(find_container(allocated, name)?.1.resources.clone()))
    }

    /// Returns whether it is time for an attempt, which then counts as made.
    pub fn begin_attempt(&mut self, now: Time) -> bool {
        // A later time is from before the clock was set back.
        self.retry_at = self.retry_at.filter(|at| now < *at && *at <= now.after(RETRY_INTERVAL));
        self.retry_at.is_none()
    }

    /// Returns the time of the next attempt, if one has failed.
    pub fn retry_at(&self) -> Option<Time> {
        self.retry_at
    }

    /// Returns the desired pod, if the node has yet to decide on its resources.
    pub fn requested(&self, allocated: &Pod) -> Option<Arc<Pod>> {
        (!has_same_resources(&self.desired, allocated)).then(|| Arc::clone(&self.desired))
    }

    /// Decides whether the desired resources fit beside `others`. Only what grows can be short.
    ///
    /// # Errors
    /// The first resource that is short.
    pub fn fits(&self, allocated: &Pod, others: &Resources, allocatable: &Resources) -> Result<(), Unallocated> {
        let desired = self.desired.desired_requests();
        let held = allocated.desired_requests();
        let amounts = |of: fn(&Resources) -> i64| [&desired, &held, others, allocatable].map(of);
        let resources = [("cpu", amounts(|r| r.cpu_milli)), ("memory", amounts(|r| r.memory_bytes))];
        let grown = || resources.into_iter().filter(|(_, [desired, held, ..])| desired > held);
        if let Some((name, [desired, _, _, all])) = grown().find(|(_, [desired, _, _, all])| desired > all) {
            let message = format!("Node didn't have enough capacity: {name}, requested: {desired}, capacity: {all}");
            return Err(Unallocated { reason: RESIZE_INFEASIBLE, message });
        }
        match grown().find(|(_, [desired, _, used, all])| *desired > all.saturating_sub(*used)) {
            Some((name, [desired, _, used, all])) => Err(Unallocated {
                reason: "Deferred",
                message: format!(
                    "Node didn't have enough resource: {name}, requested: {desired}, used: {used}, capacity: {all}"
                ),
            }),
            None => Ok(()),
        }
    }

    /// Records the node's decision. Returns whether its reason is a new one.
    pub fn record_allocation(&mut self, outcome: Result<(), Unallocated>, now: Time) -> bool {
        let before = self.unallocated.take().map(|before| before.reason);
        self.unallocated = outcome.err();
        let reason = self.unallocated.as_ref().map(|unallocated| unallocated.reason);
        if reason.is_some_and(|reason| reason != RESIZE_INFEASIBLE) {
            self.retry_at = Some(now.after(RETRY_INTERVAL));
        }
        reason != before
    }

    /// Returns the running containers that lack their allocated resources, and how they get them.
    pub fn due(&self, allocated: &Pod, state: &PodRuntimeState) -> Vec<(Shared<Container>, Enactment)> {
        let due = |container: &Shared<Container>| {
            let before = &self.enacted.get(&container.name).filter(|c| c.resources != container.resources)?.resources;
            let ContainerPhase::Running(running) = &state.run(&container.name)?.phase else { return None };
            let enactment = match container.restarts_after(before) {
                true => Enactment::Restart,
                false => Enactment::InPlace(super::config::limits(container, 0)),
            };
            (!running.stopping && state.termination.is_none()).then(|| (container.clone(), enactment))
        };
        containers(allocated).filter_map(due).collect()
    }

    /// Records that a container starts or runs with these resources.
    pub fn record_enacted(&mut self, container: &Shared<Container>) {
        self.enacted.insert(container.name.clone(), container.clone());
    }

    /// Records the error of an attempt to enact resources, or that there was none.
    pub fn record_error(&mut self, error: Option<Str>, now: Time) {
        if error.is_some() {
            self.retry_at = Some(now.after(RETRY_INTERVAL));
        }
        self.error = error;
    }

    /// Adds the resources of the containers and the conditions of a resize to a status.
    pub fn report(&self, allocated: &Pod, state: &PodRuntimeState, status: &mut PodStatus, now: Time) {
        let mut is_in_progress = false;
        for status in status.init_container_statuses.iter_mut().chain(&mut status.container_statuses) {
            let Some((_, container)) = all_containers(allocated).find(|(_, c)| c.name == status.name) else { continue };
            let enacted = self.enacted.get(&status.name);
            let enacted = enacted.filter(|_| state.run(&status.name).is_some_and(ContainerRun::is_alive));
            let enacted = enacted.map_or(&container.resources, |enacted| &enacted.resources);
            is_in_progress |= *enacted != container.resources;
            status.set_resources(&container.resources.requests, enacted);
        }
        let pending = self.unallocated.as_ref().map(|unallocated| (unallocated.reason, unallocated.message.as_str()));
        let progress = is_in_progress.then(|| self.error.as_deref().map_or(("", ""), |error| ("Error", error)));
        for (kind, value) in [(RESIZE_PENDING, pending), (RESIZE_IN_PROGRESS, progress)] {
            match value.filter(|_| !status.phase.is_terminal()) {
                Some((reason, message)) => {
                    let mut condition = Condition::new(kind, true, reason, message, now);
                    condition.observed_generation = allocated.metadata.generation;
                    set_condition(&mut status.conditions, condition);
                }
                None => status.conditions.retain(|condition| condition.kind != kind),
            }
        }
    }
}

/// Replaces the conditions of a resize by ours, which may have none.
pub(super) fn merge_conditions(merged: &mut Vec<Condition>, ours: &[Condition]) {
    for kind in [RESIZE_PENDING, RESIZE_IN_PROGRESS] {
        match steersman_domain::meta::condition(ours, kind) {
            Some(condition) => drop(set_condition(merged, condition.clone())),
            None => merged.retain(|condition| condition.kind != kind),
        }
    }
}
