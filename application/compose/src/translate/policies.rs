//! The top-level `networks` as NetworkPolicies.
//!
//! A pod has a label for each of its networks. The policy of a network admits the pods with that label, and policies
//! add up. So two pods reach each other if they have a network in common.
//!
//! A project with one plain network needs no labels. Each of its services gets a fallback policy that keeps other
//! projects out. One policy for the whole project would also select the pods that an apply leaves alone, and close their
//! published ports.

use super::pod::{Pod, protocol_name};
use super::report::Report;
use super::{Object, names};
use crate::model::{Network, Project, Protocol, Service};
use serde_json::{Value, json};
use steersman_domain::compose::{NETWORK_LABEL_PREFIX, PROJECT_LABEL, SERVICE_LABEL};
use steersman_domain::network_policy::{FALLBACK_POLICY, GATEWAY_LABEL};

/// Returns whether a project's networks get labels and policies of their own, which require a router.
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

/// Returns the ingress rules that open the published ports to every client, and the site's port to the gateway.
fn port_rules(pod: &Pod<'_>) -> Vec<Value> {
    let port = |(port, protocol): &(u16, Protocol)| json!({"port": port, "protocol": protocol_name(*protocol)});
    let mut rules = Vec::new();
    if !pod.public_ports.is_empty() {
        rules.push(json!({"ports": pod.public_ports.iter().map(port).collect::<Value>()}));
    }
    if let Some(number) = pod.site_port {
        rules.push(json!({"from": [ingress_controllers()], "ports": [port(&(number, Protocol::Tcp))]}));
    }
    rules
}

/// Returns the peer for ingress-nginx and Traefik in their usual namespaces, so that converted manifests also work on
/// Kubernetes. It matches the gateway, which policies see as Traefik in `kube-system`.
fn ingress_controllers() -> Value {
    let namespaces = ["ingress-nginx", "kube-system", "traefik"];
    json!({
        "namespaceSelector": {
            "matchExpressions": [{"key": "kubernetes.io/metadata.name", "operator": "In", "values": namespaces}],
        },
        "podSelector": {"matchExpressions": [
            {"key": SERVICE_LABEL, "operator": "In", "values": ["ingress-nginx", "traefik"]},
            {"key": PROJECT_LABEL, "operator": "DoesNotExist"},
        ]},
    })
}

/// Returns the name of the policy for a service, or for a one-off container.
#[must_use]
pub fn policy_name(service: &str) -> String {
    format!("service-{}", names::object_name(service))
}

fn service_policy(key: &str, service: &Service, spec: &Value) -> Object {
    Object::of_networking(&service.keys.place, "NetworkPolicy", &policy_name(key), spec)
}

/// Returns the selector for the pods of a service and its schedules.
fn pods_of(pod: &Pod<'_>) -> Value {
    let schedules = pod.schedules.iter().map(|schedule| names::schedule_name(&pod.name, &schedule.name));
    let workloads: Vec<String> = [pod.name.clone()].into_iter().chain(schedules).collect();
    json!({
        "matchLabels": {PROJECT_LABEL: names::project_label(&pod.project.name)},
        "matchExpressions": [{"key": SERVICE_LABEL, "operator": "In", "values": workloads}],
    })
}

/// Returns the policy for the one-off container `name`, given the policy of its service. The container gets the same
/// restrictions, but none of the service's open ports.
#[must_use]
pub fn one_off_policy(of_service: &Value, project: &str, name: &str) -> Value {
    let labels = json!({PROJECT_LABEL: names::project_label(project), SERVICE_LABEL: names::object_name(name)});
    let mut spec = of_service["spec"].clone();
    spec["podSelector"] = json!({"matchLabels": labels});
    if let Some(rules) = spec.get_mut("ingress").and_then(Value::as_array_mut) {
        rules.retain(|rule| rule.get("ports").is_none());
    }
    let mut metadata = json!({"name": policy_name(name), "labels": labels});
    if let Some(value) = of_service["metadata"]["annotations"].get(FALLBACK_POLICY) {
        metadata["annotations"] = json!({FALLBACK_POLICY: value});
    }
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec})
}

/// Returns the fallback policy of a service and its schedules. It admits the project, the manifests in the project's
/// namespace, and the nodes, which includes the gateway.
fn of_default_network(pod: &Pod<'_>) -> Object {
    let project = names::project_label(&pod.project.name);
    let peers = json!([
        {"podSelector": {"matchLabels": {PROJECT_LABEL: project}}},
        {"podSelector": {"matchExpressions": [{"key": PROJECT_LABEL, "operator": "DoesNotExist"}]}},
        {"podSelector": {"matchLabels": {GATEWAY_LABEL: "true"}}},
    ]);
    let ingress: Vec<Value> = [json!({"from": peers})].into_iter().chain(port_rules(pod)).collect();
    let spec = json!({"podSelector": pods_of(pod), "policyTypes": ["Ingress"], "ingress": ingress});
    let mut policy = service_policy(pod.key, pod.service, &spec);
    policy.annotate(FALLBACK_POLICY, "true");
    policy
}

/// Returns the policy that opens the public ports of a service, and keeps it inside its networks if all are internal.
pub(super) fn of_service(pod: &Pod<'_>) -> Option<Object> {
    let Pod { project, key, service, .. } = *pod;
    let networks = networks_of(project, service);
    let mut spec = json!({"podSelector": {"matchLabels": names::pod_labels(project, key)}});
    if !pod.schedules.is_empty() {
        spec["podSelector"] = pods_of(pod);
    }
    let mut types = Vec::new();
    if service.network_mode.as_deref() == Some("none") {
        types = vec!["Ingress", "Egress"];
    } else if service.network_mode.as_deref() == Some("host") {
        return None;
    } else if !has_policies(project) || networks.is_empty() {
        return Some(of_default_network(pod));
    } else {
        let rules = port_rules(pod);
        if !rules.is_empty() {
            types.push("Ingress");
            spec["ingress"] = json!(rules);
        }
        if project.is_internal(service) {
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
    Some(service_policy(key, service, &spec))
}
