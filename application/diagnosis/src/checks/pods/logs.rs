//! Follows the failures in the log of a container to their causes.

use crate::checks::cluster::access;
use crate::checks::configuration::explanations;
use crate::checks::network::{compose_projects, connections, isolation, localhost};
use crate::facts::observed::Observed;
use crate::facts::{observed, served};
use crate::finding::{Finding, ObjectRef, named};
use crate::logs::lines::{is_failed_connection, last_lines, telling_line};
use crate::logs::{Digest, Failure, FailureState, Weight};
use crate::reader::Log;
use crate::view::{GRACE, View};
use steersman_domain::{Pod, Time};

pub(super) const LOG_ERRORS: &str = "LogErrors";

/// The number of repetitions from which a new warning is a finding. Programs print a few warnings at each start.
const REPEATED_WARNING: usize = 10;
/// The same for the requests that a program rejects, if it has never served one.
const REPEATED_REJECTION: usize = 10;
/// The maximum number of distinct paths among those rejected requests. Scanners ask for many paths, so more than this
/// is not reported. Requests for `/` and for paths typical of scanners, such as `/wp-login.php`, are not either.
const MAX_REJECTED_PATHS: usize = 2;
/// The number of further failures that a finding quotes.
const MAX_QUOTED: usize = 5;

/// Adds the last lines of a pod's log to the evidence of a finding.
pub(super) fn with_log(mut finding: Finding, pod: &Pod, log: &[&str]) -> Finding {
    for line in last_lines(log) {
        finding = finding.evidence(format!("log: {line}"));
    }
    finding.quoting(pod)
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

/// Reads the log of a ready container. A failure is a finding if the objects show its cause, or if it goes on and
/// either is new or is most of what the program does. Otherwise it is a note.
pub(super) fn logged_failures(view: &View<'_>, container: Observed<'_>) -> Vec<Finding> {
    let pod = container.pod;
    let workload = named(&view.workload(pod));
    let Some(digest) = view.recent_log(pod, &container.spec.name) else {
        view.skip_detail("logs", &workload, "they are not available");
        return Vec::new();
    };
    let is_cut = digest.lines >= Log::RECENT_LINES as usize;
    if is_cut {
        view.skip_detail("earlier log lines", &workload, "only the last 1000 are read");
    }
    let mut findings = Vec::new();
    let mut failing = Vec::new();
    let mut noted = None;
    let failures = digest.failures.iter().filter(|failure| failure.weight != Weight::Suspicious);
    let failures = failures.filter(|failure| !access::is_granted_by_now(view, &failure.line));
    let mut states = Vec::from_iter(failures.map(|failure| (failure, state_of(view, container, digest, failure))));
    overrule_by_traffic(view, container, &mut states);
    let works = states.iter().all(|(_, failure_state)| *failure_state != FailureState::Failing);
    for (failure, failure_state) in states {
        // The objects may show why something is missing, but the program has always done without it.
        let is_tolerated =
            failure_state == FailureState::Mixed && (failure.is_harmless() || (works && failure.is_outweighed()));
        if failure_state != FailureState::Recovered && !is_tolerated && failure.weight != Weight::Rejection {
            let quote = format!("log of {}: {}", container.title(), failure.line);
            // A program may try something once, and do without it.
            let is_minor = failure_state != FailureState::Failing && failure.count == 1;
            for cause in cause_in_line(view, pod, &failure.line) {
                findings.push(cause.evidence(&quote).quoting(pod).began(failure.first).warning_if(is_minor));
            }
        }
        if failure_state == FailureState::Failing {
            failing.push(failure);
        } else if failure.weight < Weight::Warning && failure.count > 1 {
            noted = noted.or(Some((failure, failure_state)));
        }
    }
    // Beside a known cause, the other errors are mostly its consequences.
    if findings.is_empty() {
        if let Some(&first) = failing.first()
            && failing.iter().all(|it| is_isolated(view, container, it) || is_failed_over(view, pod, it))
        {
            noted = Some((first, FailureState::Mixed));
            failing.clear();
        }
        // A line of an access log says least.
        failing.sort_by_key(|failure| matches!(failure.weight, Weight::Request | Weight::Rejection));
        findings.extend(logs_errors(view, container, &failing));
    }
    for finding in &mut findings {
        finding.is_onset_cut = is_cut && !failing.iter().any(|failure| failure.is_new());
    }
    if let Some((failure, failure_state)) = noted
        && findings.is_empty()
    {
        note(view, container, failure, failure_state);
    }
    findings
}

/// Returns whether nothing suggests that a quiet program's last message is about more than one bad request.
fn is_isolated(view: &View<'_>, container: Observed<'_>, failure: &Failure) -> bool {
    failure.is_last_message()
        && !failure.is_fatal()
        && !served::has_failing_requests(view, container.pod)
        && explanations::of_line(view, container, &failure.line).is_none()
}

/// Returns whether a program keeps serving its requests although a connection fails, as a proxy does with one dead
/// upstream.
fn is_failed_over(view: &View<'_>, pod: &Pod, failure: &Failure) -> bool {
    is_failed_connection(&failure.line)
        && failure.served + 1 >= failure.count
        && !served::has_failing_requests(view, pod)
}

/// A site that succeeds as often as usual is healthy, however noisy its log is. Failed requests in an access log still
/// count, since the gateway does not see requests from inside the cluster.
///
/// A pod's callers may hide its failures, so their traffic only overrules errors that the pod has always logged.
fn overrule_by_traffic(view: &View<'_>, container: Observed<'_>, states: &mut [(&Failure, FailureState)]) {
    let mut failing = Vec::from_iter(states.iter_mut().filter(|(_, state)| *state == FailureState::Failing));
    let has_failed_requests =
        failing.iter().any(|(failure, _)| matches!(failure.weight, Weight::Request | Weight::Rejection));
    if failing.is_empty() || has_failed_requests {
        return;
    }
    let is_healthy = served::serves_as_usual(view, container.pod)
        || (served::callers_serve_as_usual(view, container.pod)
            && failing.iter().all(|(failure, _)| was_always_logged(view, container, failure)));
    if is_healthy {
        failing.iter_mut().for_each(|(_, state)| *state = FailureState::Mixed);
    }
}

/// Returns whether neither this run of a container nor the one before it has worked without a failure.
fn was_always_logged(view: &View<'_>, container: Observed<'_>, failure: &Failure) -> bool {
    let earlier = earlier_log(view, container);
    !failure.is_new() && earlier.is_none_or(|earlier| earlier.lines == 0 || earlier.find(failure).is_some())
}

fn started_at(container: Observed<'_>) -> Option<Time> {
    container.status.state.running.as_ref()?.started_at
}

/// Returns the failures of a container's last run before the current one.
fn earlier_log<'a>(view: &View<'a>, container: Observed<'_>) -> Option<&'a Digest> {
    view.earlier_log(container.pod, &container.spec.name, started_at(container))
}

/// Returns whether the path of some rejected requests has worked in this run or in the one before it.
fn was_served(view: &View<'_>, container: Observed<'_>, digest: &Digest, requests: &Failure) -> bool {
    digest.has_served(requests) || earlier_log(view, container).is_some_and(|earlier| earlier.has_served(requests))
}

/// Returns a failure's state, taking into account the requests logged with it and the workload's history.
fn state_of(view: &View<'_>, container: Observed<'_>, digest: &Digest, failure: &Failure) -> FailureState {
    let now = view.scene.now;
    if let Some(requests) = digest.requests_beside(failure)
        && requests.state(now) == FailureState::Failing
        && !failure.is_harmless()
    {
        return FailureState::Failing;
    }
    let started = started_at(container);
    let failure_state = failure.state(now);
    if failure.weight == Weight::Rejection {
        // Scanners ask for many paths.
        let paths = digest.failures.iter().filter(|other| other.weight == Weight::Rejection).count();
        let is_of_clients = paths <= MAX_REJECTED_PATHS && failure.count >= REPEATED_REJECTION && !failure.is_stray();
        let is_all_it_gets = is_of_clients && !digest.has_served_any();
        let is_failing = failure_state == FailureState::Mixed
            && failure.is_steady()
            && (is_all_it_gets || was_served(view, container, digest, failure));
        return if is_failing { FailureState::Failing } else { failure_state };
    }
    // A site without visitors logs only the files that scanners miss.
    if failure_state == FailureState::Failing && failure.is_about_client() && digest.is_only_scanned() {
        return FailureState::Mixed;
    }
    if failure_state == FailureState::Failing
        && digest.comes_with_bad_requests(failure)
        && !served::has_failing_requests(view, container.pod)
    {
        return FailureState::Mixed;
    }
    // A burst of errors in the first 30 seconds (`GRACE`) is only a note if the program is now listening, even if it
    // has logged nothing since.
    if failure_state == FailureState::Failing
        && failure.weight != Weight::Request
        && failure.is_burst(now)
        && started.is_some_and(|started| failure.last <= Some(started.after(GRACE)))
        && view.has_listeners(container.pod)
    {
        return FailureState::Silent;
    }
    let is_minor = failure.is_harmless() || (failure.weight == Weight::Warning && failure.count < REPEATED_WARNING);
    match failure_state {
        FailureState::Mixed if is_minor => failure_state,
        FailureState::Mixed if failure.is_new() || earlier_log(view, container).is_some_and(|it| it.lacks(failure)) => {
            FailureState::Failing
        }
        FailureState::Failing if failure.weight == Weight::Request || failure.is_new() || digest.routine == 0 => {
            failure_state
        }
        FailureState::Failing if earlier_log(view, container).is_some_and(|it| it.tolerates(failure)) => {
            FailureState::Mixed
        }
        _ => failure_state,
    }
}

/// Returns words such as ` 3 times`, or nothing for a single line.
fn repetitions(failure: &Failure) -> String {
    if failure.count == 1 { String::new() } else { format!(" {} times", failure.count) }
}

fn note(view: &View<'_>, container: Observed<'_>, failure: &Failure, failure_state: FailureState) {
    let workload = ObjectRef::from(&view.workload(container.pod)).with_namespace();
    let state = match (failure_state, failure.last) {
        (FailureState::Recovered, _) => "and has worked since".to_owned(),
        (FailureState::Silent, last) => format!("but not in the last {}", view.age(last)),
        _ if failure.is_about_client() => "caused by a client".to_owned(),
        _ => "which may be harmless".to_owned(),
    };
    let text = format!("{workload} logged an error{}, {state}: {}", repetitions(failure), failure.line);
    view.note(Some(container.pod), &text);
}

fn logs_errors(view: &View<'_>, container: Observed<'_>, failures: &[&Failure]) -> Option<Finding> {
    let (first, others) = failures.split_first()?;
    let cause = format!("is ready, but logged an error{}", repetitions(first));
    let finding = observed::of_container(view, container, LOG_ERRORS, &cause);
    let finding = match failures.iter().find_map(|it| explanations::of_line(view, container, &it.line)) {
        Some(explanation) => explanation.added_to(finding),
        None => explanations::with_leads(view, container, finding, &first.line),
    };
    let began = failures.iter().filter_map(|failure| failure.first).min();
    let earlier =
        began_in_earlier_run(view, container, first).or_else(|| began_in_earlier_pod(view, container, &first.line));
    let began = began.into_iter().chain(earlier).min();
    let mut finding =
        finding.logged(&first.line).began(began).last_occurred(failures.iter().filter_map(|it| it.last).max());
    // Many programs log a few errors while they start.
    finding.is_expected = started_at(container).is_some_and(|started| view.scene.now.since(started) < GRACE);
    for other in others.iter().take(MAX_QUOTED) {
        finding = finding.evidence(format!("log: {}", other.line));
    }
    let serves_nothing = failures.iter().any(|failure| failure.weight == Weight::Request && failure.served == 0);
    finding.is_about_site_requests = serves_nothing && served::is_behind_route(view, container.pod);
    Some(finding.warning_if(!serves_nothing))
}

/// Returns when a restarted container began to log the same failure in its last run, if it did so until the end.
fn began_in_earlier_run(view: &View<'_>, container: Observed<'_>, failure: &Failure) -> Option<Time> {
    let ended = container.status.last_state.terminated.as_ref()?.finished_at?;
    let started = container.status.state.running.as_ref()?.started_at;
    let same = view.earlier_log(container.pod, &container.spec.name, started)?.find(failure)?;
    if matches!(same.state(ended), FailureState::Recovered | FailureState::Silent) { None } else { same.first }
}

/// Returns when the pod before began to log the same failure, if it did so until its end. A later change has only
/// replaced the pod.
pub(super) fn began_in_earlier_pod(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Time> {
    let created = container.pod.metadata.creation_timestamp?;
    let workload = view.scene.snapshot.object(&view.workload(container.pod))?;
    if workload.meta().creation_timestamp? >= created {
        return None;
    }
    let failure = view.earlier_log(container.pod, &container.spec.name, Some(created))?.find_line(line)?;
    if failure.state(created) == FailureState::Recovered { None } else { failure.first }
}

fn cause_in_line(view: &View<'_>, pod: &Pod, line: &str) -> Vec<Finding> {
    if let Some(finding) = access::forbidden(view, pod, line)
        .or_else(|| localhost::calls_localhost(view, pod, line))
        .or_else(|| isolation::loopback_in_line(view, pod, line))
        .or_else(|| compose_projects::cause_in_line(view, pod, line))
    {
        return vec![finding];
    }
    let of_lookup = connections::failed_lookup(view, pod, line);
    if !of_lookup.is_empty() {
        return of_lookup;
    }
    connections::failed_connection(view, pod, line)
}
