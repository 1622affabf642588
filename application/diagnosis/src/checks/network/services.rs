//! Services without pods behind them, or without the address that they ask for.

use super::network_policies::CONNECTION_DENIED;
use super::target_ports;
use crate::checks::{check_each, check_key};
use crate::facts::calls::has_ready_pod;
use crate::facts::selectors;
use crate::facts::selectors::Unmatched;
use crate::finding::{Finding, Severity, named};
use crate::view::{GRACE, LONG_GRACE, View};
use steersman_application::network::services::ANNOUNCED;
use steersman_domain::meta::condition;
use steersman_domain::{Condition, EndpointSlice, Key, Kind, Object, Resource as _, Service};
use steersman_kubernetes::k4s::POD_NAMES;

/// Returns whether the cluster itself serves a Service, which then needs neither a selector nor endpoints.
fn is_served_by_cluster(service: &Service) -> bool {
    let meta = &service.metadata;
    meta.namespace == "kube-system"
        || meta.name == "kubernetes"
        || meta.labels.keys().any(|label| label.starts_with("steersman.io/"))
        || meta.annotations.contains_key(POD_NAMES)
}

/// Returns the condition by which Steersman reports that it cannot open a port of a Service on the hosts.
fn port_obstacle<'a>(view: &View<'_>, service: &'a Service) -> Option<&'a Condition> {
    let conditions = &service.status.conditions;
    if let Some(pending) = condition(conditions, "LoadBalancerPending")
        && pending.is_true()
    {
        return Some(pending);
    }
    // A remapped port works, although under another number.
    let unbound =
        condition(conditions, "PortsBound").filter(|bound| !bound.is_true() && bound.reason != "PortRemapped");
    // An election takes a few seconds.
    let unannounced = condition(conditions, ANNOUNCED).filter(|report| !report.is_true());
    unbound.or(unannounced.filter(|report| view.is_older(report.last_transition_time, GRACE)))
}

pub(crate) fn check_service(view: &View<'_>, service: &Service) -> Vec<Finding> {
    let key = service.key();
    let selector = &service.spec.selector;
    let mut findings = Vec::from_iter(unexposed(view, service));
    if service.external_name().is_some() {
        return findings;
    }
    if selector.is_empty() {
        findings.extend(without_endpoints(view, service));
        return findings;
    }
    let pods = view.selected(&key.namespace, selector);
    if let Some(unmatched) = selectors::unmatched(view, &key.namespace, selector) {
        findings.extend(selector_mismatch(view, service, &unmatched));
    } else if pods.is_empty() {
        for workload in view.workloads_with(&key.namespace, selector) {
            findings.extend(check_key(view, &workload));
        }
        if view.is_subject(&key) {
            findings.extend(stopped_workloads(view, service));
        }
    }
    for finding in check_each(view, pods.iter().copied()) {
        // A healthy pod still serves this Service if a policy blocks its calls to another one.
        if finding.reason != CONNECTION_DENIED || finding.severity == Severity::Error {
            findings.push(finding);
        }
    }
    findings.extend(target_ports::check_ports(view, service, &pods));
    findings
}

/// Checks a Service to which something sends requests. For such a Service, a stopped workload is a failure too.
pub(crate) fn check_backend(view: &View<'_>, service: &Service) -> Vec<Finding> {
    let findings = check_key(view, &service.key());
    if findings.is_empty() { stopped_workloads(view, service) } else { findings }
}

/// Reports the workloads without replicas that leave a Service without pods.
fn stopped_workloads(view: &View<'_>, service: &Service) -> Vec<Finding> {
    let selector = &service.spec.selector;
    if selector.is_empty() || has_ready_pod(view, service) {
        return Vec::new();
    }
    let cause = format!("the workload is scaled to 0 replicas, so {} has no pods", named(&service.key()));
    let mut findings = Vec::new();
    for workload in view.workloads_with(&service.metadata.namespace, selector) {
        if has_no_replicas(view, &workload) {
            let finding = Finding::warning(&workload, "Stopped", &cause);
            findings.push(finding.remedy("If it should be running, raise replicas.").suspect(&workload));
        }
    }
    findings
}

fn has_no_replicas(view: &View<'_>, workload: &Key) -> bool {
    match view.object(workload) {
        Some(Object::Deployment(deployment)) => deployment.replicas() == 0,
        Some(Object::StatefulSet(set)) => set.replicas() == 0,
        _ => false,
    }
}

/// Returns whether a Service is so new that what belongs to it may be the next object of the same manifest. A user
/// who asks for the Service gets its state all the same.
fn may_be_incomplete(view: &View<'_>, service: &Service) -> bool {
    !view.is_subject(&service.key()) && !view.is_older(service.metadata.creation_timestamp, GRACE)
}

fn selector_mismatch(view: &View<'_>, service: &Service, unmatched: &Unmatched) -> Option<Finding> {
    let key = service.key();
    let finding = Finding::error(&key, "SelectorMismatch", unmatched.cause("it")).suspect(&key);
    if unmatched.near_miss.is_some() {
        Some(finding.remedy("If the Service should target these pods, fix its selector or their labels."))
    } else if may_be_incomplete(view, service) {
        None
    } else {
        Some(finding.remedy("Start its pods, or fix the selector.").into_warning())
    }
}

/// Checks a Service without a selector, whose EndpointSlices someone else has to write.
fn without_endpoints(view: &View<'_>, service: &Service) -> Option<Finding> {
    let key = service.key();
    if may_be_incomplete(view, service)
        || is_served_by_cluster(service)
        || !view.knows(Kind::EndpointSlice, &key.namespace)
    {
        return None;
    }
    for slice in view.all::<EndpointSlice>(&key.namespace) {
        let is_own = slice.metadata.labels.get("kubernetes.io/service-name") == Some(&key.name);
        if is_own && !slice.endpoints.is_empty() {
            return None;
        }
    }
    let cause =
        "the Service has no endpoints, because it has no selector and no EndpointSlice provides addresses for it";
    let finding = Finding::warning(&key, "NoEndpoints", cause);
    Some(finding.remedy("Add a selector, or an EndpointSlice.").suspect(&key))
}

/// Explains a Service that should be reachable from outside the cluster, and is not.
fn unexposed(view: &View<'_>, service: &Service) -> Option<Finding> {
    let key = service.key();
    if let Some(obstacle) = port_obstacle(view, service) {
        // The message has the form "cause: remedy".
        let message = obstacle.message.as_str();
        let (cause, remedy) = message.rsplit_once(": ").unwrap_or((message, "choose another port"));
        let finding = Finding::error(&key, &obstacle.reason, cause).since(obstacle.last_transition_time);
        return Some(finding.remedy(format!("To resolve it, {remedy}.")).suspect(&key));
    }
    if !service.is_load_balancer() || !service.ingress_points().is_empty() {
        return None;
    }
    let since = service.metadata.creation_timestamp;
    let grace = if view.is_subject(&key) { GRACE } else { LONG_GRACE };
    if !view.is_older(since, grace) {
        return None;
    }
    let warnings = view.warnings("Service", &service.metadata);
    let why = warnings.first().map_or("no controller has assigned one", |event| &event.message);
    let finding = Finding::error(&key, "NoLoadBalancer", format!("the Service has no external address: {why}"))
        .remedy(
            "Check the cloud controller, or install a load balancer controller. If its port may be opened on all \
             nodes, use the type NodePort.",
        )
        .since(since);
    Some(finding.suspect(&key))
}
