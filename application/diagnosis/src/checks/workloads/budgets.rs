//! PodDisruptionBudgets that protect no pod, or allow no eviction.

use crate::checks::check_each;
use crate::facts::selectors;
use crate::finding::Finding;
use crate::view::{GRACE, View};
use steersman_domain::{Map, Node, Pod, PodDisruptionBudget, Resource as _};

pub(crate) fn check_budget(view: &View<'_>, budget: &PodDisruptionBudget) -> Vec<Finding> {
    let key = budget.key();
    let labels = match &budget.spec.selector {
        Some(selector) => &selector.match_labels,
        None => &Map::new(),
    };
    if let Some(unmatched) = selectors::unmatched(view, &key.namespace, labels) {
        // The workload may be the next object of the same manifest.
        if !view.is_older(budget.metadata.creation_timestamp, GRACE) {
            return Vec::new();
        }
        let finding = Finding::warning(&key, "SelectorMismatch", unmatched.cause("it"));
        return vec![finding.remedy("Correct the selector.").suspect(&key)];
    }
    let status = &budget.status;
    if status.disruptions_allowed.0 > 0 || status.expected_pods.0 == 0 {
        return Vec::new();
    }
    let mut pods =
        if labels.is_empty() { view.all::<Pod>(&key.namespace) } else { view.selected(&key.namespace, labels) };
    pods.retain(|pod| budget.covers(pod));
    if status.desired_healthy.0 < status.expected_pods.0 {
        // The budget would allow an eviction if all pods were healthy, so the cause lies with the pods.
        return check_each(view, pods);
    }
    Vec::from_iter(allows_no_eviction(view, budget, &pods))
}

/// Reports a budget that requires all of its pods. That becomes an error once it holds up the drain of a node.
fn allows_no_eviction(view: &View<'_>, budget: &PodDisruptionBudget, pods: &[&Pod]) -> Option<Finding> {
    let key = budget.key();
    let mut nodes = pods.iter().filter_map(|pod| view.get::<Node>("", &pod.spec.node_name));
    let drained = nodes.find(|node| node.spec.unschedulable);
    // An operator may protect a database's primary this way, and move that role once the node is cordoned.
    if drained.is_none() && budget.metadata.controller().is_some() && !view.is_subject(&key) {
        return None;
    }
    let effect = match drained {
        Some(node) => format!("the drain of node {} cannot finish", node.metadata.name),
        None => "no node that runs one of these pods can be drained".to_owned(),
    };
    let cause = format!("the budget does not allow any of its pods to be unavailable, so {effect}");
    let finding = Finding::error(&key, "EvictionBlocked", cause).warning_if(drained.is_none());
    Some(finding.remedy("Run more replicas, or let the budget allow one unavailable pod.").suspect(&key))
}
