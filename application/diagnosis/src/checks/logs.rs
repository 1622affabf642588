//! Follows the failures in the log of a container to their causes.

use super::access::{self, is_forbidden};
use super::connections::{self, is_failed_connection, is_failed_lookup};
use super::files;
use super::log_lines::{is_error, is_warning, last_lines, pattern, since_recovery, telling_line};
use super::observed::{self, Observed};
use crate::finding::{Fields, Finding, named};
use crate::view::View;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use steersman_domain::Pod;

/// The fields of a workload whose change can make a program fail.
pub(super) const PROGRAM_FIELDS: Fields = &["containers", "Containers", "volumes", "securityContext"];

/// The number of different failures that are followed in the log of a ready container.
const MAX_FAILURES: usize = 10;
/// The number of repetitions from which an error is more than an accident.
const REPEATED_ERROR: usize = 3;
/// The same for a warning. Programs print a few warnings at each start.
const REPEATED_WARNING: usize = 10;

/// Lines of a log that differ only in their numbers.
struct Repeated<'l> {
    newest: &'l str,
    /// The number of lines that follow the newest one.
    distance: usize,
    count: usize,
}

/// Returns the failures and warnings in a log: errors first, and of those the most frequent one.
fn failures<'l>(log: &[&'l str]) -> Vec<Repeated<'l>> {
    let mut by_pattern = BTreeMap::new();
    for (distance, &line) in log.iter().rev().enumerate() {
        if is_error(line)
            || is_warning(line)
            || is_failed_lookup(line)
            || is_failed_connection(line)
            || is_forbidden(line)
        {
            by_pattern.entry(pattern(line)).or_insert(Repeated { newest: line, distance, count: 0 }).count += 1;
        }
    }
    let mut failures: Vec<_> = by_pattern.into_values().collect();
    failures.sort_by_cached_key(|failure| (!is_error(failure.newest), Reverse(failure.count), failure.distance));
    failures.truncate(MAX_FAILURES);
    failures
}

/// Returns whether a failure without a known cause is worth a finding: it recurs, or is among the program's last words.
fn stands_out(failure: &Repeated<'_>, log: &[&str]) -> bool {
    if is_error(failure.newest) || is_failed_lookup(failure.newest) {
        failure.count >= REPEATED_ERROR || failure.distance < last_lines(log).len()
    } else {
        is_warning(failure.newest) && failure.count >= REPEATED_WARNING
    }
}

/// Adds the last lines of a log to the evidence of a finding.
pub(super) fn with_log(mut finding: Finding, log: &[&str]) -> Finding {
    for line in last_lines(log) {
        finding = finding.evidence(format!("log: {line}"));
    }
    finding
}

/// Follows a failed request in a log to its cause. It tries the telling line, and then the last lines, newest
/// first.
pub(super) fn cause_in_log(view: &View<'_>, pod: &Pod, log: &[&str]) -> Vec<Finding> {
    let mut lines = Vec::from_iter(telling_line(log));
    lines.extend(last_lines(log).iter().rev());
    for line in lines {
        let findings = view.once_per_controller(pod, line, || cause_in_line(view, pod, line));
        if !findings.is_empty() {
            return findings;
        }
    }
    Vec::new()
}

/// Reads the log of a ready container. Failures whose cause the objects do not show are quoted in a warning.
pub(super) fn logged_failures(view: &View<'_>, container: Observed<'_>) -> Vec<Finding> {
    let pod = container.pod;
    let Some(log) = view.recent_log(pod, &container.spec.name) else {
        view.skip(format!("the logs of {}", named(&view.workload(pod))), "they are not available");
        return Vec::new();
    };
    let log = since_recovery(&log);
    let mut findings = Vec::new();
    let mut unexplained = Vec::new();
    for failure in failures(log) {
        if access::is_granted_by_now(view, failure.newest) {
            continue;
        }
        let causes = cause_in_line(view, pod, failure.newest);
        let quote = format!("log of {}: {}", container.title(), failure.newest);
        // A program may try something once, and do without it.
        let is_past = failure.count == 1 && failure.distance >= last_lines(log).len();
        findings.extend(causes.into_iter().map(|cause| cause.evidence(&quote).warning_if(is_past)));
        if stands_out(&failure, log) {
            unexplained.push(failure);
        }
    }
    // Beside a known cause, the other errors are mostly its consequences.
    if findings.is_empty() {
        findings.extend(logs_errors(view, container, &unexplained));
    }
    findings
}

fn logs_errors(view: &View<'_>, container: Observed<'_>, failures: &[Repeated<'_>]) -> Option<Finding> {
    let (first, others) = failures.split_first()?;
    let times = if first.count == 1 { String::new() } else { format!(" {} times", first.count) };
    let mut cause = format!("is ready, but has logged{times}: {}", first.newest);
    let mut remedy = "Correct what the line reports, unless that is over by now.".to_owned();
    if let Some(file) = files::file_trouble(view, container, first.newest) {
        cause = format!("{cause}; {}", file.why);
        remedy = file.remedy;
    }
    let mut finding = observed::of_container(view, container, "LogErrors", &cause, PROGRAM_FIELDS).remedy(remedy);
    for other in others {
        finding = finding.evidence(format!("log: {}", other.newest));
    }
    Some(finding.into_warning())
}

fn cause_in_line(view: &View<'_>, pod: &Pod, line: &str) -> Vec<Finding> {
    if let Some(finding) = access::forbidden(view, pod, line) {
        return vec![finding];
    }
    let of_lookup = connections::failed_lookup(view, pod, line);
    if !of_lookup.is_empty() {
        return of_lookup;
    }
    connections::failed_connection(view, pod, line)
}
