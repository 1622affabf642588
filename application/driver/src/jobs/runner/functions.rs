//! The functions that a runner has started, and the fence that stops them if the lease is not renewed.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use steersman_application::jobs::leases::{STOP_AFTER, STOP_GRACE};
use steersman_domain::Str;
use steersman_domain::jobs::{Progress, QueueId, RunningJob};
use steersman_domain::ports::Clock;
use tokio::sync::watch;

/// How late the fence's timer must be for the whole process to count as stalled, and how long the runner then has to
/// renew its lease. Often nobody has taken over, for example on a laptop that wakes from sleep.
const STALL_GRACE: Duration = Duration::from_secs(1);

/// The executing functions, by job ID. The runner waits for the store in its turns, so the fence shares them with it.
#[derive(Default)]
pub(super) struct Functions {
    running: Mutex<BTreeMap<Str, Box<dyn RunningJob>>>,
    /// When the last successful renewal was sent, on the monotonic clock.
    pub(super) renewed_at: watch::Sender<Duration>,
}

impl Functions {
    pub(super) fn insert(&self, id: Str, function: Box<dyn RunningJob>) {
        self.running.lock().insert(id, function);
    }

    pub(super) fn remove(&self, id: &str) -> Option<Box<dyn RunningJob>> {
        self.running.lock().remove(id)
    }

    pub(super) fn progress(&self, id: &str) -> Option<Progress> {
        self.running.lock().get(id)?.progress()
    }

    pub(super) fn stop(&self, id: &str, grace: Duration) {
        self.running.lock().get(id).into_iter().for_each(|function| function.stop(grace));
    }

    /// Returns the number of functions that it stops.
    pub(super) fn stop_all(&self, grace: Duration) -> usize {
        self.running.lock().values().map(|function| function.stop(grace)).count()
    }

    /// Stops all functions whenever the lease is about to expire, because another host may then start their jobs.
    pub(super) async fn fence(&self, clock: &dyn Clock, queue: &QueueId) -> Infallible {
        let mut renewals = self.renewed_at.subscribe();
        loop {
            let deadline = *renewals.borrow_and_update() + STOP_AFTER;
            clock.sleep(deadline.saturating_sub(clock.monotonic())).await;
            if clock.monotonic() > deadline + STALL_GRACE {
                clock.sleep(STALL_GRACE).await;
            }
            if renewals.has_changed().unwrap_or_default() {
                continue;
            }
            let jobs = self.stop_all(STOP_GRACE);
            if jobs > 0 {
                tracing::warn!(%queue, jobs, "stopping jobs because their lease could not be renewed: they will run again");
            }
            // The sender is in `self`, so this cannot fail.
            drop(renewals.changed().await);
        }
    }
}
