//! Pods that cannot reach a Service which their variables or arguments name.

use super::addresses::{configured_addresses, possible_addresses};
use super::messages::mentions;
use crate::finding::{Fields, Finding, named};
use crate::view::View;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::{Key, Kind, Namespace, Pod, Resource as _, Service};

/// The phrases by which programs and their libraries report a name that does not resolve.
const FAILED_LOOKUP: &[&str] = &[
    "no such host",
    "enotfound",
    "eai_again",
    "unknownhost",
    "bad address",
    "host not found",
    "translate host name",
    "name or service not known",
    "name resolution",
    "resolve host",
    "can't resolve",
    "can't find",
    "nxdomain",
    "failed to lookup",
];

/// The texts that such reports put directly before the name.
const BEFORE_HOST: &[&str] = &[
    "lookup ",
    "ENOTFOUND ",
    "host name \"",
    "bad address '",
    "upstream \"",
    "resolve host: ",
    "resolve '",
    "can't find ",
];

/// The phrases by which programs report a connection that has failed.
const FAILED_CONNECTION: &[&str] =
    &["refused", "timed out", "timeout", "etimedout", "unreachable", "no route to host", "connection reset"];

/// The fields of a workload that hold addresses.
const ADDRESS_FIELDS: Fields = &["env", "args", "command"];

const DNS_PORT: u16 = 53;

/// A Service that a pod calls.
#[derive(Clone, Copy)]
struct Call<'a> {
    service: &'a Service,
    /// The port of the Service, if the configuration of the pod names one.
    port: Option<u16>,
}

impl Call<'_> {
    /// Returns whether a line of a log speaks of this call, by the name, the IP address or the port of the Service.
    fn appears_in(self, line: &str) -> bool {
        let name = self.service.metadata.name.as_str();
        let cluster_ip = self.service.spec.cluster_ip.as_str();
        let has_name = possible_addresses(line).any(|address| address.host.split('.').next() == Some(name));
        // A headless Service has the word None in place of an address.
        let has_ip = cluster_ip.contains('.') && line.contains(cluster_ip);
        let has_port = self.port.is_some_and(|port| line.contains(&format!(":{port}")));
        has_name || has_ip || has_port
    }
}

/// Returns the host name that a line of a pod's log reports as unknown.
fn unknown_host<'t>(pod: &'t Pod, line: &'t str) -> Option<&'t str> {
    for configured in configured_addresses(pod) {
        if possible_addresses(line).any(|address| address.host == configured.host) {
            return Some(configured.host);
        }
    }
    for text in BEFORE_HOST {
        if let Some((_, rest)) = line.split_once(text)
            && let Some(address) = possible_addresses(rest).next()
        {
            return Some(address.host);
        }
    }
    None
}

impl<'a> View<'a> {
    /// Checks whether NetworkPolicies block the calls of a pod that looks healthy.
    pub(super) fn blocked_connections(&self, pod: &Pod) -> Vec<Finding> {
        if self.dynamic(&NETWORK_POLICY, &pod.metadata.namespace).is_empty() {
            return Vec::new();
        }
        self.calls(pod).into_iter().filter_map(|call| self.blocked(pod, call.service, call.port)).collect()
    }

    /// Explains a line of a pod's log about a failed connection.
    pub(super) fn failed_connection(&self, pod: &Pod, line: &str) -> Vec<Finding> {
        if !mentions(line, FAILED_CONNECTION) {
            return Vec::new();
        }
        let mut findings = Vec::new();
        for call in self.calls(pod) {
            if call.appears_in(line) {
                findings.extend(self.obstacles(pod, call));
            }
        }
        findings
    }

    /// Explains a line of a pod's log about a name that does not resolve. Either the name means a Service that does
    /// not exist, or the pod cannot reach the name server.
    pub(super) fn failed_lookup(&self, pod: &Pod, line: &str) -> Vec<Finding> {
        if !mentions(line, FAILED_LOOKUP) {
            return Vec::new();
        }
        let Some(host) = unknown_host(pod, line) else { return Vec::new() };
        if let Some(finding) = self.missing_service(pod, host) {
            return vec![finding];
        }
        match self.get::<Service>("kube-system", "kube-dns") {
            Some(service) => self.obstacles(pod, Call { service, port: Some(DNS_PORT) }),
            None => Vec::new(),
        }
    }

    fn missing_service(&self, pod: &Pod, host: &str) -> Option<Finding> {
        let need = format!("{} looks up {host}", named(&self.workload(pod)));
        let key = self.service_key(&pod.metadata.namespace, host)?;
        let finding = self.blame_template(self.missing(&key, &need)?, pod, ADDRESS_FIELDS);
        match self.all::<Service>("").into_iter().find(|service| service.metadata.name == key.name) {
            Some(elsewhere) => {
                let namespace = &elsewhere.metadata.namespace;
                Some(finding.remedy(format!("It is in another namespace: use {}.{namespace}.", key.name)))
            }
            None => Some(finding),
        }
    }

    /// Returns the Service that a host name means to the pods of a namespace, or `None` for a host outside the cluster.
    fn service_key(&self, own_namespace: &str, host: &str) -> Option<Key> {
        let labels: Vec<&str> = host.trim_end_matches('.').split('.').collect();
        match labels[..] {
            ["localhost"] => None,
            [name] => Some(Key::new(Kind::Service, own_namespace, name)),
            // The second form is the name of one pod of a headless Service.
            [name, namespace, "svc", ..] | [_, name, namespace, "svc", ..] => {
                Some(Key::new(Kind::Service, namespace, name))
            }
            // Only the existence of the namespace tells db.shop from example.com.
            [name, namespace] if self.get::<Namespace>("", namespace).is_some() => {
                Some(Key::new(Kind::Service, namespace, name))
            }
            _ => None,
        }
    }

    /// Returns the existing Services that the configuration of a pod names.
    fn calls(&self, pod: &Pod) -> Vec<Call<'a>> {
        let mut calls = Vec::new();
        for address in configured_addresses(pod) {
            if let Some(key) = self.service_key(&pod.metadata.namespace, address.host)
                && let Some(service) = self.get::<Service>(&key.namespace, &key.name)
            {
                calls.push(Call { service, port: address.port });
            }
        }
        calls
    }

    /// Returns what keeps a pod from a Service. Each cause is an error, since the pod is known to fail because of it.
    fn obstacles(&self, pod: &Pod, call: Call<'_>) -> Vec<Finding> {
        if let Some(finding) = self.calls_absent_port(pod, call) {
            return vec![finding];
        }
        if let Some(finding) = self.blocked(pod, call.service, call.port) {
            return vec![finding.into_error()];
        }
        if self.has_ready_pod(call.service) {
            return Vec::new();
        }
        self.backend(call.service).into_iter().map(Finding::into_error).collect()
    }

    fn calls_absent_port(&self, pod: &Pod, call: Call<'_>) -> Option<Finding> {
        let called = call.port?;
        let ports = &call.service.spec.ports;
        // The name of a headless Service leads directly to its pods, on any port.
        if call.service.is_headless() || ports.is_empty() || ports.iter().any(|port| port.port == i32::from(called)) {
            return None;
        }
        let service = named(&call.service.key());
        let numbers: Vec<String> = ports.iter().map(|port| port.port.to_string()).collect();
        let cause = format!("it calls port {called} of {service}, which has only {}", numbers.join(", "));
        let finding = self.of_pod(pod, "PortNotFound", cause, ADDRESS_FIELDS);
        Some(finding.remedy("Use the port of the Service, not that of its pods."))
    }
}
