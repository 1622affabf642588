//! The quotas of a namespace during a write round: admits changes, counts them, and updates the
//! status of the quotas.

use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::{Op, Precondition};
use steersman_domain::quota::charge;
use steersman_domain::{Key, Object, QuotaLedger, Resource, ResourceQuota, Str};

/// A quota in its future state.
pub(super) struct QuotaEntry {
    pub(super) quota: Arc<ResourceQuota>,
    /// True if the round also writes the quota itself, which then includes the status.
    pub(super) written: bool,
}

/// The quotas of a namespace with their ledger, during a write round.
pub(crate) struct NamespaceQuotas {
    pub(super) ledger: QuotaLedger,
    pub(super) quotas: BTreeMap<Str, QuotaEntry>,
}

impl NamespaceQuotas {
    /// Checks that the quotas allow a change. Only client requests are rejected; changes that
    /// report what has happened always count.
    pub(crate) fn admit(&self, key: &Key, old: Option<&Object>, new: &Object) -> Result<(), ApiError> {
        if !self.ledger.counted {
            return Ok(());
        }
        let before = old.map(charge);
        let after = charge(new);
        let quotas = || self.quotas.values().map(|entry| &entry.quota);
        if let (None, Object::Pod(pod)) = (old, new)
            && let Some(message) = quotas().find_map(|quota| quota.unsaid(&after, pod))
        {
            return Err(ApiError::Forbidden { key: key.clone(), message });
        }
        match quotas().find_map(|quota| quota.exceeded(&self.ledger, before.as_ref(), &after)) {
            Some(exceeded) => Err(ApiError::QuotaExceeded { key: key.clone(), exceeded }),
            None => Ok(()),
        }
    }

    /// Subtracts the usage of the old object and adds that of the new one.
    pub(crate) fn record(&mut self, old: Option<&Object>, new: Option<&Object>) {
        if let Some(old) = old {
            self.ledger.leave(&charge(old));
        }
        if let Some(new) = new {
            self.ledger.enter(&charge(new));
        }
        match (old, new) {
            (_, Some(Object::ResourceQuota(quota))) => {
                let entry = QuotaEntry { quota: quota.clone(), written: true };
                self.quotas.insert(quota.metadata.name.clone(), entry);
            }
            (Some(Object::ResourceQuota(quota)), None) => drop(self.quotas.remove(&quota.metadata.name)),
            _ => {}
        }
    }

    /// Appends the updated quotas to the transaction. Returns the ledger to store.
    pub(crate) fn close(mut self, preconditions: &mut Vec<Precondition>, ops: &mut Vec<Op>) -> QuotaLedger {
        self.ledger.quotas = self.quotas.keys().cloned().collect();
        for QuotaEntry { quota, written } in self.quotas.into_values() {
            let status = self.ledger.status(&quota);
            if written {
                let key = quota.key();
                let mut written = ops.iter_mut().filter_map(|op| match op {
                    Op::Put(at, Object::ResourceQuota(written)) if *at == key => Some(written),
                    Op::Put(..) | Op::Delete(_) => None,
                });
                if let Some(written) = written.next() {
                    Arc::make_mut(written).status.used = status.used;
                }
            } else if status != quota.status {
                let key = quota.key();
                preconditions.push(Precondition::Revision(key.clone(), quota.metadata.resource_version));
                let quota = ResourceQuota { status, ..ResourceQuota::clone(&quota) };
                ops.push(Op::Put(key, ResourceQuota::into_object(Arc::new(quota))));
            }
        }
        self.ledger
    }
}
