//! The open findings, which all scrapes and webhooks share.

use super::settings::FindingsSettings;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use steersman_diagnosis::Tracker;
use steersman_domain::Time;
use steersman_domain::meter::Counter;

const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The result of the diagnoses so far.
pub(super) struct MonitorState {
    pub(super) tracker: Tracker,
    /// The time of the last state of the cluster that could be read.
    pub(super) as_of: Option<Time>,
    /// The end of the diagnosis of that state, on the monotonic clock.
    pub(super) updated: Option<Duration>,
}

pub(crate) struct Monitor {
    pub(super) settings: FindingsSettings,
    pub(super) failed_deliveries: Counter,
    known: Mutex<MonitorState>,
    /// The earliest time of the next diagnosis, on the monotonic clock. It is locked during a diagnosis.
    pub(super) due: Arc<tokio::sync::Mutex<Duration>>,
}

impl Monitor {
    pub(crate) fn new(mut settings: FindingsSettings) -> Self {
        settings.interval = settings.interval.max(MIN_INTERVAL);
        let tracker = Tracker::new(settings.interval.saturating_mul(2));
        let known = Mutex::new(MonitorState { tracker, as_of: None, updated: None });
        Monitor { settings, failed_deliveries: Counter::default(), known, due: Arc::default() }
    }

    pub(super) fn known(&self) -> MutexGuard<'_, MonitorState> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
