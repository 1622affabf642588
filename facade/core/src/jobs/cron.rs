//! The schedule of a recurring job.

/// A cron schedule, in the same syntax as a CronJob's. A plain string converts to a schedule in UTC.
///
/// ```
/// let nightly = steersman::jobs::Cron::new("30 3 * * *").time_zone("Europe/Berlin");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cron {
    pub(super) expression: String,
    pub(super) time_zone: String,
}

impl Cron {
    /// Creates a schedule in UTC from five fields (minute, hour, day, month, weekday), or from a macro such as `@hourly`.
    /// The expression is checked by [`JobQueue::schedule`](super::JobQueue::schedule).
    pub fn new(expression: impl Into<String>) -> Self {
        Cron { expression: expression.into(), time_zone: "UTC".into() }
    }

    /// Sets the time zone, by its IANA name.
    #[must_use]
    pub fn time_zone(self, name: impl Into<String>) -> Self {
        Cron { time_zone: name.into(), ..self }
    }
}

impl From<&str> for Cron {
    fn from(expression: &str) -> Self {
        Cron::new(expression)
    }
}
