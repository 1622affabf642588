//! The state that the monitor of the disks shares with the other tasks of the agent.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use steersman_domain::ports::Runtime;
use steersman_domain::{Str, Uid};
use tokio::sync::watch;

/// The sandbox of a pod that is gone.
type Leftover = (Arc<dyn Runtime>, Uid);

#[derive(Default)]
pub(super) struct DiskState {
    failure: watch::Sender<Option<Str>>,
    /// Sandboxes whose files the failed disk could not remove. No pod starts meanwhile, which limits their number.
    leftovers: Mutex<Vec<Leftover>>,
}

impl DiskState {
    /// Returns the description of the failure, or `None` if the disks work.
    pub(super) fn failure(&self) -> Option<Str> {
        self.failure.borrow().clone()
    }

    pub(super) fn set_failure(&self, failure: Option<Str>) {
        self.failure.send_replace(failure);
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Option<Str>> {
        self.failure.subscribe()
    }

    /// Leaves the removal of a sandbox without running containers until the disk works again.
    pub(super) fn remove_later(&self, runtime: Arc<dyn Runtime>, pod: Uid) {
        self.leftovers().push((runtime, pod));
    }

    pub(super) fn take_leftovers(&self) -> Vec<Leftover> {
        std::mem::take(&mut *self.leftovers())
    }

    fn leftovers(&self) -> MutexGuard<'_, Vec<Leftover>> {
        self.leftovers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
