//! An error that a running program logs, compared with the normal work that it logs before, between and after the
//! repetitions.

use super::lines::FATAL_WORDS;
use super::meaning::{Request, Weight};
use crate::messages::mentions;
use std::time::Duration;
use steersman_domain::Time;

/// An error that is repeated this many times no longer counts as a one-off.
const REPEATED: usize = 3;
/// The number of ordinary lines that show a program at work. It is also the number of 400 to 405 responses after which
/// a path that no longer succeeds counts as failing.
const WORK: usize = 5;
/// A stretch is unusual if it is this many times as long as any other between two repetitions. For example, an error
/// that recurred every 20 seconds counts as over after 80 seconds without it.
const UNUSUAL: u32 = 4;
/// A gap between two repetitions ends their series if it is this many times as long as the median gap.
const BREAK: usize = 10;
/// The minimum time without a failure before the failure counts as new.
const CALM: Duration = Duration::from_secs(15);
/// The length of a burst of errors.
const MOMENT: Duration = Duration::from_secs(5);
/// How long a regular failure must be absent to count as over, if nothing else was logged. A short series is over after
/// twice its duration, but not before [`CALM`].
const SILENCE: Duration = Duration::from_secs(45);
/// Like [`SILENCE`], for failed requests and final messages, after which a program may log nothing for a long time.
const LONG_SILENCE: Duration = Duration::from_secs(600);

/// Phrases that show that a program can continue despite the error.
const TOLERATED: &[&str] = &[
    "optional",
    "ignoring",
    "ignored",
    "continuing",
    "falling back",
    "fallback",
    "using default",
    "skipping",
    "deprecated",
    "non-fatal",
];

/// Phrases that a server logs for a client's mistake. If the mistake matters, the client's own log shows it.
const ABOUT_CLIENTS: &[&str] = &[
    "] error:  ",
    "] fatal:  ",
    "no such file or directory), client: ",
    "is forbidden, client: ",
    "handshake error",
    "ssl_do_handshake",
    "bad request version",
    "bad request syntax",
    "broken pipe",
    "brokenpipe",
    "connection reset by peer",
    "client closed",
    "client disconnected",
    "aborted connection",
    "error: aborted",
    "request aborted",
    "clientabort",
    "context canceled",
];

/// Phrases that indicate a problem in the server itself, even though it is logged like a client's mistake.
const OWN_TROUBLE: &[&str] = &["no space left", "out of memory", "too many", "permission denied", "read-only"];

/// A part of a log in which one failure does not occur.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stretch {
    /// Zero if the lines have no timestamps.
    pub(super) time: Duration,
    /// The number of lines that are not failures, stack frames or probes.
    pub(crate) ordinary: usize,
    /// The successes, and the ordinary lines that recur.
    pub(crate) routine: usize,
    pub(super) successes: usize,
    pub(super) recoveries: usize,
}

impl Stretch {
    /// Returns the largest value of each field.
    pub(super) fn longest(stretches: &[Stretch]) -> Self {
        stretches.iter().fold(Stretch::default(), |one, other| Stretch {
            time: one.time.max(other.time),
            ordinary: one.ordinary.max(other.ordinary),
            routine: one.routine.max(other.routine),
            successes: one.successes.max(other.successes),
            recoveries: one.recoveries.max(other.recoveries),
        })
    }

    /// Returns the index of the last gap between two repetitions in which the program has clearly worked.
    pub(super) fn last_break(gaps: &[Stretch]) -> Option<usize> {
        let routine = median(gaps.iter().map(|gap| gap.routine).collect());
        let recoveries = median(gaps.iter().map(|gap| gap.recoveries).collect());
        gaps.iter().rposition(|gap| gap.routine >= BREAK * (routine + 1) || (gap.recoveries > 0 && recoveries == 0))
    }
}

fn median(mut values: Vec<usize>) -> usize {
    values.sort_unstable();
    values.get(values.len().saturating_sub(1) / 2).copied().unwrap_or(0)
}

/// The current state of a logged failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureState {
    /// The failure continues, and the program does little else.
    Failing,
    /// The failure continues alongside successful work, or its message says that it is harmless.
    Mixed,
    /// The failure has not recurred when expected, and the program has logged nothing since.
    Silent,
    /// The program has worked normally since the failure.
    Recovered,
}

/// The last series of lines that differ only in their numbers.
#[derive(Debug)]
pub(crate) struct Failure {
    /// The newest of the lines.
    pub(crate) line: String,
    pub(super) pattern: String,
    pub(crate) weight: Weight,
    pub(crate) count: usize,
    pub(crate) first: Option<Time>,
    pub(crate) last: Option<Time>,
    pub(super) before: Stretch,
    /// The longest stretch between two of the lines.
    pub(super) longest: Stretch,
    pub(crate) after: Stretch,
    /// The successes since the first line.
    pub(super) successes: usize,
    /// The repetitions of the most frequent ordinary line since then.
    pub(super) other_work: usize,
    /// The requests for any path since then.
    pub(super) requests: usize,
    /// Those of them that have succeeded, without probes.
    pub(crate) served: usize,
    /// The number of lines that follow the newest one.
    pub(super) distance: usize,
}

impl Failure {
    pub(crate) fn state(&self, now: Time) -> FailureState {
        let silence = self.last.map(|last| now.since(last));
        if self.has_recovered(silence) {
            FailureState::Recovered
        } else if silence.is_some_and(|silence| silence > self.recurrence_timeout()) {
            FailureState::Silent
        } else if self.dominates(silence) {
            FailureState::Failing
        } else {
            FailureState::Mixed
        }
    }

    /// Returns whether the program had worked without the failure for an unusually long time.
    pub(crate) fn is_new(&self) -> bool {
        let was_calm = self.first.is_none() || self.before.time >= CALM.max(self.longest.time * UNUSUAL);
        was_calm && self.would_show_in(self.before.routine)
    }

    /// Returns whether the failure is so frequent that it would have occurred within a number of routine lines.
    pub(crate) fn would_show_in(&self, routine: usize) -> bool {
        self.count >= REPEATED && routine >= WORK && routine > self.longest.routine * UNUSUAL as usize
    }

    /// Returns whether the program has done more work between the repetitions than it has failed.
    pub(crate) fn is_outweighed(&self) -> bool {
        // An attempt may log a line of its own before it fails.
        self.successes * 2 >= self.count || self.other_work > self.count * 3 / 2 + 1
    }

    /// Returns whether requests for a path were rejected repeatedly and never succeeded.
    pub(crate) fn is_steady(&self) -> bool {
        self.count >= WORK && self.successes == 0
    }

    /// Returns whether it is a request that balancers, monitors or scanners send to any server.
    pub(crate) fn is_stray(&self) -> bool {
        // The pattern of a path has no words with digits, so a random one equals that of `/`.
        self.pattern == "//" || self.is_of_scanner()
    }

    pub(super) fn is_for_root(&self) -> bool {
        Request::parse(&self.line).is_some_and(|request| request.path == "/")
    }

    pub(super) fn is_of_scanner(&self) -> bool {
        mentions(&self.line, &[" /.", ".php", "/wp-"])
    }

    /// Returns whether a server is reporting a client's mistake.
    pub(crate) fn is_about_client(&self) -> bool {
        mentions(&self.line, ABOUT_CLIENTS) && !mentions(&self.line, OWN_TROUBLE)
    }

    /// Returns whether the program logged the error only once or twice, and nothing else since.
    pub(crate) fn is_last_message(&self) -> bool {
        self.count < REPEATED && self.weight < Weight::Request && self.after.ordinary == 0 && self.successes == 0
    }

    /// Returns whether the program says that it gives up.
    pub(crate) fn is_fatal(&self) -> bool {
        mentions(&self.line, FATAL_WORDS)
    }

    /// Returns whether all repetitions came in one short burst that has since ended.
    pub(crate) fn is_burst(&self, now: Time) -> bool {
        self.first.zip(self.last).is_some_and(|(first, last)| last.since(first) < MOMENT && now.since(last) >= MOMENT)
    }

    /// Returns whether the message says that the program is not at fault or can recover.
    pub(crate) fn is_harmless(&self) -> bool {
        let is_retried = mentions(&self.line, &["retry", "retrie"]) && self.successes * REPEATED >= self.count;
        // A server whose every request fails is at fault, whatever it says about its clients.
        let serves_nothing = self.requests >= REPEATED && self.served == 0;
        is_retried || (self.is_about_client() && !serves_nothing) || mentions(&self.line, TOLERATED)
    }

    fn has_recovered(&self, silence: Option<Duration>) -> bool {
        let Failure { after, longest, .. } = self;
        let has_worked =
            after.successes > longest.successes * 2 || after.ordinary >= WORK.max(longest.ordinary * 3 + 1);
        let is_overdue = silence.is_none_or(|silence| silence >= longest.time * 2);
        // During an outage, the gaps only show how often the program has tried.
        let has_ended_outage = longest.successes == 0 && after.successes >= REPEATED;
        after.recoveries > longest.recoveries || (has_worked && is_overdue) || has_ended_outage
    }

    /// Returns how long it would take for the failure to recur if it were still ongoing.
    fn recurrence_timeout(&self) -> Duration {
        let is_regular =
            self.weight != Weight::Request && self.count >= REPEATED && self.longest.time.as_millis() > 100;
        let length = self.first.zip(self.last).map(|(first, last)| last.since(first)).unwrap_or_default();
        (self.longest.time * UNUSUAL).max(if is_regular { (length * 2).clamp(CALM, SILENCE) } else { LONG_SILENCE })
    }

    fn dominates(&self, silence: Option<Duration>) -> bool {
        if self.weight == Weight::Request {
            // A fifth of the requests for the path, and unless that is new, a tenth of all.
            let is_frequent = self.count * 10 >= self.requests || self.is_new();
            return self.count > 1 && self.count * 4 >= self.successes && is_frequent;
        }
        if self.weight >= Weight::Warning || self.is_harmless() {
            return false;
        }
        if self.count < REPEATED {
            return self.is_last_message() && silence.is_none_or(|silence| silence >= CALM);
        }
        !self.is_outweighed()
    }
}
