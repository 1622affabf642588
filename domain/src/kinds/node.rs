//! Nodes.

use crate::entity::entity;
use crate::{Condition, Kind, Map, ObjectMeta, Quantity, Str, Taint, meta};

/// A label on a node: its container runtime also accepts pods that use the runtime handler with this name.
const HANDLER_LABEL_PREFIX: &str = "container-handler.steersman.io/";

entity! {
    /// A machine, or a part of one, that runs pods.
    pub struct Node[Kind::Node] {
        metadata: ObjectMeta = "metadata",
        spec: NodeSpec = "spec",
        status: NodeStatus = "status",
    }

    /// The desired state of a node.
    pub struct NodeSpec {
        pod_cidr: Str = "podCIDR",
        /// If true, the node is cordoned and gets no new pods.
        unschedulable: bool = "unschedulable",
        taints: Vec<Taint> = "taints",
    }

    /// State reported by the node's agent.
    pub struct NodeStatus {
        capacity: Map<Quantity> = "capacity",
        /// The capacity available to pods, excluding what is reserved for the system.
        allocatable: Map<Quantity> = "allocatable",
        conditions: Vec<Condition> = "conditions",
        addresses: Vec<NodeAddress> = "addresses",
        node_info: NodeSystemInfo = "nodeInfo",
        daemon_endpoints: NodeDaemonEndpoints = "daemonEndpoints",
        /// Images present on the node.
        images: Vec<ContainerImage> = "images",
        /// The runtime handlers that the agent offers.
        runtime_handlers: Vec<NodeRuntimeHandler> = "runtimeHandlers",
    }

    /// An address of a node.
    pub struct NodeAddress {
        kind: Str = "type",
        address: Str = "address",
    }

    /// Ports on which the node's agent listens.
    pub struct NodeDaemonEndpoints {
        /// Port for traffic from other nodes to pods, with mutual TLS.
        kubelet_endpoint: DaemonEndpoint = "kubeletEndpoint",
    }

    /// A port on the node's address.
    pub struct DaemonEndpoint {
        port: i32 = "Port",
    }

    /// An image on a node with all its names.
    pub struct ContainerImage {
        names: Vec<Str> = "names",
        size_bytes: i64 = "sizeBytes",
    }

    /// A runtime handler that a node offers.
    pub struct NodeRuntimeHandler {
        name: Str = "name",
    }

    /// System information of a node.
    pub struct NodeSystemInfo {
        machine_id: Str = "machineID",
        system_uuid: Str = "systemUUID",
        boot_id: Str = "bootID",
        kernel_version: Str = "kernelVersion",
        os_image: Str = "osImage",
        container_runtime_version: Str = "containerRuntimeVersion",
        kubelet_version: Str = "kubeletVersion",
        kube_proxy_version: Str = "kubeProxyVersion",
        operating_system: Str = "operatingSystem",
        architecture: Str = "architecture",
    }
}

impl Node {
    /// The condition type that is true while one of the node's processes or loops has exited or is hung.
    ///
    /// A node only gets this condition after its first such fault. A runtime may return several conditions of this
    /// type, which the agent combines into one.
    pub const PART_DOWN: &'static str = "PartDown";

    /// Returns whether the agent reports the node as ready.
    pub fn is_ready(&self) -> bool {
        meta::condition(&self.status.conditions, "Ready").is_some_and(Condition::is_true)
    }

    /// Returns the label for a node whose container runtime also accepts pods that use this handler.
    pub fn container_handler_label(handler: &str) -> String {
        format!("{HANDLER_LABEL_PREFIX}{handler}")
    }

    /// Returns whether the node supports a runtime handler.
    pub fn offers_runtime(&self, handler: &str) -> bool {
        self.status.runtime_handlers.iter().any(|h| h.name == handler)
    }

    /// Returns whether this version differs from an earlier one only in its conditions' heartbeat times, which every
    /// agent updates periodically.
    #[doc(hidden)]
    pub fn only_renews(&self, earlier: &Node) -> bool {
        let mut renewed = earlier.clone();
        renewed.metadata.resource_version = self.metadata.resource_version;
        // Ignore `managedFields`, which records the time of every write.
        renewed.metadata.extra = self.metadata.extra.clone();
        for (old, new) in renewed.status.conditions.iter_mut().zip(&self.status.conditions) {
            old.last_heartbeat_time = new.last_heartbeat_time;
        }
        renewed == *self
    }
}
