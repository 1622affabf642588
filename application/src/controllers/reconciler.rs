//! The interface of controllers.

use super::Outcome;
use crate::client::ApiError;
use crate::snapshot::Snapshot;
use std::time::Duration;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Time};

/// The current time, as input of decisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Wall clock, for times in objects.
    pub time: Time,
    /// Monotonic time since a fixed instant, for durations that only this process measures.
    pub monotonic: Duration,
}

/// Reconciles objects of one kind. Implementations are pure functions of the snapshot. Their own
/// state may only save work or measure durations; the final result must not depend on it.
pub trait Reconciler: Send {
    /// Returns the name for traces, field managers and event sources, such as
    /// `deployment-controller`.
    fn name(&self) -> &'static str;

    /// Returns the keys to reconcile because of a change. The snapshot already includes it; the
    /// change holds the object before and after.
    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key>;

    /// Returns the keys to reconcile after a list: everything this reconciler is responsible for.
    fn all(&self, snapshot: &Snapshot) -> Vec<Key>;

    /// Reconciles one key. If the object no longer exists, there is usually nothing to do.
    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome;

    /// Reports the result of the last writes for this key: the first error that was not caused by
    /// stale input, or `None`. For reconcilers that report errors in a status.
    fn answered(&mut self, _key: &Key, _error: Option<&ApiError>) {}

    /// Returns whether its writes may wait for long, as for a conversion webhook. The writes of each key are then sent
    /// on their own, and all other keys are reconciled meanwhile.
    fn has_slow_writes(&self) -> bool {
        false
    }
}
