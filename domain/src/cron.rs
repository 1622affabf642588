//! Cron schedules in a time zone.
//!
//! A schedule has five fields: minute, hour, day of the month, month and day of the week. Each field is `*`, a number,
//! the name of a month or day, a range (`1-5`), a step (`*/15`, `8-18/2`) or a list of these. If both day fields are
//! restricted, a day only has to match one of them. `*` and `*/1` do not count as restrictions.
//!
//! A schedule can also be a descriptor: `@hourly`, `@daily` (`@midnight`), `@weekly`, `@monthly`, `@yearly`
//! (`@annually`), or an interval such as `@every 1h30m`, which counts from the last run.
//!
//! Times that are skipped when the clocks go forward do not fire. When the clocks go back, the repeated hour only fires
//! the first time, unless the hour field is `*`.
//!
//! The syntax comes from crontab(5). The descriptors come from Kubernetes, which takes them from `robfig/cron`.

use crate::{Time, spans};
use jiff::civil::{Date, DateTime};
pub use jiff::tz::TimeZone;
use jiff::tz::{AmbiguousOffset, TimeZoneDatabase};
use jiff::{Timestamp, ToSpan as _};
use std::fmt;
use std::time::Duration;

/// How many years ahead to search for the next run. The next 29 February can be eight years away.
const MAX_YEARS_BETWEEN_RUNS: i16 = 9;
/// The longest `@every` interval. A century is practically unlimited, and cannot overflow.
const MAX_INTERVAL: Duration = Duration::from_secs(100 * 366 * 86_400);
/// The maximum number of clock changes to examine. Most zones have at most two a year.
const MAX_CLOCK_CHANGES: usize = 8;

const MONTHS: [&str; 12] = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const DAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

/// An error returned for an invalid schedule or time zone.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CronError {
    /// The number of fields is not five.
    #[error("expected exactly 5 fields (minute hour day month weekday), found {0}")]
    Fields(usize),
    /// A field is invalid.
    #[error("the {field} {part:?} is neither a number from {least} to {most}, nor a range, a step or a list of these")]
    Field {
        /// Name of the field.
        field: &'static str,
        /// Text of the field.
        part: String,
        /// Minimum value.
        least: u8,
        /// Maximum value.
        most: u8,
    },
    /// The text begins with `@` but is not a known descriptor.
    #[error("unknown descriptor {0:?}: use @hourly, @daily, @weekly, @monthly, @yearly or @every, as in @every 1h30m")]
    Descriptor(String),
    /// The schedule contains a time zone.
    #[error("a schedule must not contain a time zone: set timeZone instead")]
    Zone,
    /// The schedule never fires.
    #[error("the schedule never fires: no matching day within {MAX_YEARS_BETWEEN_RUNS} years")]
    Never,
}

/// A field as a set of numbers.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Field {
    set: u64,
    /// True if the field matches every value. If one day field does, only the other day field decides.
    any: bool,
    /// True if the field starts with `*`. If the hour field does, the schedule also fires in an hour that repeats.
    starred: bool,
}

impl Field {
    fn has(self, number: i8) -> bool {
        number >= 0 && self.set >> number & 1 == 1
    }

    /// Returns the smallest number in the set that is at least `min`.
    fn next(self, min: i8) -> Option<i8> {
        let rest = self.set.checked_shr(u32::from(min.unsigned_abs())).filter(|rest| min >= 0 && *rest != 0)?;
        i8::try_from(rest.trailing_zeros()).ok().map(|more| min + more)
    }
}

/// A cron schedule.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Cron {
    minute: Field,
    hour: Field,
    day: Field,
    month: Field,
    weekday: Field,
    /// The `@every` interval in seconds, or `None` for a five-field schedule.
    every: Option<i64>,
    /// The time that `@every` intervals count from.
    start: Time,
}

impl fmt::Debug for Cron {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cron").finish_non_exhaustive()
    }
}

/// Returns a time zone by its IANA name. The database is compiled in, so that all machines agree.
///
/// # Errors
/// Returns a message that explains why the name is invalid.
pub fn time_zone(name: &str) -> Result<TimeZone, String> {
    if name.is_empty() {
        return Ok(TimeZone::UTC);
    }
    if name.eq_ignore_ascii_case("local") {
        return Err("must be an explicit time zone, such as Europe/Berlin".into());
    }
    TimeZoneDatabase::bundled()
        .get(name)
        .map_err(|_| "unknown time zone: use its name in the IANA database, such as Europe/Berlin or Etc/UTC".into())
}

impl Cron {
    /// Parses a schedule.
    ///
    /// # Errors
    /// Fails if a field is invalid or the schedule never fires.
    pub fn parse(line: &str) -> Result<Self, CronError> {
        let line = line.trim();
        if line.starts_with("TZ=") || line.starts_with("CRON_TZ=") {
            return Err(CronError::Zone);
        }
        let line = match line.strip_prefix('@') {
            None => line,
            Some("hourly") => "0 * * * *",
            Some("daily" | "midnight") => "0 0 * * *",
            Some("weekly") => "0 0 * * 0",
            Some("monthly") => "0 0 1 * *",
            Some("yearly" | "annually") => "0 0 1 1 *",
            Some(descriptor) if descriptor.starts_with("every ") => {
                let span = descriptor.trim_start_matches("every ").trim();
                let every = seconds(span).ok_or_else(|| CronError::Descriptor(format!("@{descriptor}")))?;
                return Ok(Cron { every: Some(every), ..Cron::parse("* * * * *")? });
            }
            Some(_) => return Err(CronError::Descriptor(line.to_owned())),
        };
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [minute, hour, day, month, weekday] = fields[..] else { return Err(CronError::Fields(fields.len())) };
        let mut cron = Cron {
            minute: field("minute", minute, 0, 59, &[])?,
            hour: field("hour", hour, 0, 23, &[])?,
            day: field("day of the month", day, 1, 31, &[])?,
            month: field("month", month, 1, 12, &MONTHS)?,
            weekday: field("day of the week", weekday, 0, 7, &DAYS)?,
            every: None,
            start: Time::default(),
        };
        // Sunday is both 0 and 7.
        cron.weekday.set |= cron.weekday.set >> 7 & 1;
        // The calendar repeats every 400 years, so a schedule that does not fire from this date on
        // never fires.
        let begin = DateTime::constant(2001, 1, 1, 0, 0, 0, 0);
        cron.next_civil(begin).ok_or(CronError::Never)?;
        Ok(cron)
    }

    /// Sets the start time for `@every` intervals. Other schedules ignore it.
    #[must_use]
    pub fn starting(self, start: Time) -> Self {
        Cron { start, ..self }
    }

    /// Returns the first run after `after`, or `None` if there is none in the range of the
    /// calendar.
    pub fn next(&self, after: Time, zone: &TimeZone) -> Option<Time> {
        if let Some(every) = self.every {
            let every = every.checked_mul(1_000_000)?;
            let passed = after.micros().checked_sub(self.start.micros())?.div_euclid(every).max(0);
            return Some(Time::from_micros(self.start.micros().checked_add(every.checked_mul(passed + 1)?)?));
        }
        let after = Timestamp::from_microsecond(after.micros()).ok()?;
        // Clocks go back by at most three hours, so later runs cannot have an earlier local time
        // than this.
        let mut from = zone.to_datetime(after).checked_sub(3.hours()).ok()?;
        let mut best: Option<Timestamp> = None;
        while let Some(civil) = self.next_civil(from) {
            for instant in self.instants(civil, zone).into_iter().flatten().filter(|instant| *instant > after) {
                best = Some(best.map_or(instant, |best| best.min(instant)));
            }
            let passed = |best: Timestamp| {
                let local = zone.to_datetime(best);
                local.checked_add(3.hours()).is_ok_and(|end| civil > end)
            };
            // The first match is also the earliest one, unless the clocks go back around that time.
            if let Some(best) = best
                && (passed(best) || !near_fold(best, zone))
            {
                break;
            }
            from = civil.checked_add(1.minute()).ok()?;
        }
        best.map(|best| Time::from_micros(best.as_microsecond()))
    }

    /// Returns the first run in `(after, until]` that is skipped because the clocks go forward.
    ///
    /// The result contains the time of the change and the skipped local time. Schedules that run every hour are
    /// ignored.
    pub fn skipped(&self, after: Time, until: Time, zone: &TimeZone) -> Option<(Time, DateTime)> {
        if self.every.is_some() || self.hour.any {
            return None;
        }
        let after = Timestamp::from_microsecond(after.micros());
        let until = Timestamp::from_microsecond(until.micros());
        let (after, until) = after.ok().zip(until.ok())?;
        let changes = zone.following(after).map(|change| change.timestamp()).take_while(|change| *change <= until);
        changes.take(MAX_CLOCK_CHANGES).find_map(|change| {
            let before = zone.to_offset(change.checked_sub(1.second()).ok()?);
            let first = before.to_datetime(change);
            let end = zone.to_datetime(change);
            let missed = self.next_civil(first).filter(|missed| *missed < end)?;
            Some((Time::from_micros(change.as_microsecond()), missed))
        })
    }

    /// Returns the last run in `(after, now]`, and whether that interval contains more than `limit` runs.
    pub fn last(&self, after: Time, now: Time, zone: &TimeZone, limit: usize) -> Option<(Time, bool)> {
        const HOUR: i64 = 3600;
        // Search short ranges first, so that a schedule that fires every minute is not stepped through for years.
        for hours in [2, 50, 33 * 24, 400 * 24, i64::from(MAX_YEARS_BETWEEN_RUNS) * 366 * 24] {
            let begin = Time::from_micros(now.micros().saturating_sub(hours * HOUR * 1_000_000)).max(after);
            let mut last = None;
            let mut at = begin;
            while let Some(next) = self.next(at, zone).filter(|next| *next <= now) {
                last = Some(next);
                at = next;
            }
            if let Some(last) = last {
                let mut count = 0;
                let mut at = after;
                while count <= limit
                    && let Some(next) = self.next(at, zone).filter(|next| *next <= now)
                {
                    count += 1;
                    at = next;
                }
                return Some((last, count > limit));
            }
            if begin == after {
                return None;
            }
        }
        None
    }

    /// Returns the instants at which a clock in the zone shows this local time.
    fn instants(&self, civil: DateTime, zone: &TimeZone) -> [Option<Timestamp>; 2] {
        let at = |offset: jiff::tz::Offset| offset.to_timestamp(civil).ok();
        match zone.to_ambiguous_timestamp(civil).offset() {
            AmbiguousOffset::Unambiguous { offset } => [at(offset), None],
            AmbiguousOffset::Gap { .. } => [None, None],
            AmbiguousOffset::Fold { before, after } => [at(before), self.hour.starred.then(|| at(after)).flatten()],
        }
    }

    fn matches_day(&self, date: Date) -> bool {
        let weekday = date.weekday().to_sunday_zero_offset();
        let by_day = self.day.has(date.day());
        let by_weekday = self.weekday.has(weekday);
        let either = !self.day.any && !self.weekday.any;
        self.month.has(date.month()) && if either { by_day || by_weekday } else { by_day && by_weekday }
    }

    /// Returns the first matching local time at or after `from`.
    fn next_civil(&self, from: DateTime) -> Option<DateTime> {
        let from = match (from.second(), from.subsec_nanosecond()) {
            (0, 0) => from,
            _ => from.checked_add(1.minute()).ok()?.with().second(0).subsec_nanosecond(0).build().ok()?,
        };
        let mut date = from.date();
        let mut hour = from.hour();
        let mut minute = from.minute();
        let end = date.year().saturating_add(MAX_YEARS_BETWEEN_RUNS);
        while date.year() <= end {
            if self.matches_day(date) {
                while let Some(at) = self.hour.next(hour) {
                    if at > hour {
                        minute = 0;
                    }
                    if let Some(minute) = self.minute.next(minute) {
                        return Some(date.at(at, minute, 0, 0));
                    }
                    (hour, minute) = (at + 1, 0);
                }
            }
            date = if self.month.has(date.month()) { date.tomorrow().ok()? } else { first_of_next_month(date)? };
            (hour, minute) = (0, 0);
        }
        None
    }
}

/// Parses a duration with units; the result is at least one second.
fn seconds(span: &str) -> Option<i64> {
    let has_unit = span.ends_with(|end: char| end.is_ascii_alphabetic());
    // Kubernetes parses the interval as a Go duration, which has no unit for days.
    if !has_unit || span.contains('d') {
        return None;
    }
    let span = spans::read(span).ok().filter(|span| *span < MAX_INTERVAL)?;
    i64::try_from(span.as_secs().max(1)).ok()
}

fn first_of_next_month(date: Date) -> Option<Date> {
    date.first_of_month().checked_add(1.month()).ok()
}

/// Returns whether clocks go back within a few hours of this instant.
fn near_fold(instant: Timestamp, zone: &TimeZone) -> bool {
    let offset = |hours: i64| instant.checked_add(hours.hours()).map(|t| zone.to_offset(t));
    match (offset(-4), offset(4)) {
        (Ok(before), Ok(after)) => before != after,
        _ => false,
    }
}

/// Parses a field: a list of `*`, numbers, names and ranges, each with an optional step.
fn field(name: &'static str, text: &str, min: u8, max: u8, names: &[&str]) -> Result<Field, CronError> {
    let mut all = Field { set: 0, any: false, starred: false };
    for part in text.split(',') {
        let invalid = || CronError::Field { field: name, part: part.to_owned(), least: min, most: max };
        let number = |text: &str| {
            let by_name = names.iter().position(|n| n.eq_ignore_ascii_case(text)).and_then(|at| u8::try_from(at).ok());
            let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
            let number = digits.then(|| text.parse::<u8>().ok()).flatten();
            // Months count from 1, days of the week from 0.
            number.or(by_name.map(|at| at + u8::from(names.len() == MONTHS.len())))
        };
        let (range, step) = match part.split_once('/') {
            None => (part, None),
            Some((range, step)) => {
                let step = number(step).filter(|step| *step > 0).ok_or_else(invalid)?;
                (range, Some(step))
            }
        };
        let (first, last) = match range.split_once('-') {
            _ if range == "*" || range == "?" => {
                all.starred = true;
                all.any |= step.is_none_or(|step| step == 1);
                (min, if name == "day of the week" { 6 } else { max })
            }
            Some((first, last)) => number(first).zip(number(last)).ok_or_else(invalid)?,
            None => {
                let first = number(range).ok_or_else(invalid)?;
                // A number with a step is a range up to the maximum.
                (first, if step.is_some() { max } else { first })
            }
        };
        if first < min || last > max || first > last {
            return Err(invalid());
        }
        for value in (first..=last).step_by(usize::from(step.unwrap_or(1))) {
            all.set |= 1 << value;
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests;
