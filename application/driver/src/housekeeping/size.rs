//! The limit on the bytes in the history. Every server has the whole history in its memory, so each one enforces its
//! own limit, and the smallest limit holds for the cluster. Unlike the age, the size needs no leader: a revision that
//! was once too much for a server is never needed by a later one.

use std::collections::{BTreeSet, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{Change, Clock, Scope, Store, StoreError};
use steersman_domain::{Key, Kind, Revision};

/// Pause between two measurements while objects change.
const MEASURE_INTERVAL: Duration = Duration::from_millis(100);

/// Up to this number of changes per measurement each is measured; above it, a sample.
const MAX_MEASURED_CHANGES: usize = 20;

/// Delay after an error of the store.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The sizes and the deletions in the retained history, oldest first.
#[derive(Default)]
struct History {
    /// The newest revision that is counted.
    measured: Revision,
    sizes: VecDeque<(Revision, u64)>,
    total: u64,
    deletions: VecDeque<(Revision, Key)>,
}

impl History {
    fn measure(&mut self, changes: &[Change]) {
        let step = changes.len().div_ceil(MAX_MEASURED_CHANGES).max(1);
        let mut text = Vec::new();
        for sample in changes.chunks(step) {
            let (Change::Put { after: stored, .. } | Change::Delete { last: stored, .. }) = &sample[0];
            text.clear();
            stored.write_json(&mut text);
            self.record(stored.revision, (text.len() * sample.len()) as u64);
        }
        for change in changes {
            // Events are most of the deletions, and nothing explains them.
            if matches!(change, Change::Delete { .. }) && change.key().kind != Kind::Event {
                self.deletions.push_back((change.revision(), change.key().clone()));
            }
        }
    }

    fn record(&mut self, revision: Revision, bytes: u64) {
        self.sizes.push_back((revision, bytes));
        self.total += bytes;
    }

    /// Returns the revision up to which a history above the limit has to be compacted.
    fn excess(&self, limit: u64) -> Option<Revision> {
        if self.total <= limit {
            return None;
        }
        let mut left = self.total;
        for (revision, bytes) in &self.sizes {
            left -= bytes;
            // With room, so that the next write does not exceed the limit again.
            if left <= limit / 8 * 7 {
                return Some(*revision);
            }
        }
        None
    }

    /// Drops the revisions that the store has compacted. Returns the keys that were deleted in them.
    fn drop_compacted(&mut self, oldest: Revision) -> Vec<Key> {
        let count = self.sizes.partition_point(|(revision, _)| *revision <= oldest);
        self.total -= self.sizes.drain(..count).map(|(_, bytes)| bytes).sum::<u64>();
        let count = self.deletions.partition_point(|(revision, _)| *revision <= oldest);
        self.deletions.drain(..count).map(|(_, key)| key).collect()
    }
}

/// Compacts the history whenever it has more than `limit` bytes of JSON, until the future is dropped.
///
/// `forget` gets the keys of deleted objects once their deletion has left the history, for whatever reason.
pub async fn limit_size(
    store: Arc<dyn Store>,
    clock: Arc<dyn Clock>,
    limit: u64,
    forget: impl Fn(&BTreeSet<Key>) + Send + Sync,
) {
    let mut history = History::default();
    loop {
        let Err(error) = follow(&*store, &*clock, limit, &mut history, &forget).await;
        tracing::debug!(%error, "failed to limit the size of the store's history");
        clock.sleep(RETRY_INTERVAL).await;
    }
}

/// Measures the changes as they come, beginning with those that the store already has, until an error occurs.
async fn follow(
    store: &dyn Store,
    clock: &dyn Clock,
    limit: u64,
    history: &mut History,
    forget: &(dyn Fn(&BTreeSet<Key>) + Sync),
) -> Result<Infallible, StoreError> {
    history.measured = history.measured.max(store.head().await?.oldest);
    let mut changes = store.watch(Scope::default(), history.measured).await?;
    loop {
        let head = store.head().await?;
        let mut gone = BTreeSet::new();
        for key in history.drop_compacted(head.oldest) {
            // The pods of a StatefulSet, for example, return under their names.
            if store.get(&key, None).await?.is_none() {
                gone.insert(key);
            }
        }
        if !gone.is_empty() {
            forget(&gone);
        }
        if let Some(before) = history.excess(limit) {
            let oldest = store.compact(before).await?;
            tracing::debug!(%oldest, "compacted the store because its history was too large");
        }

        let mut batch = changes.next().await?;
        // Renewals of leases have no revision of their own.
        batch.retain(|change| change.revision() > history.measured);
        history.measure(&batch);
        history.measured = history.measured.max(changes.progress());
        let is_current = history.measured >= store.head().await?.revision;
        if !batch.is_empty() && is_current && history.total <= limit {
            clock.sleep(MEASURE_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_above_the_limit_loses_an_eighth_of_it() {
        let mut history = History::default();
        (1..=128).for_each(|revision| history.record(Revision(revision), 1 << 20));
        assert_eq!(history.excess(128 << 20), None);
        (129..=300).for_each(|revision| history.record(Revision(revision), 1 << 20));
        assert_eq!(history.excess(128 << 20), Some(Revision(300 - 112)));
        history.drop_compacted(Revision(299));
        assert_eq!((history.total, history.excess(128 << 20)), (1 << 20, None));
    }
}
