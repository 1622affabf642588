//! The states of a node that keep pods and volumes from using it.

use crate::finding::Finding;
use crate::view::View;
use std::net::IpAddr;
use steersman_application::disk_health::DISK_FAILURE;
use steersman_application::network::node_addresses::internal_address;
use steersman_domain::meta::condition;
use steersman_domain::ports::DEVICES_CONDITION;
use steersman_domain::{EndpointSlice, Node, Resource as _};

/// The remedy for every finding about a node that cannot enforce NetworkPolicies.
pub(crate) const ROUTER_REMEDY: &str =
    "Fix the problem reported in the node's PodNetwork condition, then restart the node.";

pub(crate) const NOT_READY: &str = "NodeNotReady";

pub(crate) fn cordoned(node: &Node) -> Finding {
    Finding::error(&node.key(), "Cordoned", "the node is cordoned, so it does not accept new pods")
        .remedy(format!(
            "If its maintenance is over, run `kubectl uncordon {}`. Otherwise, add a node.",
            node.metadata.name
        ))
        .suspect(&node.key())
}

/// Returns a finding if a node is set to offer a resource, and does not find one of its devices.
pub(crate) fn missing_device(node: &Node, resource: &str) -> Option<Finding> {
    let devices = condition(&node.status.conditions, DEVICES_CONDITION).filter(|devices| !devices.is_true())?;
    // The message has the form "devices are missing: RESOURCE: problem; RESOURCE: problem".
    let (_, problems) = devices.message.split_once(&format!(" {resource}: "))?;
    let problem = problems.split_once("; ").map_or(problems, |(first, _)| first);
    let finding =
        Finding::error(&node.key(), "DeviceMissing", format!("the node lacks a device for {resource}: {problem}"));
    Some(finding.remedy(
        "Plug the device in, or fix `--devices` or the device plugin on that node. The device becomes available within one heartbeat.",
    ))
}

pub(crate) fn has_failed_disk(node: &Node) -> bool {
    condition(&node.status.conditions, "Ready").is_some_and(|ready| ready.reason == DISK_FAILURE)
}

/// Explains a silent node on another host if the servers have only loopback addresses. Such a node may be healthy,
/// but it has no way to report that.
pub(crate) fn cut_off(view: &View<'_>, node: &Node) -> Option<Finding> {
    let ready = condition(&node.status.conditions, "Ready").filter(|ready| ready.status == "Unknown")?;
    let address = internal_address(node).filter(|address| !address.is_loopback())?;
    let api = view.get::<EndpointSlice>("default", "kubernetes")?;
    let servers = api.endpoints.iter().flat_map(|endpoint| &endpoint.addresses);
    let servers: Vec<IpAddr> = servers.filter_map(|server| server.parse().ok()).collect();
    // A ready node with the same address shows that this host does reach a server.
    let nodes = view.all::<Node>("");
    let reaches_server = nodes.iter().any(|other| other.is_ready() && internal_address(other) == Some(address));
    if reaches_server || !servers.iter().all(IpAddr::is_loopback) {
        return None;
    }
    let server = servers.first()?;
    let port = api.ports.first()?.port?;
    let age = view.age(ready.last_transition_time);
    let cause = format!(
        "the node has been unreachable for {age}: its host {address} cannot reach the server's address, \
         {server}:{port}"
    );
    let remedy = format!(
        "If you still need the node, restart the server on the address that the node joined: `steer down`, then \
         `steer up --listen IP:{port}`. This interrupts the server's pods."
    );
    Some(Finding::error(&node.key(), NOT_READY, cause).remedy(remedy).since(ready.last_transition_time))
}
