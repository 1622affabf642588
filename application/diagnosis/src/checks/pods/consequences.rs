//! Errors in a log that only pass on the failure of something else.

use super::logs::LOG_ERRORS;
use crate::facts::calls;
use crate::finding::{Finding, ObjectRef, Severity};
use crate::logs::lines::is_passed_on;
use crate::view::View;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::Resource as _;

const WORKLOADS: [&str; 3] = ["Deployment", "StatefulSet", "DaemonSet"];

/// Joins the finding about a log with the finding that explains it: another one of the same workload, or one of a
/// workload that it calls.
pub(crate) fn fold_consequences(view: &View<'_>, findings: Vec<Finding>) -> Vec<Finding> {
    let mut by_object: BTreeMap<ObjectRef, Vec<usize>> = BTreeMap::new();
    for (index, finding) in findings.iter().enumerate() {
        // A warning explains a failure only if it has seen errors begin, or is about the Service that is called.
        if finding.severity == Severity::Error || finding.onset.is_some() || finding.object.kind == "Service" {
            let workloads = finding.affected.iter().filter(|object| WORKLOADS.contains(&object.kind.as_str()));
            for object in workloads.chain([&finding.object]) {
                by_object.entry(object.clone()).or_default().push(index);
            }
        }
    }
    let mut findings: Vec<Option<Finding>> = findings.into_iter().map(Some).collect();
    for index in 0..findings.len() {
        let Some(consequence) = findings[index].take_if(|it| it.reason == LOG_ERRORS && is_passed_on(&it.log)) else {
            continue;
        };
        let objects = sources(view, &consequence);
        let mut causes = objects.iter().filter_map(|object| by_object.get(object)).flatten().copied();
        match causes.find(|other| findings[*other].as_ref().is_some_and(|it| can_explain(it, &consequence))) {
            Some(other) => findings[other] = findings[other].take().map(|cause| absorb(cause, consequence)),
            None => findings[index] = Some(consequence),
        }
    }
    findings.into_iter().flatten().collect()
}

/// Returns whether a finding is more than another log error of the same object.
fn can_explain(other: &Finding, consequence: &Finding) -> bool {
    other.object != consequence.object || other.reason != LOG_ERRORS
}

/// Returns the objects whose failure a pod can pass on.
fn sources(view: &View<'_>, finding: &Finding) -> BTreeSet<ObjectRef> {
    let mut objects = BTreeSet::from([finding.object.clone()]);
    let Some(pod) = view.witness(finding) else { return objects };
    for service in calls::called_by(view, pod, &[&finding.cause, &finding.log]) {
        let namespace = &service.metadata.namespace;
        // A finding reaches the owner of its namespace, who may not read the logs of another one.
        if *namespace == pod.metadata.namespace && !service.spec.selector.is_empty() {
            objects.insert((&service.key()).into());
            objects.extend(view.workloads_with(namespace, &service.spec.selector).iter().map(ObjectRef::from));
        }
    }
    objects
}

fn absorb(cause: Finding, consequence: Finding) -> Finding {
    let mut cause = cause.evidence(format!("log of {}: {}", consequence.object, consequence.log));
    cause.severity = cause.severity.min(consequence.severity);
    cause.quoted.extend(consequence.quoted);
    cause.affected.extend(consequence.affected.into_iter().chain([consequence.object]));
    cause.affected.remove(&cause.object);
    cause
}
