//! Counts the failures in the log of a running program, and the work between them. This is done once for each log.

use super::failure::{Failure, Stretch};
use super::lines::{is_suspicious, pattern};
use super::meaning::{Meaning, Request, Weight, without_colours};
use crate::finding::shortened;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_domain::Time;

/// The number of different failures that are kept of one log.
const MAX_FAILURES: usize = 20;
/// The same for rejected requests and suspicious lines, of which a healthy program may have many.
const MAX_MINOR: usize = 5;
/// The number of paths that are remembered as served.
const MAX_SERVED: usize = 50;
/// The number of characters that are read of a line.
const MAX_LINE: usize = 2000;
/// The number of repetitions from which an ordinary line is routine, and no part of a start.
const ROUTINE: usize = 3;
/// The number of lines that an exception and its stack trace may come before the line of its request.
const TRACE_LINES: usize = 120;
/// The time by which it may come before that line.
const ONE_REQUEST: Duration = Duration::from_secs(5);

/// The failures of a log.
#[derive(Debug, Default)]
pub(crate) struct Digest {
    /// The one that tells most comes first.
    pub(crate) failures: Vec<Failure>,
    /// The number of lines that were read.
    pub(crate) lines: usize,
    /// The number of lines about work, as opposed to those of the start.
    pub(crate) routine: usize,
    /// The patterns of the last paths with a request that has succeeded.
    served: BTreeSet<String>,
}

struct Line {
    time: Option<Time>,
    text: String,
    meaning: Meaning,
    /// Equal for lines that differ only in their numbers, and for the requests of one path.
    pattern: String,
    status: Option<u16>,
}

fn read_lines(log: &str) -> Vec<Line> {
    let mut lines: Vec<Line> = Vec::new();
    let mut meanings: BTreeMap<String, Meaning> = BTreeMap::new();
    let mut is_in_traceback = false;
    for line in log.lines() {
        let stamp = line.split_once(' ').and_then(|(stamp, text)| Some((Time::parse(stamp).ok()?, text)));
        let text = without_colours(&shortened(stamp.map_or(line, |(_, text)| text).to_owned(), MAX_LINE));
        if text.trim().is_empty() {
            continue;
        }
        let request = Request::parse(&text);
        let pattern = request.map_or_else(|| pattern(&text), |request| format!("/{}", pattern(request.path)));
        let mut meaning = match request {
            Some(request) => request.meaning(&text),
            None => *meanings.entry(pattern.clone()).or_insert_with(|| Meaning::of(&text)),
        };
        // An exception can have any name. Python puts it below its frames, and other languages above them.
        if !text.starts_with([' ', '\t']) {
            if is_in_traceback && request.is_none() {
                meaning = Meaning::Failure(Weight::Exception);
            }
            is_in_traceback = text.starts_with("Traceback (most recent call last)");
        }
        let status = request.map(|request| request.status);
        lines.push(Line { time: stamp.map(|(time, _)| time), text, meaning, pattern, status });
    }
    lines
}

/// The lines of a log, with the number of repetitions of each ordinary one.
struct Lines<'l> {
    all: &'l [Line],
    repetitions: BTreeMap<&'l str, usize>,
}

impl Lines<'_> {
    fn is_routine(&self, line: &Line) -> bool {
        line.meaning == Meaning::Success || self.repetitions.get(line.pattern.as_str()) >= Some(&ROUTINE)
    }

    /// Describes the lines between two indexes, as one failure sees them. Only a request for the same path makes up
    /// for a failed request.
    fn stretch(&self, failure: &Line, from: usize, to: usize) -> Stretch {
        let mut stretch = Stretch::default();
        for line in &self.all[from..to] {
            if failure.status.is_some() {
                let is_made_up = line.pattern == failure.pattern && line.status.is_some_and(|status| status < 400);
                stretch.successes += usize::from(is_made_up);
                stretch.routine += usize::from(is_made_up);
                continue;
            }
            stretch.recoveries += usize::from(line.meaning == Meaning::Recovery);
            stretch.successes += usize::from(line.meaning == Meaning::Success);
            stretch.ordinary += usize::from(matches!(line.meaning, Meaning::Success | Meaning::Ordinary));
            stretch.routine += usize::from(self.is_routine(line));
        }
        let start = self.all[from.saturating_sub(1)].time;
        let end = self.all.get(to).and_then(|line| line.time);
        stretch.time = start.zip(end).map(|(start, end)| end.since(start)).unwrap_or_default();
        stretch
    }

    fn failure(&self, weight: Weight, places: &[usize]) -> Failure {
        let last = places[places.len() - 1];
        let newest = &self.all[last];
        let gaps: Vec<Stretch> = places.windows(2).map(|pair| self.stretch(newest, pair[0] + 1, pair[1])).collect();
        // The same failure may have been there before, as at the start. Only its last series counts.
        let earlier = Stretch::last_break(&gaps).map_or(0, |index| index + 1);
        let first = places[earlier];
        let since_first = &self.all[first..];
        let mut repetitions: BTreeMap<&str, usize> = BTreeMap::new();
        for line in since_first.iter().filter(|line| line.meaning == Meaning::Ordinary) {
            *repetitions.entry(&line.pattern).or_default() += 1;
        }
        Failure {
            line: newest.text.clone(),
            pattern: newest.pattern.clone(),
            weight,
            count: places.len() - earlier,
            first: self.all[first].time,
            last: newest.time,
            before: self.stretch(newest, if earlier == 0 { 0 } else { places[earlier - 1] + 1 }, first),
            longest: Stretch::longest(&gaps[earlier..]),
            after: self.stretch(newest, last + 1, self.all.len()),
            successes: self.stretch(newest, first, self.all.len()).successes,
            other_work: repetitions.into_values().max().unwrap_or(0),
            requests: since_first.iter().filter(|line| line.status.is_some()).count(),
            served: since_first.iter().filter(|line| line.status.is_some() && line.meaning == Meaning::Success).count(),
            distance: self.all.len() - 1 - last,
        }
    }
}

impl Digest {
    /// Reads a log whose lines may start with their time.
    pub(crate) fn of(log: &str) -> Self {
        let all = read_lines(log);
        let mut lines = Lines { all: &all, repetitions: BTreeMap::new() };
        let mut places: BTreeMap<(Weight, &str), Vec<usize>> = BTreeMap::new();
        for (index, line) in all.iter().enumerate() {
            match line.meaning {
                Meaning::Failure(weight) => places.entry((weight, &line.pattern)).or_default().push(index),
                Meaning::Ordinary => *lines.repetitions.entry(&line.pattern).or_default() += 1,
                _ => {}
            }
        }
        let mut suspicious: BTreeMap<&str, bool> = BTreeMap::new();
        let mut served = BTreeSet::new();
        for (index, line) in all.iter().enumerate().filter(|(_, line)| line.meaning == Meaning::Ordinary) {
            let is_repeated = lines.repetitions.get(line.pattern.as_str()) > Some(&1);
            if is_repeated && *suspicious.entry(&line.pattern).or_insert_with(|| is_suspicious(&line.text)) {
                places.entry((Weight::Suspicious, &line.pattern)).or_default().push(index);
            }
        }
        for line in all.iter().rev().filter(|line| line.status.is_some() && line.meaning == Meaning::Success) {
            if served.len() < MAX_SERVED && !served.contains(&line.pattern) {
                served.insert(line.pattern.clone());
            }
        }
        let mut places = Vec::from_iter(places);
        places.sort_by_key(|(_, places)| Reverse((places.len(), places.last().copied())));
        let (mut places, minor): (Vec<_>, Vec<_>) = places.into_iter().partition(|((it, _), _)| *it <= Weight::Warning);
        places.truncate(MAX_FAILURES);
        places.extend(minor.into_iter().take(MAX_MINOR));
        places.sort_by_key(|((weight, _), _)| *weight);
        Digest {
            failures: places.iter().map(|((weight, _), places)| lines.failure(*weight, places)).collect(),
            lines: log.lines().count(),
            routine: all.iter().filter(|line| lines.is_routine(line)).count(),
            served,
        }
    }

    /// Returns the same failure as that of another log.
    pub(crate) fn find(&self, other: &Failure) -> Option<&Failure> {
        self.failures.iter().find(|failure| failure.pattern == other.pattern && failure.weight == other.weight)
    }

    /// Returns whether a failure of another log is absent from this one, which is long enough to show it.
    pub(crate) fn lacks(&self, failure: &Failure) -> bool {
        self.find(failure).is_none() && failure.would_show_in(self.routine)
    }

    /// Returns whether the program has logged work beside the same failure all along, and so has lived with it.
    pub(crate) fn tolerates(&self, failure: &Failure) -> bool {
        self.routine > 0 && self.find(failure).is_some_and(|own| !own.is_new())
    }

    /// Returns the failure with lines like one of another log.
    pub(crate) fn find_line(&self, line: &str) -> Option<&Failure> {
        let wanted = pattern(line);
        self.failures.iter().find(|failure| failure.pattern == wanted)
    }

    /// Returns whether a request has succeeded for the path of some that have failed.
    pub(crate) fn has_served(&self, requests: &Failure) -> bool {
        self.served.contains(&requests.pattern)
    }

    /// Returns whether scanners ask for files, and no visitor is known to have been turned away at `/`.
    pub(crate) fn is_only_scanned(&self) -> bool {
        let mut rejections = self.failures.iter().filter(|failure| failure.weight == Weight::Rejection);
        self.failures.iter().any(Failure::is_of_scanner) && !rejections.any(Failure::is_for_root)
    }

    pub(crate) fn has_served_any(&self) -> bool {
        !self.served.is_empty()
    }

    /// Returns whether the program rejects a request each time it logs an error, and all of them are for one path below
    /// `/`. A wrong setting would make it reject every path.
    pub(crate) fn comes_with_bad_requests(&self, error: &Failure) -> bool {
        let mut rejections = self.failures.iter().filter(|failure| failure.line.contains("Bad Request: /"));
        rejections.any(|it| !it.line.ends_with(" /") && error.count <= it.count + 1)
    }

    /// Returns the failed requests that an error comes with. They decide whether the error matters.
    pub(crate) fn requests_beside(&self, error: &Failure) -> Option<&Failure> {
        if error.weight >= Weight::Request {
            return None;
        }
        self.failures.iter().find(|request| {
            let is_as_frequent = error.count * 2 >= request.count && error.count <= request.requests * 2;
            let is_as_late =
                request.last.zip(error.last).is_none_or(|(request, error)| request.since(error) < ONE_REQUEST);
            request.weight == Weight::Request
                && is_as_late
                && is_as_frequent
                && error.distance.abs_diff(request.distance) < TRACE_LINES
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logs::FailureState;

    const OK: &str = r#"10.0.0.1 - - "GET /cart HTTP/1.1" 200 -"#;
    const FAILED: &str = r#"10.0.0.1 - - "GET /cart HTTP/1.1" 500 -"#;

    /// Returns the digest of parts that each repeat some lines once a second, and the time of its end.
    fn digest(parts: &[(usize, &[&str])]) -> (Digest, Time) {
        let mut log = String::new();
        let mut second = 0;
        for (repetitions, lines) in parts {
            for _ in 0..*repetitions {
                second += 1;
                log.extend(lines.iter().map(|line| format!("{} {line}\n", Time::from_secs(second))));
            }
        }
        (Digest::of(&log), Time::from_secs(second))
    }

    fn failure_state(parts: &[(usize, &[&str])]) -> FailureState {
        let (digest, now) = digest(parts);
        digest.failures[0].state(now)
    }

    #[test]
    fn the_exception_comes_before_the_line_of_its_request() {
        let trace =
            ["ERROR in app: failed", "Traceback (most recent call last):", "  File", "redis.NoAuth: log in", FAILED];
        let (digest, _) = digest(&[(5, &trace)]);
        assert_eq!(digest.failures[0].line, "redis.NoAuth: log in");
        assert_eq!(digest.requests_beside(&digest.failures[0]).map(|request| request.count), Some(5));
    }

    #[test]
    fn a_failure_goes_on_until_work_follows_it() {
        assert_eq!(failure_state(&[(30, &["INFO job 1 begins", "ERROR no price"])]), FailureState::Failing);
        assert_eq!(failure_state(&[(30, &["ERROR no price"]), (600, &["tick 1"])]), FailureState::Recovered);
        assert_eq!(failure_state(&[(30, &["ERROR no price"]), (1, &["Connected to db"])]), FailureState::Recovered);
        assert_eq!(
            failure_state(&[(30, &["Connected to db", "ERROR no table"]), (1, &["Connected to db"])]),
            FailureState::Failing
        );
        assert_eq!(failure_state(&[(30, &["ERROR no price"]), (120, &[])]), FailureState::Silent);
        assert_eq!(failure_state(&[(5, &[FAILED]), (9, &[r#""GET /other HTTP/1.1" 200 -"#])]), FailureState::Failing);
        assert_eq!(failure_state(&[(5, &[FAILED]), (9, &[OK])]), FailureState::Recovered);
    }

    #[test]
    fn an_outage_with_long_gaps_ends_with_a_few_successes() {
        let trace = ["Error: connect ECONNREFUSED", FAILED];
        for (successes, expected) in [(1, FailureState::Failing), (3, FailureState::Recovered)] {
            let (digest, now) = digest(&[(1, &trace), (8, &[]), (9, &trace), (successes, &[OK])]);
            assert_eq!(Vec::from_iter(digest.failures.iter().map(|it| it.state(now))), [expected; 2]);
        }
    }

    #[test]
    fn errors_between_work_and_errors_of_clients_are_no_failure() {
        assert_eq!(failure_state(&[(30, &["ERROR timeout, retrying", "job 1 done"])]), FailureState::Mixed);
        assert_eq!(
            failure_state(&[(30, &[r#"2030 UTC [7] FATAL:  role "root" does not exist"#])]),
            FailureState::Mixed
        );
        assert_eq!(
            failure_state(&[(30, &["2030 UTC [7] FATAL:  sorry, too many clients already"])]),
            FailureState::Failing
        );
        assert!(digest(&[(30, &[r#"[error] 7#7: open() "/html/favicon.ico" failed"#])]).0.failures.is_empty());
    }

    #[test]
    fn a_failure_is_new_after_a_long_time_of_work() {
        let (late, _) = digest(&[(3, &["ERROR no price"]), (60, &[OK]), (10, &["ERROR no price", OK])]);
        assert!(late.failures[0].is_new());
        assert_eq!((late.failures[0].count, late.failures[0].first), (10, Some(Time::from_secs(64))));
        let (always, _) = digest(&[(1, &["a", "b", "c", "d", "e", "f"]), (60, &[]), (10, &["ERROR no price", OK])]);
        assert!(!always.failures[0].is_new());
    }
}
