//! Sets the taints that follow from the state of a node.

use super::{is_lost, ready_status};
use crate::client::{Part, Write};
use crate::controllers::Outcome;
use std::sync::Arc;
use steersman_domain::fencing::UNREACHABLE;
use steersman_domain::meta::condition;
use steersman_domain::recovery::{OUT_OF_SERVICE, PERMANENTLY_FAILED};
use steersman_domain::{Condition, Node, Resource, Taint, Time};

const NOT_READY: &str = "node.kubernetes.io/not-ready";
const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

/// Conditions that repel new pods while they are true.
const PRESSURES: &[(&str, &str)] = &[
    ("MemoryPressure", "node.kubernetes.io/memory-pressure"),
    ("DiskPressure", "node.kubernetes.io/disk-pressure"),
    ("PIDPressure", "node.kubernetes.io/pid-pressure"),
    ("NetworkUnavailable", "node.kubernetes.io/network-unavailable"),
];

/// Returns whether a taint marks a lost node whose pods must leave.
pub(super) fn is_eviction_taint(taint: &Taint) -> bool {
    taint.effect == "NoExecute" && (taint.key == UNREACHABLE || taint.key == NOT_READY)
}

/// Returns whether evictions from a node have started.
pub(super) fn has_eviction_taint(node: &Node) -> bool {
    node.spec.taints.iter().any(is_eviction_taint)
}

/// Returns whether no process runs on a node any more: it has failed permanently, or an operator
/// marked it as out of service and no heartbeats contradict.
pub(super) fn is_out_of_service(node: &Node) -> bool {
    is_lost(node) && node.spec.taints.iter().any(|taint| taint.key == OUT_OF_SERVICE && taint.effect == "NoExecute")
}

/// Returns whether a taint marks a permanently failed node. Operators set the same key with other
/// values.
fn is_failure_taint(taint: &Taint) -> bool {
    taint.key == OUT_OF_SERVICE && taint.value == PERMANENTLY_FAILED
}

/// Returns every taint that this controller manages, and whether the node should have it.
fn managed_taints(node: &Node, evicting: bool) -> Vec<(&'static str, &'static str, bool)> {
    let unknown = ready_status(node) == Some("Unknown");
    let not_ready = ready_status(node) == Some("False");
    let mut list = vec![
        (NOT_READY, "NoSchedule", not_ready),
        (UNREACHABLE, "NoSchedule", unknown),
        (UNSCHEDULABLE, "NoSchedule", node.spec.unschedulable),
        (NOT_READY, "NoExecute", not_ready && evicting),
        (UNREACHABLE, "NoExecute", unknown && evicting),
    ];
    let is_true = |kind: &str| condition(&node.status.conditions, kind).is_some_and(Condition::is_true);
    list.extend(PRESSURES.iter().map(|(kind, key)| (*key, "NoSchedule", is_true(kind))));
    list
}

/// Plans the taints of a node, with `NoExecute` taints only if `evicting` is set. Taints of others
/// stay. A `NoExecute` taint without a time gets one, because evictions count from it.
pub(super) fn plan(node: &Arc<Node>, evicting: bool, now: Time, outcome: &mut Outcome) {
    let mut taints = node.spec.taints.clone();
    for (key, effect, is_wanted) in managed_taints(node, evicting && is_lost(node)) {
        let has = |t: &Taint| t.key == key && t.effect == effect;
        match (is_wanted, taints.iter().any(has)) {
            (true, false) => taints.push(Taint { key: key.into(), effect: effect.into(), ..Taint::default() }),
            (false, true) => taints.retain(|t| !has(t)),
            (true, true) | (false, false) => {}
        }
    }
    match (node.is_over(), taints.iter().any(|t| t.key == OUT_OF_SERVICE && t.effect == "NoExecute")) {
        (true, false) => taints.push(Taint {
            key: OUT_OF_SERVICE.into(),
            value: PERMANENTLY_FAILED.into(),
            effect: "NoExecute".into(),
            ..Taint::default()
        }),
        (false, true) => taints.retain(|t| !is_failure_taint(t)),
        (true, true) | (false, false) => {}
    }
    for taint in taints.iter_mut().filter(|t| t.effect == "NoExecute" && t.time_added.is_none()) {
        taint.time_added = Some(now.truncated());
    }
    if taints == node.spec.taints {
        return;
    }
    let list: Vec<String> = taints.iter().map(|t| format!("{}:{}", t.key, t.effect)).collect();
    outcome.why.push(format!("node {} gets the taints [{}]", node.metadata.name, list.join(", ")));
    let mut tainted = (**node).clone();
    tainted.spec.taints = taints;
    outcome.writes.push(Write::Update(Node::into_object(Arc::new(tainted)), Part::Main));
}
