//! Classifies a failed pod by the first matching rule of the pod failure policy.

use crate::pod::{INTERRUPTED, is_function};
use steersman_domain::{
    ContainerStateTerminated, JOB_INDEX_FAILURES, Job, Pod, PodFailurePolicyOnExitCodes, PodFailurePolicyRule, PodPhase,
};

/// Effect of a failed pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FailureEffect {
    Counts,
    Ignored,
    FailsIndex,
    /// The Job fails, with this message.
    FailsJob(String),
}

/// Returns the effect of a failed pod.
pub(super) fn effect(job: &Job, pod: &Pod) -> FailureEffect {
    let rules = job.spec.pod_failure_policy.iter().flat_map(|policy| &policy.rules).enumerate();
    // The policy applies to terminated pods only. No agent reports the end of a pod whose node is
    // lost: it is deleted without a grace period.
    let has_ended = pod.status.phase == PodPhase::Failed || pod.metadata.deletion_grace_period_seconds == Some(0);
    for (at, rule) in rules.filter(|_| has_ended) {
        let Some(message) = matched(rule, pod) else { continue };
        return match rule.action.as_str() {
            "Ignore" => FailureEffect::Ignored,
            "FailIndex" => FailureEffect::FailsIndex,
            "FailJob" => FailureEffect::FailsJob(format!("{message} matching FailJob rule at index {at}")),
            _ => FailureEffect::Counts,
        };
    }
    if has_ended && was_interrupted(pod) { FailureEffect::Ignored } else { FailureEffect::Counts }
}

/// Returns whether a pod failed through no fault of its function: the host program shut down while it was running.
fn was_interrupted(pod: &Pod) -> bool {
    let is_interrupted_function = |end: &ContainerStateTerminated| end.reason == INTERRUPTED && is_function(end);
    terminated(pod).any(|(_, end)| is_interrupted_function(end))
}

/// Returns the failures of the pod's index before this pod.
pub(super) fn prior_index_failures(pod: &Pod) -> i32 {
    pod.metadata.annotations.get(JOB_INDEX_FAILURES).and_then(|n| n.parse().ok()).unwrap_or(0)
}

/// Returns a message for the first match of a rule with the pod.
fn matched(rule: &PodFailurePolicyRule, pod: &Pod) -> Option<String> {
    let namespace = &pod.metadata.namespace;
    let name = &pod.metadata.name;
    if let Some(codes) = &rule.on_exit_codes {
        let (container, code) = matching_exit(codes, pod)?;
        return Some(format!("Container {container} for pod {namespace}/{name} failed with exit code {code}"));
    }
    let condition = rule.on_pod_conditions.iter().find(|wanted| {
        let status = if wanted.status.is_empty() { "True" } else { &wanted.status };
        pod.status.conditions.iter().any(|c| c.kind == wanted.kind && c.status == status)
    })?;
    Some(format!("Pod {namespace}/{name} has condition {}", condition.kind))
}

fn matching_exit<'a>(codes: &PodFailurePolicyOnExitCodes, pod: &'a Pod) -> Option<(&'a str, i32)> {
    terminated(pod).find_map(|(name, end)| {
        let code = end.exit_code.0;
        let named = codes.container_name.is_empty() || codes.container_name == name;
        let listed = codes.values.contains(&code);
        (named && code != 0 && listed == (codes.operator == "In")).then_some((name, code))
    })
}

/// Returns the terminated containers of a pod.
pub(super) fn terminated(pod: &Pod) -> impl Iterator<Item = (&str, &ContainerStateTerminated)> {
    let statuses = pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
    statuses.filter_map(|s| s.state.terminated.as_ref().map(|end| (s.name.as_str(), end)))
}
