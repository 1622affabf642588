//! The open findings, which all scrapes and webhooks share.

use crate::settings::FindingsSettings;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use steersman_alerts::OpenFindings;
use steersman_domain::Time;
use steersman_domain::meter::Counter;
use tokio::sync::watch;

const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The result of the diagnoses so far.
pub(crate) struct MonitorState {
    pub(crate) open: OpenFindings,
    /// The time of the last state of the cluster that could be read.
    pub(crate) as_of: Option<Time>,
    /// The end of the diagnosis of that state, on the monotonic clock.
    pub(crate) updated: Option<Duration>,
}

impl MonitorState {
    pub(crate) fn new(interval: Duration) -> Self {
        MonitorState { open: OpenFindings::new(interval), as_of: None, updated: None }
    }
}

/// A server's open findings and alert settings. As a meter, it reports the findings as metrics.
pub struct Monitor {
    pub(crate) settings: watch::Sender<FindingsSettings>,
    pub(crate) failed_deliveries: Counter,
    /// The last error of each webhook that keeps failing, by its position in the settings.
    pub(crate) failing_webhooks: Mutex<BTreeMap<usize, String>>,
    pub(crate) known: Mutex<MonitorState>,
    /// The earliest time of the next diagnosis, on the monotonic clock. It is locked during a diagnosis.
    pub(crate) due: Arc<tokio::sync::Mutex<Duration>>,
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Monitor").field("settings", &self.settings()).finish_non_exhaustive()
    }
}

impl Monitor {
    /// Creates a monitor without findings.
    pub fn new(mut settings: FindingsSettings) -> Self {
        settings.interval = settings.interval.max(MIN_INTERVAL);
        let known = Mutex::new(MonitorState::new(settings.interval));
        Monitor {
            settings: watch::Sender::new(settings),
            failed_deliveries: Counter::default(),
            failing_webhooks: Mutex::default(),
            known,
            due: Arc::default(),
        }
    }

    /// Returns a sentence for each webhook that keeps rejecting alerts or cannot be reached.
    pub fn failing_webhooks(&self) -> Vec<String> {
        self.failing_webhooks.lock().values().cloned().collect()
    }

    /// Returns the settings that are in effect.
    pub fn settings(&self) -> FindingsSettings {
        self.settings.borrow().clone()
    }

    /// Replaces the settings, unless they are the same.
    pub fn set(&self, mut settings: FindingsSettings) {
        settings.interval = settings.interval.max(MIN_INTERVAL);
        let former = self.settings.borrow().clone();
        if former.interval != settings.interval {
            *self.known.lock() = MonitorState::new(settings.interval);
            // The next diagnosis may have been planned for an hour ahead. One that runs now plans with the new interval.
            if let Ok(mut due) = self.due.try_lock() {
                *due = Duration::ZERO;
            }
        }
        if former != settings {
            self.settings.send_replace(settings);
        }
    }

    pub(crate) fn interval(&self) -> Duration {
        self.settings.borrow().interval
    }
}
