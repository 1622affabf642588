//! Metrics of failed messages.

use steersman_domain::meter::Counter;
use steersman_domain::ports::{Family, MessageError, Page, Value};

const FAILURES: Family<'_> =
    Family::counter("steersman_function_failures", "Number of failed messages and requests by reason.");

const REASONS: [&str; 11] = [
    "not-found",
    "not-ready",
    "no-endpoint",
    "full",
    "deadline",
    "to-itself",
    "ended",
    "panicked",
    "unanswered",
    "refused",
    "form",
];

/// Counts failed messages by reason.
#[derive(Debug, Default)]
pub(crate) struct Failures([Counter; REASONS.len()]);

impl Failures {
    pub(crate) fn count(&self, error: &MessageError) {
        let at = match error {
            MessageError::NotFound(_) => 0,
            MessageError::NotReady(_) => 1,
            MessageError::NoEndpoint(_) => 2,
            MessageError::Full { .. } => 3,
            MessageError::Deadline { .. } => 4,
            MessageError::ToItself(_) => 5,
            MessageError::Ended => 6,
            MessageError::Panicked => 7,
            MessageError::Unanswered => 8,
            MessageError::Refused(_) => 9,
            MessageError::Form(_) => 10,
        };
        self.0[at].inc();
    }

    /// Exports the counts by reason.
    pub(crate) fn export(&self, page: &mut dyn Page) {
        page.family(&FAILURES, &mut |series| {
            for (reason, count) in REASONS.iter().zip(&self.0) {
                series.put(&[("reason", reason)], Value::Count(count.get()));
            }
        });
    }
}
