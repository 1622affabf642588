//! The times of scheduled backups: those of a cron line, one for all that were missed, and further attempts after a failure.

use std::time::Duration;
use steersman_domain::backups::DataPart;
use steersman_domain::cron::{Cron, TimeZone};
use steersman_domain::{Backoff, Time};

/// Delay of a missed backup. After a start, the nodes connect within this time.
const CATCH_UP_DELAY: Duration = Duration::from_secs(60);
/// Delay after a backup that has failed as a whole.
const RETRY: Backoff = Backoff::new(Duration::from_secs(300), Duration::from_secs(4 * 3600));
/// The time within which the checks after scheduled backups read all data of a repository.
const READING_PERIOD: Duration = Duration::from_secs(30 * 86_400);

/// The state of a schedule.
#[derive(Clone, Copy, Debug)]
pub struct Timetable {
    cron: Cron,
    /// Regular backups up to this time are done or given up.
    last: Time,
    /// The time of a backup beside the regular ones.
    extra: Option<Time>,
    /// Failures in a row.
    failures: u32,
}

impl Timetable {
    /// Starts a schedule.
    pub fn new(cron: Cron, now: Time) -> Self {
        Timetable { cron: cron.starting(now), last: now, extra: None, failures: 0 }
    }

    fn after(&self, time: Time) -> Option<Time> {
        self.cron.starting(time).next(time, &TimeZone::UTC)
    }

    /// Continues from the last backup that exists, or from the creation of the cluster if none does.
    pub fn resume(&mut self, last_backup: Time, now: Time) {
        if last_backup > now {
            return;
        }
        if self.after(last_backup).is_some_and(|due| due <= now) {
            self.extra = Some(now.after(CATCH_UP_DELAY));
        } else {
            // An interval does not begin anew with each start.
            self.cron = self.cron.starting(last_backup);
        }
    }

    /// Returns the time until the next backup, or `None` if there is none. A clock that was set back starts the schedule
    /// again.
    pub fn wait(&mut self, now: Time) -> Option<Duration> {
        if now < self.last {
            *self = Timetable::new(self.cron, now);
        }
        let regular = self.cron.next(self.last, &TimeZone::UTC);
        Some(regular.into_iter().chain(self.extra).min()?.since(now))
    }

    /// Records the end of an attempt. A backup that only lacks volumes counts as written: further ones would push the
    /// whole ones out of the retention.
    pub fn record(&mut self, now: Time, is_written: bool) {
        self.last = now;
        self.extra = (!is_written).then(|| now.after(RETRY.delay(self.failures)));
        self.failures = if is_written { 0 } else { self.failures.saturating_add(1) };
    }

    /// Returns the time at which a backup is two periods old.
    pub fn overdue_at(&self, backup: Time) -> Option<Time> {
        self.after(self.after(backup)?)
    }

    /// Returns the part of the data that a check reads, after the given number of checks that have passed.
    pub fn part_to_read(&self, checks: u64, now: Time) -> DataPart {
        let next = self.after(now).unwrap_or(now);
        let period = self.after(next).map_or(READING_PERIOD, |later| later.since(next));
        let count = (READING_PERIOD.as_secs() / period.as_secs().max(1)).clamp(1, DataPart::MAX_COUNT.into());
        DataPart { number: (checks % count) as u16 + 1, count: count as u16 }
    }
}
