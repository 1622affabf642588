//! Nodes whose size is declared instead of measured, in live clusters and in simulations.

use steersman_domain::ledger::Resources;
use steersman_domain::{Map, NodeAddress, Str, Taint};

/// A node with declared resources, labels and taints.
#[derive(Clone, Debug)]
pub struct SimulatedNode {
    pub(crate) name: String,
    pub(crate) size: Resources,
    pub(crate) reserved: Resources,
    pub(crate) hostname: Option<Str>,
    pub(crate) labels: Map<Str>,
    pub(crate) taints: Vec<Taint>,
}

impl SimulatedNode {
    /// Creates a node with this name and size, without labels or taints.
    pub fn new(name: &str, size: Resources) -> Self {
        SimulatedNode {
            name: name.to_owned(),
            size,
            reserved: Resources::default(),
            hostname: None,
            labels: Map::new(),
            taints: Vec::new(),
        }
    }

    /// Sets the resources that are reserved for the system.
    #[must_use]
    pub fn reserved(mut self, reserved: Resources) -> Self {
        self.reserved = reserved;
        self
    }

    /// Sets the host name, which the node reports as an address.
    #[must_use]
    pub fn hostname(mut self, hostname: &str) -> Self {
        self.hostname = Some(hostname.into());
        self
    }

    /// Adds a label.
    #[must_use]
    pub fn label(mut self, key: &str, value: &str) -> Self {
        self.labels.insert(key, value.into());
        self
    }

    /// Adds a taint, which the node registers with.
    #[must_use]
    pub fn taint(mut self, taint: Taint) -> Self {
        self.taints.push(taint);
        self
    }

    /// Returns the name of the node.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the address of type `Hostname`, if the machine has a host name.
    pub(crate) fn hostname_address(&self) -> Option<NodeAddress> {
        let address = self.hostname.clone()?;
        Some(NodeAddress { kind: "Hostname".into(), address, ..NodeAddress::default() })
    }
}

/// Returns the resources of a simulated node.
pub(crate) fn simulated_size() -> Resources {
    Resources { cpu_milli: 32_000, memory_bytes: 64 << 30, storage_bytes: 1 << 40, pods: 110, ..Resources::default() }
}
