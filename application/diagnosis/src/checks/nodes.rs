//! Nodes that are lost or short of something.

use super::list;
use crate::finding::{Finding, named};
use crate::view::{GRACE, View};
use std::net::IpAddr;
use steersman_application::network::policy::missing_router;
use steersman_domain::container_network::ROUTE_CONFLICT;
use steersman_domain::meta::condition;
use steersman_domain::{Condition, EndpointSlice, Key, Kind, Node, Pod, Resource as _};

pub(super) const ROUTER_REMEDY: &str = "Correct what the node's condition PodNetwork names and restart it, or do without policies by `--pod-network shim`.";

pub(super) fn cordoned(node: &Node) -> Finding {
    let finding = Finding::error(&node.key(), "Cordoned", "it is cordoned, so it takes no new pods");
    finding
        .remedy(format!("`kubectl uncordon {}`, or add a node.", node.metadata.name))
        .suspect(&node.key(), "spec.unschedulable")
}

/// Returns the remedy of a condition that reports trouble when it is true.
fn remedy(trouble: &Condition) -> Option<&'static str> {
    Some(match trouble.kind.as_str() {
        "MemoryPressure" => "Give its pods memory limits and fitting requests, or move some away.",
        "DiskPressure" => "Free disk space on it: images, logs and emptyDir volumes take most.",
        "PIDPressure" => "Find the pod that starts too many processes.",
        "NetworkUnavailable" => "Check its network plugin.",
        ROUTE_CONFLICT => {
            "Remove the route, or renumber that network. Or move to a new cluster whose --cluster-cidr no host uses."
        }
        "LoopbackAddress" => {
            "Restart it with an address that the other hosts reach. `ip address` on its host lists them."
        }
        kind if kind.ends_with("Deadlock") || kind.ends_with("Filesystem") || kind.starts_with("Frequent") => {
            "Drain it, and see its system log."
        }
        _ => return None,
    })
}

fn internal_ip(node: &Node) -> Option<IpAddr> {
    node.status.addresses.iter().find(|address| address.kind == "InternalIP")?.address.parse().ok()
}

impl View<'_> {
    /// Explains a silent node on another host if the servers have only loopback addresses. The node may be healthy.
    pub(super) fn cut_off(&self, node: &Node) -> Option<Finding> {
        let ready = condition(&node.status.conditions, "Ready").filter(|it| it.status == "Unknown")?;
        let address = internal_ip(node).filter(|ip| !ip.is_loopback())?;
        let api = self.get::<EndpointSlice>("default", "kubernetes")?;
        let servers = api.endpoints.iter().flat_map(|endpoint| &endpoint.addresses);
        let servers: Vec<IpAddr> = servers.filter_map(|address| address.parse().ok()).collect();
        // A ready node at that address shows that the host reaches a server.
        let is_reached = self.all::<Node>("").iter().any(|it| it.is_ready() && internal_ip(it) == Some(address));
        if is_reached || !servers.iter().all(IpAddr::is_loopback) {
            return None;
        }
        let port = api.ports.first()?.port?;
        let cause = format!(
            "it has been unreachable for {}: the server's address is {}:{port}, which its host {address} cannot reach",
            self.age(ready.last_transition_time),
            servers.first()?
        );
        let remedy = format!(
            "Start the server on the address that the node has joined: `steer down`, then `steer up --listen \
                0.0.0.0:{port} --advertise-address IP`."
        );
        Some(Finding::error(&node.key(), "NodeNotReady", cause).remedy(remedy).since(ready.last_transition_time))
    }

    pub(super) fn node(&self, node: &Node) -> Vec<Finding> {
        let key = node.key();
        let conditions = &node.status.conditions;
        let ready = condition(conditions, "Ready");
        let since = ready.and_then(|it| it.last_transition_time).or(node.metadata.creation_timestamp);
        if let Some(finding) = self.cut_off(node) {
            return vec![finding];
        }
        if !node.is_ready() {
            let message = ready.map_or("its agent has never reported", |it| &it.message);
            let (state, remedy) = match ready {
                Some(ready) if ready.status == "False" => ("not been ready", "See the log of its agent, or kubelet."),
                _ => {
                    ("been unreachable", "Check its power, network and agent. If it is gone for good, delete the node.")
                }
            };
            let finding =
                Finding::error(&key, "NodeNotReady", format!("it has {state} for {}: {message}", self.age(since)));
            let healing = condition(conditions, "Healthy").filter(|it| !it.is_true());
            let finding = finding.evidence(healing.map(|it| format!("{}: {}", it.reason, it.message)));
            // A new node takes a while.
            let is_known = ready.is_some_and(|it| it.status == "Unknown")
                || self.is_older(node.metadata.creation_timestamp, GRACE * 4);
            return list(is_known.then(|| finding.remedy(remedy).since(since)));
        }
        let trouble = |it: &Condition| {
            let finding = Finding::error(&key, &it.kind, format!("it has the condition {}: {}", it.kind, it.message));
            Some(finding.remedy(remedy(it)?).since(it.last_transition_time))
        };
        let is_cordoned = node.spec.unschedulable && self.is_subject(&key);
        let unrouted = missing_router(conditions).filter(|_| self.is_subject(&key)).map(|network| {
            Finding::error(&key, &network.reason, "it has no router, so it starts no pod that a NetworkPolicy selects")
                .evidence([&network.message])
                .remedy(ROUTER_REMEDY)
                .minor_if(true)
        });
        let troubles = conditions.iter().filter(|it| it.is_true()).filter_map(trouble).chain(unrouted);
        troubles.chain(is_cordoned.then(|| cordoned(node).minor_if(true))).collect()
    }

    /// Returns the loss of a pod's node.
    pub(super) fn lost_node(&self, pod: &Pod) -> Vec<Finding> {
        let key = Key::cluster(Kind::Node, &pod.spec.node_name);
        if pod.is_ready() && !pod.metadata.is_deleting() {
            return Vec::new();
        }
        let missing = self.missing(&key, &format!("a pod of {} is assigned to it", named(&self.workload(pod))));
        let lost = self.check_key(&key).into_iter().filter(|finding| finding.reason == "NodeNotReady");
        lost.chain(missing.map(|finding| self.blame_template(finding, pod, "nodeName"))).collect()
    }
}
