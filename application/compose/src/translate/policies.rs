//! The top-level `networks` as NetworkPolicies.
//!
//! A pod has a label for each of its networks. The policy of a network admits the pods with that label, and policies
//! add up. So two pods reach each other if they have a network in common.

use super::report::Report;
use super::{Object, names};
use crate::model::{Network, Place, Project, Service};
use serde_json::{Value, json};

const LABEL_PREFIX: &str = "network.steersman.io/";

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
    format!("{LABEL_PREFIX}{}", names::label_value(&network.name))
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

fn policy(place: &Place, name: &str, spec: Value) -> Object {
    let mut manifest = json!({});
    manifest["spec"] = spec;
    Object::new(place, "networking.k8s.io/v1", "NetworkPolicy", name, manifest)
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
        if network.external {
            let remedy = "connect to a service of another project by the name SERVICE.PROJECT";
            report.warn(network.keys.of("external"), format!("the names in {key} do not cross projects: {remedy}"));
        }
        if has_policies(project) {
            let ingress = json!([{"from": [peer(network)]}]);
            let spec = json!({"podSelector": selector(network), "policyTypes": ["Ingress"], "ingress": ingress});
            let mut object = policy(&network.keys.place, &format!("network-{}", names::dns_label(key)), spec);
            object.annotate(&network.labels, network.keys.of("labels"), report);
            policies.push(object);
        }
    }
    policies
}

/// Returns the policy that opens the public ports of a service, and keeps it inside its networks if all are internal.
/// `public_ports` have the form of a policy's `ports`.
pub(super) fn of_service(project: &Project, key: &str, service: &Service, public_ports: &[Value]) -> Option<Object> {
    let networks = networks_of(project, service);
    let mut spec = json!({"podSelector": {"matchLabels": names::pod_labels(project, key)}});
    let mut types = Vec::new();
    if service.network_mode.as_deref() == Some("none") {
        types = vec!["Ingress", "Egress"];
    } else if has_policies(project) && !networks.is_empty() {
        if !public_ports.is_empty() {
            types.push("Ingress");
            spec["ingress"] = json!([{"ports": public_ports}]);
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
    Some(policy(&service.keys.place, &format!("service-{}", names::object_name(key)), spec))
}
