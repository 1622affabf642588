//! Containers that end although they should not.

use super::logs::with_log;
use super::probe_kills::Verdict;
use super::{logs, probe_kills, restarts};
use crate::checks::configuration::explanations;
use crate::facts::ends::{ENDED_BY_NODE, SIGSEGV, looks_stopped, signal_of};
use crate::facts::observed::Observed;
use crate::facts::{intended, observed};
use crate::finding::{Finding, shortened};
use crate::logs::lines::{is_error, last_lines, telling_line, with_report};
use crate::messages::mentions;
use crate::view::{Run, View, last_seen};
use std::time::Duration;
use steersman_application::hiding::outline;
use steersman_application::pod::{is_recycling, length_of_run};
use steersman_domain::compose::RestartLimit;
use steersman_domain::meta::condition;
use steersman_domain::{ContainerStateTerminated, Job, Kind, Node, Pod, Resource as _, RestartPolicy};

/// The time after which a crash no longer matters, however long the container had run before it.
const MAX_RECOVERY: Duration = Duration::from_secs(3600);
/// The time that is added to a recovery, so that a container that crashes at once does not seem to have recovered.
const MIN_RECOVERY: Duration = Duration::from_secs(5);

/// The length of a run whose end is no part of a loop, whatever its code. The restart of a node ends such runs.
const LONG_RUN: Duration = Duration::from_secs(24 * 3600);

/// The exit codes of a shell for a program that it cannot execute, and for one that it cannot find.
const NOT_EXECUTABLE: i32 = 126;
const COMMAND_NOT_FOUND: i32 = 127;

/// The words by which programs report that they cannot change a user or an owner.
const FAILED_USER_CHANGE: &[&str] =
    &["chown", "setuid", "setgid", "setgroups", "setresuid", "ownership", "invalid argument"];

/// The number of characters of each line, where a cause quotes several.
const QUOTED_LINE: usize = 80;

/// An end of a container that counts as a failure.
struct Exit<'a> {
    end: &'a ContainerStateTerminated,
    /// The run that has ended so, and whose log has the cause.
    run: Run,
}

/// The explanation of a crash.
struct Crash {
    reason: &'static str,
    /// Completes the sentence "container NAME …".
    what: String,
    remedy: String,
}

/// Returns whether the ends of a container are its own fault, and frequent enough to be more than an accident.
fn is_repeated_fault(end: &ContainerStateTerminated, restarts: i32) -> bool {
    if ENDED_BY_NODE.contains(&end.reason.as_str()) {
        return false;
    }
    if end.reason == "OOMKilled" {
        true
    } else if end.exit_code.0 == 0 {
        restarts > 2 && length_of_run(end) < MAX_RECOVERY
    } else {
        restarts > 1 && length_of_run(end) < LONG_RUN
    }
}

/// Returns how long a container must run after an end to count as recovered: clearly longer than it ran before.
fn recovery_time(end: &ContainerStateTerminated) -> Duration {
    MAX_RECOVERY.min(length_of_run(end) * 2 + MIN_RECOVERY)
}

/// Returns the words that say most about an end: its message, a line of the log, or else the last lines.
fn last_words(end: &ContainerStateTerminated, log: &[&str]) -> String {
    if end.exit_code.0 == 0 {
        return last_lines(log).iter().rev().copied().find(|line| is_error(line)).unwrap_or_default().to_owned();
    }
    // With the policy FallbackToLogsOnError, the message is itself the end of the log.
    let message: Vec<&str> = end.message.lines().filter(|line| !line.trim().is_empty()).collect();
    let lines = if message.is_empty() { log } else { &message };
    match (telling_line(lines), lines) {
        (Some(line), _) | (None, &[line]) => with_report(line, lines),
        (None, []) => String::new(),
        (None, _) => {
            let last = &lines[lines.len().saturating_sub(3)..];
            let quoted: Vec<String> = last.iter().map(|&line| shortened(line.to_owned(), QUOTED_LINE)).collect();
            quoted.join(" | ")
        }
    }
}

/// Explains an exit whose code or message has a fixed meaning. `detail` is the message, or a line of the log.
fn known_crash(container: Observed<'_>, end: &ContainerStateTerminated, detail: &str) -> Option<Crash> {
    let code = end.exit_code.0;
    if mentions(detail, &["exec format error"]) {
        return Some(Crash {
            reason: "ExecFormat",
            what: "cannot run its program".into(),
            remedy: "Build the image for the node's architecture. A script needs a first line such as #!/bin/sh."
                .into(),
        });
    }
    let has_not_started = matches!(end.reason.as_str(), "StartError" | "ContainerCannotRun");
    if has_not_started && mentions(detail, &["unknown function"]) {
        return Some(Crash {
            reason: "CommandFailed",
            what: "cannot run its function".into(),
            remedy: "Set `image` to a function that the host program registers.".into(),
        });
    }
    let program = container.spec.command.first();
    if has_not_started && program.is_some_and(|program| program.contains(' ') && detail.contains(program.as_str())) {
        return Some(Crash {
            reason: "CommandFailed",
            what: "cannot run its command, whose first item contains spaces".into(),
            remedy: "List the program and each argument as separate items, or pass the whole string to `sh -c`.".into(),
        });
    }
    if has_not_started || matches!(code, NOT_EXECUTABLE | COMMAND_NOT_FOUND) {
        return Some(Crash {
            reason: "CommandFailed",
            what: "cannot run its command".into(),
            remedy: format!(
                "Check that the program in `command` exists in the image {} and is executable.",
                container.spec.image
            ),
        });
    }
    let runs_default = container.spec.command.is_empty() && container.spec.args.is_empty();
    let default = if runs_default {
        format!("; it has no command, so it runs the default command of {}", container.spec.image)
    } else {
        String::new()
    };
    if code == 0 && detail.is_empty() && is_server(container) {
        return Some(Crash {
            reason: "Completed",
            what: format!("exited without an error, so nothing serves its ports{default}"),
            remedy: "Check its image and its command, and keep its program in the foreground.".into(),
        });
    }
    if code == 0 && detail.is_empty() {
        return Some(Crash {
            reason: "Completed",
            what: format!("exits without an error, and keeps being restarted{default}"),
            remedy: "Keep its program in the foreground. If the program is meant to finish, run it as a Job.".into(),
        });
    }
    let signal = signal_of(code)?;
    let meaning = if signal == SIGSEGV { ", a segmentation fault" } else { "" };
    Some(Crash {
        reason: "Killed",
        what: format!("was killed by signal {signal}{meaning}"),
        remedy: "Check whether the program crashed or the node ran out of memory.".into(),
    })
}

pub(super) fn check_exit(view: &View<'_>, container: Observed<'_>) -> Vec<Finding> {
    let Some(exit) = last_exit(view, container) else { return Vec::new() };
    if let Some(note) = restarts::routine_restart_note(view, container, exit.end) {
        view.note(None, &note);
        return Vec::new();
    }
    if exit.end.reason == "ContainerStatusUnknown" {
        return vec![lost_container(view, container, exit.end)];
    }
    let code = exit.end.exit_code.0;
    let log = view.log(container.pod, &container.spec.name, exit.run, &code.to_string());
    if is_recycling(container.pod, &container.spec.name, exit.end) && last_words(exit.end, &log).is_empty() {
        return Vec::new();
    }
    let restarts = container.status.restart_count.0;
    let summary = format!("{} ended with code {code}; restarts: {restarts}", container.title());
    let causes = causes_of_exit(view, container, exit.end, &log);
    let began = telling_line(&log).and_then(|line| logs::began_in_earlier_pod(view, container, line));
    // A service that is never restarted stays down, however long ago it exited.
    let attempts = u32::try_from(restarts).unwrap_or(0);
    let is_final = container.status.state.terminated.is_some()
        && RestartLimit::of(container.pod).is_some_and(|limit| !limit.allows(code, attempts));
    let causes = causes.into_iter().map(|cause| if is_final { cause.last_occurred(None) } else { cause });
    causes.map(|cause| with_log(cause.evidence(&summary).began(began), container.pod, &log)).collect()
}

/// Reports a container that disappeared, as in a power cut. Its exit code is made up, and no change is to blame.
fn lost_container(view: &View<'_>, container: Observed<'_>, end: &ContainerStateTerminated) -> Finding {
    let pod = container.pod;
    let workload = view.workload(pod);
    let job = view.get::<Job>(&workload.namespace, &workload.name).filter(|job| job.key() == workload);
    let is_final = job.map_or(workload.kind == Kind::Pod && pod.is_terminal(), |job| job.finished().is_some());
    let remedy = if is_final { "Run it again." } else { "It runs again by itself. Check that it can resume its work." };
    let cause = format!("{} was lost when node {} stopped", container.title(), pod.spec.node_name);
    Finding::error(&workload, "ContainerLost", cause).remedy(remedy).since(end.finished_at).warning_if(!is_final)
}

/// Returns the last end of a container, if it is a failure that still matters.
fn last_exit<'c>(view: &View<'_>, container: Observed<'c>) -> Option<Exit<'c>> {
    let status = container.status;
    let restarts = status.restart_count.0;
    // For a container that is meant to keep running, even an end with the code 0 is a failure.
    let pod_restarts =
        container.pod.spec.restart_policy == RestartPolicy::Always && RestartLimit::of(container.pod).is_none();
    let must_stay = !container.is_init && container.spec.restarts_on(0).unwrap_or(pod_restarts);
    if let Some(end) = &status.state.terminated {
        let is_missed = if must_stay { restarts > 0 } else { is_server(container) };
        let is_failure = !intended::was_stopped(end) && (end.exit_code.0 != 0 || is_missed);
        return if is_failure { Some(Exit { end, run: Run::Current }) } else { None };
    }
    let end = status.last_state.terminated.as_ref()?;
    if intended::was_stopped(end) || (end.exit_code.0 == 0 && !must_stay) {
        return None;
    }
    let still_matters = match &status.state.running {
        Some(running) => {
            // A probe that has stopped the container once, and fails again, will stop it again.
            (is_repeated_fault(end, restarts) || probe_kills::strikes_again(view, container, running.started_at))
                && !view.is_older(running.started_at, recovery_time(end))
                && !ended_with_sandbox(view, container.pod, end)
        }
        None => status.state.waiting.as_ref().is_some_and(|waiting| waiting.reason == "CrashLoopBackOff"),
    };
    if still_matters { Some(Exit { end, run: Run::Previous }) } else { None }
}

/// Returns whether a container of a lasting pod has ports, so that it is missed even if it is never restarted.
fn is_server(container: Observed<'_>) -> bool {
    RestartLimit::of(container.pod).is_some() && !container.is_init && !container.spec.ports.is_empty()
}

/// Returns whether the kubelet has replaced the whole sandbox after an end, as it does when its node has restarted.
fn ended_with_sandbox(view: &View<'_>, pod: &Pod, end: &ContainerStateTerminated) -> bool {
    if !looks_stopped(end.exit_code.0) || end.reason == "OOMKilled" {
        return false;
    }
    let mut events = view.events_about("Pod", &pod.metadata).into_iter();
    events.any(|event| event.reason == "SandboxChanged" && Some(last_seen(event)) >= end.finished_at)
}

/// Explains a container that its node stops right after the start, because its hook fails.
fn failed_hook(view: &View<'_>, container: Observed<'_>, end: &ContainerStateTerminated) -> Option<Finding> {
    let hook = container.spec.lifecycle.as_ref()?.post_start.as_ref()?;
    // A hook also fails when the program crashes under it.
    if !looks_stopped(end.exit_code.0) {
        return None;
    }
    let event = observed::warnings_about(view, container, "")
        .into_iter()
        .find(|event| event.reason == "FailedPostStartHook")?;
    let is_about_this_run = Some(last_seen(event)) >= end.started_at;
    if !is_about_this_run && event.count < 2 {
        return None;
    }
    let command = hook.exec.as_ref().map(|exec| format!(", `{}`,", outline(&exec.command))).unwrap_or_default();
    let cause = format!("is restarted because its postStart hook{command} fails");
    let finding = observed::of_container(view, container, &event.reason, &cause);
    Some(finding.remedy("Fix the hook. It runs while the program is still starting.").evidence(&event.message))
}

fn causes_of_exit(
    view: &View<'_>,
    container: Observed<'_>,
    end: &ContainerStateTerminated,
    log: &[&str],
) -> Vec<Finding> {
    if end.reason == "OOMKilled" {
        return vec![out_of_memory(view, container).last_occurred(end.finished_at)];
    }
    let by_probe = probe_kills::killed_by_probe(view, container, end, log);
    if let Some(Verdict::Certain(finding)) = by_probe {
        // The probe of a program that waits for something else is right to fail.
        let mut findings = logs::cause_in_log(view, container.pod, log);
        findings.push(finding);
        return findings;
    }
    if let Some(finding) = failed_hook(view, container, end).or_else(|| single_user(view, container.pod, log)) {
        return vec![finding];
    }
    let in_log = logs::cause_in_log(view, container.pod, log);
    if !in_log.is_empty() {
        return in_log;
    }
    match by_probe {
        Some(Verdict::Possible(finding)) => vec![finding],
        _ => vec![crash(view, container, end, log)],
    }
}

/// Reports a container that runs well now, but has exceeded its memory within the last day.
pub(super) fn earlier_lack_of_memory(view: &View<'_>, container: Observed<'_>) -> Option<Finding> {
    let end = container.status.last_state.terminated.as_ref()?;
    if end.reason != "OOMKilled" || view.is_older(end.finished_at, LONG_RUN) {
        return None;
    }
    let finding = out_of_memory(view, container).into_warning().since(end.finished_at);
    Some(
        finding
            .evidence(format!("that was {} ago, and the container has been running since", view.age(end.finished_at))),
    )
}

fn out_of_memory(view: &View<'_>, container: Observed<'_>) -> Finding {
    let cause;
    let remedy;
    if let Some(limit) = container.spec.resources.limits.get("memory") {
        cause = format!("was killed for exceeding its memory limit of {limit}");
        remedy = "Raise resources.limits.memory, or make the program use less.";
    } else {
        cause = format!("was killed because node {} ran out of memory", container.pod.spec.node_name);
        remedy = "Set resources.requests.memory to what it uses, so that the scheduler leaves room for it.";
    }
    let has_recovered = container.status.ready.0 && container.status.restart_count.0 == 1;
    observed::of_container(view, container, "OOMKilled", &cause).remedy(remedy).warning_if(has_recovered)
}

/// Explains a failed change of the user on a node that can give its containers only one user.
fn single_user(view: &View<'_>, pod: &Pod, log: &[&str]) -> Option<Finding> {
    if !log.iter().any(|line| mentions(line, FAILED_USER_CHANGE)) {
        return None;
    }
    let node = view.get::<Node>("", &pod.spec.node_name)?;
    let users = condition(&node.status.conditions, "ContainerUsers").filter(|users| !users.is_true())?;
    // The message has the form "cause: remedy".
    let message = users.message.as_str();
    let (cause, remedy) = message.split_once(": ").unwrap_or((message, "see its ContainerUsers condition"));
    Some(Finding::error(&node.key(), "ContainerUsers", cause).remedy(format!("On its host, {remedy}.")))
}

/// Reports an exit for which no deeper cause was found, with the message or the line of the log that says most.
fn crash(view: &View<'_>, container: Observed<'_>, end: &ContainerStateTerminated, log: &[&str]) -> Finding {
    let code = end.exit_code.0;
    let detail = last_words(end, log);
    let crash = known_crash(container, end, &detail).unwrap_or_else(|| Crash {
        reason: if code == 0 { "Completed" } else { "Crashed" },
        what: format!("exits with code {code}"),
        remedy: if detail.is_empty() { "Check its command, its arguments and its configuration." } else { "" }.into(),
    });
    let finding = observed::of_container(view, container, crash.reason, &crash.what).remedy(crash.remedy);
    // The status has only the latest exit. The first back-off shows when the crashes began.
    let back_offs = observed::warnings_about(view, container, "Back-off");
    let since = back_offs.iter().filter_map(|event| event.first_timestamp).chain(end.finished_at).min();
    explanations::with_line(view, container, finding.since(since).last_occurred(end.finished_at), &detail)
}
