//! Deterministic pod names, derived from the uid of the controller and a sequence number. A
//! repeated create request, on a stale snapshot or after a crash, then returns `AlreadyExists`
//! instead of creating a duplicate.

use crate::controllers::fnv64;
use crate::snapshot::Snapshot;
use std::collections::BTreeSet;
use steersman_domain::{ObjectMeta, Pod, Str, names};

/// State of the sequence.
#[derive(Clone, Debug, Default)]
pub(crate) struct PodNames {
    /// Numbers below this were used by observed pods, and are not reused.
    next: u64,
    /// The last returned names whose pods have not been observed yet.
    pending: Vec<(u64, Str)>,
}

impl PodNames {
    /// Skips the names whose pods are in the snapshot.
    pub(crate) fn skip_observed(&mut self, snapshot: &Snapshot, namespace: &str) {
        let next = &mut self.next;
        self.pending.retain(|(number, name)| {
            let exists = snapshot.get::<Pod>(namespace, name).is_some();
            if exists {
                *next = (*next).max(number + 1);
            }
            !exists
        });
    }

    /// Returns the next names that no pod has. Returns the same names until their pods are
    /// observed.
    pub(crate) fn next_names(&mut self, meta: &ObjectMeta, snapshot: &Snapshot, count: usize) -> Vec<Str> {
        let mut number = self.next;
        let prefix = format!("{}-", meta.name);
        let mut unique = BTreeSet::new();
        self.pending.clear();
        while self.pending.len() < count {
            let random = fnv64(&[meta.uid.as_str(), &number.to_string()]);
            let name = Str::from(names::generated(&prefix, &names::suffix(random)));
            if snapshot.get::<Pod>(&meta.namespace, &name).is_none() && unique.insert(name.clone()) {
                self.pending.push((number, name));
            }
            number += 1;
        }
        self.pending.iter().map(|(_, name)| name.clone()).collect()
    }
}
