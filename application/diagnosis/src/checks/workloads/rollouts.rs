//! Deployments, ReplicaSets, StatefulSets and DaemonSets.

use super::{creation, dependencies};
use crate::checks::{check_each, check_key};
use crate::facts::node_selection::unselected;
use crate::finding::{Finding, argument, named};
use crate::view::{GRACE, View};
use steersman_application::rollout::{RolloutState, RolloutStatus};
use steersman_domain::meta::condition;
use steersman_domain::{
    DaemonSet, Deployment, Key, Kind, Node, ObjectMeta, Pod, REVISION_HASH, ReplicaSet, Resource as _, StatefulSet,
};

/// Returns whether a failing pod holds up the rollout of a StatefulSet. The controller replaces no pod while one is not
/// ready, even if the new template would correct that very pod.
fn blocks_rollout(set: &StatefulSet, pod: &Pod) -> bool {
    let is_outdated = pod.metadata.labels.get(REVISION_HASH).is_some_and(|hash| *hash != set.status.update_revision);
    is_outdated && !pod.is_ready() && !pod.metadata.is_deleting() && set.status.updated_replicas == 0
}

fn blocked_rollout(set: &Key, pod: &Pod) -> Finding {
    let cause = format!("its new template cannot roll out while the old pod {} is failing", pod.metadata.name);
    Finding::error(set, "RolloutBlocked", cause)
        .remedy(format!("If the new template fixes that, run `kubectl delete {}`.", argument(&pod.key())))
        .suspect(set)
}

/// Checks the pods that an object controls.
pub(super) fn pods_of(view: &View<'_>, owner: &ObjectMeta) -> Vec<Finding> {
    check_each(view, view.controlled::<Pod>(owner))
}

/// Reports a workload without replicas, but only to a user who has asked for it, since that state is intended.
fn scaled_to_zero(view: &View<'_>, key: &Key, replicas: i32) -> Option<Finding> {
    if replicas != 0 || !view.is_subject(key) {
        return None;
    }
    let finding = Finding::warning(key, "Stopped", "it is scaled to 0 replicas");
    Some(finding.remedy("If it should be running, raise replicas.").suspect(key))
}

pub(crate) fn check_deployment(view: &View<'_>, deployment: &Deployment) -> Vec<Finding> {
    let key = deployment.key();
    let status = &deployment.status;
    let desired = deployment.replicas();
    let mut findings = check_each(view, view.controlled::<ReplicaSet>(&deployment.metadata));
    if status.updated_replicas == 0 && status.replicas > 0 {
        findings.extend(dependencies::held_update(view, &key, &deployment.spec.template));
    }
    if let RolloutState::Failed(_) = RolloutStatus::of_deployment(deployment).state
        && let Some(progressing) = condition(&status.conditions, "Progressing")
    {
        let stall = format!("the rollout has stalled with {} of {desired} pods updated", status.updated_replicas);
        // If pods fail, the stall is only a consequence. Otherwise it is all that can be said.
        for finding in &mut findings {
            finding.evidence.insert(0, stall.clone());
        }
        if findings.is_empty() {
            let finding = Finding::error(&key, "RolloutStalled", stall)
                .remedy("If the pods need more time to start, raise progressDeadlineSeconds.")
                .since(progressing.last_transition_time);
            findings.push(finding.suspect(&key));
        }
    }
    if deployment.spec.paused && status.updated_replicas < desired {
        let cause = "its rollout is paused, so its last change has not reached all pods";
        let remedy = format!("If that change is ready to go out, run `kubectl rollout resume {}`.", argument(&key));
        findings.push(Finding::warning(&key, "RolloutPaused", cause).remedy(remedy).suspect(&key));
    }
    findings.extend(scaled_to_zero(view, &key, desired));
    findings.extend(unobserved(view, deployment));
    findings
}

/// Explains a Deployment that no controller has ever looked at.
fn unobserved(view: &View<'_>, deployment: &Deployment) -> Option<Finding> {
    let created = deployment.metadata.creation_timestamp;
    if deployment.status.observed_generation != 0 || !view.is_older(created, GRACE * 2) {
        return None;
    }
    let cause = format!("no controller has acted on this workload for {}", view.age(created));
    let finding = Finding::error(&deployment.key(), "NoController", cause);
    Some(finding.remedy("Check that the controller manager is running and has a leader."))
}

pub(crate) fn check_replica_set(view: &View<'_>, set: &ReplicaSet) -> Vec<Finding> {
    let mut findings = pods_of(view, &set.metadata);
    findings.extend(refused_replicas(view, set));
    findings
}

/// Explains the pods that a ReplicaSet lacks because the API refuses to create them.
fn refused_replicas(view: &View<'_>, set: &ReplicaSet) -> Vec<Finding> {
    let Some(failure) = condition(&set.status.conditions, "ReplicaFailure") else { return Vec::new() };
    if !failure.is_true() || set.status.replicas.0 >= set.replicas() {
        return Vec::new();
    }
    // A quota may refuse the extra pod of a rollout until an old pod has gone. Such a rollout still makes progress.
    if set.status.ready_replicas > 0 && !view.is_older(failure.last_transition_time, GRACE) {
        return Vec::new();
    }
    let refusals = creation::refused(view, &view.workload_of(set.key(), &set.metadata), &failure.message);
    refusals.into_iter().map(|finding| finding.since(failure.last_transition_time)).collect()
}

pub(crate) fn check_stateful_set(view: &View<'_>, set: &StatefulSet) -> Vec<Finding> {
    let key = set.key();
    let mut findings = Vec::new();
    let status = &set.status;
    if status.updated_replicas == 0 && status.replicas.0 > 0 && status.current_revision != status.update_revision {
        findings.extend(dependencies::held_update(view, &key, &set.spec.template));
    }
    let is_held = !findings.is_empty();
    for pod in view.controlled::<Pod>(&set.metadata) {
        let of_pod = check_key(view, &pod.key());
        if !of_pod.is_empty() && !is_held && blocks_rollout(set, pod) {
            findings.push(blocked_rollout(&key, pod));
        }
        findings.extend(of_pod);
    }
    if set.status.replicas.0 < set.replicas() {
        findings.extend(creation::refused_lately(view, &key, &set.metadata));
    }
    findings.extend(missing_governing_service(view, set));
    findings.extend(scaled_to_zero(view, &key, set.replicas()));
    findings
}

fn missing_governing_service(view: &View<'_>, set: &StatefulSet) -> Option<Finding> {
    if set.spec.service_name.is_empty() || !view.is_older(set.metadata.creation_timestamp, GRACE) {
        return None;
    }
    let key = set.key();
    // Many charts name a Service that they never create. That only matters if something looks up a pod's name.
    if set.status.ready_replicas >= set.replicas() && !view.is_subject(&key) {
        return None;
    }
    let service = Key::new(Kind::Service, &key.namespace, &set.spec.service_name);
    let missing = view.missing(&service, &format!("the DNS names of the pods of {} need it", named(&key)))?;
    Some(missing.into_warning().suspect(&key))
}

pub(crate) fn check_daemon_set(view: &View<'_>, set: &DaemonSet) -> Vec<Finding> {
    let mut findings = pods_of(view, &set.metadata);
    if set.status.current_number_scheduled.0 < set.status.desired_number_scheduled.0 {
        findings.extend(creation::refused_lately(view, &set.key(), &set.metadata));
    }
    if findings.is_empty() {
        findings.extend(selects_no_node(view, set));
    }
    findings
}

fn selects_no_node(view: &View<'_>, set: &DaemonSet) -> Option<Finding> {
    if set.status.desired_number_scheduled.0 != 0 || set.status.observed_generation <= 0 {
        return None;
    }
    let key = set.key();
    let spec = &set.spec.template.spec;
    let nodes = view.all::<Node>("");
    if nodes.iter().any(|node| spec.selects(&node.metadata)) {
        return None;
    }
    let why = unselected(spec, &nodes);
    // DaemonSets for hardware that a cluster lacks are common. A node with a similar label points to a mistake.
    let has_similar_label = why.contains("instead of");
    if !has_similar_label && !view.is_subject(&key) {
        return None;
    }
    let finding = Finding::warning(&key, "NodeSelector", format!("it has no pods: {why}"));
    Some(finding.remedy("Fix the selector, or label a node.").suspect(&key))
}
