//! Pods: the order in which their troubles are looked for, and the troubles of a pod as a whole.

use super::{certificates, containers, lingering, usage};
use crate::checks::cluster::nodes;
use crate::checks::configuration::sources;
use crate::checks::scheduling::placement;
use crate::checks::storage::{lost_data, restores};
use crate::checks::workloads::creation::SYSCTL_REMEDY;
use crate::checks::workloads::dependencies::waits_for_dependency;
use crate::checks::workloads::{batch, dependencies};
use crate::facts::observed::container_statuses;
use crate::facts::{blame, intended};
use crate::finding::{Finding, argument};
use crate::messages::mentions;
use crate::view::{GRACE, LONG_GRACE, View, last_seen};
use steersman_application::releases::SITE_CHECKED;
use steersman_domain::meta::condition;
use steersman_domain::{Condition, Event, Job, Pod, PodPhase, Resource as _};

/// A step in the start of a pod that has failed.
struct FailedStep {
    /// Completes the sentence "a pod cannot …".
    action: &'static str,
    remedy: &'static str,
}

impl FailedStep {
    fn of(warning: &Event) -> Self {
        match warning.reason.as_str() {
            "FailedMount" | "FailedAttachVolume" if warning.message.contains("Multi-Attach") => FailedStep {
                action: "attach its volume",
                remedy: "Only one node can use the volume. Run one replica with strategy.type: Recreate. If each \
                     replica can start with an empty volume, give each its own claim.",
            },
            // A node reports this if it runs the pod as a process or a function.
            "FailedMount" if warning.message.contains("type image") => FailedStep {
                action: "mount an image",
                remedy: "Image volumes work only for containers. Run the pod in containers, or use another volume type.",
            },
            "FailedMount" if warning.message.contains("is not registered on node") => FailedStep {
                action: "reach the CSI driver of its volume",
                remedy: "Install the driver, or find out why its pod does not run there.",
            },
            "FailedMount" if warning.message.contains("VolumeAttachment") => FailedStep {
                action: "attach its volume",
                remedy: "See `kubectl get volumeattachments`, and the log of the driver's attacher.",
            },
            "FailedMount" if warning.message.contains("does not exist on the host") => FailedStep {
                action: "mount a volume",
                remedy: "If the path is on another disk, mount that disk. To start without its files, create the path.",
            },
            "FailedMount" | "FailedAttachVolume" => {
                FailedStep { action: "mount a volume", remedy: "Check the volume's source and its driver." }
            }
            "FailedCreatePodSandBox" => {
                FailedStep { action: "create its sandbox", remedy: "Check the network and the runtime of the node." }
            }
            _ => FailedStep { action: "start", remedy: "Check the node agent's log." },
        }
    }
}

pub(crate) fn check_pod(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    match pod.status.phase {
        PodPhase::Succeeded => Vec::new(),
        _ if intended::is_halted(view, pod) => Vec::new(),
        PodPhase::Failed if is_superseded(view, pod) => Vec::new(),
        PodPhase::Failed => failed_pod(view, pod),
        _ if pod.spec.node_name.is_empty() => placement::check_placement(view, pod),
        _ => pod_on_node(view, pod),
    }
}

/// Checks what a pod needs once it has a node, in the order in which it needs it.
fn pod_on_node(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    let lost_node = nodes::lost_node(view, pod);
    if !lost_node.is_empty() {
        return lost_node;
    }
    let awaited = restores::awaited_restore(view, pod).or_else(|| lost_data::waits_for_lost_directory(view, pod));
    if let Some(finding) = awaited {
        return vec![finding];
    }
    if !pod.is_ready()
        && let Some(finding) = usage::mistyped_memory_limit(view, pod)
    {
        return vec![finding];
    }
    let configuration = sources::check_configuration(view, pod);
    if !configuration.is_empty() {
        return configuration;
    }
    if waits_for_dependency(pod) {
        return Vec::from_iter(dependencies::unmet_dependency(view, pod));
    }
    let containers = containers::check_containers(view, pod);
    if !containers.is_empty() {
        return containers;
    }
    if let Some(finding) = certificates::check_certificate(view, pod).or_else(|| slow_start(view, pod)) {
        return vec![finding];
    }
    if let Some(finding) = blocked_host_port(view, pod).or_else(|| lingering::lingering_container(view, pod)) {
        return vec![finding];
    }
    if pod.is_ready() { Vec::new() } else { Vec::from_iter(readiness_gate(view, pod)) }
}

/// Explains a `hostPort` on which the host cannot listen. A remapped port works, although under another number.
fn blocked_host_port(view: &View<'_>, pod: &Pod) -> Option<Finding> {
    let bound = condition(&pod.status.conditions, "PortsBound").filter(|bound| bound.reason == "PortBlocked")?;
    // The message has the form "cause: remedy".
    let message = bound.message.as_str();
    let (cause, remedy) = message.rsplit_once(": ").unwrap_or((message, "choose another port"));
    let finding = blame::of_pod(view, pod, &bound.reason, format!("a host port is not served: {cause}"));
    Some(finding.remedy(format!("To resolve it, {remedy}.")).since(bound.last_transition_time))
}

/// Returns whether a failed pod belongs to a Job whose failures no longer matter.
fn is_superseded(view: &View<'_>, pod: &Pod) -> bool {
    let Some(owner) = pod.metadata.controller().filter(|owner| owner.kind == "Job") else { return false };
    let Some(job) = view.get::<Job>(&pod.metadata.namespace, &owner.name) else { return false };
    !view.is_subject(&pod.key()) && batch::is_past(view, job)
}

fn failed_pod(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    // A pod has a reason of its own only if something other than its containers has ended it.
    let findings =
        if pod.status.reason.is_empty() { containers::check_containers(view, pod) } else { vec![ended_pod(view, pod)] };
    // Controllers other than Jobs replace a failed pod, so their workload goes on.
    let is_replaced = pod.metadata.controller().is_some_and(|owner| owner.kind != "Job");
    findings.into_iter().map(|finding| finding.warning_if(is_replaced)).collect()
}

fn remedy_for_eviction(message: &str) -> &'static str {
    if mentions(message, &["usage of emptydir"]) {
        "Raise the sizeLimit of that volume, or write less to it."
    } else if mentions(message, &["storage limit", "total limit of containers"]) {
        "Raise resources.limits.ephemeral-storage, or write less. Logs and emptyDir volumes count too."
    } else {
        "Raise the request for that resource to match what the pod uses, or make the pod use less."
    }
}

/// Explains a pod that its node has ended or refused.
fn ended_pod(view: &View<'_>, pod: &Pod) -> Finding {
    let reason = pod.status.reason.as_str();
    let detail = if pod.status.message.is_empty() { reason } else { &pod.status.message };
    match reason {
        "Evicted" => {
            blame::of_pod(view, pod, reason, format!("a pod was evicted: {detail}")).remedy(remedy_for_eviction(detail))
        }
        "SysctlForbidden" => blame::of_pod(view, pod, reason, format!("a pod failed: {detail}")).remedy(SYSCTL_REMEDY),
        "DeadlineExceeded" => blame::of_pod(view, pod, reason, format!("a pod failed: {detail}"))
            .remedy("Raise activeDeadlineSeconds, or find out why the pod takes so long."),
        _ => blame::of_pod(view, pod, reason, format!("a pod failed: {detail}"))
            .remedy("Recreate the pod once that is resolved."),
    }
}

/// Explains a pod that has a node, but none of whose containers has started.
fn slow_start(view: &View<'_>, pod: &Pod) -> Option<Finding> {
    let has_started = container_statuses(pod).any(|status| status.state.running.is_some());
    if pod.status.phase != PodPhase::Pending || has_started {
        return None;
    }
    let scheduled = condition(&pod.status.conditions, "PodScheduled").and_then(|it| it.last_transition_time);
    let since = scheduled.or(pod.metadata.creation_timestamp);
    if !view.is_older(since, GRACE) {
        return None;
    }
    let node = &pod.spec.node_name;
    if let Some(warning) = recent_warning_of_node(view, pod) {
        let step = FailedStep::of(warning);
        let cause = format!("a pod cannot {} on node {node}: {}", step.action, warning.message);
        let finding = blame::of_pod(view, pod, &warning.reason, cause);
        return Some(finding.remedy(step.remedy).since(since));
    }
    if !view.is_older(since, LONG_GRACE) {
        return None;
    }
    let cause = format!("a pod has not started on node {node} for {}, and no error was reported", view.age(since));
    let remedy = format!("A large image may still be downloading: see `kubectl describe {}`.", argument(&pod.key()));
    Some(blame::of_pod(view, pod, "SlowStart", cause).remedy(remedy).since(since).into_warning())
}

/// Returns the newest warning about a pod, unless it is old or dates from the time before the pod had a node.
fn recent_warning_of_node<'a>(view: &View<'a>, pod: &Pod) -> Option<&'a Event> {
    view.warnings("Pod", &pod.metadata)
        .into_iter()
        .find(|event| event.reason != "FailedScheduling" && !view.is_older(Some(last_seen(event)), LONG_GRACE))
}

/// Explains a pod that is not ready although all of its containers are.
fn readiness_gate(view: &View<'_>, pod: &Pod) -> Option<Finding> {
    let conditions = &pod.status.conditions;
    let containers_ready = condition(conditions, "ContainersReady")?;
    let since = containers_ready.last_transition_time;
    if containers_ready.is_true()
        && let Some(check) = condition(conditions, SITE_CHECKED).filter(|check| !check.is_true())
    {
        let cause = format!("the new version gets no traffic, because its site check fails: {}", check.message);
        let remedy = format!("Fix the new version, and deploy again. See `steer logs {}`.", argument(&pod.key()));
        return Some(blame::of_pod(view, pod, "SiteCheck", cause).remedy(remedy).since(since));
    }
    if !containers_ready.is_true() || !view.is_older(since, GRACE * 2) {
        return None;
    }
    let gates = pod.spec.readiness_gates();
    let gate = gates.iter().find(|gate| !condition(conditions, gate).is_some_and(Condition::is_true))?;
    let cause = format!("the containers are ready, but the readiness gate {gate} is not True");
    let finding = blame::of_pod(view, pod, "ReadinessGate", cause)
        .remedy("Check the controller that sets this condition, or remove the gate.")
        .since(since);
    match condition(conditions, gate) {
        Some(reported) => Some(finding.evidence(&reported.message)),
        None => Some(finding),
    }
}
