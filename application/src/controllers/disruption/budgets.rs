//! Disruption budgets as seen in a snapshot. To delete a pod that counts against a budget,
//! controllers use an eviction, which checks the budget again in its transaction.

use crate::client::{DeleteOptions, Write};
use crate::snapshot::Snapshot;
use std::collections::BTreeMap;
use steersman_domain::{Key, Pod, PodDisruptionBudget, Resource};

/// Remaining disruptions of a snapshot, reduced by the planned ones.
pub(crate) struct RemainingDisruptions<'a> {
    snapshot: &'a Snapshot,
    spent: BTreeMap<Key, i32>,
}

impl<'a> RemainingDisruptions<'a> {
    /// Reads the budgets of the snapshot.
    pub(crate) fn new(snapshot: &'a Snapshot) -> Self {
        RemainingDisruptions { snapshot, spent: BTreeMap::new() }
    }

    /// Charges the deletion of a pod. Returns whether a budget applies. The error names a budget
    /// that is exhausted.
    pub(crate) fn charge(&mut self, pod: &Pod) -> Result<bool, String> {
        let budgets = self.snapshot.in_namespace::<PodDisruptionBudget>(&pod.metadata.namespace);
        let charged: Vec<_> = budgets.filter(|budget| budget.covers(pod) && budget.is_charged(pod)).collect();
        for budget in &charged {
            if let Some(reason) = budget.refusal() {
                return Err(reason);
            }
            if self.spent.get(&budget.key()).is_some_and(|spent| *spent >= budget.status.disruptions_allowed.0) {
                return Err(format!("the disruption budget {} is exhausted for now", budget.metadata.name));
            }
        }
        for budget in &charged {
            *self.spent.entry(budget.key()).or_default() += 1;
        }
        Ok(!charged.is_empty())
    }

    /// Returns the write that removes a pod. Ready pods count against their budget. Others do not:
    /// keeping an unready pod would block the budget permanently. The error names a budget that is
    /// exhausted.
    pub(crate) fn removal_write(&mut self, pod: &Pod) -> Result<Write, String> {
        let meta = &pod.metadata;
        let is_charged = pod.is_ready() && self.charge(pod)?;
        // The precondition fails if the pod becomes ready meanwhile.
        let resource_version = (!pod.is_ready()).then_some(meta.resource_version);
        let options = DeleteOptions { uid: Some(meta.uid.clone()), resource_version, ..DeleteOptions::default() };
        Ok(if is_charged { Write::Evict(pod.key(), options) } else { Write::Delete(pod.key(), options) })
    }
}
