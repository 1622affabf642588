//! Spreads the deletions of one search over several passes, between which the other controllers have their turns. The
//! released [`Housekeeping`] is `Copy`, so it cannot keep them itself.

use super::Housekeeping;
use crate::client::Write;
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use steersman_domain::Key;
use steersman_domain::ports::Change;

/// The deletions of a pass while they keep up with new events.
const MIN_BATCH_SIZE: usize = 1000;
/// The passes for one search. If the deletions fall behind, the next search finds more, and its batches are larger.
const MAX_PASSES: usize = 32;

pub(super) struct BatchedHousekeeping {
    housekeeping: Housekeeping,
    /// Each of these has a precondition, so it may be late.
    deletions: std::vec::IntoIter<Write>,
    batch_size: usize,
}

impl BatchedHousekeeping {
    pub(super) fn new(housekeeping: Housekeeping) -> Self {
        BatchedHousekeeping { housekeeping, deletions: Vec::new().into_iter(), batch_size: MIN_BATCH_SIZE }
    }
}

impl Reconciler for BatchedHousekeeping {
    fn name(&self) -> &'static str {
        self.housekeeping.name()
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        self.housekeeping.triggers(change, snapshot)
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        self.housekeeping.all(snapshot)
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        if self.deletions.as_slice().is_empty() {
            outcome = self.housekeeping.reconcile(snapshot, key, now);
            self.batch_size = outcome.writes.len().div_ceil(MAX_PASSES).max(MIN_BATCH_SIZE);
            self.deletions = std::mem::take(&mut outcome.writes).into_iter();
        }
        // A key is reconciled again after its writes.
        outcome.writes.extend(self.deletions.by_ref().take(self.batch_size));
        outcome
    }
}
