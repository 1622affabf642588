//! The Services that a pod calls, as its variables and arguments name them: DNS, and NetworkPolicies.

use super::containers::Observed;
use super::{first_of, items, list, mentions};
use crate::finding::{Finding, Severity, named};
use crate::near;
use crate::view::View;
use serde_json::Value;
use std::net::Ipv4Addr;
use steersman_application::network::policy::Policies;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::network_policy::{End, allows};
use steersman_domain::object::from_value;
use steersman_domain::{Key, Kind, LabelSelector, Namespace, Pod, Protocol, Resource as _, Service};

const NO_NAME: &str = "no such host|enotfound|eai_again|unknownhost|bad address|host not found|translate host name|\
    name or service not known|name resolution|resolve host|can't resolve|can't find|nxdomain|failed to lookup";
const NO_CONNECTION: &str = "refused|timed out|timeout|etimedout|unreachable|no route to host|connection reset";

/// A host name, with its port if it has one.
type Address<'p> = (&'p str, Option<u16>);

fn addresses(text: &str) -> impl Iterator<Item = Address<'_>> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && !".:-".contains(letter));
    let split = words.map(|word| word.split_once(':').map_or((word, None), |(host, port)| (host, port.parse().ok())));
    split.filter(|(host, _)| host.starts_with(|first: char| first.is_ascii_lowercase()))
}

/// Returns the addresses in the variables and arguments of a pod.
fn configured(pod: &Pod) -> Vec<Address<'_>> {
    let mut all = Vec::new();
    for container in pod.spec.init_containers.iter().chain(&pod.spec.containers) {
        let variables = container.env.iter().map(|env| (mentions(&env.name, "host|addr|server"), &env.value));
        for (is_host, text) in variables.chain(container.command.iter().chain(&container.args).map(|it| (false, it))) {
            let is_named = |host: &str| is_host || ["//", "@"].iter().any(|it| text.contains(&format!("{it}{host}")));
            all.extend(addresses(text).filter(|(host, port)| port.is_some() || is_named(host)));
        }
    }
    all
}

/// Returns the address of a pod to which policies apply.
fn own_address(pod: &Pod) -> Option<Ipv4Addr> {
    pod.status.pod_ip.parse().ok().filter(|ip: &Ipv4Addr| !ip.is_loopback() && !pod.spec.host_network())
}

impl<'a> View<'a> {
    /// Returns the Service that a host name means in a namespace; `None`: it is outside of the cluster.
    fn service_key(&self, namespace: &str, host: &str) -> Option<Key> {
        let (name, namespace) = match host.trim_end_matches('.').split('.').collect::<Vec<_>>()[..] {
            ["localhost"] => return None,
            [name] => (name, namespace),
            [name, namespace, "svc", ..] | [_, name, namespace, "svc", ..] => (name, namespace),
            [name, namespace] if self.get::<Namespace>("", namespace).is_some() => (name, namespace),
            _ => return None,
        };
        Some(Key::new(Kind::Service, namespace, name))
    }

    fn called(&self, pod: &Pod) -> Vec<(&'a Service, Option<u16>)> {
        let service = |(host, port): Address<'_>| {
            let key = self.service_key(&pod.metadata.namespace, host)?;
            Some((self.get::<Service>(&key.namespace, &key.name)?, port))
        };
        configured(pod).into_iter().filter_map(service).collect()
    }

    /// Returns the first policy that isolates one end, and the direction, if the policies deny a connection.
    fn denial(&self, from: &Pod, to: &Pod, protocol: Protocol, port: u16) -> Option<(Key, &'static str)> {
        if [from, to].map(|pod| self.dynamic(&NETWORK_POLICY, &pod.metadata.namespace).is_empty()) == [true; 2] {
            return None;
        }
        self.all::<Namespace>("").first()?;
        let policies = self.policies.get_or_init(|| Policies::resolved(&self.scene.snapshot));
        [(from, true), (to, false)].into_iter().find_map(|(pod, is_egress)| {
            let isolation = policies.isolation(pod);
            let source = End { address: own_address(from)?, isolation: is_egress.then_some(&isolation) };
            let destination = End { address: own_address(to)?, isolation: (!is_egress).then_some(&isolation) };
            let name = policies.isolating(pod, is_egress).next()?;
            let key = NETWORK_POLICY.key(&pod.metadata.namespace, name);
            (!allows(source, destination, Some((protocol, port))))
                .then_some((key, if is_egress { "egress" } else { "ingress" }))
        })
    }

    /// Returns a finding if policies keep a pod from a port of a Service, or from all of them.
    fn blocked(&self, from: &Pod, service: &Service, port: Option<u16>) -> Option<Finding> {
        let pods = self.selected(&service.metadata.namespace, &service.spec.selector);
        let to = pods.into_iter().find(|pod| pod.is_ready())?;
        let ports = service.spec.ports.iter().filter(|own| port.is_none_or(|port| own.port == i32::from(port)));
        let denials = ports.map(|own| {
            let target = super::services::target_port(own, to)?;
            Some((self.denial(from, to, own.protocol, target)?, target))
        });
        let ((policy, direction), target) = denials.collect::<Option<Vec<_>>>()?.into_iter().next()?;
        let client = named(&self.workload(from));
        let server = named(&service.key());
        let cause = format!("no {direction} rule allows {client} to reach the pods of {server} on port {target}");
        let peer = if direction == "egress" { to } else { from };
        let labels = peer.metadata.labels.iter().filter(|(key, _)| !key.ends_with("-hash"));
        let labels = near::text(&labels.map(|(key, value)| (key.clone(), value.clone())).collect());
        let remedy =
            format!("Add an {direction} rule for port {target} and pods with {labels} in {}.", peer.metadata.namespace);
        let finding = Finding::warning(&policy, "ConnectionDenied", cause).remedy(remedy);
        Some(finding.part(format!("{client} {server}")).suspect(&policy, "spec"))
    }

    /// Checks the connections of a pod that looks healthy.
    pub(super) fn blocked_connections(&self, pod: &Pod) -> Vec<Finding> {
        if self.dynamic(&NETWORK_POLICY, &pod.metadata.namespace).is_empty() {
            return Vec::new();
        }
        self.called(pod).into_iter().filter_map(|(service, port)| self.blocked(pod, service, port)).collect()
    }

    /// Returns the errors that keep a failing pod from a Service.
    fn obstacles(&self, pod: &Pod, service: &Service, port: Option<u16>) -> Vec<Finding> {
        let lacks =
            |port: &u16| !service.is_headless() && service.spec.ports.iter().all(|it| it.port != i32::from(*port));
        let wrong_port = port.filter(lacks).filter(|_| !service.spec.ports.is_empty()).map(|port| {
            let own: Vec<String> = service.spec.ports.iter().map(|it| it.port.to_string()).collect();
            let cause = format!("it calls port {port} of {}, which has only {}", named(&service.key()), own.join(", "));
            self.of_pod(pod, "PortNotFound", cause, "env|args|command")
                .remedy("Use the port of the Service, not that of its pods.")
        });
        let mut found = first_of(&[&|| list(wrong_port.clone()), &|| list(self.blocked(pod, service, port)), &|| {
            if self.has_ready_pod(service) { Vec::new() } else { self.backend(service) }
        }]);
        found.iter_mut().for_each(|finding| finding.severity = Severity::Error);
        found
    }

    /// Explains a line of a log about a failed connection.
    pub(super) fn unreachable(&self, it: Observed<'_>, line: &str) -> Vec<Finding> {
        if !mentions(line, NO_CONNECTION) {
            return Vec::new();
        }
        let is_meant = |service: &Service, port: Option<u16>| {
            addresses(line).any(|(host, _)| host.split('.').next() == Some(&service.metadata.name))
                || service.spec.cluster_ip.contains('.') && line.contains(&*service.spec.cluster_ip)
                || port.is_some_and(|port| line.contains(&format!(":{port}")))
        };
        let called = self.called(it.pod).into_iter().filter(|(service, port)| is_meant(service, *port));
        called.flat_map(|(service, port)| self.obstacles(it.pod, service, port)).collect()
    }

    /// Explains a line of a log about a name that does not resolve.
    pub(super) fn unresolved(&self, it: Observed<'_>, line: &str) -> Vec<Finding> {
        if !mentions(line, NO_NAME) {
            return Vec::new();
        }
        let words: Vec<&str> = addresses(line).map(|(host, _)| host).collect();
        let known = configured(it.pod).into_iter().map(|(host, _)| host).find(|host| words.contains(host));
        let marks = [
            "lookup ",
            "ENOTFOUND ",
            "host name \"",
            "bad address '",
            "upstream \"",
            "resolve host: ",
            "resolve '",
            "can't find ",
        ];
        let marked = marks.into_iter().find_map(|mark| Some(addresses(line.split_once(mark)?.1).next()?.0));
        let Some(host) = known.or(marked) else { return Vec::new() };
        let need = format!("{} looks up {host}", named(&self.workload(it.pod)));
        let missing = self.service_key(&it.pod.metadata.namespace, host).and_then(|key| {
            let finding = self.blame_template(self.missing(&key, &need)?, it.pod, "env|args|command");
            Some(match self.all::<Service>("").into_iter().find(|other| other.metadata.name == key.name) {
                Some(other) => finding
                    .remedy(format!("It is in another namespace: use {}.{}.", key.name, other.metadata.namespace)),
                None => finding,
            })
        });
        let dns = || self.get::<Service>("kube-system", "kube-dns").map(|dns| self.obstacles(it.pod, dns, Some(53)));
        first_of(&[&|| list(missing.clone()), &|| dns().unwrap_or_default()])
    }

    /// Finds the selectors of a policy that miss their pods.
    pub(super) fn network_policy(&self, key: &Key, spec: &Value) -> Vec<Finding> {
        let peers = [["ingress", "from"], ["egress", "to"]].into_iter();
        let peers =
            peers.flat_map(|[rules, field]| items(&spec[rules]).iter().flat_map(move |rule| items(&rule[field])));
        let peers = peers.filter(|peer| peer["namespaceSelector"].is_null()).map(|peer| (peer, "a rule"));
        let unmatched = |(holder, place): (&Value, &str)| {
            let labels = from_value::<LabelSelector>(&holder["podSelector"]).ok()?.match_labels;
            let near = self.unmatched(key.object_namespace(), &labels)?;
            let cause = format!("{place} selects {}, which no pod has{near}", near::text(&labels));
            let finding = Finding::warning(key, "SelectorMismatch", cause).part(near::text(&labels));
            (place == "it" || !near.is_empty())
                .then(|| finding.remedy("Correct the podSelector.").suspect(key, "Selector"))
        };
        [(spec, "it")].into_iter().chain(peers).filter_map(unmatched).collect()
    }
}
