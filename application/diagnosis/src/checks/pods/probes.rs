//! Probes that fail, and containers that run but are not ready.

use super::logs;
use super::logs::with_log;
use crate::checks::configuration::explanations;
use crate::checks::network::reachability;
use crate::checks::scheduling::rollout_conflicts;
use crate::facts::addresses::evident_addresses;
use crate::facts::listeners::{Miss, Port};
use crate::facts::observed;
use crate::facts::observed::{Explanation, Observed};
use crate::facts::ports::way_to;
use crate::finding::Finding;
use crate::logs::lines::current_error;
use crate::messages::{after, mentions};
use crate::scene::Subject;
use crate::view::{GRACE, LONG_GRACE, Run, View, last_seen};
use std::time::Duration;
use steersman_application::hiding::outline;
use steersman_domain::compose::{HEALTH_CHECK, HEALTHY_WITHIN};
use steersman_domain::meta::condition;
use steersman_domain::{Container, IntOrString, Pod, Probe, ProbeKind, Protocol, Time};

/// The errors that show a wrong probe. A program that is merely still starting does not respond like this.
const WRONG_REQUEST: &[&str] =
    &[": 404", "status 404", ": 401", ": 403", ": 405", "can't execute", "executable file not found"];
/// The errors of a command that is called in the wrong way.
const WRONG_COMMAND: &[&str] = &[
    "program not found",
    "command not found",
    ": not found",
    "usage:",
    "requires an argument",
    "invalid option",
    "unrecognized option",
    "--help",
];
/// The errors of a program that listens already, but is still busy with its start.
const STILL_STARTING: &[&str] = &["503", "timeout", "timed out", "deadline", "starting", "loading", "rejecting"];
/// The number of equal lines by which an init container shows that it waits.
const WAITING_LINES: usize = 5;

/// The remedy for a probe whose error says nothing about its cause.
const SEE_LOG: &str = "The program reports that it is unhealthy: see its log, or correct the probe.";
/// The start of the error of a probe that has followed a redirect.
const REDIRECTED: &str = "redirected to ";

/// What a probe does.
pub(super) struct Action {
    /// The action in words, such as `GET /healthz on port 8080`.
    pub(super) description: String,
    port: Option<IntOrString>,
}

impl Action {
    pub(super) fn of(probe: &Probe) -> Self {
        if let Some(get) = &probe.http_get {
            Action { description: format!("GET {} on port {}", get.path, get.port), port: Some(get.port.clone()) }
        } else if let Some(tcp) = &probe.tcp_socket {
            Action { description: format!("a connection to port {}", tcp.port), port: Some(tcp.port.clone()) }
        } else if let Some(grpc) = &probe.grpc {
            Action { description: format!("gRPC on port {}", grpc.port), port: Some(IntOrString::Int(grpc.port)) }
        } else if let Some(exec) = &probe.exec {
            Action { description: format!("`{}`", outline(&exec.command)), port: None }
        } else {
            Action { description: "the HEALTHCHECK of its image".to_owned(), port: None }
        }
    }
}

/// Returns the remedy for a probe that has failed with an error.
fn remedy_for(container: &Container, kind: ProbeKind, probe: &Probe, error: &str) -> String {
    if is_sent_to_https(probe, error) {
        "The program redirects to HTTPS: give the probe the header `X-Forwarded-Proto: https` in httpHeaders, or \
         exempt its path from the redirect."
            .to_owned()
    } else if error.starts_with(REDIRECTED) {
        "The probe follows the redirect: give it a path that the program serves directly.".to_owned()
    } else if mentions(error, &["refused"]) {
        remedy_for_closed_port(container, kind, probe)
    } else if mentions(error, &[": 404", "status 404"]) {
        "The program does not serve this path: fix the probe or the program's settings.".to_owned()
    } else if mentions(error, WRONG_COMMAND) {
        "Correct the command of the probe, which cannot be run.".to_owned()
    } else if container.probe(kind).is_some() && mentions(error, &["timeout", "timed out", "deadline"]) {
        format!("Raise timeoutSeconds of the probe, now {}, or give the container more CPU.", probe.timeout().as_secs())
    } else {
        SEE_LOG.to_owned()
    }
}

/// Returns whether a probe by plain HTTP has failed at a URL with HTTPS. A kubelet only quotes that URL.
fn is_sent_to_https(probe: &Probe, error: &str) -> bool {
    let is_plain = probe.http_get.as_ref().is_some_and(|get| get.scheme != "HTTPS");
    is_plain && (error.starts_with("redirected to https://") || error.starts_with("Get \"https://"))
}

/// Returns the port of its own pod to which a probe connects. A command names it in an address on localhost.
fn probed_port(container: &Container, probe: &Probe) -> Option<u16> {
    if let Some(exec) = &probe.exec {
        let mut addresses = exec.command.iter().flat_map(|word| evident_addresses(word));
        return addresses.find(|address| matches!(address.host, "localhost" | "127.0.0.1"))?.port;
    }
    if probe.http_get.as_ref().is_some_and(|get| !get.host.is_empty()) {
        return None;
    }
    let number = match Action::of(probe).port? {
        IntOrString::Int(number) => number,
        IntOrString::Text(name) => container.ports.iter().find(|port| port.name == name)?.container_port,
    };
    number.try_into().ok()
}

/// Says where the program listens, if a probe fails because it connects to another place.
fn listens_elsewhere(view: &View<'_>, container: Observed<'_>, probe: &Probe, error: &str) -> Option<Explanation> {
    let is_command = probe.exec.is_some();
    let is_refused = mentions(error, &["refused"]) && !error.starts_with(REDIRECTED) && !is_sent_to_https(probe, error);
    let has_no_connection = is_refused || (is_command && mentions(error, &["connect"]));
    if !has_no_connection {
        return None;
    }
    let number = probed_port(container.spec, probe)?;
    // The sockets of the other containers say nothing about one that waits for its restart.
    container.status.state.running.as_ref()?;
    let miss = Miss::of(container.pod, view.sockets(container.pod)?, Port { number, protocol: Protocol::Tcp })?;
    let remedy = match &miss {
        Miss::Local(_) if is_command => return None,
        // The program may only be slow to start.
        Miss::Nowhere => return None,
        Miss::Elsewhere(_) if is_command || !miss.is_only_on_localhost() => {
            remedy_for_other_port(view, container.pod, &miss, number)
        }
        _ => format!("Make the program listen on 0.0.0.0:{number}, because a probe calls the pod's address."),
    };
    Some(Explanation { why: format!("the program {miss}{}", miss.origin(view, container.pod, number)), remedy })
}

/// Decides by the clients of a pod whether its probe or its program has the wrong port. A probe that follows the
/// program would let a rollout replace the pods that work with pods that no client reaches.
fn remedy_for_other_port(view: &View<'_>, pod: &Pod, miss: &Miss, probed: u16) -> String {
    if let Some(way) = way_to(view, pod, probed) {
        return format!("Make the program listen on 0.0.0.0:{probed}, because {way} also leads to that port.");
    }
    let otherwise = format!("Otherwise make the program listen on 0.0.0.0:{probed}.");
    match miss.only_port() {
        Some(used) => match way_to(view, pod, used) {
            Some(way) => format!("Set the port of the probe to {used}, because {way} leads to that port."),
            None => format!("If its clients call port {used}, point the probe at that port. {otherwise}"),
        },
        None => format!("If its clients call one of those ports, point the probe at that port. {otherwise}"),
    }
}

fn remedy_for_closed_port(container: &Container, kind: ProbeKind, probe: &Probe) -> String {
    if let Some(IntOrString::Int(probed)) = Action::of(probe).port
        && !container.ports.is_empty()
        && container.ports.iter().all(|port| port.container_port != probed)
    {
        let declared: Vec<String> = container.ports.iter().map(|port| port.container_port.to_string()).collect();
        format!("The container declares port {}: correct the port of the probe.", declared.join(", "))
    } else if kind == ProbeKind::Readiness {
        "Check the probe's port, and that the program listens on 0.0.0.0.".to_owned()
    } else {
        "Check the probe's port. If the program starts slowly, give it a startupProbe that waits long enough."
            .to_owned()
    }
}

/// Returns the time that the readiness probe of a container allows for its start.
fn time_to_get_ready(container: &Container) -> Duration {
    match &container.readiness_probe {
        Some(probe) => probe.initial_delay() + probe.period() * probe.failures(),
        None => Duration::ZERO,
    }
}

/// Returns the end of a Compose health check's `start_period`, during which failures do not count.
fn end_of_start_period(view: &View<'_>, container: Observed<'_>) -> Option<Time> {
    if !container.pod.metadata.annotations.contains_key(HEALTH_CHECK) {
        return None;
    }
    let seconds = view.peek(&view.workload(container.pod))?.meta().annotations.get(HEALTHY_WITHIN)?.parse().ok()?;
    let start_period = Duration::from_secs(seconds).saturating_sub(time_to_get_ready(container.spec));
    Some(container.status.state.running.as_ref()?.started_at?.after(start_period))
}

/// Explains a probe that has failed as often as its threshold, and at least once since a time.
pub(super) fn failed_probe(
    view: &View<'_>,
    container: Observed<'_>,
    kind: ProbeKind,
    since: Option<Time>,
) -> Option<Finding> {
    // Only the node knows the check of an image. A probe without an action stands for it.
    let of_image = Probe::default();
    let probe = match container.spec.probe(kind) {
        Some(probe) => &**probe,
        None if container.pod.metadata.annotations.contains_key(HEALTH_CHECK) => &of_image,
        None => return None,
    };
    let warnings = observed::warnings_about(view, container, &format!("{} probe ", kind.name()));
    let last = warnings.first()?;
    if since.is_some_and(|since| last_seen(last) < since.truncated()) {
        return None;
    }
    let failures: u32 = warnings.iter().map(|event| event.count.max(1).unsigned_abs()).sum();
    if failures < probe.failures() {
        return None;
    }
    // The message has the form "Readiness probe failed: error".
    let error = after(&last.message, ": ");
    let effect = if kind == ProbeKind::Readiness { "is not ready" } else { "is restarted" };
    let action = Action::of(probe).description;
    let cause = format!("{effect} because its {} probe, {action}, fails: {error}", kind.name().to_lowercase());
    let finding = observed::of_container(view, container, &format!("{}Probe", kind.name()), &cause)
        .remedy(remedy_for(container.spec, kind, probe, error))
        .since(last.first_timestamp)
        .last_occurred(Some(last_seen(last)));
    Some(if let Some(explanation) = listens_elsewhere(view, container, probe, error) {
        explanation.added_to(finding)
    } else if mentions(error, &["program not found", ": not found", "executable file not found"]) {
        finding.with_clause(&format!("its image is {}", container.spec.image))
    } else if mentions(error, WRONG_REQUEST) {
        explanations::with_leads(view, container, finding, &action)
    } else {
        finding
    })
}

/// Quotes the error that a program keeps logging while its probe fails.
fn with_logged_error(view: &View<'_>, container: Observed<'_>, finding: Finding, log: &[&str]) -> Finding {
    // A program that waits for a lock logs no error.
    if let Some(line) = log.last()
        && let Some(conflict) = rollout_conflicts::explain(view, container, line)
    {
        return conflict.added_to(finding.logged(line));
    }
    let Some(line) = current_error(log) else { return finding };
    if finding.remedy == SEE_LOG {
        explanations::with_line(view, container, finding.remedy(""), line)
    } else {
        finding.logged(line)
    }
}

/// Reports a probe of a ready container that keeps failing, but has not reached its threshold.
pub(super) fn faltering_probe(view: &View<'_>, container: Observed<'_>, kind: ProbeKind) -> Option<Finding> {
    let probe = container.spec.probe(kind)?;
    let last = *observed::warnings_about(view, container, &format!("{} probe ", kind.name())).first()?;
    let ready = condition(&container.pod.status.conditions, "ContainersReady")?;
    let seen = Some(last_seen(last));
    // Failures before the pod became ready belong to its start. A kubelet repeats an Event only every few minutes.
    let is_current = seen > ready.last_transition_time.map(|time| time.after(probe.period()));
    if last.count < 3
        || !is_current
        || seen <= end_of_start_period(view, container)
        || view.is_older(seen, LONG_GRACE * 2)
    {
        return None;
    }
    let error = after(&last.message, ": ");
    let cause = format!(
        "is ready, but its {} probe, {}, has failed {} times, last {} ago: {error}",
        kind.name().to_lowercase(),
        Action::of(probe).description,
        last.count,
        view.age(seen),
    );
    let reason = format!("{}Probe", kind.name());
    let finding = observed::of_container(view, container, &reason, cause.trim_end_matches([':', ' ']));
    Some(finding.remedy(remedy_for(container.spec, kind, probe, error)).since(last.first_timestamp).into_warning())
}

/// Explains a container that runs but is not ready, or an init container that does not complete.
pub(super) fn unready(view: &View<'_>, container: Observed<'_>) -> Vec<Finding> {
    let status = container.status;
    let Some(running) = &status.state.running else { return Vec::new() };
    if status.ready.0 && !container.is_init {
        return Vec::new();
    }
    // Until the startup probe has succeeded, that probe decides how long the start may take.
    if status.started == Some(false) && container.spec.startup_probe.is_some() {
        return Vec::from_iter(misdirected_startup_probe(view, container, running.started_at));
    }
    let containers_ready = condition(&container.pod.status.conditions, "ContainersReady");
    let since = running.started_at.max(containers_ready.and_then(|ready| ready.last_transition_time));
    let unready_since = containers_ready.and_then(|ready| ready.last_transition_time);
    let symptom = failed_readiness(view, container, running.started_at, unready_since);
    let symptom = symptom.or_else(|| overdue(view, container, since.max(end_of_start_period(view, container))));
    let Some(symptom) = symptom else { return Vec::new() };

    let log = view.log(container.pod, &container.spec.name, Run::Current, "unready");
    let mut findings = logs::cause_in_log(view, container.pod, &log);
    if findings.is_empty() && container.is_init {
        findings = reachability::awaited_services(view, container);
    }
    // An init container may just have much to do. Unless its log shows a cause, it gets more time.
    let may_be_working = container.is_init && !view.is_older(since, LONG_GRACE);
    if findings.is_empty() {
        match repeated_line(&log) {
            Some(line) if container.is_init && !is_awaited(view) => {
                let mut waiting = symptom.logged(line);
                waiting.cause += ", and keeps logging the same line";
                findings.push(explanations::with_leads(view, container, waiting, line));
            }
            _ if may_be_working => {}
            _ => findings.push(with_logged_error(view, container, symptom, &log)),
        }
    }
    findings.into_iter().map(|finding| with_log(finding, container.pod, &log)).collect()
}

/// Returns whether a command waits for the subject. It gives each start all the time that its probes allow.
fn is_awaited(view: &View<'_>) -> bool {
    matches!(view.subject, Subject::Awaited(_))
}

/// Returns the last line of a log, if the lines before it are the same.
fn repeated_line<'l>(log: &[&'l str]) -> Option<&'l str> {
    let (last, earlier) = log.last_chunk::<WAITING_LINES>()?.split_last()?;
    earlier.iter().all(|line| line == last).then_some(last)
}

/// Warns of a startup probe that still has time, but tries a port on which the running program does not listen.
fn misdirected_startup_probe(view: &View<'_>, container: Observed<'_>, started: Option<Time>) -> Option<Finding> {
    if !view.is_older(started, GRACE) {
        return None;
    }
    let probe = container.spec.probe(ProbeKind::Startup)?;
    let last = *observed::warnings_about(view, container, "Startup probe ").first()?;
    let explanation = listens_elsewhere(view, container, probe, after(&last.message, ": "))?;
    let cause =
        format!("has not passed its startup probe, {}, after {}", Action::of(probe).description, view.age(started));
    Some(explanation.added_to(observed::of_container(view, container, "StartupProbe", &cause)).into_warning())
}

/// Reports a failing readiness probe, unless the program may just be starting.
fn failed_readiness(
    view: &View<'_>,
    container: Observed<'_>,
    started: Option<Time>,
    unready_since: Option<Time>,
) -> Option<Finding> {
    let finding = failed_probe(view, container, ProbeKind::Readiness, started)?;
    // A command that cannot even run is wrong however long the program takes to start.
    if Some(view.scene.now) < end_of_start_period(view, container) {
        let is_wrong = mentions(after(&finding.cause, ", fails: "), WRONG_COMMAND);
        return (is_wrong && !is_awaited(view)).then(|| finding.into_warning());
    }
    let is_late = view.is_older(started, time_to_get_ready(container.spec) + GRACE);
    if is_late || mentions(&finding.cause, WRONG_REQUEST) {
        return Some(finding);
    }
    // The cause has the probe too, whose command may have any of these words.
    let error = after(&finding.cause, ", fails: ");
    (!is_awaited(view) && (mentions(error, WRONG_COMMAND) || has_started(view, container.pod, unready_since, error)))
        .then(|| finding.into_warning())
}

/// Returns whether a program has finished starting, although its probe fails with an error.
fn has_started(view: &View<'_>, pod: &Pod, unready_since: Option<Time>, error: &str) -> bool {
    view.is_older(unready_since, GRACE) && !mentions(error, STILL_STARTING) && view.has_listeners(pod)
}

/// Reports a container that has taken too long, although no probe says why.
fn overdue(view: &View<'_>, container: Observed<'_>, since: Option<Time>) -> Option<Finding> {
    let grace = if container.is_init { GRACE } else { LONG_GRACE };
    if !view.is_older(since, grace) {
        return None;
    }
    let age = view.age(since);
    let finding = if container.is_init {
        observed::of_container(view, container, "InitRunning", &format!("has not completed in {age}"))
            .remedy("The other containers are waiting for it. Check its log to see what it is waiting for.")
            .into_warning()
    } else {
        observed::of_container(view, container, "NotReady", &format!("has not been ready for {age}"))
            .remedy("See its log, and check its readiness probe.")
    };
    Some(finding)
}
