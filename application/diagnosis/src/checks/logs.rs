//! What the log of a failing container says about the cause.

use super::messages::mentions;
use crate::finding::Finding;
use crate::view::View;
use steersman_domain::Pod;

/// The number of lines at the end of a log that are searched for a cause, and shown as evidence.
const LAST_LINES: usize = 5;

/// The words of a line with which a program gives up.
pub(super) const FATAL_WORDS: &[&str] = &["fatal", "panic", "emerg", "critical"];

/// The words of a line that reports a failure, which the program may have survived.
const ERROR_WORDS: &[&str] = &["error", "exception", "fail", "cannot", "can't", "unable", "denied", "not found"];

/// Returns the line that most likely names the cause: the last fatal one, else the last error, else the last of all.
pub(super) fn telling_line<'l>(log: &[&'l str]) -> Option<&'l str> {
    for words in [FATAL_WORDS, ERROR_WORDS] {
        for &line in log.iter().rev() {
            // The frames of a stack trace are indented, and often have such words in the names of functions.
            if !line.starts_with([' ', '\t']) && mentions(line, words) {
                return Some(line);
            }
        }
    }
    log.last().copied()
}

fn last_lines<'s, 'l>(log: &'s [&'l str]) -> &'s [&'l str] {
    &log[log.len().saturating_sub(LAST_LINES)..]
}

/// Adds the last lines of a log to the evidence of a finding.
pub(super) fn with_log(mut finding: Finding, log: &[&str]) -> Finding {
    for line in last_lines(log) {
        finding = finding.evidence(format!("log: {line}"));
    }
    finding
}

impl View<'_> {
    /// Follows a failed request in a log to its cause. It tries the telling line, and then the last lines, newest
    /// first.
    pub(super) fn cause_in_log(&self, pod: &Pod, log: &[&str]) -> Vec<Finding> {
        let Some(telling) = telling_line(log) else { return Vec::new() };
        let mut lines = vec![telling];
        lines.extend(last_lines(log).iter().rev());
        for line in lines {
            let findings = self.cause_in_line(pod, line);
            if !findings.is_empty() {
                return findings;
            }
        }
        Vec::new()
    }

    fn cause_in_line(&self, pod: &Pod, line: &str) -> Vec<Finding> {
        if let Some(finding) = self.forbidden(pod, line) {
            return vec![finding];
        }
        let of_lookup = self.failed_lookup(pod, line);
        if !of_lookup.is_empty() {
            return of_lookup;
        }
        self.failed_connection(pod, line)
    }
}
