//! The state between the leader's commands about standbys.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use steersman_domain::Str;
use steersman_domain::ports::PodStream;

#[derive(Default)]
pub(super) struct StandbyState {
    connected: Mutex<BTreeMap<Str, (u64, PodStream)>>,
    /// Held from the read of a record until the rename that the record allows, so that a late command cannot undo a
    /// newer one.
    pub(super) renaming: tokio::sync::Mutex<()>,
}

impl StandbyState {
    /// Returns the streams to the standbys of the next round, by volume, each with its step.
    pub(super) fn connected(&self) -> MutexGuard<'_, BTreeMap<Str, (u64, PodStream)>> {
        self.connected.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
