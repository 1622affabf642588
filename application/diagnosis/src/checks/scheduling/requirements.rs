//! Pods that fit on no node.
//!
//! The nodes pass through one requirement of the pod after the other: its selectors, its tolerations, the size of a
//! node, the state of a node, and its free room. The first requirement that leaves no node is the cause. If nodes
//! remain, the cause is a rule that only the scheduler evaluates, and its message tells which.

use super::capacity::Room;
use super::{capacity, rollout_conflicts};
use crate::checks::check_each;
use crate::facts::blame::fits_nowhere;
use crate::facts::node_selection::{unregistered_function, unselected};
use crate::facts::node_state::{ROUTER_REMEDY, cordoned};
use crate::finding::{Finding, named};
use crate::messages::{KnownFailure, mentions, recognize};
use crate::view::View;
use steersman_application::network::policy::missing_router_for_containers;
use steersman_domain::{Kind, Node, PersistentVolume, PersistentVolumeClaim, Pod, Resource as _, Taint, untolerated};

/// The rules that only the scheduler evaluates.
const SCHEDULER_RULES: &[KnownFailure] = &[
    KnownFailure {
        phrases: &["free ports"],
        reason: "HostPortInUse",
        cause: "its hostPort is in use on every suitable node",
        remedy: "Use a Service instead of hostPort, run fewer replicas, or add nodes.",
    },
    KnownFailure {
        phrases: &["anti-affinity"],
        reason: "PodAntiAffinity",
        cause: "every suitable node runs a pod that conflicts with its anti-affinity",
        remedy: "Add nodes, run fewer replicas, or make the rule preferred. A rollout needs maxUnavailable above 0.",
    },
    KnownFailure {
        phrases: &["pod affinity"],
        reason: "PodAffinity",
        cause: "no suitable node has the pods that its podAffinity requires",
        remedy: "Start those pods, or correct the rule.",
    },
    KnownFailure {
        phrases: &["topology spread"],
        reason: "TopologySpread",
        cause: "every suitable node would violate its topologySpreadConstraints",
        remedy: "Add nodes with the topology label in the domains that have few pods, raise maxSkew, or use \
             ScheduleAnyway.",
    },
    KnownFailure {
        phrases: &["volume node affinity", "persistent volumes to bind"],
        reason: "VolumePlacement",
        cause: "no suitable node can reach its volumes",
        remedy: "Add a node that can reach the volumes, or create volumes that the existing nodes can reach.",
    },
    KnownFailure {
        phrases: &["networkpolicy"],
        reason: "NetworkPolicyNotEnforced",
        cause: "a NetworkPolicy selects it, but no suitable node has a router to enforce the policy",
        remedy: ROUTER_REMEDY,
    },
    KnownFailure {
        phrases: &["devices of resourceclaims"],
        reason: "DynamicResources",
        cause: "it has resourceClaims, and the cluster does not support allocating devices that way",
        remedy: "Remove resourceClaims, and request the device as an extended resource.",
    },
];

/// Returns a taint that keeps a pod off a node. The taints that Kubernetes sets itself do not count here: they mirror
/// the state of the node, which has better explanations.
fn repelling_taint<'n>(pod: &Pod, node: &'n Node) -> Option<&'n Taint> {
    let mut custom = node.spec.taints.iter().filter(|taint| !taint.key.starts_with("node.kubernetes.io/"));
    custom.find(|taint| untolerated(std::slice::from_ref(*taint), &pod.spec.tolerations).is_some())
}

/// Returns whether the state of a node allows it to take a pod.
fn is_open(pod: &Pod, node: &Node) -> bool {
    node.is_ready() && !node.spec.unschedulable && untolerated(&node.spec.taints, &pod.spec.tolerations).is_none()
}

/// Says why one of the nodes has no router.
fn why_unrouted(nodes: &[&Node]) -> Option<String> {
    for node in nodes {
        if let Some(network) = missing_router_for_containers(&node.status.conditions) {
            return Some(format!("node {}: {}", node.metadata.name, network.message));
        }
    }
    None
}

/// Finds the requirement of a pod that no node meets. `message` is the explanation of the scheduler.
pub(super) fn unmet_requirement(view: &View<'_>, pod: &Pod, message: &str) -> Vec<Finding> {
    if !view.knows(Kind::Node, "") {
        return vec![scheduler_rule(view, pod, message)];
    }
    let all = view.all::<Node>("");
    if all.is_empty() {
        return vec![fits_nowhere(view, pod, "NoNodes", "the cluster has none").remedy("Add a node.")];
    }

    let selected: Vec<&Node> = all.iter().copied().filter(|node| pod.spec.selects(&node.metadata)).collect();
    let Some(first_selected) = selected.first() else {
        if let Some(function) = unregistered_function(&pod.spec, &all) {
            let why = format!("no host program has registered the function {function}");
            let remedy = "Start a host that calls `register_worker` with this name.";
            return vec![fits_nowhere(view, pod, "NodeSelector", &why).remedy(remedy)];
        }
        let why = unselected(&pod.spec, &all);
        let finding = fits_nowhere(view, pod, "NodeSelector", &why);
        return vec![finding.remedy("Fix the selector, or label a node.")];
    };

    let tolerated: Vec<&Node> = selected.iter().copied().filter(|node| repelling_taint(pod, node).is_none()).collect();
    if tolerated.is_empty()
        && let Some(taint) = repelling_taint(pod, first_selected)
    {
        return vec![tainted(view, pod, first_selected, taint)];
    }

    if let Some(too_large) = capacity::shortage(view, pod, &tolerated, Room::Allocatable) {
        return vec![too_large];
    }

    if let Some(finding) = cordoned_volume(view, pod, &tolerated) {
        return vec![finding];
    }

    let open: Vec<&Node> = tolerated.iter().copied().filter(|node| is_open(pod, node)).collect();
    if open.is_empty() {
        let of_nodes = closed_nodes(view, &tolerated);
        if !of_nodes.is_empty() {
            return of_nodes;
        }
    }

    // The free room takes a list of all pods, so it is only computed if the scheduler speaks of a shortage.
    if mentions(message, &["insufficient", "too many pods"])
        && let Some(crowded) = capacity::shortage(view, pod, &open, Room::Free)
    {
        return vec![crowded];
    }

    let finding = scheduler_rule(view, pod, message);
    if finding.reason == "HostPortInUse" {
        return vec![rollout_conflicts::with_held_host_port(view, pod, finding)];
    }
    if mentions(message, &["networkpolicy"])
        && let Some(why) = why_unrouted(&open)
    {
        return vec![finding.evidence(why)];
    }
    vec![finding]
}

fn tainted(view: &View<'_>, pod: &Pod, node: &Node, taint: &Taint) -> Finding {
    let taint = if taint.value.is_empty() { taint.key.to_string() } else { format!("{}={}", taint.key, taint.value) };
    let why = format!("node {} has the taint {taint}, which the pod does not tolerate", node.metadata.name);
    let remedy =
        "If the pod should run on that node, add a toleration. Removing the taint would let all pods run there.";
    fits_nowhere(view, pod, "Tainted", &why).suspect(&node.key()).remedy(remedy)
}

/// Explains a pod whose volume only cordoned nodes can reach, as after `kubectl drain`.
fn cordoned_volume(view: &View<'_>, pod: &Pod, nodes: &[&Node]) -> Option<Finding> {
    for (_, name) in pod.claims() {
        let Some(claim) = view.get::<PersistentVolumeClaim>(&pod.metadata.namespace, &name) else { continue };
        let Some(volume) = view.get::<PersistentVolume>("", &claim.spec.volume_name) else { continue };
        let mut near = nodes.to_vec();
        near.retain(|node| volume.is_reachable_from(&node.metadata.name, &node.metadata.labels));
        if volume.spec.node_affinity.is_some()
            && let [node, ..] = near[..]
            && near.iter().all(|node| node.spec.unschedulable)
        {
            let cause = format!("the node is cordoned, but holds the data of {}", named(&claim.key()));
            let mut remedy = format!("If its maintenance is over, run `kubectl uncordon {}`.", node.metadata.name);
            // Only the volumes that a node has created itself can move.
            if volume.made_by().is_some()
                && let Some(target) = nodes.iter().find(|node| is_open(pod, node))
            {
                let command = format!("steer volume move {name} -n {}", pod.metadata.namespace);
                remedy += &format!(" Or move the data: `{command} --to {}`.", target.metadata.name);
            }
            let finding = Finding::error(&node.key(), "Cordoned", cause).remedy(remedy);
            return Some(finding.suspect(&node.key()));
        }
    }
    None
}

/// Explains why none of the nodes takes pods: they fail, or else one of them is cordoned.
fn closed_nodes(view: &View<'_>, nodes: &[&Node]) -> Vec<Finding> {
    let mut findings = check_each(view, nodes.iter().copied());
    if findings.is_empty()
        && let Some(node) = nodes.iter().find(|node| node.spec.unschedulable)
    {
        findings.push(cordoned(node));
    }
    findings
}

/// Explains the rule that the message of the scheduler names, or quotes the message if the rule is unknown.
fn scheduler_rule(view: &View<'_>, pod: &Pod, message: &str) -> Finding {
    match recognize(message, SCHEDULER_RULES) {
        Some(rule) => fits_nowhere(view, pod, rule.reason, rule.cause).remedy(rule.remedy),
        None => fits_nowhere(view, pod, "Unschedulable", message)
            .remedy("Relax its requirements, or add a node that meets them."),
    }
}
