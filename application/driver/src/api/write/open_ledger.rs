//! A ledger during a write round: opened once, changed by any number of writes, and written as the
//! last operation of its transaction.

use super::keys::unchanged;
use super::namespace_quotas::NamespaceQuotas;
use std::sync::Arc;
use steersman_domain::ledger::Resources;
use steersman_domain::ports::{Op, Precondition};
use steersman_domain::{AddressLedger, Key, NodeLedger, QuotaLedger, Resource, Stored};

/// An open ledger.
pub(crate) struct OpenLedger {
    key: Key,
    existing: Option<Arc<Stored>>,
    ledger: Ledger,
    /// Preconditions for objects on which the entries rely.
    guards: Vec<Precondition>,
    /// True to delete the ledger.
    delete: bool,
}

enum Ledger {
    Node { ledger: NodeLedger, allocatable: Resources },
    Addresses(AddressLedger),
    Quotas(NamespaceQuotas),
}

impl OpenLedger {
    fn open(key: Key, existing: Option<Arc<Stored>>, ledger: Ledger) -> Self {
        OpenLedger { key, existing, ledger, guards: Vec::new(), delete: false }
    }

    /// Opens the ledger of a node.
    pub(super) fn of_node(key: Key, existing: Option<Arc<Stored>>) -> Self {
        let ledger = existing.as_ref().and_then(|s| s.typed::<NodeLedger>()).map(|l| (**l).clone()).unwrap_or_default();
        OpenLedger::open(key, existing, Ledger::Node { ledger, allocatable: Resources::default() })
    }

    /// Opens the ledger of cluster IPs.
    pub(super) fn of_addresses(key: Key, existing: Option<Arc<Stored>>) -> Self {
        let ledger =
            existing.as_ref().and_then(|s| s.typed::<AddressLedger>()).map(|l| (**l).clone()).unwrap_or_default();
        OpenLedger::open(key, existing, Ledger::Addresses(ledger))
    }

    /// Opens the quota ledger of a namespace.
    pub(crate) fn of_quotas(key: Key, existing: Option<Arc<Stored>>, quotas: NamespaceQuotas) -> Self {
        OpenLedger::open(key, existing, Ledger::Quotas(quotas))
    }

    /// Appends the operations and preconditions of the ledger to its transaction.
    pub(crate) fn close(self, preconditions: &mut Vec<Precondition>, ops: &mut Vec<Op>) {
        preconditions.extend(self.guards);
        match &self.existing {
            Some(stored) => preconditions.push(unchanged(stored)),
            None if self.delete => return,
            None => preconditions.push(Precondition::Absent(self.key.clone())),
        }
        if self.delete {
            ops.push(Op::Delete(self.key));
            return;
        }
        let mut object = match self.ledger {
            Ledger::Node { ledger, .. } => NodeLedger::into_object(Arc::new(ledger)),
            Ledger::Addresses(ledger) => AddressLedger::into_object(Arc::new(ledger)),
            Ledger::Quotas(quotas) => QuotaLedger::into_object(Arc::new(quotas.close(preconditions, ops))),
        };
        object.meta_mut().name = self.key.name.clone();
        if self.existing.as_ref().is_none_or(|stored| stored.object != object) {
            ops.push(Op::Put(self.key, object));
        }
    }

    /// Returns the ledger of a node and its allocatable resources.
    pub(crate) fn node(&mut self) -> Option<(&mut NodeLedger, &Resources)> {
        match &mut self.ledger {
            Ledger::Node { ledger, allocatable } => Some((ledger, allocatable)),
            Ledger::Addresses(_) | Ledger::Quotas(_) => None,
        }
    }

    /// Sets what a node offers, and requires that it is still the same when the ledger is written.
    pub(super) fn guard_node(&mut self, node: &Stored, offered: Resources) {
        if let Ledger::Node { allocatable, .. } = &mut self.ledger {
            *allocatable = offered;
        }
        let guard = unchanged(node);
        if !self.guards.contains(&guard) {
            self.guards.push(guard);
        }
    }

    /// Returns the ledger of cluster IPs.
    pub(crate) fn addresses(&mut self) -> Option<&mut AddressLedger> {
        match &mut self.ledger {
            Ledger::Addresses(ledger) => Some(ledger),
            Ledger::Node { .. } | Ledger::Quotas(_) => None,
        }
    }

    /// Returns the quota ledger of a namespace.
    pub(crate) fn quotas(&mut self) -> Option<&mut NamespaceQuotas> {
        match &mut self.ledger {
            Ledger::Quotas(quotas) => Some(quotas),
            Ledger::Node { .. } | Ledger::Addresses(_) => None,
        }
    }

    /// Sets whether the transaction deletes the ledger.
    pub(crate) fn discard(&mut self, discard: bool) {
        self.delete = discard;
    }
}
