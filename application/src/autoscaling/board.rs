//! Storage of reported metrics: in process memory, like heartbeats.

use parking_lot::Mutex;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use steersman_domain::{MetricReport, ReportError, ReportedMetrics, Time};

/// The reported metrics of a cluster. Readers get a consistent snapshot.
#[derive(Debug, Default)]
pub struct MetricBoard {
    values: Mutex<Arc<ReportedMetrics>>,
}

// This type was released with both traits, which `parking_lot`'s locks do not provide.
impl UnwindSafe for MetricBoard {}
impl RefUnwindSafe for MetricBoard {}

impl MetricBoard {
    /// Adds a report.
    ///
    /// # Errors
    /// If the report is empty, or there are too many series.
    pub fn take(&self, report: MetricReport, now: Time) -> Result<(), ReportError> {
        // Copies the values only while a reader holds the old ones.
        Arc::make_mut(&mut self.values.lock()).take(report, now)
    }

    /// Returns all reported metrics.
    pub fn read(&self) -> Arc<ReportedMetrics> {
        self.values.lock().clone()
    }
}
