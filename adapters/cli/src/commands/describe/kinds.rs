//! Descriptions of deployments, nodes, services and quotas.

use super::trees::Trees;
use crate::page::{Page, joined, optional, or_none};
use std::sync::Arc;
use steersman_domain::{Deployment, EndpointSlice, IntOrString, Map, Node, Pod, ResourceQuota, Service, Str, Taint};

fn selector(labels: &Map<Str>) -> String {
    joined(labels.iter().map(|(name, value)| format!("{name}={value}")), ",")
}

pub(super) fn deployment(page: &mut Page, deployment: &Deployment, trees: &Trees) {
    let Deployment { spec, status, .. } = deployment;
    page.field("Selector", selector(&spec.selector.match_labels));
    let wanted = deployment.replicas();
    let available = status.available_replicas;
    // The status omits a zero, so a zero may also mean that the controller has not counted yet.
    let unavailable = match status.unavailable_replicas {
        0 => (wanted - available).max(0),
        counted => counted,
    };
    page.field(
        "Replicas",
        format!(
            "{wanted} desired, {} updated, {} total, {available} available, {unavailable} unavailable",
            status.updated_replicas, status.replicas,
        ),
    );
    page.field("Paused", spec.paused.to_string());
    page.tree("Strategy", &trees.spec.strategy);
    page.tree("Pod Template", &trees.spec.template);
}

pub(super) fn node(page: &mut Page, node: &Node, trees: &Trees, pods: &[Arc<Pod>]) {
    let Node { spec, status, .. } = node;
    page.field("Taints", joined(spec.taints.iter().map(taint), ", "));
    page.field("Unschedulable", spec.unschedulable.to_string());
    for address in &status.addresses {
        page.field_or_none(or_none(&address.kind), &address.address);
    }
    let mut lines = vec![["RESOURCE", "CAPACITY", "ALLOCATABLE"].map(str::to_owned).to_vec()];
    for (name, capacity) in status.capacity.iter() {
        lines.push(vec![name.to_string(), capacity.to_string(), optional(status.allocatable.get(name))]);
    }
    page.table("Resources", &lines);
    page.tree("System", &trees.status.node_info);
    let mut lines = vec![["NAMESPACE", "NAME", "PHASE", "CPU REQUESTS", "MEMORY REQUESTS"].map(str::to_owned).to_vec()];
    for pod in pods {
        lines.push(vec![
            pod.metadata.namespace.to_string(),
            pod.metadata.name.to_string(),
            format!("{:?}", pod.status.phase),
            requests(pod, "cpu"),
            requests(pod, "memory"),
        ]);
    }
    page.table(&format!("Pods ({})", pods.len()), &lines);
}

fn taint(taint: &Taint) -> String {
    let value = if taint.value.is_empty() { String::new() } else { format!("={}", taint.value) };
    format!("{}{value}:{}", taint.key, taint.effect)
}

/// Formats what the containers of a pod request of a resource, such as `100m+50m`.
fn requests(pod: &Pod, resource: &str) -> String {
    let amounts = pod.spec.containers.iter().filter_map(|container| container.resources.requests.get(resource));
    let amounts: Vec<_> = amounts.map(|amount| amount.as_str()).collect();
    if amounts.is_empty() { "0".to_owned() } else { amounts.join("+") }
}

pub(super) fn service(page: &mut Page, service: &Service, slices: &[Arc<EndpointSlice>]) {
    let spec = &service.spec;
    page.field("Selector", selector(&spec.selector));
    page.field_or_none("Type", &spec.kind);
    page.field_or_none("IP", &spec.cluster_ip);
    page.field_or_none("Session Affinity", &spec.session_affinity);
    for port in &spec.ports {
        let protocol = port.protocol;
        let target = port.target_port.clone().unwrap_or(IntOrString::Int(port.port));
        let name = if port.name.is_empty() { "<unnamed>" } else { &port.name };
        page.field("Port", format!("{name} {}/{protocol} -> {target}", port.port));
        if port.node_port != 0 {
            page.field("NodePort", format!("{name} {}/{protocol}", port.node_port));
        }
        page.field("Endpoints", joined(endpoints(slices, &port.name), ", "));
    }
}

/// Returns the ready addresses behind a service port.
fn endpoints(slices: &[Arc<EndpointSlice>], port_name: &str) -> Vec<String> {
    let mut found = Vec::new();
    for slice in slices {
        for port in slice.ports.iter().filter(|port| port.name.as_deref().unwrap_or_default() == port_name) {
            // The API defines that an endpoint of unknown readiness counts as ready.
            for endpoint in slice.endpoints.iter().filter(|endpoint| endpoint.conditions.ready != Some(false)) {
                found.extend(endpoint.addresses.iter().map(|address| format!("{address}:{}", optional(port.port))));
            }
        }
    }
    found.sort_unstable();
    found
}

pub(super) fn quota(page: &mut Page, quota: &ResourceQuota, trees: &Trees) {
    let ResourceQuota { spec, status, .. } = quota;
    if !spec.scopes.is_empty() {
        page.field("Scopes", joined(&spec.scopes, ", "));
    }
    page.tree("Scope Selector", &trees.spec.scope_selector.match_expressions);
    let mut lines = vec![["RESOURCE", "USED", "HARD"].map(str::to_owned).to_vec()];
    for (name, hard) in status.hard.iter() {
        lines.push(vec![name.to_string(), optional(status.used.get(name)), hard.to_string()]);
    }
    page.table("Resources", &lines);
}
