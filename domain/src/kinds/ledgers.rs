//! Internal ledger objects, which enforce invariants across objects; see `crate::ledger`.

use super::pod_class::PodClass;
use crate::amounts::Amounts;
use crate::entity::entity;
use crate::ledger::Resources;
use crate::{Kind, ObjectMeta, Str};

entity! {
    /// The resources used on a node by bound pods that have not terminated. The ledger is named after the node.
    pub struct NodeLedger[Kind::NodeLedger] {
        metadata: ObjectMeta = "metadata",
        allocated: Resources = "allocated",
        /// Host ports in use as `PROTOCOL/IP/PORT`, sorted.
        host_ports: Vec<Str> = "hostPorts",
    }

    /// The virtual IP addresses and node ports that Services use. There is only one such ledger, called `services`.
    pub struct AddressLedger[Kind::AddressLedger] {
        metadata: ObjectMeta = "metadata",
        /// Addresses in use as 32-bit numbers, sorted.
        taken: Vec<u32> = "taken",
        /// Node ports in use as `PROTOCOL/PORT`, sorted.
        node_ports: Vec<Str> = "nodePorts",
    }

    /// A namespace's quota usage. The ledger is named after the namespace, and exists while the namespace has a quota.
    /// Every write that changes the usage updates it in the same transaction; see `crate::quota`.
    pub struct QuotaLedger[Kind::QuotaLedger] {
        metadata: ObjectMeta = "metadata",
        /// Whether objects that predate the ledger have been counted. Until they are, it only records changes and does
        /// not enforce anything.
        counted: bool = "counted",
        /// Names of the quotas, sorted.
        quotas: Vec<Str> = "quotas",
        /// Usage of pods by class, sorted.
        pods: Vec<PodShare> = "pods",
        /// Claim usage by VolumeAttributesClass, sorted. Claims without a class are not included.
        claims: Vec<ClaimShare> = "claims",
        /// Usage of all other objects.
        others: Amounts = "others",
    }

    /// The usage of all claims with one VolumeAttributesClass.
    pub struct ClaimShare {
        class: Str = "class",
        used: Amounts = "used",
    }

    /// Usage of the pods of one class.
    pub struct PodShare {
        class: PodClass = "class",
        used: Amounts = "used",
    }
}
