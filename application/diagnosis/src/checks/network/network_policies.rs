//! NetworkPolicies that block a connection, are too large, or whose selectors miss their pods.

use crate::facts::ports::target_port;
use crate::facts::selectors;
use crate::facts::selectors::Unmatched;
use crate::finding::{Finding, named};
use crate::kinds::network_policy::NetworkPolicySpec;
use crate::near;
use crate::view::View;
use std::net::Ipv4Addr;
use steersman_application::gateway::{SERVICE_LABEL, ServiceRef};
use steersman_application::network::connection::denied_to_gateway;
use steersman_application::network::policy::{Policies, TooLarge, is_fallback};
use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::network_policy::{CLUSTER_DNS, End, allows};
use steersman_domain::views::spec_of;
use steersman_domain::{DNS_SERVICE, IntOrString, Key, Kind, Namespace, Object, Pod, Protocol, Resource as _, Service};

/// The reason of a finding about a blocked connection.
pub(super) const CONNECTION_DENIED: &str = "ConnectionDenied";

/// A connection from one pod to a port of another.
#[derive(Clone, Copy)]
struct Connection<'a> {
    client: &'a Pod,
    server: &'a Pod,
    protocol: Protocol,
    port: u16,
}

/// A connection has to pass the egress rules of its client and the ingress rules of its server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Egress,
    Ingress,
}

impl Direction {
    fn name(self) -> &'static str {
        match self {
            Direction::Egress => "egress",
            Direction::Ingress => "ingress",
        }
    }
}

/// A connection that the rules of one direction do not allow.
struct Denial<'a> {
    connection: Connection<'a>,
    direction: Direction,
    /// The policies that isolate the pod in that direction.
    policies: Vec<Key>,
    /// True if a rule allows the peer on other ports.
    is_only_port_denied: bool,
}

/// Returns the address by which policies know a pod. They do not apply to a pod in the network of its host.
fn address_of(pod: &Pod) -> Option<Ipv4Addr> {
    let address: Ipv4Addr = pod.status.pod_ip.parse().ok()?;
    if address.is_loopback() || pod.spec.host_network() { None } else { Some(address) }
}

/// Returns the denial of a connection by the rules of one direction.
fn denial_in<'a>(policies: &Policies, connection: Connection<'a>, direction: Direction) -> Option<Denial<'a>> {
    let mut source = End { address: address_of(connection.client)?, isolation: None };
    let mut destination = End { address: address_of(connection.server)?, isolation: None };
    let is_egress = direction == Direction::Egress;
    let isolated = if is_egress { connection.client } else { connection.server };
    policies.isolating(isolated, is_egress).next()?;
    let isolation = policies.isolation(isolated);
    if is_egress {
        source.isolation = Some(&isolation);
    } else {
        destination.isolation = Some(&isolation);
    }
    if allows(source, destination, Some((connection.protocol, connection.port))) {
        return None;
    }
    let (rules, peer) =
        if is_egress { (&isolation.egress, destination.address) } else { (&isolation.ingress, source.address) };
    let is_only_port_denied = rules.iter().flatten().any(|rule| rule.peers.contains(peer));
    let names = policies.isolating(isolated, is_egress);
    let policies = names.map(|name| NETWORK_POLICY.key(&isolated.metadata.namespace, name)).collect();
    Some(Denial { connection, direction, policies, is_only_port_denied })
}

/// Returns the labels by which a rule could select a pod. Hashes are left out, since they change with each rollout.
fn lasting_labels(pod: &Pod) -> String {
    let lasting = pod.metadata.labels.iter().filter(|(key, _)| !key.ends_with("-hash"));
    near::text(&lasting.map(|(key, value)| (key.clone(), value.clone())).collect())
}

fn selector_mismatch(policy: &Key, holder: &str, unmatched: &Unmatched) -> Finding {
    Finding::warning(policy, "SelectorMismatch", unmatched.cause(holder))
        .remedy("Make sure that the rules allow everything the intended pods need, then fix the podSelector.")
        .part(&unmatched.selector)
        .suspect(policy)
}

/// Finds a policy that is too large, or else its selectors that miss their pods.
pub(crate) fn check_network_policy(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let key = object.key();
    if let Some(too_large) = TooLarge::of(object) {
        return vec![Finding::error(&key, TooLarge::REASON, too_large.consequence()).remedy(too_large.remedy())];
    }
    // Its selectors are generated, and match nothing while their service has no pods.
    if is_fallback(object) {
        return Vec::new();
    }
    let spec: NetworkPolicySpec = spec_of(object);
    let mut findings = Vec::new();
    if let Some(selector) = &spec.pod_selector
        && let Some(unmatched) = selectors::unmatched(view, &key.namespace, &selector.match_labels)
        // Installers ship policies for optional components, so this only counts if the selector looks mistyped.
        && (unmatched.near_miss.is_some() || view.is_subject(&key))
    {
        findings.push(selector_mismatch(&key, "it", &unmatched));
    }
    for selector in spec.local_peers() {
        // A rule may allow pods that do not exist yet, so only a near miss points to a mistake.
        if let Some(unmatched) = selectors::unmatched(view, &key.namespace, &selector.match_labels)
            && unmatched.near_miss.is_some()
        {
            findings.push(selector_mismatch(&key, "a rule", &unmatched));
        }
    }
    findings
}

/// Returns a warning if policies keep a pod from a port of a Service. Without a port, they must block all ports.
pub(super) fn blocked(view: &View<'_>, client: &Pod, service: &Service, called_port: Option<u16>) -> Option<Finding> {
    let meta = &service.metadata;
    if (meta.namespace.as_str(), meta.name.as_str()) == DNS_SERVICE && service.spec.selector.is_empty() {
        return blocked_dns(view, client);
    }
    let pods = view.selected(&meta.namespace, &service.spec.selector);
    let server = pods.into_iter().find(|pod| pod.is_ready())?;
    let mut denials = Vec::new();
    for port in &service.spec.ports {
        if called_port.is_none_or(|called| port.port == i32::from(called)) {
            let connection = Connection { client, server, protocol: port.protocol, port: target_port(port, server)? };
            // One port that is not denied is enough for the pod to reach the Service.
            denials.push(denial(view, connection)?);
        }
    }
    Some(denied(view, service, denials.first()?))
}

/// Returns whether the policies that a Compose file generated keep a pod from a TCP port of a server. Without a port,
/// the server's first declared port counts, if there is one.
pub(super) fn is_closed_by_project(view: &View<'_>, client: &Pod, server: &Pod, port: Option<u16>) -> bool {
    let declared = server.spec.containers.iter().flat_map(|container| &container.ports).next();
    let port = port.or_else(|| declared?.container_port.try_into().ok()).unwrap_or_default();
    let is_generated = |key: &Key| view.peek(key).is_some_and(|it| it.meta().labels.contains_key(PROJECT_LABEL));
    denial(view, Connection { client, server, protocol: Protocol::Tcp, port })
        .is_some_and(|denial| denial.direction == Direction::Ingress && denial.policies.iter().all(is_generated))
}

/// Returns a warning if policies keep a pod from Steersman's DNS, which has no pods.
fn blocked_dns(view: &View<'_>, client: &Pod) -> Option<Finding> {
    let namespace = &client.metadata.namespace;
    // The rules for the DNS need no addresses of peers.
    let policies = Policies::from_iter(view.dynamic(&NETWORK_POLICY, namespace));
    let policy = NETWORK_POLICY.key(namespace, policies.isolating(client, true).next()?);
    let isolation = policies.isolation(client);
    let source = End { address: address_of(client)?, isolation: Some(&isolation) };
    let dns = End { address: *CLUSTER_DNS.ip(), isolation: None };
    if allows(source, dns, Some((Protocol::Udp, CLUSTER_DNS.port()))) {
        return None;
    }
    let workload = named(&view.workload(client));
    let cause = format!("no egress rule allows {workload} to reach the cluster's DNS");
    let finding = Finding::warning(&policy, CONNECTION_DENIED, cause).part(format!("{workload} DNS"));
    Some(
        finding
            .remedy("Add an egress rule that allows UDP and TCP port 53 to the namespace kube-system.")
            .suspect(&policy),
    )
}

/// Returns an error if policies keep Steersman's gateway on some node from a port of a Service.
pub(crate) fn blocked_gateway(view: &View<'_>, key: &Key, port: Option<&IntOrString>) -> Option<Finding> {
    let namespace = &key.namespace;
    if view.dynamic(&NETWORK_POLICY, namespace).is_empty() {
        return None;
    }
    let needed = [Kind::Namespace, Kind::Node, Kind::RuntimeClass].map(|kind| view.knows(kind, ""));
    let of_backend = [Kind::Pod, Kind::EndpointSlice].map(|kind| view.knows(kind, namespace));
    if needed.contains(&false) || of_backend.contains(&false) {
        return None;
    }
    let ports = &view.get::<Service>(namespace, &key.name)?.spec.ports;
    let number = match port? {
        IntOrString::Int(number) => *number,
        IntOrString::Text(name) => ports.iter().find(|port| port.name == *name)?.port,
    };
    let backend = ServiceRef { namespace: namespace.clone(), name: key.name.clone(), port: number.try_into().ok()? };
    let policies = view.policies.get_or_init(|| Policies::resolved(&view.scene.snapshot));
    let denial = denied_to_gateway(&view.scene.snapshot, policies, &backend)?;
    let (_, name) = denial.policies.first()?.split_once('/')?;
    let policy = NETWORK_POLICY.key(namespace, name);
    let remedy = format!(
        "If the backend should be reachable, add an ingress rule for that port, with the peer `podSelector: \
         {{matchLabels: {{{SERVICE_LABEL}: \"true\"}}}}`."
    );
    let finding = Finding::error(&policy, "GatewayDenied", &denial.message);
    Some(finding.remedy(remedy).part(&key.name).suspect(&policy))
}

fn denial<'p>(view: &View<'_>, connection: Connection<'p>) -> Option<Denial<'p>> {
    let of_client = view.dynamic(&NETWORK_POLICY, &connection.client.metadata.namespace);
    let of_server = view.dynamic(&NETWORK_POLICY, &connection.server.metadata.namespace);
    if of_client.is_empty() && of_server.is_empty() {
        return None;
    }
    // Without the labels of the namespaces, a rule that selects namespaces would seem to allow nothing.
    if view.all::<Namespace>("").is_empty() {
        return None;
    }
    let policies = view.policies.get_or_init(|| Policies::resolved(&view.scene.snapshot));
    denial_in(policies, connection, Direction::Egress).or_else(|| denial_in(policies, connection, Direction::Ingress))
}

fn denied(view: &View<'_>, service: &Service, denial: &Denial<'_>) -> Finding {
    let Connection { client, server, port, .. } = denial.connection;
    let workload = named(&view.workload(client));
    let service = named(&service.key());
    let direction = denial.direction.name();
    let mut cause = format!("no {direction} rule allows {workload} to reach the pods of {service} on port {port}");
    // A policy without rules denies all on purpose, so the mistake is in one that has some.
    let specs = denial.policies.iter().filter_map(|key| Some((key, spec_of::<NetworkPolicySpec>(view.peek(key)?))));
    let with_rules = Vec::from_iter(specs.filter(|(_, spec)| spec.has_rules(denial.direction == Direction::Egress)));
    let policy = with_rules.first().map_or(&denial.policies[0], |(key, _)| key);
    if denial.is_only_port_denied {
        cause += ": a rule allows that pod, but only on other ports";
    } else if let [(_, spec)] = &with_rules[..]
        && let [allowed] = Vec::from_iter(spec.local_peers())[..]
        && !allowed.match_labels.is_empty()
    {
        cause +=
            &format!(": the rule for its namespace only applies to pods with {}", near::text(&allowed.match_labels));
    }
    let peer = match denial.direction {
        Direction::Egress => server,
        Direction::Ingress => client,
    };
    let labels = lasting_labels(peer);
    let namespace = &peer.metadata.namespace;
    Finding::warning(policy, CONNECTION_DENIED, cause)
        .remedy(format!(
            "If this connection should be allowed, add an {direction} rule for port {port} and pods with \
             {labels} in {namespace}."
        ))
        .part(format!("{workload} {service}"))
        .suspect(policy)
        .suspect(&view.workload(client))
        .seen_in(client)
}
