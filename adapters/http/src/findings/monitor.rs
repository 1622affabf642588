//! The open findings, which all scrapes and webhooks share.

use super::settings::FindingsSettings;
use crate::fair_queues::FairQueues;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_alerts::OpenFindings;
use steersman_domain::Time;
use steersman_domain::meter::Counter;
use tokio::sync::watch;

/// The diagnoses that run at once for requests, one for each tenant. The one for metrics and alerts comes on top, so no
/// user delays it.
const WORKERS: usize = 4;
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The result of the diagnoses so far.
pub(super) struct MonitorState {
    pub(super) open: OpenFindings,
    /// The time of the last state of the cluster that could be read.
    pub(super) as_of: Option<Time>,
    /// The end of the diagnosis of that state, on the monotonic clock.
    pub(super) updated: Option<Duration>,
}

impl MonitorState {
    pub(super) fn new(interval: Duration) -> Self {
        MonitorState { open: OpenFindings::new(interval), as_of: None, updated: None }
    }
}

pub(crate) struct Monitor {
    pub(super) settings: watch::Sender<FindingsSettings>,
    pub(super) failed_deliveries: Counter,
    /// The last error of each webhook that keeps failing, by its position in the settings.
    failing_webhooks: Mutex<BTreeMap<usize, String>>,
    /// The turns of the diagnoses that users ask for.
    pub(super) workers: FairQueues,
    known: Mutex<MonitorState>,
    /// The earliest time of the next diagnosis, on the monotonic clock. It is locked during a diagnosis.
    pub(super) due: Arc<tokio::sync::Mutex<Duration>>,
}

impl Monitor {
    pub(crate) fn new(mut settings: FindingsSettings) -> Self {
        settings.interval = settings.interval.max(MIN_INTERVAL);
        let known = Mutex::new(MonitorState::new(settings.interval));
        Monitor {
            settings: watch::Sender::new(settings),
            failed_deliveries: Counter::default(),
            failing_webhooks: Mutex::default(),
            workers: FairQueues::with_single_seats(WORKERS),
            known,
            due: Arc::default(),
        }
    }

    pub(super) fn failing_webhooks(&self) -> MutexGuard<'_, BTreeMap<usize, String>> {
        self.failing_webhooks.lock()
    }

    /// Replaces the settings, unless they are the same.
    pub(super) fn set(&self, mut settings: FindingsSettings) {
        settings.interval = settings.interval.max(MIN_INTERVAL);
        let former = self.settings.borrow().clone();
        if former.interval != settings.interval {
            *self.known() = MonitorState::new(settings.interval);
            // The next diagnosis may have been planned for an hour ahead. One that runs now plans with the new interval.
            if let Ok(mut due) = self.due.try_lock() {
                *due = Duration::ZERO;
            }
        }
        if former != settings {
            self.settings.send_replace(settings);
        }
    }

    pub(super) fn interval(&self) -> Duration {
        self.settings.borrow().interval
    }

    pub(super) fn known(&self) -> MutexGuard<'_, MonitorState> {
        self.known.lock()
    }
}
