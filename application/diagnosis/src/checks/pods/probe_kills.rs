//! Decides whether a container has ended by itself, or was stopped because its liveness or startup probe failed.
//!
//! Its status does not tell, since a program that gets a stop signal may end with any code. Events do, but a kubelet writes
//! only 25 of them for a pod, and then one in five minutes. So they are often older than the last run, and the length of
//! that run has to show whether they still apply.

use super::probes;
use super::probes::Action;
use crate::facts::ends::looks_stopped;
use crate::facts::observed;
use crate::facts::observed::Observed;
use crate::finding::Finding;
use crate::logs::lines::{FATAL_WORDS, is_error, last_lines, telling_line};
use crate::messages::mentions;
use crate::view::{View, last_seen};
use std::time::Duration;
use steersman_application::pod::length_of_run;
use steersman_domain::{ContainerStateTerminated, Event, Kind, Probe, ProbeKind, Time};

/// The time for which Kubernetes keeps an Event by default.
const EVENT_LIFETIME: Duration = Duration::from_secs(3600);
/// The time that a busy node may take to act on a failed probe.
const REACTION: Duration = Duration::from_secs(10);
/// The times of a status are in whole seconds.
const ROUNDING: Duration = Duration::from_secs(1);

/// A finding that blames a probe.
pub(super) enum Verdict {
    Certain(Finding),
    /// The evidence fits the probe and a fault of the program, and the finding names both.
    Possible(Finding),
}

/// Returns the shortest run in which a probe can fail as often as its threshold.
fn shortest_run(probe: &Probe) -> Duration {
    probe.initial_delay() + probe.period() * (probe.failures() - 1)
}

/// Returns the longest time that a probe takes to reach its threshold, if it never succeeds.
fn time_to_fail(probe: &Probe) -> Duration {
    probe.initial_delay() + probe.period().max(probe.timeout()) * probe.failures().saturating_add(1)
}

/// Returns the longest run of a container whose probe never succeeds.
fn longest_run(container: Observed<'_>, kind: ProbeKind, probe: &Probe) -> Duration {
    let start = match &container.spec.startup_probe {
        Some(startup) if kind == ProbeKind::Liveness => time_to_fail(startup),
        _ => Duration::ZERO,
    };
    let grace = container.pod.grace_seconds().unsigned_abs();
    (start + time_to_fail(probe) + REACTION).saturating_add(Duration::from_secs(grace))
}

pub(super) fn killed_by_probe(
    view: &View<'_>,
    container: Observed<'_>,
    end: &ContainerStateTerminated,
    log: &[&str],
) -> Option<Verdict> {
    if !looks_stopped(end.exit_code.0) && telling_line(log).is_some_and(|line| mentions(line, FATAL_WORDS)) {
        return None;
    }
    let kinds = [ProbeKind::Liveness, ProbeKind::Startup];
    let verdicts = kinds.into_iter().filter_map(|kind| verdict(view, container, kind, end, log));
    verdicts.min_by_key(|verdict| matches!(verdict, Verdict::Possible(_)))
}

fn verdict(
    view: &View<'_>,
    container: Observed<'_>,
    kind: ProbeKind,
    end: &ContainerStateTerminated,
    log: &[&str],
) -> Option<Verdict> {
    let probe = container.spec.probe(kind)?;
    let started = end.started_at?;
    let lasted = length_of_run(end);
    if lasted + ROUNDING < shortest_run(probe) || end.reason == "StartError" {
        return None;
    }
    let kill = last_kill(view, container, kind);
    let reported =
        probes::failed_probe(view, container, kind, None).or_else(|| Some(killed(view, container, kind, probe, kill?)));
    let is_about_this_run = kill.is_some_and(|kill| last_seen(kill) >= started.truncated())
        || probes::failed_probe(view, container, kind, Some(started)).is_some();
    if is_about_this_run {
        return reported.map(Verdict::Certain);
    }

    let fits = lasted <= longest_run(container, kind, probe);
    let is_stopped = looks_stopped(end.exit_code.0);
    let own_error = last_lines(log).iter().rev().copied().find(|line| is_error(line));
    let is_possible = match reported {
        Some(finding) if fits && (is_stopped || own_error.is_none()) => {
            let evidence =
                format!("the container last ran for {}s, which matches the timing of the probe", lasted.as_secs());
            return Some(Verdict::Certain(finding.evidence(evidence)));
        }
        Some(_) => fits || is_stopped,
        None => fits && is_stopped && may_lack_events(view, container),
    };
    if !is_possible {
        return None;
    }
    let name = kind.name().to_lowercase();
    let cause = format!(
        "exits with code {} after {}s, either because its {name} probe ({}) fails or because the program stops on its \
         own",
        end.exit_code.0,
        lasted.as_secs(),
        Action::of(probe).description,
    );
    let finding = observed::of_container(view, container, "ProbeOrExit", &cause).since(end.finished_at);
    let finding = finding.logged(own_error.unwrap_or_default());
    Some(Verdict::Possible(finding.remedy(
        "No Event was recorded for that run. To find out whether the probe is the cause, check the Events of a new \
         pod.",
    )))
}

/// Returns whether a probe has stopped a container, and has failed again in the run that began at a time.
pub(super) fn strikes_again(view: &View<'_>, container: Observed<'_>, started: Option<Time>) -> bool {
    [ProbeKind::Liveness, ProbeKind::Startup].into_iter().any(|kind| {
        // A startup probe also fails during a start that succeeds.
        let is_over = kind == ProbeKind::Startup && container.status.started == Some(true);
        !is_over
            && last_kill(view, container, kind).is_some()
            && probes::failed_probe(view, container, kind, started).is_some()
    })
}

/// Returns the Event in which a kubelet says that it stops a container for a probe.
fn last_kill<'a>(view: &View<'a>, container: Observed<'_>, kind: ProbeKind) -> Option<&'a Event> {
    let words = format!(" {} failed {} probe", container.spec.name, kind.name().to_lowercase());
    let mut events = view.events_about("Pod", &container.pod.metadata).into_iter();
    events.find(|event| event.reason == "Killing" && event.message.contains(&words))
}

/// Reports a probe whose error is no longer known.
fn killed(view: &View<'_>, container: Observed<'_>, kind: ProbeKind, probe: &Probe, kill: &Event) -> Finding {
    let action = Action::of(probe).description;
    let cause = format!("is restarted because its {} probe, {action}, fails", kind.name().to_lowercase());
    observed::of_container(view, container, &format!("{}Probe", kind.name()), &cause)
        .remedy("Check the port and the path of the probe, and that it gives the program enough time.")
        .since(kill.first_timestamp)
}

/// Returns whether a probe may have failed although no Event says so.
fn may_lack_events(view: &View<'_>, container: Observed<'_>) -> bool {
    let meta = &container.pod.metadata;
    !view.knows(Kind::Event, &meta.namespace) || view.is_older(meta.creation_timestamp, EVENT_LIFETIME)
}
