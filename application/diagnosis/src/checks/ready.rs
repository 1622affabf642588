//! Failures behind pods that are ready. This takes requests for each pod, so it is done only for a named object.

use super::observed::Observed;
use super::{access, calls, check, configuration, exits, logs, neighbours, probes, requests, usage};
use crate::finding::{Finding, named};
use crate::view::View;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::{Key, Object, Pod, ProbeKind};

/// The number of pods that stand for a workload.
const PODS_PER_WORKLOAD: usize = 3;
/// The number of workloads whose ready pods one diagnosis examines.
const MAX_WORKLOADS: usize = 20;

/// Checks an object, then its ready pods, then the ready pods of all that they depend on.
pub(crate) fn check_in_depth(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let mut findings = check(view, object);
    findings.extend(neighbours::check_neighbours(view, object));
    findings.extend(requests::failing_requests(view, object));
    let mut examined = BTreeSet::new();
    // Following a call checks the pods of its Service, so each pass finds the next link of the chains.
    loop {
        let mut workloads = ready_pods_by_workload(view);
        workloads.retain(|workload, _| !examined.contains(workload));
        if workloads.is_empty() {
            break;
        }
        for (workload, pods) in workloads {
            if examined.len() < MAX_WORKLOADS {
                findings.extend(ready_workload(view, &workload, pods));
            } else {
                view.skip("the ready pods of further workloads".to_owned(), "name one of them");
            }
            examined.insert(workload);
        }
    }
    findings.into_iter().map(|finding| finding.affecting(&object.key())).collect()
}

fn ready_pods_by_workload<'a>(view: &View<'a>) -> BTreeMap<Key, Vec<&'a Pod>> {
    let mut workloads: BTreeMap<Key, Vec<&Pod>> = BTreeMap::new();
    for pod in view.pods_without_error().into_iter().filter(|pod| pod.is_ready()) {
        workloads.entry(view.workload(pod)).or_default().push(pod);
    }
    workloads
}

fn ready_workload(view: &View<'_>, workload: &Key, mut pods: Vec<&Pod>) -> Vec<Finding> {
    if pods.len() > PODS_PER_WORKLOAD {
        let what =
            format!("{} of the {} ready pods of {}", pods.len() - PODS_PER_WORKLOAD, pods.len(), named(workload));
        view.skip(what, "the newest ones stand for them");
    }
    pods.sort_by_key(|pod| Reverse(pod.metadata.creation_timestamp));
    let findings = pods.into_iter().take(PODS_PER_WORKLOAD).flat_map(|pod| ready_pod(view, pod));
    findings.map(|finding| finding.affecting(workload)).collect()
}

fn ready_pod(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    let mut findings = Vec::new();
    for container in Observed::all(pod) {
        if container.status.state.running.is_none() {
            continue;
        }
        findings.extend(logs::logged_failures(view, container));
        findings.extend(usage::throttled(view, container));
        findings.extend(usage::short_of_memory(view, container));
        findings.extend(exits::earlier_lack_of_memory(view, container));
        findings.extend(probes::faltering_probe(view, container, ProbeKind::Liveness));
        findings.extend(probes::faltering_probe(view, container, ProbeKind::Readiness));
        findings.extend(configuration::outdated_variables(view, container));
    }
    findings.extend(calls::called_services(view, pod));
    findings.extend(configuration::lost_configuration(view, pod));
    findings.extend(access::bindings_of(view, pod));
    findings
}
