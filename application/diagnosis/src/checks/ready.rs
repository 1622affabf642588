//! Failures behind pods that are ready. This takes requests for each pod, so it is done only for a named object.

use super::containers::Observed;
use crate::finding::{Finding, named};
use crate::view::View;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::{Key, Object, Pod, ProbeKind};

/// The number of pods that stand for a workload.
const PODS_PER_WORKLOAD: usize = 3;
/// The number of workloads whose ready pods one diagnosis examines.
const MAX_WORKLOADS: usize = 20;

impl<'a> View<'a> {
    /// Checks an object, then its ready pods, then the ready pods of all that they depend on.
    pub(crate) fn check_in_depth(&self, object: &Object) -> Vec<Finding> {
        let mut findings = self.check(object);
        findings.extend(self.neighbours(object));
        findings.extend(self.failing_requests(object));
        let mut examined = BTreeSet::new();
        // Following a call checks the pods of its Service, so each pass finds the next link of the chains.
        loop {
            let mut workloads = self.ready_pods_by_workload();
            workloads.retain(|workload, _| !examined.contains(workload));
            if workloads.is_empty() {
                break;
            }
            for (workload, pods) in workloads {
                if examined.len() < MAX_WORKLOADS {
                    findings.extend(self.ready_workload(&workload, pods));
                } else {
                    self.skip("the ready pods of further workloads".to_owned(), "name one of them");
                }
                examined.insert(workload);
            }
        }
        findings.into_iter().map(|finding| finding.affecting(&object.key())).collect()
    }

    fn ready_pods_by_workload(&self) -> BTreeMap<Key, Vec<&'a Pod>> {
        let mut workloads: BTreeMap<Key, Vec<&Pod>> = BTreeMap::new();
        for pod in self.pods_without_error().into_iter().filter(|pod| pod.is_ready()) {
            workloads.entry(self.workload(pod)).or_default().push(pod);
        }
        workloads
    }

    fn ready_workload(&self, workload: &Key, mut pods: Vec<&Pod>) -> Vec<Finding> {
        if pods.len() > PODS_PER_WORKLOAD {
            let what =
                format!("{} of the {} ready pods of {}", pods.len() - PODS_PER_WORKLOAD, pods.len(), named(workload));
            self.skip(what, "the newest ones stand for them");
        }
        pods.sort_by_key(|pod| Reverse(pod.metadata.creation_timestamp));
        let findings = pods.into_iter().take(PODS_PER_WORKLOAD).flat_map(|pod| self.ready_pod(pod));
        findings.map(|finding| finding.affecting(workload)).collect()
    }

    fn ready_pod(&self, pod: &Pod) -> Vec<Finding> {
        let mut findings = Vec::new();
        for container in Observed::all(pod) {
            if container.status.state.running.is_none() {
                continue;
            }
            findings.extend(self.logged_failures(container));
            findings.extend(self.throttled(container));
            findings.extend(self.short_of_memory(container));
            findings.extend(self.earlier_lack_of_memory(container));
            findings.extend(self.faltering_probe(container, ProbeKind::Liveness));
            findings.extend(self.faltering_probe(container, ProbeKind::Readiness));
            findings.extend(self.outdated_variables(container));
        }
        findings.extend(self.called_services(pod));
        findings.extend(self.lost_configuration(pod));
        findings.extend(self.bindings_of(pod));
        findings
    }
}
