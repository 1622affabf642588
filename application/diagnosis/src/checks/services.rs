//! Services without pods behind them, or without the address that they ask for.

use super::network_policies::CONNECTION_DENIED;
use super::selectors::Unmatched;
use crate::finding::{Finding, Severity, named};
use crate::kinds::embedded::LoadBalancerStatus;
use crate::view::{GRACE, LONG_GRACE, View};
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
fn port_obstacle(service: &Service) -> Option<&Condition> {
    let conditions = &service.status.conditions;
    if let Some(pending) = condition(conditions, "LoadBalancerPending")
        && pending.is_true()
    {
        return Some(pending);
    }
    // A remapped port works, although under another number.
    condition(conditions, "PortsBound").filter(|bound| !bound.is_true() && bound.reason != "PortRemapped")
}

impl View<'_> {
    pub(super) fn service(&self, service: &Service) -> Vec<Finding> {
        let key = service.key();
        let selector = &service.spec.selector;
        let mut findings = Vec::from_iter(self.unexposed(service));
        if service.external_name().is_some() {
            return findings;
        }
        if selector.is_empty() {
            findings.extend(self.without_endpoints(service));
            return findings;
        }
        let pods = self.selected(&key.namespace, selector);
        if let Some(unmatched) = self.unmatched(&key.namespace, selector) {
            findings.extend(self.selector_mismatch(service, &unmatched));
        } else if pods.is_empty() {
            for workload in self.selected_workloads(&key.namespace, selector) {
                findings.extend(self.check_key(&workload));
            }
            if self.is_subject(&key) {
                findings.extend(self.stopped_workloads(service));
            }
        }
        for finding in self.check_each(pods.iter().copied()) {
            // A healthy pod still serves this Service if a policy blocks its calls to another one.
            if finding.reason != CONNECTION_DENIED || finding.severity == Severity::Error {
                findings.push(finding);
            }
        }
        for port in &service.spec.ports {
            findings.extend(self.wrong_target_port(service, port, &pods));
        }
        findings
    }

    pub(super) fn has_ready_pod(&self, service: &Service) -> bool {
        self.selected(&service.metadata.namespace, &service.spec.selector).iter().any(|pod| pod.is_ready())
    }

    /// Checks a Service to which something sends requests. For such a Service, a stopped workload is a failure too.
    pub(super) fn backend(&self, service: &Service) -> Vec<Finding> {
        let findings = self.check_key(&service.key());
        if findings.is_empty() { self.stopped_workloads(service) } else { findings }
    }

    /// Reports the workloads without replicas that leave a Service without pods.
    fn stopped_workloads(&self, service: &Service) -> Vec<Finding> {
        let selector = &service.spec.selector;
        if selector.is_empty() || self.has_ready_pod(service) {
            return Vec::new();
        }
        let cause = format!("it is scaled to 0 replicas, so {} has no pods", named(&service.key()));
        let mut findings = Vec::new();
        for workload in self.selected_workloads(&service.metadata.namespace, selector) {
            if self.has_no_replicas(&workload) {
                let finding = Finding::warning(&workload, "Stopped", &cause);
                findings.push(finding.remedy("Raise replicas.").suspect(&workload, &["replicas"]));
            }
        }
        findings
    }

    fn has_no_replicas(&self, workload: &Key) -> bool {
        match self.object(workload) {
            Some(Object::Deployment(deployment)) => deployment.replicas() == 0,
            Some(Object::StatefulSet(set)) => set.replicas() == 0,
            _ => false,
        }
    }

    /// Returns whether a Service is so new that what belongs to it may be the next object of the same manifest. A user
    /// who asks for the Service is told its state all the same.
    fn may_be_incomplete(&self, service: &Service) -> bool {
        !self.is_subject(&service.key()) && !self.is_older(service.metadata.creation_timestamp, GRACE)
    }

    fn selector_mismatch(&self, service: &Service, unmatched: &Unmatched) -> Option<Finding> {
        let key = service.key();
        let finding = Finding::error(&key, "SelectorMismatch", unmatched.cause("it")).suspect(&key, &["selector"]);
        if unmatched.near_miss.is_some() {
            Some(finding.remedy("Correct the selector, or the labels of the pods."))
        } else if self.may_be_incomplete(service) {
            None
        } else {
            Some(finding.remedy("Start its pods, or correct the selector.").into_warning())
        }
    }

    /// Checks a Service without a selector, whose EndpointSlices someone else has to write.
    fn without_endpoints(&self, service: &Service) -> Option<Finding> {
        let key = service.key();
        if self.may_be_incomplete(service)
            || is_served_by_cluster(service)
            || !self.knows(Kind::EndpointSlice, &key.namespace)
        {
            return None;
        }
        for slice in self.all::<EndpointSlice>(&key.namespace) {
            let is_own = slice.metadata.labels.get("kubernetes.io/service-name") == Some(&key.name);
            if is_own && !slice.endpoints.is_empty() {
                return None;
            }
        }
        let cause = "it has no selector, and no EndpointSlice lists an endpoint";
        let finding = Finding::warning(&key, "NoEndpoints", cause);
        Some(finding.remedy("Add a selector, or an EndpointSlice.").suspect(&key, &["selector"]))
    }

    /// Explains a Service that should be reachable from outside the cluster, and is not.
    fn unexposed(&self, service: &Service) -> Option<Finding> {
        let key = service.key();
        if let Some(obstacle) = port_obstacle(service) {
            // The message has the form "cause: remedy".
            let message = obstacle.message.as_str();
            let (cause, remedy) = message.rsplit_once(": ").unwrap_or((message, "choose another port"));
            let finding = Finding::error(&key, &obstacle.reason, cause).since(obstacle.last_transition_time);
            return Some(finding.remedy(format!("To resolve it, {remedy}.")).suspect(&key, &["ports", "type"]));
        }
        if !service.is_load_balancer() || LoadBalancerStatus::of(service).has_address() {
            return None;
        }
        let since = service.metadata.creation_timestamp;
        let grace = if self.is_subject(&key) { GRACE } else { LONG_GRACE };
        if !self.is_older(since, grace) {
            return None;
        }
        let warnings = self.warnings("Service", &service.metadata);
        let why = warnings.first().map_or("no controller has given it one", |event| &event.message);
        let finding = Finding::error(&key, "NoLoadBalancer", format!("it has no external address: {why}"))
            .remedy("Check the cloud's controller, install one for load balancers, or use the type NodePort.")
            .since(since);
        Some(finding.suspect(&key, &["type"]))
    }
}
