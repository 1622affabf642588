//! Containers that end, and what their logs say about it.

use super::containers::Observed;
use super::{first_of, list, mentions};
use crate::finding::{Finding, argument};
use crate::view::View;
use std::time::Duration;
use steersman_domain::meta::condition;
use steersman_domain::{ContainerStateTerminated, Key, Kind, Node, ProbeKind, RestartPolicy};

/// The lines of a log that are shown.
const SHOWN_LINES: usize = 5;
/// The time after which a crash is history, however long the container had run.
const MEMORY: Duration = Duration::from_secs(3600);
/// The phrases of lines that name a failure, the surest first.
const FAILURES: [&str; 2] = ["fatal|panic|emerg|critical", "error|exception|fail|cannot|can't|unable|denied|not found"];

/// Returns the line that most likely names the cause.
fn telling<'l>(log: &[&'l str]) -> Option<&'l str> {
    // Frames of stack traces are indented.
    let lines = || log.iter().rev().copied().filter(|line| !line.starts_with([' ', '\t']));
    FAILURES.into_iter().find_map(|phrases| lines().find(|line| mentions(line, phrases))).or(log.last().copied())
}

impl View<'_> {
    /// Returns the end of a container that still matters, and whether its log is the previous one.
    fn last_end<'o>(&self, it: Observed<'o>) -> Option<(&'o ContainerStateTerminated, bool)> {
        let status = it.status;
        let restarts = status.restart_count.0;
        let must_stay = !it.is_init && it.pod.spec.restart_policy == RestartPolicy::Always;
        let is_failure = |end: &ContainerStateTerminated| end.exit_code.0 != 0 || must_stay;
        if let Some(end) = &status.state.terminated {
            return (is_failure(end) && (end.exit_code.0 != 0 || restarts > 0)).then_some((end, false));
        }
        let end = status.last_state.terminated.as_ref().filter(|end| is_failure(end))?;
        let Some(running) = &status.state.running else {
            return status
                .state
                .waiting
                .as_ref()
                .is_some_and(|it| it.reason == "CrashLoopBackOff")
                .then_some((end, true));
        };
        // It has recovered once it has run clearly longer than before.
        let lasted = end.finished_at.zip(end.started_at).map(|(end, start)| end.since(start)).unwrap_or_default();
        let is_recovered = self.is_older(running.started_at, MEMORY.min(lasted * 2 + Duration::from_secs(5)));
        let is_own_fault = !matches!(&*end.reason, "Unknown" | "ContainerStatusUnknown" | "AgentStopped" | "Replaced");
        let is_repeated = restarts > 1 && end.exit_code.0 != 0 || restarts > 2 || end.reason == "OOMKilled";
        (!is_recovered && is_own_fault && is_repeated).then_some((end, true))
    }

    pub(super) fn exit(&self, it: Observed<'_>) -> Vec<Finding> {
        let Some((end, previous)) = self.last_end(it) else { return Vec::new() };
        let code = end.exit_code.0;
        let log = self.log(it.pod, &it.spec.name, previous, &code.to_string());
        let killed = || {
            let is_signal = matches!(code, 0 | 137 | 143) || !mentions(telling(&log).unwrap_or_default(), FAILURES[0]);
            let mut probes = [ProbeKind::Liveness, ProbeKind::Startup].into_iter().filter(|_| is_signal);
            // A program that crashes at once cannot have failed a probe in that run.
            probes.find_map(|kind| {
                let probe = it.spec.probe(kind)?;
                let earliest = end.started_at?.after(probe.initial_delay() + probe.period() * (probe.failures() - 1));
                self.failed_probe(it, kind, end.started_at).filter(|_| end.finished_at >= Some(earliest.truncated()))
            })
        };
        let found = first_of(&[
            &|| list((end.reason == "OOMKilled").then(|| self.out_of_memory(it))),
            &|| list(killed()),
            &|| list(self.single_user(it, &log)),
            &|| self.cause_in_log(it, &log),
            &|| vec![self.crash(it, end, &log)],
        ]);
        let summary = format!("{} ended with code {code}; restarts: {}", it.title(), it.status.restart_count.0);
        self.with_log(found.into_iter().map(|finding| finding.evidence([&summary])).collect(), &log)
    }

    pub(super) fn with_log(&self, findings: Vec<Finding>, log: &[&str]) -> Vec<Finding> {
        let last = log[log.len().saturating_sub(SHOWN_LINES)..].iter().map(|line| format!("log: {line}"));
        findings.into_iter().map(|finding| finding.evidence(last.clone())).collect()
    }

    fn out_of_memory(&self, it: Observed<'_>) -> Finding {
        let (cause, remedy) = match it.spec.resources.limits.get("memory") {
            Some(limit) => (
                format!("was killed for exceeding its memory limit of {limit}"),
                "Raise resources.limits.memory, or make the program use less.",
            ),
            None => (
                format!("was killed because node {} ran out of memory", it.pod.spec.node_name),
                "Set resources.requests.memory to what it uses, so that the scheduler leaves room for it.",
            ),
        };
        let has_recovered = it.status.ready.0 && it.status.restart_count.0 == 1;
        self.of_container(it, "OOMKilled", &cause, "resources|image|command|args|env")
            .remedy(remedy)
            .minor_if(has_recovered)
    }

    /// Explains a failed change of a user on a node whose containers have only one.
    fn single_user(&self, it: Observed<'_>, log: &[&str]) -> Option<Finding> {
        log.iter().find(|line| mentions(line, "chown|setuid|setgid|setgroups|setresuid|ownership|invalid argument"))?;
        let node = self.get::<Node>("", &it.pod.spec.node_name)?;
        let lack = condition(&node.status.conditions, "ContainerUsers").filter(|users| !users.is_true())?;
        let (cause, remedy) =
            lack.message.split_once(": ").unwrap_or((&lack.message, "see its condition ContainerUsers"));
        let finding = Finding::error(&Key::cluster(Kind::Node, &node.metadata.name), "ContainerUsers", cause);
        Some(finding.remedy(format!("On its host, {remedy}.")))
    }

    fn crash(&self, it: Observed<'_>, end: &ContainerStateTerminated, log: &[&str]) -> Finding {
        let code = end.exit_code.0;
        let detail =
            Some(end.message.trim()).filter(|message| !message.is_empty()).or(telling(log)).unwrap_or_default();
        let workload = self.workload(it.pod);
        let (reason, what, remedy) = match code {
            _ if mentions(detail, "exec format error") => (
                "ExecFormat",
                "cannot run its program".to_owned(),
                "Build the image for the node's architecture. A script needs a first line such as #!/bin/sh."
                    .to_owned(),
            ),
            _ if matches!(code, 126 | 127) || matches!(&*end.reason, "StartError" | "ContainerCannotRun") => (
                "CommandFailed",
                "cannot run its command".to_owned(),
                "Check that the program of `command` is in the image and is executable.".to_owned(),
            ),
            0 => (
                "Completed",
                "ends without an error, and is started again and again".to_owned(),
                "Keep its program in the foreground. Work that ends belongs in a Job.".to_owned(),
            ),
            129..=159 => (
                "Killed",
                format!(
                    "was killed by signal {}{}",
                    code - 128,
                    if code == 139 { ", a segmentation fault" } else { "" }
                ),
                "Look for a crash of the program, or for a lack of memory on the node.".to_owned(),
            ),
            _ => (
                "Crashed",
                format!("exits with code {code}"),
                match workload.kind {
                    Kind::Deployment if self.has_earlier_revision(&workload) => {
                        format!(
                            "Correct what its log reports, or return with `kubectl rollout undo {}`.",
                            argument(&workload)
                        )
                    }
                    _ if log.is_empty() => "Check its command, its arguments and its configuration.".to_owned(),
                    _ => "Correct what its log reports.".to_owned(),
                },
            ),
        };
        let cause = if detail.is_empty() || code == 0 { what } else { format!("{what}: {detail}") };
        let finding = self.of_container(it, reason, &cause, "ontainers|volumes|securityContext").remedy(remedy);
        let configuration =
            it.spec.env_references(&it.pod.metadata.namespace).into_iter().chain(it.pod.volume_references());
        let configuration =
            configuration.filter(|key| key.kind != Kind::PersistentVolumeClaim && key.name != "kube-root-ca.crt");
        configuration.fold(finding.since(end.finished_at), |finding, key| finding.suspect(&key, "data"))
    }

    /// Follows a failed request in a log to its cause.
    pub(super) fn cause_in_log(&self, it: Observed<'_>, log: &[&str]) -> Vec<Finding> {
        let explain = |line: &&str| {
            first_of(&[&|| list(self.forbidden(it, line)), &|| self.unresolved(it, line), &|| {
                self.unreachable(it, line)
            }])
        };
        let lines = telling(log).into_iter().chain(log.iter().rev().take(SHOWN_LINES).copied()).collect::<Vec<_>>();
        lines.iter().map(explain).find(|found| !found.is_empty()).unwrap_or_default()
    }
}
