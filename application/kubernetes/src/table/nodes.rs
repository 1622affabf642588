//! Table of nodes.

use super::fields::{Labels, Metadata};
use super::{AGE, NAME, NONE, Printer, column, condition, or, wide};
use serde::Deserialize;
use serde_json::Value;
use steersman_domain::Str;
use steersman_domain::views::{Condition, decode};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Node {
    metadata: NodeMetadata,
    spec: Spec,
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NodeMetadata {
    labels: Labels,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Spec {
    unschedulable: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    conditions: Vec<Condition>,
    addresses: Vec<Address>,
    node_info: NodeInfo,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Address {
    #[serde(rename = "type")]
    kind: Str,
    address: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NodeInfo {
    kubelet_version: Str,
    os_image: Str,
    kernel_version: Str,
    container_runtime_version: Str,
}

pub(super) const PRINTER: Printer = Printer {
    columns: &[
        NAME,
        column("Status", "Whether the node is ready, schedulable, or restarting."),
        column("Roles", "Roles from the node's labels."),
        AGE,
        column("Version", "Version of the node agent."),
        wide("Internal-IP", "IP address within the cluster."),
        wide("External-IP", "IP address outside the cluster."),
        wide("OS-Image", "Operating system."),
        wide("Kernel-Version", "The kernel."),
        wide("Container-Runtime", "Container runtime and its version."),
    ],
    cells,
};

fn cells(object: &Value, now: i64) -> Vec<Value> {
    let metadata = Metadata::of(object);
    let node: Node = decode(object);
    let info = &node.status.node_info;
    vec![
        metadata.name(),
        state(&node).into(),
        roles(&node).into(),
        metadata.age(now),
        info.kubelet_version.as_str().into(),
        address(&node, "InternalIP").into(),
        address(&node, "ExternalIP").into(),
        or(&info.os_image, "<unknown>").into(),
        or(&info.kernel_version, "<unknown>").into(),
        or(&info.container_runtime_version, "<unknown>").into(),
    ]
}

fn state(node: &Node) -> String {
    let ready = match condition(&node.status.conditions, "Ready") {
        Some(true) => "Ready",
        Some(false) => "NotReady",
        None => "Unknown",
    };
    let cordoned = if node.spec.unschedulable { ",SchedulingDisabled" } else { "" };
    // Lifecycle state of a node with a provisioner, unless it is healthy.
    let lifecycle = node.status.conditions.iter().find(|it| it.kind == "Healthy" && it.status == "False");
    let lifecycle = lifecycle.map(|lifecycle| format!(",{}", lifecycle.reason())).unwrap_or_default();
    format!("{ready}{lifecycle}{cordoned}")
}

fn roles(node: &Node) -> String {
    let labels = node.metadata.labels.iter();
    let mut roles: Vec<&str> = labels
        .filter_map(|(key, value)| match key.strip_prefix("node-role.kubernetes.io/") {
            Some(role) => Some(role),
            None if key == "kubernetes.io/role" => Some(value.as_str()),
            None => None,
        })
        .filter(|role| !role.is_empty())
        .collect();
    roles.sort_unstable();
    roles.dedup();
    if roles.is_empty() { NONE.to_owned() } else { roles.join(",") }
}

fn address<'a>(node: &'a Node, kind: &str) -> &'a str {
    node.status.addresses.iter().find(|it| it.kind == kind).map_or(NONE, |it| or(&it.address, NONE))
}
