//! Which backups a store keeps.

use crate::Time;
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

const SECONDS_PER_DAY: i64 = 86_400;

/// Which backups a repository keeps from each series.
///
/// It keeps the latest few, plus the newest backup from each of the most recent days, weeks and months (in UTC) that
/// have one.
///
/// The text format is a list of counts. The default is `last=5,daily=7,weekly=4,monthly=6`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupRetention {
    last: usize,
    daily: usize,
    weekly: usize,
    monthly: usize,
}

/// An error returned when a string is not a valid [`BackupRetention`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected counts such as last=5,daily=7,weekly=4,monthly=6, with at least one above 0")]
#[non_exhaustive]
pub struct InvalidBackupRetention;

impl Default for BackupRetention {
    fn default() -> Self {
        BackupRetention { last: 5, daily: 7, weekly: 4, monthly: 6 }
    }
}

impl fmt::Display for BackupRetention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BackupRetention { last, daily, weekly, monthly } = self;
        write!(f, "last={last},daily={daily},weekly={weekly},monthly={monthly}")
    }
}

impl FromStr for BackupRetention {
    type Err = InvalidBackupRetention;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let nothing = BackupRetention::last(0);
        let mut retention = nothing;
        for rule in text.split(',') {
            let (name, count) = rule.trim().split_once('=').ok_or(InvalidBackupRetention)?;
            let count: usize = count.parse().map_err(|_| InvalidBackupRetention)?;
            match name {
                "last" => retention.last = count,
                "daily" => retention.daily = count,
                "weekly" => retention.weekly = count,
                "monthly" => retention.monthly = count,
                _ => return Err(InvalidBackupRetention),
            }
        }
        if retention == nothing { Err(InvalidBackupRetention) } else { Ok(retention) }
    }
}

impl BackupRetention {
    /// Returns a policy that only keeps the last `count` backups.
    #[doc(hidden)]
    pub fn last(count: usize) -> Self {
        BackupRetention { last: count, daily: 0, weekly: 0, monthly: 0 }
    }

    /// Returns which backup times to keep from one series.
    ///
    /// Times after `now` are kept, but not counted. Either they are wrong or the clock is, and a wrong clock must never
    /// cause a backup to be deleted.
    #[doc(hidden)]
    pub fn kept(&self, times: &BTreeSet<Time>, now: Time) -> BTreeSet<Time> {
        let (mut kept, past): (BTreeSet<Time>, BTreeSet<Time>) = times.iter().copied().partition(|time| *time > now);
        kept.extend(past.iter().rev().take(self.last));
        kept.extend(newest_of_periods(&past, self.daily, day));
        // Day 0 was a Thursday, and weeks begin on Monday.
        kept.extend(newest_of_periods(&past, self.weekly, |time| (day(time) + 3).div_euclid(7)));
        kept.extend(newest_of_periods(&past, self.monthly, month));
        kept
    }
}

/// Returns the newest time in each of the last `count` periods, skipping periods that contain none of the times.
fn newest_of_periods<P: PartialEq>(times: &BTreeSet<Time>, count: usize, period: impl Fn(Time) -> P) -> Vec<Time> {
    let mut newest: Vec<Time> = times.iter().rev().copied().collect();
    newest.dedup_by_key(|time| period(*time));
    newest.truncate(count);
    newest
}

fn day(time: Time) -> i64 {
    time.secs().div_euclid(SECONDS_PER_DAY)
}

fn month(time: Time) -> String {
    time.to_string().chars().take("2026-01".len()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn time(text: &str) -> Time {
        Time::parse(text).expect("a time")
    }

    #[test]
    fn pruning_after_each_backup_leaves_the_last_ones_and_one_for_each_period() {
        let retention: BackupRetention = "last=3, daily=3,weekly=2,monthly=3".parse().expect("valid");
        let mut kept = BTreeSet::new();
        let mut now = time("2026-01-01T00:00:00Z");
        // The last day is a Friday.
        while now <= time("2026-04-17T12:00:00Z") {
            kept.insert(now);
            kept = retention.kept(&kept, now);
            now = now.after(Duration::from_secs(12 * 3600));
        }
        let expected = ["02-28T12", "03-31T12", "04-12T12", "04-15T12", "04-16T12", "04-17T00", "04-17T12"];
        assert_eq!(kept, BTreeSet::from(expected.map(|hour| time(&format!("2026-{hour}:00:00Z")))));
    }

    #[test]
    fn a_clock_that_was_set_back_removes_no_later_backup_and_keeps_the_new_one() {
        let retention: BackupRetention = "last=1".parse().expect("valid");
        let times = BTreeSet::from([1, 2, 1000, 2000].map(Time::from_secs));
        assert_eq!(retention.kept(&times, Time::from_secs(2)), BTreeSet::from([2, 1000, 2000].map(Time::from_secs)));
    }

    #[test]
    fn a_text_that_would_keep_nothing_is_invalid() {
        for text in ["", "5", "last=0", "last=0,daily=0", "yearly=1", "last=-1", "last=1,"] {
            assert_eq!(text.parse::<BackupRetention>(), Err(InvalidBackupRetention), "{text}");
        }
    }
}
