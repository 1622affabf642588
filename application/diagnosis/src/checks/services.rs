//! Services: their selectors, their ports and their addresses.

use super::{first_of, list};
use crate::finding::{Finding, named};
use crate::near;
use crate::reader::Collection;
use crate::scene::{Subject, Want};
use crate::view::{GRACE, LONG_GRACE, View, has_labels};
use serde_json::Value;
use steersman_domain::meta::condition;
use steersman_domain::{
    ContainerPort, CronJob, DaemonSet, Deployment, EndpointSlice, IntOrString, Key, Kind, Map, Pod, Protocol,
    Resource as _, Service, ServicePort, StatefulSet, Str,
};

fn declared(pod: &Pod) -> impl Iterator<Item = &ContainerPort> {
    pod.spec.containers.iter().chain(&pod.spec.init_containers).flat_map(|container| &container.ports)
}

/// Returns the port of a pod to which a port of a Service leads.
pub(super) fn target_port(port: &ServicePort, pod: &Pod) -> Option<u16> {
    let number = match &port.target_port {
        Some(IntOrString::Text(name)) => declared(pod).find(|own| own.name == *name)?.container_port,
        Some(IntOrString::Int(number @ 1..)) => *number,
        _ => port.port,
    };
    number.try_into().ok()
}

impl<'a> View<'a> {
    /// Returns the workloads of a namespace, with the labels of their pods.
    fn templates(&self, namespace: &str) -> Vec<(Key, &'a Map<Str>)> {
        let mut all = Vec::new();
        all.extend(
            self.all::<Deployment>(namespace).into_iter().map(|it| (it.key(), &it.spec.template.metadata.labels)),
        );
        all.extend(
            self.all::<StatefulSet>(namespace).into_iter().map(|it| (it.key(), &it.spec.template.metadata.labels)),
        );
        all.extend(
            self.all::<DaemonSet>(namespace).into_iter().map(|it| (it.key(), &it.spec.template.metadata.labels)),
        );
        let jobs = self.all::<CronJob>(namespace).into_iter();
        all.extend(jobs.map(|it| (it.key(), &it.spec.job_template.spec.template.metadata.labels)));
        all
    }

    /// Returns a text if neither a pod nor a template has some labels: the near miss, or nothing.
    pub(super) fn unmatched(&self, namespace: &str, selector: &Map<Str>) -> Option<String> {
        let is_known = self.knows(&Collection::of(&Key::new(Kind::Pod, namespace, "")));
        if selector.is_empty() || !is_known || !self.selected(namespace, selector).is_empty() {
            return None;
        }
        let mut all = self.templates(namespace);
        if all.iter().any(|(_, labels)| has_labels(labels, selector)) {
            return None;
        }
        let is_bare = |pod: &&Pod| pod.metadata.controller().is_none_or(|it| it.key(&pod.metadata.namespace).is_none());
        all.extend(self.all::<Pod>(namespace).into_iter().filter(is_bare).map(|pod| (pod.key(), &pod.metadata.labels)));
        Some(
            near::labels(selector, all)
                .map(|(owner, instead)| format!("; {} has {instead}", named(&owner)))
                .unwrap_or_default(),
        )
    }

    pub(super) fn has_ready_pod(&self, service: &Service) -> bool {
        self.selected(&service.metadata.namespace, &service.spec.selector).iter().any(|pod| pod.is_ready())
    }

    /// Checks a Service to which something sends requests, so that it must have pods.
    pub(super) fn backend(&self, service: &Service) -> Vec<Finding> {
        first_of(&[&|| self.check_each([service]), &|| self.stopped(service)])
    }

    /// Returns the workloads of a Service that have no replicas.
    fn stopped(&self, service: &Service) -> Vec<Finding> {
        let selector = &service.spec.selector;
        if selector.is_empty() || self.has_ready_pod(service) {
            return Vec::new();
        }
        let is_stopped = |key: &Key| match self.object(key) {
            Some(steersman_domain::Object::Deployment(it)) => it.replicas() == 0,
            Some(steersman_domain::Object::StatefulSet(it)) => it.replicas() == 0,
            _ => false,
        };
        let own =
            self.templates(&service.metadata.namespace).into_iter().filter(|(_, labels)| has_labels(labels, selector));
        let cause = format!("it is scaled to 0 replicas, so {} has no pods", named(&service.key()));
        let finding =
            |key: Key| Finding::warning(&key, "Stopped", &cause).remedy("Raise replicas.").suspect(&key, "replicas");
        own.map(|(key, _)| key).filter(is_stopped).map(finding).collect()
    }

    pub(super) fn service(&self, service: &Service) -> Vec<Finding> {
        let key = service.key();
        let selector = &service.spec.selector;
        let mut found = list(self.unexposed(service));
        if service.external_name().is_some() {
            return found;
        }
        if selector.is_empty() {
            found.extend(self.without_selector(service));
            return found;
        }
        let pods = self.selected(&key.namespace, selector);
        if let Some(near) = self.unmatched(&key.namespace, selector) {
            let cause = format!("it selects {}, which no pod has{near}", near::text(selector));
            let finding =
                Finding::error(&key, "SelectorMismatch", cause).minor_if(near.is_empty()).suspect(&key, "selector");
            let remedy = if near.is_empty() {
                "Start its pods, or correct the selector."
            } else {
                "Correct the selector, or the labels of the pods."
            };
            // Its workload may be the next object in the manifest.
            let is_due =
                !near.is_empty() || self.is_subject(&key) || self.is_older(service.metadata.creation_timestamp, GRACE);
            found.extend(is_due.then(|| finding.remedy(remedy)));
        } else if pods.is_empty() {
            let own = self.templates(&key.namespace).into_iter().filter(|(_, labels)| has_labels(labels, selector));
            found.extend(own.flat_map(|(workload, _)| self.check_key(&workload)));
            found.extend(if self.is_subject(&key) { self.stopped(service) } else { Vec::new() });
        }
        // The connections that its pods open are no fault of the Service.
        let failures = self.check_each(pods.iter().copied()).into_iter();
        found.extend(failures.filter(|it| it.reason != "ConnectionDenied" || it.severity == crate::Severity::Error));
        found.extend(service.spec.ports.iter().filter_map(|port| self.wrong_port(service, port, &pods)));
        found
    }

    fn without_selector(&self, service: &Service) -> Option<Finding> {
        let key = service.key();
        // Services of the cluster itself are served without endpoints.
        let is_due = self.is_older(service.metadata.creation_timestamp, GRACE) || self.is_subject(&key);
        let is_plain = !service.metadata.labels.keys().any(|label| label.starts_with("steersman.io/"));
        if !is_due
            || !is_plain
            || key.namespace == "kube-system"
            || key.name == "kubernetes"
            || service.metadata.annotations.contains_key(steersman_kubernetes::k4s::POD_NAMES)
        {
            return None;
        }
        let is_own =
            |slice: &&EndpointSlice| slice.metadata.labels.get("kubernetes.io/service-name") == Some(&key.name);
        let has_some =
            self.all::<EndpointSlice>(&key.namespace).into_iter().filter(is_own).any(|it| !it.endpoints.is_empty());
        let is_known = self.knows(&Collection::of(&Key::new(Kind::EndpointSlice, &key.namespace, "")));
        let finding =
            Finding::warning(&key, "NoEndpoints", "it has no selector, and no EndpointSlice lists an endpoint");
        (is_known && !has_some)
            .then(|| finding.remedy("Add a selector, or an EndpointSlice.").suspect(&key, "selector"))
    }

    fn wrong_port(&self, service: &Service, port: &ServicePort, pods: &[&Pod]) -> Option<Finding> {
        let key = service.key();
        let pod = pods.iter().max_by_key(|pod| (target_port(port, pod).is_some(), pod.is_ready()))?;
        let title = |own: &ContainerPort| {
            if own.name.is_empty() {
                own.container_port.to_string()
            } else {
                format!("{} ({})", own.container_port, own.name)
            }
        };
        let all = declared(pod).map(title).collect::<Vec<_>>().join(", ");
        let finding = |what: String| {
            let instead = if all.is_empty() { String::new() } else { format!("; they declare {all}") };
            let finding =
                Finding::error(&key, "TargetPort", format!("its port {} leads to {what}{instead}", port.port));
            let finding = finding.remedy("Set targetPort to the port on which the program listens.").part(port.port);
            self.blame_template(finding.suspect(&key, "ports"), pod, "ports")
        };
        let Some(number) = target_port(port, pod) else {
            return Some(finding(format!("the port named {}, which its pods do not have", port.target_port.as_ref()?)));
        };
        let is_declared = pods.iter().flat_map(|pod| declared(pod)).any(|own| own.container_port == i32::from(number));
        // A connection to each pod's port would be too much for a whole cluster.
        let is_probed = pod.is_ready()
            && port.protocol == Protocol::Tcp
            && (matches!(self.subject, Subject::Object(_)) || !is_declared && !all.is_empty());
        let listens = is_probed.then(|| self.is_listening(pod, number)).flatten();
        let is_unused = |own: &ContainerPort| {
            service.spec.ports.iter().all(|it| target_port(it, pod).map(i32::from) != Some(own.container_port))
        };
        match listens {
            Some(false) => Some(finding(format!("port {number}, on which its pods do not listen"))),
            // Declarations are optional, so this is only a suspicion.
            None if !is_declared && !all.is_empty() && declared(pod).all(is_unused) => {
                Some(finding(format!("port {number}, which its pods do not declare")).minor_if(true))
            }
            _ => None,
        }
    }

    fn is_listening(&self, pod: &Pod, port: u16) -> Option<bool> {
        self.scene.ports.get(&(pod.key(), port)).copied().unwrap_or_else(|| {
            self.want(Want::Port(pod.key(), port));
            None
        })
    }

    fn unexposed(&self, service: &Service) -> Option<Finding> {
        let key = service.key();
        let conditions = &service.status.conditions;
        let unbound = condition(conditions, "PortsBound").filter(|it| !it.is_true() && it.reason != "PortRemapped");
        if let Some(obstacle) = condition(conditions, "LoadBalancerPending").filter(|it| it.is_true()).or(unbound) {
            let (cause, remedy) =
                obstacle.message.rsplit_once(": ").unwrap_or((&obstacle.message, "choose another port"));
            let finding = Finding::error(&key, &obstacle.reason, cause).since(obstacle.last_transition_time);
            return Some(finding.remedy(format!("To resolve it, {remedy}.")).suspect(&key, "ports|type"));
        }
        let status: Value =
            service.status.extra.get("loadBalancer").and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
        let since = service.metadata.creation_timestamp;
        let is_due = self.is_older(since, if self.is_subject(&key) { GRACE } else { LONG_GRACE });
        (service.is_load_balancer() && status["ingress"][0].is_null() && is_due).then(|| {
            let warnings = self.warnings("Service", &service.metadata);
            let why = warnings.first().map_or("no controller has given it one", |event| &event.message);
            let finding =
                Finding::error(&key, "NoLoadBalancer", format!("it has no external address: {why}")).since(since);
            finding
                .remedy("Check the cloud's controller, install one for load balancers, or use the type NodePort.")
                .suspect(&key, "type")
        })
    }
}
