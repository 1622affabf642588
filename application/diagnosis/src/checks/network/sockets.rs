//! What a ready pod's sockets show, whatever its log says: closed ports, and connections that it tries in vain.

use super::{compose_projects, listening, reachability};
use crate::facts::addresses::Address;
use crate::facts::calls::Call;
use crate::facts::observed::Observed;
use crate::facts::{addresses, calls};
use crate::finding::{Finding, ObjectRef, named};
use crate::scene::Subject;
use crate::view::View;
use steersman_domain::Pod;
use steersman_domain::inspection::Sockets;

/// A pod counts as retrying in vain once this many connections, and more than half of all its attempts, have failed.
/// A few failures are normal during startup.
const REPEATED: u64 = 10;

/// Checks the sockets of a ready pod. Its containers share them, so the first container stands for all.
pub(crate) fn check_ready(view: &View<'_>, container: Observed<'_>) -> Vec<Finding> {
    let pod = container.pod;
    if pod.spec.containers.first().is_none_or(|first| first.name != container.spec.name) {
        return Vec::new();
    }
    let Some(sockets) = view.sockets(pod) else { return Vec::new() };
    if matches!(view.subject, Subject::Selection(_)) {
        listening::record_published_ports(view, pod, sockets);
    }
    let mut findings = listening::published_ports(view, pod, sockets);
    findings.extend(listening::local_behind_services(view, pod, sockets));
    findings.extend(failed_connections(view, pod, sockets));
    findings
}

fn failed_connections(view: &View<'_>, pod: &Pod, sockets: &Sockets) -> Vec<Finding> {
    let workload = view.workload(pod);
    let mut findings = Vec::new();
    for address in &sockets.unanswered {
        let host = address.ip().to_string();
        let mut calls = calls::calls_of(view, pod, &[Address { host: &host, port: Some(address.port()) }]);
        if calls.is_empty() {
            // An IP address is looked up only in the pod's own namespace.
            calls = calls::calls_of(view, pod, &addresses::configured_addresses(view, pod));
            calls.retain(|call| call.service.spec.cluster_ip == host.as_str());
        }
        let mut causes = obstacles(view, pod, &calls);
        causes.extend(compose_projects::unanswered(view, pod, *address));
        if causes.is_empty() {
            // The program may do without it, as with a server for updates or statistics.
            let workload = ObjectRef::from(&workload).with_namespace();
            view.note(Some(pod), &format!("{workload} connects to {address}, which does not answer"));
        }
        let evidence = format!("{} connects to {address}, which does not answer", named(&workload));
        findings.extend(causes.into_iter().map(|finding| finding.evidence(&evidence)));
    }
    // The kernel only counts refused connections, so the configuration has to tell where they went.
    let Sockets { attempts, failed_attempts, .. } = *sockets;
    if failed_attempts >= REPEATED && failed_attempts > attempts / 2 {
        let calls = calls::calls_of(view, pod, &addresses::configured_addresses(view, pod));
        let evidence = format!("{failed_attempts} of {attempts} connections from {} failed", named(&workload));
        findings.extend(obstacles(view, pod, &calls).into_iter().map(|finding| finding.evidence(&evidence)));
    }
    findings
}

fn obstacles(view: &View<'_>, pod: &Pod, calls: &[Call<'_>]) -> Vec<Finding> {
    calls.iter().flat_map(|call| reachability::obstacles(view, pod, *call)).map(Finding::into_error).collect()
}
