//! The objects that lead to a named workload or Service. Its pods do not refer to them, but fail their users with them.

use super::reachability;
use crate::checks::check_key;
use crate::facts::selectors;
use crate::finding::Finding;
use crate::labels::{has_labels, pod_labels};
use crate::view::View;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::{HorizontalPodAutoscaler, Key, Map, Object, Pod, Resource as _, Service, Str};

pub(crate) fn check_neighbours(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let labels = match (object, pod_labels(object)) {
        _ if object.meta().is_deleting() => return Vec::new(),
        (Object::Service(service), _) => return blocked_callers(view, service),
        (Object::Deployment(_) | Object::StatefulSet(_) | Object::DaemonSet(_), Some(labels)) => labels,
        _ => return Vec::new(),
    };
    let workload = object.key();
    let mut findings = Vec::new();
    for service in view.all::<Service>(&workload.namespace) {
        if is_meant_for(view, service, &workload, labels) {
            findings.extend(own_findings(view, &service.key()));
            findings.extend(blocked_callers(view, service));
        }
    }
    for scaler in view.all::<HorizontalPodAutoscaler>(&workload.namespace) {
        let target = &scaler.spec.scale_target_ref;
        if target.name == workload.name && target.kind == workload.kind_names().kind {
            findings.extend(check_key(view, &scaler.key()));
        }
    }
    // The workload itself does its job, so its exit code stays 0.
    findings.into_iter().map(Finding::into_warning).collect()
}

/// Returns whether a Service selects the pods of a workload, or misses them narrowly and has no others.
fn is_meant_for(view: &View<'_>, service: &Service, workload: &Key, labels: &Map<Str>) -> bool {
    let selector = &service.spec.selector;
    match selectors::unmatched(view, &workload.namespace, selector) {
        Some(unmatched) => match unmatched.near_miss {
            Some(near) => near.owner == *workload,
            None => service.metadata.name == workload.name,
        },
        None => !selector.is_empty() && has_labels(labels, selector),
    }
}

fn own_findings(view: &View<'_>, key: &Key) -> Vec<Finding> {
    let mut findings = check_key(view, key);
    findings.retain(|finding| finding.object == key.into());
    findings
}

/// Reports the policies that keep pods of its namespace from a Service which they name.
fn blocked_callers(view: &View<'_>, service: &Service) -> Vec<Finding> {
    let namespace = &service.metadata.namespace;
    if view.dynamic(&NETWORK_POLICY, namespace).is_empty() {
        return Vec::new();
    }
    let symptom = format!("calls {}", service.metadata.name);
    let mut findings = Vec::new();
    for pod in view.all::<Pod>(namespace).into_iter().filter(|pod| !pod.is_terminal()) {
        findings.extend(view.once_per_controller(pod, &symptom, || reachability::blocked_calls_to(view, pod, service)));
    }
    findings
}
