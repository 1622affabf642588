//! Cron schedules in a time zone.
//!
//! A schedule has five fields: minute, hour, day of the month, month, day of the week. Each is `*`,
//! a number, the name of a month or day, a range (`1-5`), a step (`*/15`, `8-18/2`) or a list of
//! these. Alternatives are `@hourly`, `@daily` (`@midnight`), `@weekly`, `@monthly` and `@yearly`
//! (`@annually`), and `@every 1h30m`, which counts from the last run. If both day fields are
//! restricted, a match of either is sufficient; `*` and `*/1` restrict nothing.
//!
//! Times that are skipped when clocks go forward do not fire. When clocks go back, the repeated
//! hour fires only the first time, unless the hour field is `*`. Source of the syntax: crontab(5);
//! of the descriptors: Kubernetes, which takes them from `robfig/cron`.

use crate::{Time, spans};
use jiff::civil::{Date, DateTime};
pub use jiff::tz::TimeZone;
use jiff::tz::{AmbiguousOffset, TimeZoneDatabase};
use jiff::{Timestamp, ToSpan as _};
use std::fmt;
use std::time::Duration;

/// Years within which a schedule must fire: 29 February may be eight years away.
const MAX_YEARS_BETWEEN_RUNS: i16 = 9;
/// Maximum interval: a century, which is practically unlimited and cannot overflow.
const MAX_INTERVAL: Duration = Duration::from_secs(100 * 366 * 86_400);
/// Maximum clock changes to examine; most zones have at most two a year.
const MAX_CLOCK_CHANGES: usize = 8;

const MONTHS: [&str; 12] = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const DAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

/// Reason why a schedule or a time zone is invalid.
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
    /// True if the field restricts nothing. For a day field, the other day field alone decides
    /// then.
    any: bool,
    /// True if the field starts with `*`. For the hour field, a repeated hour fires twice then.
    starred: bool,
}

impl Field {
    fn has(self, number: i8) -> bool {
        number >= 0 && self.set >> number & 1 == 1
    }

    /// Returns the smallest number from `min` on.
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
    /// Interval in seconds; `None` if the fields decide.
    every: Option<i64>,
    /// Start time of the intervals.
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
/// A message that explains why the name is invalid.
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
    /// When a field is invalid, or the schedule never fires.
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
            // The first match is the earliest one, unless clocks go back around it.
            if let Some(best) = best
                && (passed(best) || !near_fold(best, zone))
            {
                break;
            }
            from = civil.checked_add(1.minute()).ok()?;
        }
        best.map(|best| Time::from_micros(best.as_microsecond()))
    }

    /// Returns the first run after `after` and up to `until` that is skipped because clocks go
    /// forward: the time of the change and the skipped local time. Schedules that run every hour
    /// are ignored.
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

    /// Returns the last run after `after` and up to `now`, and whether there are more than `limit`
    /// of them.
    pub fn last(&self, after: Time, now: Time, zone: &TimeZone, limit: usize) -> Option<(Time, bool)> {
        const HOUR: i64 = 3600;
        // Short ranges first, so that a schedule that fires every minute is not evaluated over
        // years.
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

    /// Returns the first matching local time from here on.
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
    let span = spans::read(span).ok().filter(|span| has_unit && *span < MAX_INTERVAL)?;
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
mod tests {
    use super::*;

    fn time(text: &str) -> Time {
        Time::parse(text).expect("a time")
    }

    /// Returns the next runs of a schedule.
    fn next(line: &str, zone: &str, after: &str, count: usize) -> Vec<String> {
        let cron = Cron::parse(line).expect("a line");
        let zone = time_zone(zone).expect("a zone");
        let mut at = time(after);
        (0..count)
            .map(|_| {
                at = cron.next(at, &zone).expect("it fires");
                at.to_string()
            })
            .collect()
    }

    #[test]
    fn parses_standard_cron_syntax() {
        for (line, after, wanted) in [
            ("* * * * *", "2026-01-01T00:00:30Z", "2026-01-01T00:01:00Z"),
            ("*/15 * * * *", "2026-01-01T00:15:00Z", "2026-01-01T00:30:00Z"),
            ("5 4 * * *", "2026-01-01T04:05:00Z", "2026-01-02T04:05:00Z"),
            ("0 0 29 2 *", "2026-01-01T00:00:00Z", "2028-02-29T00:00:00Z"),
            ("0 0 1 1 *", "2026-06-01T00:00:00Z", "2027-01-01T00:00:00Z"),
            ("0 9-17/4 * * MON-fri", "2026-01-02T17:00:00Z", "2026-01-05T09:00:00Z"),
            ("30 8 * feb,MAR *", "2026-01-01T00:00:00Z", "2026-02-01T08:30:00Z"),
            ("0 0 * * 7", "2026-01-01T00:00:00Z", "2026-01-04T00:00:00Z"),
            // If both day fields are restricted, either one is sufficient; otherwise the restricted
            // one decides.
            ("0 0 13 * 5", "2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"),
            ("0 0 13 * *", "2026-01-01T00:00:00Z", "2026-01-13T00:00:00Z"),
            ("50/5 * * * *", "2026-01-01T00:00:00Z", "2026-01-01T00:50:00Z"),
            ("@hourly", "2026-01-01T00:00:00Z", "2026-01-01T01:00:00Z"),
            ("@weekly", "2026-01-01T00:00:00Z", "2026-01-04T00:00:00Z"),
            ("@monthly", "2026-01-01T00:00:00Z", "2026-02-01T00:00:00Z"),
            ("@yearly", "2026-01-01T00:00:00Z", "2027-01-01T00:00:00Z"),
        ] {
            assert_eq!(next(line, "", after, 1), [wanted], "{line}");
        }
    }

    #[test]
    fn errors_describe_the_problem() {
        for (line, wanted) in [
            ("", "expected exactly 5 fields (minute hour day month weekday), found 0"),
            ("* * * *", "expected exactly 5 fields (minute hour day month weekday), found 4"),
            (
                "60 * * * *",
                "the minute \"60\" is neither a number from 0 to 59, nor a range, a step or a list of these",
            ),
            (
                "* 5-3 * * *",
                "the hour \"5-3\" is neither a number from 0 to 23, nor a range, a step or a list of these",
            ),
            ("* * 0 * *", "the day of the month \"0\" is neither a number from 1 to 31"),
            ("* * * foo *", "the month \"foo\" is neither"),
            ("* * * * 8", "the day of the week \"8\" is neither"),
            ("*/0 * * * *", "the minute \"*/0\" is neither"),
            ("1,,2 * * * *", "the minute \"\" is neither"),
            ("+1 * * * *", "the minute \"+1\" is neither"),
            ("0 0 30 2 *", "the schedule never fires: no matching day within 9 years"),
            ("0 0 31 4,6,9,11 *", "the schedule never fires"),
            ("@often", "unknown descriptor \"@often\": use @hourly, @daily, @weekly, @monthly, @yearly or @every"),
            ("@every 5", "unknown descriptor \"@every 5\""),
            ("TZ=UTC * * * * *", "a schedule must not contain a time zone: set timeZone instead"),
        ] {
            let error = Cron::parse(line).expect_err(line).to_string();
            assert!(error.starts_with(wanted), "{line:?}: {error}");
        }
        assert!(time_zone("Europe/Atlantis").is_err_and(|e| e.contains("unknown time zone")));
        assert!(time_zone("Local").is_err());
    }

    #[test]
    fn dst_gap_skips_runs() {
        // In Berlin, 02:30 did not exist on 29 March 2026.
        let berlin = "Europe/Berlin";
        assert_eq!(
            next("30 2 * * *", berlin, "2026-03-27T12:00:00Z", 2),
            ["2026-03-28T01:30:00Z", "2026-03-30T00:30:00Z"]
        );
        assert_eq!(
            next("0 * * * *", berlin, "2026-03-29T00:00:00Z", 2),
            ["2026-03-29T01:00:00Z", "2026-03-29T02:00:00Z"]
        );
    }

    #[test]
    fn dst_fold_repeats_only_hourly_runs() {
        // In Berlin, 02:30 occurred twice on 25 October 2026.
        let berlin = "Europe/Berlin";
        assert_eq!(
            next("30 2 * * *", berlin, "2026-10-24T12:00:00Z", 2),
            ["2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"]
        );
        assert_eq!(
            next("30 * * * *", berlin, "2026-10-24T23:00:00Z", 4),
            ["2026-10-24T23:30:00Z", "2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z", "2026-10-25T02:30:00Z"]
        );
        assert_eq!(
            next("0 2,3 * * *", berlin, "2026-10-24T12:00:00Z", 3),
            ["2026-10-25T00:00:00Z", "2026-10-25T02:00:00Z", "2026-10-26T01:00:00Z"]
        );
    }

    #[test]
    fn a_step_restricts_the_days() {
        // Tuesdays and odd days of the month: the 1st was a Thursday.
        let wanted = ["2026-01-01", "2026-01-03", "2026-01-05", "2026-01-06", "2026-01-07"];
        let got = next("0 0 */2 * 2", "", "2025-12-31T12:00:00Z", 5);
        assert!(got.iter().zip(wanted).all(|(got, day)| got.starts_with(day)), "{got:?}");
        for all in ["*", "*/1", "?"] {
            let tuesdays = next(&format!("0 0 {all} * 2"), "", "2026-01-01T12:00:00Z", 2);
            assert_eq!(tuesdays, ["2026-01-06T00:00:00Z", "2026-01-13T00:00:00Z"], "{all}");
        }
    }

    #[test]
    fn intervals_count_from_the_last_run() {
        let start = time("2026-01-01T00:07:20Z");
        for (line, wanted) in [
            ("@every 1h30m", "2026-01-01T01:37:20Z"),
            ("@every 90s", "2026-01-01T00:08:50Z"),
            ("@every 1.5h", "2026-01-01T01:37:20Z"),
            ("@every 100ms", "2026-01-01T00:07:21Z"),
        ] {
            let cron = Cron::parse(line).expect("a line").starting(start);
            assert_eq!(cron.next(start, &TimeZone::UTC), Some(time(wanted)), "{line}");
        }
        let cron = Cron::parse("@every 1h").expect("a line").starting(start);
        let last = cron.last(start, time("2026-01-01T05:10:00Z"), &TimeZone::UTC, 4);
        assert_eq!(last, Some((time("2026-01-01T05:07:20Z"), true)));
        assert_eq!(cron.last(start, time("2026-01-01T01:07:19Z"), &TimeZone::UTC, 4), None);
        for invalid in ["@every ", "@every 5", "@every h", "@every 1d", "@every -1h", "@every 1e9h", "@everything"] {
            assert!(Cron::parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn skipped_runs_are_reported() {
        let berlin = time_zone("Europe/Berlin").expect("a zone");
        let after = time("2026-03-28T12:00:00Z");
        let until = time("2026-03-30T12:00:00Z");
        let skipped = |line: &str| Cron::parse(line).expect("a line").skipped(after, until, &berlin);
        let change = time("2026-03-29T01:00:00Z");
        assert_eq!(skipped("30 2 * * *"), Some((change, Date::constant(2026, 3, 29).at(2, 30, 0, 0))));
        for line in ["30 3 * * *", "30 2 * * 1", "*/5 * * * *", "@every 1h"] {
            assert_eq!(skipped(line), None, "{line}");
        }
        assert_eq!(Cron::parse("30 2 * * *").expect("a line").skipped(change, until, &berlin), None);
    }

    #[test]
    fn runs_ascend_and_match_the_schedule() {
        for zone in ["", "Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Asia/Kathmandu", "Africa/Cairo"] {
            for line in ["*/7 * * * *", "0 */5 * * *", "59 23 31 * *", "15,45 1-3 * * 0"] {
                let cron = Cron::parse(line).expect("a line");
                let tz = time_zone(zone).expect("a zone");
                let mut at = time("2026-01-01T00:00:00Z");
                for _ in 0..2000 {
                    let next = cron.next(at, &tz).expect("it fires");
                    assert!(next > at, "{line} {zone}: {next} after {at}");
                    let local = tz.to_datetime(Timestamp::from_microsecond(next.micros()).expect("a time"));
                    let fits = cron.minute.has(local.minute())
                        && cron.hour.has(local.hour())
                        && cron.matches_day(local.date());
                    assert!(fits && local.second() == 0, "{line} {zone}: {local}");
                    at = next;
                }
            }
        }
    }

    #[test]
    fn last_run_is_found_without_enumerating_all() {
        let cron = Cron::parse("* * * * *").expect("a line");
        let after = time("2020-01-01T00:00:00Z");
        let now = time("2026-01-01T00:00:20Z");
        let last = cron.last(after, now, &TimeZone::UTC, 100);
        assert_eq!(last, Some((time("2026-01-01T00:00:00Z"), true)));
        let near = time("2025-12-31T23:57:00Z");
        assert_eq!(cron.last(near, now, &TimeZone::UTC, 100), Some((time("2026-01-01T00:00:00Z"), false)));
        let yearly = Cron::parse("@yearly").expect("a line");
        let last = yearly.last(after, time("2025-12-31T00:00:00Z"), &TimeZone::UTC, 4);
        assert_eq!(last, Some((time("2025-01-01T00:00:00Z"), true)));
        assert_eq!(yearly.last(time("2025-01-01T00:00:00Z"), time("2025-12-31T00:00:00Z"), &TimeZone::UTC, 4), None);
    }
}
