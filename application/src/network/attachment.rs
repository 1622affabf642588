//! The network attachment of a pod.

use crate::snapshot::Snapshot;
use steersman_domain::meta::condition;
use steersman_domain::network_policy::POD_NETWORK;
use steersman_domain::{Node, Pod, RuntimeClass};

/// The runtime of pods that have a network of their own.
pub(crate) const CONTAINER: &str = "container";
pub(crate) const SIMULATED: &str = "simulated";

/// Returns whether the simulated runtime stands in for all others on a node. A real machine can offer it
/// too, but has a port for the traffic of its pods, or reports the state of their network.
pub(crate) fn is_simulated(node: &Node) -> bool {
    node.offers_runtime(SIMULATED)
        && node.status.daemon_endpoints.kubelet_endpoint.port == 0
        && condition(&node.status.conditions, POD_NETWORK).is_none()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attachment {
    /// Containers with their own address.
    Container,
    /// Containers with `hostNetwork`.
    HostNetwork,
    /// Processes and functions, at a loopback address of their host.
    Loopback,
    /// Nothing runs, so there is no traffic.
    Simulated,
}

impl Attachment {
    pub(crate) fn of(pod: &Pod, snapshot: &Snapshot) -> Self {
        let name = &pod.spec.runtime_class_name;
        let handler = snapshot.get::<RuntimeClass>("", name).map(|class| &class.handler);
        let node = snapshot.get::<Node>("", &pod.spec.node_name);
        let handler = handler.filter(|handler| !handler.is_empty()).unwrap_or(name);
        let handler = match node {
            Some(node) if is_simulated(node) => SIMULATED,
            Some(node) if node.metadata.labels.contains_key(&Node::container_handler_label(handler)) => CONTAINER,
            _ => handler.as_str(),
        };
        match handler {
            CONTAINER | SIMULATED if pod.spec.host_network() => Attachment::HostNetwork,
            CONTAINER => Attachment::Container,
            SIMULATED => Attachment::Simulated,
            _ => Attachment::Loopback,
        }
    }
}
