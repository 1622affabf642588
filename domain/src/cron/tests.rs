//! Tests for the schedule syntax, and for times around daylight saving changes.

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
        ("60 * * * *", "the minute \"60\" is neither a number from 0 to 59, nor a range, a step or a list of these"),
        ("* 5-3 * * *", "the hour \"5-3\" is neither a number from 0 to 23, nor a range, a step or a list of these"),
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
    assert_eq!(next("30 2 * * *", berlin, "2026-03-27T12:00:00Z", 2), ["2026-03-28T01:30:00Z", "2026-03-30T00:30:00Z"]);
    assert_eq!(next("0 * * * *", berlin, "2026-03-29T00:00:00Z", 2), ["2026-03-29T01:00:00Z", "2026-03-29T02:00:00Z"]);
}

#[test]
fn dst_fold_repeats_only_hourly_runs() {
    // In Berlin, 02:30 occurred twice on 25 October 2026.
    let berlin = "Europe/Berlin";
    assert_eq!(next("30 2 * * *", berlin, "2026-10-24T12:00:00Z", 2), ["2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"]);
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
                let fits =
                    cron.minute.has(local.minute()) && cron.hour.has(local.hour()) && cron.matches_day(local.date());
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
