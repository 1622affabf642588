//! The top-level `networks` as NetworkPolicies.
//!
//! A pod has a label for each of its networks. The policy of a network admits the pods with that label, and policies
//! add up. So two pods reach each other if they have a network in common.

use super::pod::protocol_name;
use super::report::Report;
use super::{Object, names};
use crate::model::{Network, Project, Protocol, Service};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use steersman_domain::compose::NETWORK_LABEL_PREFIX;

/// Returns whether a project gets policies. One with a single plain network separates nothing and gets none, since a
/// host without a router would not start its pods.
fn has_policies(project: &Project) -> bool {
    project.networks.len() > 1 || project.networks.values().any(|network| network.internal || is_shared(network))
}

/// Returns whether other projects can join a network by its name.
fn is_shared(network: &Network) -> bool {
    network.external || network.keys.written.contains_key("name")
}

fn label(network: &Network) -> String {
    format!("{NETWORK_LABEL_PREFIX}{}", names::label_value(&network.name))
}

fn selector(network: &Network) -> Value {
    let label = label(network);
    json!({"matchLabels": {label: "true"}})
}

fn peer(network: &Network) -> Value {
    let mut peer = json!({"podSelector": selector(network)});
    if is_shared(network) {
        peer["namespaceSelector"] = json!({});
    }
    peer
}

fn networks_of<'a>(project: &'a Project, service: &Service) -> Vec<&'a Network> {
    service.networks.keys().filter_map(|key| project.networks.get(key)).collect()
}

/// Returns the names of a service's networks that other projects can join.
pub(super) fn shared_networks(project: &Project, service: &Service) -> Vec<String> {
    let shared = networks_of(project, service).into_iter().filter(|network| is_shared(network));
    shared.map(|network| names::label_value(&network.name)).collect()
}

/// Returns the keys of the labels that put the pods of a service into its networks.
pub(super) fn labels(project: &Project, service: &Service) -> Vec<String> {
    if has_policies(project) { networks_of(project, service).into_iter().map(label).collect() } else { Vec::new() }
}

/// Returns the policy of each network.
pub(super) fn of_networks(project: &Project, report: &mut Report) -> Vec<Object> {
    let mut policies = Vec::new();
    for (key, network) in &project.networks {
        if let Some(driver) = network.driver.as_deref().filter(|driver| !matches!(*driver, "bridge" | "overlay")) {
            let remedy = "remove it, and reach the services by `ports` or `network_mode: host`";
            report.warn(network.keys.of("driver"), format!("the driver {driver} has no effect: {remedy}"));
        }
        if network.external && network.name.ends_with("_default") {
            let remedy =
                format!("give that project `networks: {{default: {{name: {}}}}}`", names::label_value(&network.name));
            let message = format!(
                "a project shares only the networks that have a `name`: if this network belongs to another project, \
                 {remedy}"
            );
            report.warn(network.keys.of("external"), message);
        }
        if has_policies(project) {
            let ingress = json!([{"from": [peer(network)]}]);
            let spec = json!({"podSelector": selector(network), "policyTypes": ["Ingress"], "ingress": ingress});
            let name = format!("network-{}", names::dns_label(key));
            let mut object = Object::of_networking(&network.keys.place, "NetworkPolicy", &name, &spec);
            object.add_labels(&network.labels, network.keys.of("labels"), report);
            policies.push(object);
        }
    }
    policies
}

/// Returns the policy that opens the public ports of a service, and keeps it inside its networks if all are internal.
pub(super) fn of_service(
    project: &Project,
    key: &str,
    service: &Service,
    public_ports: &BTreeSet<(u16, Protocol)>,
) -> Option<Object> {
    let networks = networks_of(project, service);
    let mut spec = json!({"podSelector": {"matchLabels": names::pod_labels(project, key)}});
    let mut types = Vec::new();
    if service.network_mode.as_deref() == Some("none") {
        types = vec!["Ingress", "Egress"];
    } else if has_policies(project) && !networks.is_empty() {
        if !public_ports.is_empty() {
            types.push("Ingress");
            let ports =
                public_ports.iter().map(|(port, protocol)| json!({"port": port, "protocol": protocol_name(*protocol)}));
            spec["ingress"] = json!([{"ports": ports.collect::<Value>()}]);
        }
        if networks.iter().all(|network| network.internal) {
            let peers: Vec<Value> = networks.into_iter().map(peer).collect();
            let dns = json!({
                "to": [{"namespaceSelector": {}, "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}}],
                "ports": [{"port": 53, "protocol": "UDP"}, {"port": 53, "protocol": "TCP"}],
            });
            types.push("Egress");
            spec["egress"] = json!([{"to": peers}, dns]);
        }
    }
    if types.is_empty() {
        return None;
    }
    spec["policyTypes"] = json!(types);
    Some(Object::of_networking(
        &service.keys.place,
        "NetworkPolicy",
        &format!("service-{}", names::object_name(key)),
        &spec,
    ))
}
