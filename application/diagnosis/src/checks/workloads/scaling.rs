//! HorizontalPodAutoscalers that cannot scale their target.

use crate::checks::check_key;
use crate::finding::{Finding, named};
use crate::view::{GRACE, View};
use steersman_domain::meta::condition;
use steersman_domain::{Container, HorizontalPodAutoscaler, Key, Kind, Object, Pod, ReplicaSet, Resource as _};

/// The kinds of targets that are checked. For a target of another kind, only the autoscaler's conditions are reported.
const TARGET_KINDS: [Kind; 3] = [Kind::Deployment, Kind::StatefulSet, Kind::ReplicaSet];

fn target_of(scaler: &HorizontalPodAutoscaler) -> Option<Key> {
    let reference = &scaler.spec.scale_target_ref;
    let kind = TARGET_KINDS.into_iter().find(|kind| kind.info().kind == reference.kind)?;
    Some(Key::new(kind, &scaler.metadata.namespace, &reference.name))
}

/// Returns whether a container requests a resource. A limit counts, since it is the default of the request.
fn requests(container: &Container, resource: &str) -> bool {
    container.resources.requests.contains_key(resource) || container.resources.limits.contains_key(resource)
}

/// Reports an autoscaler that would add replicas if its maximum allowed it.
fn at_maximum(scaler: &HorizontalPodAutoscaler) -> Option<Finding> {
    let limited = condition(&scaler.status.conditions, "ScalingLimited")?;
    if !limited.is_true() || limited.reason != "TooManyReplicas" {
        return None;
    }
    let key = scaler.key();
    let cause = format!("the load needs more pods than maxReplicas ({}) allows", scaler.spec.max_replicas);
    let finding =
        Finding::warning(&key, "MaxReplicas", cause).remedy("Raise maxReplicas, or give each pod more resources.");
    Some(finding.since(limited.last_transition_time).suspect(&key))
}

pub(crate) fn check_autoscaler(view: &View<'_>, scaler: &HorizontalPodAutoscaler) -> Vec<Finding> {
    let target = target_of(scaler);
    if let Some(target) = &target
        && let Some(finding) = unsuitable_target(view, scaler, target)
    {
        return vec![finding];
    }
    let Some(inactive) = inactive(view, scaler) else { return Vec::from_iter(at_maximum(scaler)) };
    // Failing pods deliver no metrics, so a failure of the target is the deeper cause.
    if let Some(target) = &target {
        let of_target = check_key(view, target);
        if !of_target.is_empty() {
            return of_target;
        }
    }
    vec![inactive]
}

fn unsuitable_target(view: &View<'_>, scaler: &HorizontalPodAutoscaler, target: &Key) -> Option<Finding> {
    let key = scaler.key();
    if let Some(missing) = view.missing(target, &format!("{} scales it", named(&key))) {
        return Some(missing.suspect(&key));
    }
    if let Some(finding) = second_autoscaler(view, scaler, target) {
        return Some(finding);
    }
    if is_deciding(scaler) { None } else { without_request(view, scaler, target) }
}

/// Returns whether an autoscaler has made a decision without complaining about its metrics. A custom autoscaler may not
/// read metrics at all, even though the API adds a default CPU metric to its spec.
fn is_deciding(scaler: &HorizontalPodAutoscaler) -> bool {
    let conditions = &scaler.status.conditions;
    condition(conditions, "AbleToScale").is_some_and(|able| able.is_true())
        && condition(conditions, "ScalingActive")
            .is_none_or(|active| matches!(active.reason.as_str(), "ValidDecision" | "InvalidDecision"))
}

fn second_autoscaler(view: &View<'_>, scaler: &HorizontalPodAutoscaler, target: &Key) -> Option<Finding> {
    let name = &scaler.metadata.name;
    let scalers = view.all::<HorizontalPodAutoscaler>(&scaler.metadata.namespace);
    let rival =
        scalers.iter().find(|other| other.metadata.name != *name && target_of(other).as_ref() == Some(target))?;
    // The names are sorted, so that the checks of both autoscalers give the same text.
    let first = name.min(&rival.metadata.name);
    let second = name.max(&rival.metadata.name);
    let cause = format!("the autoscalers {first} and {second} both scale this workload, so they conflict");
    let finding = Finding::error(target, "TwoAutoscalers", cause);
    Some(finding.remedy("Keep only one autoscaler, and give it the metrics of both.").suspect(&scaler.key()))
}

/// Finds a container that lacks the request of which an autoscaler wants a percentage.
fn without_request(view: &View<'_>, scaler: &HorizontalPodAutoscaler, target: &Key) -> Option<Finding> {
    // This looks at a pod, since a pod has the defaults of a LimitRange and its template has not.
    let pod = first_pod_of(view, view.object(target)?)?;
    for metric in &scaler.spec.metrics {
        if let Some(source) = &metric.resource
            && source.target.average_utilization.is_some()
            && let Some(container) = pod.spec.containers.iter().find(|it| !requests(it, &source.name))
        {
            let resource = &source.name;
            let cause = format!(
                "container {} requests no {resource}, so {} cannot compute a percentage of it",
                container.name,
                named(&scaler.key())
            );
            let finding = Finding::error(target, "NoRequest", cause)
                .remedy(format!("Set resources.requests.{resource}."))
                .suspect(target);
            return Some(finding.suspect(&scaler.key()));
        }
    }
    None
}

fn first_pod_of<'a>(view: &View<'a>, workload: &Object) -> Option<&'a Pod> {
    if let Object::Deployment(_) = workload {
        let sets = view.controlled::<ReplicaSet>(workload.meta());
        sets.iter().find_map(|set| view.controlled::<Pod>(&set.metadata).first().copied())
    } else {
        view.controlled::<Pod>(workload.meta()).first().copied()
    }
}

/// Reports the condition by which an autoscaler says that it cannot scale.
fn inactive(view: &View<'_>, scaler: &HorizontalPodAutoscaler) -> Option<Finding> {
    let key = scaler.key();
    // Scaling is disabled on purpose for a target without replicas.
    let failure = ["AbleToScale", "ScalingActive"]
        .into_iter()
        .filter_map(|kind| condition(&scaler.status.conditions, kind))
        .find(|condition| condition.status == "False" && condition.reason != "ScalingDisabled")?;
    let since = failure.last_transition_time;
    let cause = format!("the autoscaler cannot scale: {}", failure.message);
    let finding = Finding::error(&key, &failure.reason, cause).since(since);
    if failure.reason == "InvalidDecision" {
        return Some(finding.remedy("Fix the AutoScaler implementation in the host program."));
    }
    // It takes a while until new pods have metrics.
    if !view.is_older(since, GRACE * 4) {
        return None;
    }
    let remedy = "Check its target, and that the metric source, such as metrics-server, is running.";
    Some(finding.remedy(remedy).suspect(&key))
}
