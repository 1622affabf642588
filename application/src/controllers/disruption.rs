//! The disruption controller: computes how many pods of each disruption budget may be evicted.
//! Source of the algorithm: Kubernetes `pkg/controller/disruption/disruption.go`.

pub(crate) mod budgets;
#[cfg(test)]
mod tests;

use super::changes::pod_versions;
use super::{Moment, Note, Outcome, Reconciler};
use crate::client::{Part, Write};
use crate::snapshot::Snapshot;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::dynamic::{builtin::REPLICATION_CONTROLLER, replication};
use steersman_domain::meta::set_condition;
use steersman_domain::ports::Change;
use steersman_domain::selector::Selector;
use steersman_domain::{
    Condition, Deployment, IntOrString, Key, Kind, Map, Object, Pod, PodDisruptionBudget, PodDisruptionBudgetStatus,
    Resource, Str, Time,
};

/// Timeout between an allowed eviction and the deletion of its pod. After it, the eviction counts
/// as failed.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of pods without a controller named in an event.
const MAX_NAMED_PODS: usize = 10;

/// The disruption controller.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disruptions;

impl Reconciler for Disruptions {
    fn name(&self) -> &'static str {
        "disruption-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        match key.kind {
            Kind::PodDisruptionBudget => vec![key.clone()],
            Kind::Pod => {
                pod_versions(change).flat_map(|pod| covering(pod, snapshot)).map(|budget| budget.key()).collect()
            }
            // The desired replicas may have changed.
            Kind::Deployment | Kind::ReplicaSet | Kind::StatefulSet => {
                snapshot.in_namespace::<PodDisruptionBudget>(&key.namespace).map(|budget| budget.key()).collect()
            }
            Kind::Dynamic if REPLICATION_CONTROLLER.contains(key) => {
                snapshot.in_namespace::<PodDisruptionBudget>(&key.namespace).map(|budget| budget.key()).collect()
            }
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<PodDisruptionBudget>().map(|budget| budget.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let Some(budget) = snapshot.get::<PodDisruptionBudget>(&key.namespace, &key.name) else {
            return Outcome::default();
        };
        let mut outcome = Outcome::default();
        let status = match compute_status(budget, snapshot, now.time, &mut outcome) {
            Ok(status) => status,
            Err(error) => {
                outcome.why.push(error.clone());
                let uid = budget.metadata.uid.clone();
                let failed = budget.status.conditions.iter().any(|c| c.reason == "SyncFailed" && c.message == error);
                if !failed {
                    let reason = "CalculateExpectedPodCountFailed";
                    let message = format!("Failed to calculate the number of expected pods: {error}");
                    outcome.notes.push(Note { about: key.clone(), uid, is_warning: true, reason, message });
                }
                failed_status(budget, &error, now.time)
            }
        };
        if status != budget.status {
            outcome.notes.extend(unmanaged_pods_event(budget, snapshot));
            let mut changed = PodDisruptionBudget::clone(budget);
            changed.status = status;
            outcome.writes.push(Write::Update(Object::PodDisruptionBudget(Arc::new(changed)), Part::Status));
        }
        outcome
    }
}

/// Returns an event about pods without a controller, which a budget based on controller scale does
/// not expect.
fn unmanaged_pods_event(budget: &PodDisruptionBudget, snapshot: &Snapshot) -> Option<Note> {
    let min = &budget.spec.min_available;
    let max = &budget.spec.max_unavailable;
    if matches!((min, max), (Some(IntOrString::Int(_)), _) | (None, None)) {
        return None;
    }
    let orphans = covered(budget, snapshot).into_iter().filter(|pod| pod.metadata.controller().is_none());
    let names: Vec<&str> = orphans.map(|pod| pod.metadata.name.as_str()).take(MAX_NAMED_PODS).collect();
    (!names.is_empty()).then(|| Note {
        about: budget.key(),
        uid: budget.metadata.uid.clone(),
        is_warning: true,
        reason: "UnmanagedPods",
        message: format!(
            "these pods have no controller, so the budget does not include them in the expected pods: {}. To include \
                them, set spec.minAvailable to a number",
            names.join(", ")
        ),
    })
}

/// Returns the budgets that apply to a pod.
fn covering<'a>(pod: &'a Pod, snapshot: &'a Snapshot) -> impl Iterator<Item = &'a Arc<PodDisruptionBudget>> {
    snapshot.in_namespace::<PodDisruptionBudget>(&pod.metadata.namespace).filter(|budget| budget.covers(pod))
}

/// Returns the pods to which a budget applies. [`PodDisruptionBudget::covers`] would compile the selector for each pod.
fn covered<'a>(budget: &'a PodDisruptionBudget, snapshot: &'a Snapshot) -> Vec<&'a Arc<Pod>> {
    let Some(Ok(selector)) = budget.spec.selector.as_ref().map(Selector::from_labels) else { return Vec::new() };
    snapshot.selected_pods(&budget.metadata.namespace, &selector)
}

/// Computes the status of a budget.
fn compute_status(
    budget: &PodDisruptionBudget,
    snapshot: &Snapshot,
    now: Time,
    outcome: &mut Outcome,
) -> Result<PodDisruptionBudgetStatus, String> {
    let pods = covered(budget, snapshot);
    let (expected, desired) = expected(budget, &pods, snapshot)?;
    let disrupted = disrupted(budget, &pods, now, outcome);
    let healthy = |pod: &&&Arc<Pod>| pod.is_active() && pod.is_ready() && disrupted.get(&pod.metadata.name).is_none();
    let current = i32::try_from(pods.iter().filter(healthy).count()).unwrap_or(i32::MAX);
    let allowed = if expected > 0 { (current - desired).max(0) } else { 0 };
    outcome.why.push(format!("{current} of {expected} pods are healthy, {desired} required: {allowed} may be evicted"));
    let mut status = PodDisruptionBudgetStatus {
        observed_generation: budget.metadata.generation,
        disrupted_pods: disrupted,
        conditions: budget.status.conditions.clone(),
        extra: budget.status.extra.clone(),
        ..PodDisruptionBudgetStatus::default()
    };
    status.disruptions_allowed.0 = allowed;
    status.current_healthy.0 = current;
    status.desired_healthy.0 = desired;
    status.expected_pods.0 = expected;
    let reason = if allowed > 0 { "SufficientPods" } else { "InsufficientPods" };
    let mut condition = Condition::new("DisruptionAllowed", allowed > 0, reason, "", now.truncated());
    condition.observed_generation = budget.metadata.generation;
    set_condition(&mut status.conditions, condition);
    Ok(status)
}

/// Returns a status that allows no evictions while the expected number of pods is unknown.
fn failed_status(budget: &PodDisruptionBudget, error: &str, now: Time) -> PodDisruptionBudgetStatus {
    let mut status = budget.status.clone();
    status.disruptions_allowed.0 = 0;
    status.observed_generation = budget.metadata.generation;
    let mut condition = Condition::new("DisruptionAllowed", false, "SyncFailed", error, now.truncated());
    condition.observed_generation = budget.metadata.generation;
    set_condition(&mut status.conditions, condition);
    status
}

/// Returns the expected number of pods, and how many of them must be healthy.
fn expected(budget: &PodDisruptionBudget, pods: &[&Arc<Pod>], snapshot: &Snapshot) -> Result<(i32, i32), String> {
    let existing = i32::try_from(pods.len()).unwrap_or(i32::MAX);
    match (&budget.spec.min_available, &budget.spec.max_unavailable) {
        (Some(IntOrString::Int(min)), _) => Ok((existing, *min)),
        (Some(min), _) => {
            let expected = total_scale(pods, snapshot)?;
            Ok((expected, min.scaled(expected, true).unwrap_or(expected)))
        }
        (None, Some(max)) => {
            let expected = total_scale(pods, snapshot)?;
            Ok((expected, (expected - max.scaled(expected, true).unwrap_or(0)).max(0)))
        }
        // If neither limit is set, one pod must be healthy.
        (None, None) => Ok((existing, 1)),
    }
}

/// Returns the desired replicas of all controllers of these pods.
fn total_scale(pods: &[&Arc<Pod>], snapshot: &Snapshot) -> Result<i32, String> {
    let mut wanted: BTreeMap<Key, i32> = BTreeMap::new();
    for pod in pods {
        let name = format!("{}/{}", pod.metadata.namespace, pod.metadata.name);
        // Reported by an event.
        let Some(owner) = pod.metadata.controller() else { continue };
        let scale_of = |manager: &Object| match manager {
            Object::ReplicaSet(set) => match snapshot.manager::<Deployment>(&set.metadata) {
                Some(deployment) => Some((deployment.key(), deployment.replicas())),
                None => Some((set.key(), set.replicas())),
            },
            Object::StatefulSet(set) => Some((set.key(), set.replicas())),
            other => replication::as_replica_set(other).map(|set| (other.key(), set.replicas())),
        };
        // A deleted controller counts 0; one without a scale is an error.
        match snapshot.owner(&pod.metadata.namespace, owner) {
            None => {}
            Some(manager) => {
                let (key, replicas) = scale_of(manager).ok_or_else(|| {
                    format!(
                        "pod {name:?} is managed by a {}, which has no scale: set minAvailable to a number instead",
                        owner.kind
                    )
                })?;
                wanted.insert(key, replicas);
            }
        }
    }
    Ok(wanted.values().fold(0, |sum, replicas| sum.saturating_add(*replicas)))
}

/// Returns the pods with an allowed eviction that are not terminating yet.
fn disrupted(budget: &PodDisruptionBudget, pods: &[&Arc<Pod>], now: Time, outcome: &mut Outcome) -> Map<Time> {
    let recorded: &Map<Time> = &budget.status.disrupted_pods;
    let mut left: Vec<(Str, Time)> = Vec::new();
    for (name, since) in recorded.iter() {
        let is_active = pods.iter().any(|pod| pod.metadata.name == *name && pod.is_active());
        let end = since.after(EVICTION_TIMEOUT);
        // An eviction in the future was allowed before the clock was set back.
        if is_active && end > now && *since <= now {
            outcome.requeue_after(end.since(now));
            left.push((name.clone(), *since));
        }
    }
    left.into_iter().collect()
}
