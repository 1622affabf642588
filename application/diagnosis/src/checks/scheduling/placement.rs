//! Pods without a node: whether a scheduler has looked at them, and whether they only wait for something.

use super::{preemption, requirements};
use crate::checks::storage::pod_claims;
use crate::facts::blame;
use crate::finding::Finding;
use crate::messages::{before, mentions};
use crate::view::{GRACE, View};
use steersman_domain::meta::condition;
use steersman_domain::{Condition, Kind, Pod, Resource as _, Time};

pub(crate) fn check_placement(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    if let Some(gate) = pod.spec.scheduling_gates.first() {
        return Vec::from_iter(gated(view, pod, &gate.name));
    }
    match condition(&pod.status.conditions, "PodScheduled") {
        Some(scheduled) if !scheduled.is_true() => not_scheduled(view, pod, scheduled),
        _ => ignored_by_scheduler(view, pod),
    }
}

fn gated(view: &View<'_>, pod: &Pod, gate: &str) -> Option<Finding> {
    if !view.is_older(pod.metadata.creation_timestamp, GRACE) && !view.is_subject(&pod.key()) {
        return None;
    }
    let cause = format!("a pod is waiting for the scheduling gate {gate}");
    let finding = blame::of_pod(view, pod, "SchedulingGated", cause);
    Some(finding.remedy("Check the controller that removes this gate.").into_warning())
}

/// Explains a pod about which no scheduler has reported anything.
fn ignored_by_scheduler(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    let created = pod.metadata.creation_timestamp;
    if !view.is_older(created, GRACE) {
        return Vec::new();
    }
    let of_claims = pod_claims::check_claims_of(view, pod);
    if !of_claims.is_empty() {
        return of_claims;
    }
    let scheduler = pod.scheduler_name();
    let cause = format!("a pod has been waiting for the scheduler {scheduler} for {}", view.age(created));
    let remedy = if scheduler == "default-scheduler" {
        "Check that there is a leader, and read its /livez and its log."
    } else {
        "Start that scheduler, or correct schedulerName."
    };
    vec![blame::of_pod(view, pod, "NoScheduler", cause).remedy(remedy)]
}

/// Explains a pod that the scheduler has tried to place. `refusal` is its condition PodScheduled.
fn not_scheduled(view: &View<'_>, pod: &Pod, refusal: &Condition) -> Vec<Finding> {
    let since = refusal.last_transition_time;
    if refusal.reason == "SchedulerError" {
        let cause = format!("a pod could not be scheduled: {}", refusal.message);
        let finding = blame::of_pod(view, pod, "SchedulerError", cause)
            .remedy("Read the scheduler's log, and fix the scheduler or whatever rejects its choice.");
        return vec![finding.since(since)];
    }
    // After the reasons, kube-scheduler goes on to report its attempts to make room. That part names no cause.
    let message = before(before(&refusal.message, " no new claims"), " preemption:");
    let mut findings = pod_claims::check_claims_of(view, pod);
    if findings.is_empty() && mentions(message, &["to provision a volume"]) {
        return Vec::from_iter(awaits_provisioner(view, pod, message, since));
    }
    if findings.is_empty() {
        if may_fit_soon(view, pod, message) && !view.is_older(since, GRACE * 2) {
            return Vec::new();
        }
        findings = view.once_per_controller(pod, message, || {
            let unmet = requirements::unmet_requirement(view, pod, message).into_iter();
            unmet.map(|finding| preemption::with_preemption(view, pod, finding)).collect()
        });
    }
    let evidence = format!("scheduler: {message}");
    findings.into_iter().map(|finding| finding.evidence(&evidence).since(since)).collect()
}

/// Explains a pod that fits on a node, and waits for its volume there. `message` is that of the scheduler.
fn awaits_provisioner(view: &View<'_>, pod: &Pod, message: &str, since: Option<Time>) -> Option<Finding> {
    if !view.is_older(since, GRACE) && !view.is_subject(&pod.key()) {
        return None;
    }
    let finding = blame::of_pod(view, pod, "NoProvisioner", format!("a pod is {message}"))
        .remedy("If that takes longer than usual, check that this provisioner is installed and running.");
    Some(finding.since(since).warning_if(!view.is_older(since, GRACE * 2)))
}

/// Returns whether something is under way that may let a pod fit: a preemption, the binding of a claim, or the end
/// of another pod of its workload.
fn may_fit_soon(view: &View<'_>, pod: &Pod, message: &str) -> bool {
    !pod.status.nominated_node_name.is_empty()
        || mentions(message, &["unbound immediate"])
        || has_terminating_sibling(view, pod)
}

fn has_terminating_sibling(view: &View<'_>, pod: &Pod) -> bool {
    view.load(Kind::Pod, &pod.metadata.namespace);
    let shrinking = view.shrinking.get_or_init(|| {
        let terminating = view.scene.snapshot.all::<Pod>().filter(|other| other.metadata.is_deleting());
        terminating.map(|other| view.workload(other)).collect()
    });
    shrinking.contains(&view.workload(pod))
}
