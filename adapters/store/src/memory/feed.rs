//! The in-memory store as the read cache of a database: it contains what is durable.

use super::current_state::{CurrentState, TimedChange};
use super::{MemoryStore, State};
#[cfg(feature = "postgres")]
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_domain::ports::{Committed, Rejected, Txn};
use steersman_domain::{Revision, Time};

/// Effect of a compaction.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Compaction {
    /// Oldest readable revision after it.
    pub(crate) oldest: Revision,
    /// Time of that revision.
    pub(crate) time: Time,
    /// Revisions whose content is no longer readable.
    pub(crate) revisions: Vec<Revision>,
}

/// Returns whether the history of `new` passes through `old`. It does not if the database has lost commits.
#[cfg(feature = "postgres")]
fn continues(old: &State, new: &State) -> bool {
    let at = old.current.revision;
    new.time_of(at).is_ok_and(|time| old.time_of(at) == Ok(time))
        && old.current.objects().all(|own| new.get_at(&own.key, at).is_some_and(|it| it.revision == own.revision))
}

impl MemoryStore {
    /// Creates a store with the state of a database.
    pub(crate) fn with_state(state: State) -> Self {
        Self::from_parts(state, None)
    }

    /// Shares equal parts between new objects and stored ones, to save memory.
    pub(crate) fn prepare(&self, txns: &mut [Txn]) {
        self.share(txns);
    }

    /// Returns the current state, as the base for the next one.
    pub(crate) fn current_state(&self) -> CurrentState {
        self.shared.state.read().current.clone()
    }

    /// Publishes the next state with the changes that led to it.
    pub(crate) fn publish(&self, next: CurrentState, changes: Vec<TimedChange>) {
        let (after, topics) = {
            let mut state = self.shared.state.write();
            let before = state.current.revision;
            state.advance(next, changes);
            (state.current.revision, state.topics_since(before))
        };
        self.shared.newest.notify(after.0, &topics);
    }

    /// Returns the newest published revision.
    pub(crate) fn revision(&self) -> Revision {
        self.shared.state.read().current.revision
    }

    /// Replaces the whole state. Watches that need compacted changes get an error.
    #[cfg(feature = "postgres")]
    pub(crate) fn replace_state(&self, state: State) {
        let newest = state.current.revision;
        let mut own = self.shared.state.write();
        if !continues(&own, &state) {
            self.shared.rewinds.fetch_add(1, Ordering::AcqRel);
        }
        *own = state;
        drop(own);
        self.shared.newest.notify_all(newest.0);
    }

    /// Returns the effect of a compaction, or `None` if there is none.
    pub(crate) fn compaction(&self, before: Revision) -> Option<Compaction> {
        let state = self.shared.state.read();
        let oldest = before.min(state.current.revision);
        if oldest <= state.oldest {
            return None;
        }
        let time = state.time_of(oldest).unwrap_or_default();
        Some(Compaction { oldest, time, revisions: state.superseded(oldest) })
    }

    /// Records the metrics of a batch.
    pub(crate) fn record_commit(&self, results: &[Result<Committed, Rejected>], elapsed: Duration) {
        self.shared.metrics.record_commit(results, elapsed);
    }
}
