//! One step of a rolling update: old pods to delete, and nodes that get a new pod next to the old
//! one.

use super::DaemonSetPass;
use super::node_pods::NodePods;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::{IntOrString, Pod, REVISION_HASH, Str, Uid};

/// One step of a rolling update.
#[derive(Debug, Default)]
pub(super) struct Step {
    pub(super) to_delete: Vec<Arc<Pod>>,
    pub(super) missing: Vec<Str>,
}

/// The old and the new pod of a node, without terminating ones.
struct OldAndNew<'a> {
    node: &'a Str,
    old: Option<&'a Arc<Pod>>,
    new: Option<&'a Arc<Pod>>,
    /// True if a pod there is terminating or about to.
    has_terminating: bool,
}

/// Returns how many nodes may be without a pod, and how many may have two.
fn bounds(pass: &DaemonSetPass<'_>, nodes: usize) -> (usize, usize) {
    let update = pass.set.spec.update_strategy.rolling_update.as_ref();
    let nodes = i32::try_from(nodes).unwrap_or(i32::MAX);
    let scaled = |bound: Option<&IntOrString>, absent: i32| {
        let value = bound.map_or(Some(absent), |bound| bound.scaled(nodes, true)).unwrap_or(absent);
        usize::try_from(value).unwrap_or(0)
    };
    let max_unavailable = scaled(update.and_then(|u| u.max_unavailable.as_ref()), 1);
    let max_surge = scaled(update.and_then(|u| u.max_surge.as_ref()), 0);
    // A percentage of few nodes can round down to 0, which would block the update.
    if max_unavailable == 0 && max_surge == 0 { (1, 0) } else { (max_unavailable, max_surge) }
}

/// Returns the next step. `gone` are pods that are deleted anyway.
pub(super) fn step(pass: &DaemonSetPass<'_>, nodes: &[NodePods<'_>], gone: &BTreeSet<Uid>) -> Step {
    let hash = &pass.revisions.update.hash;
    let wanted: Vec<&NodePods<'_>> = nodes.iter().filter(|node| node.should_run).collect();
    let pairs: Vec<OldAndNew<'_>> = wanted
        .iter()
        .map(|node| {
            let is_terminating =
                |pod: &&&Arc<Pod>| pod.metadata.is_deleting() || gone.contains(&pod.metadata.uid) || pod.is_terminal();
            let is_new = |pod: &Pod| pod.metadata.labels.get(REVISION_HASH) == Some(hash);
            let remaining = || node.pods.iter().filter(|pod| !is_terminating(pod)).copied();
            OldAndNew {
                node: &node.name,
                old: remaining().find(|pod| !is_new(pod)),
                new: remaining().find(|pod| is_new(pod)),
                has_terminating: node.pods.iter().any(|pod| is_terminating(&pod)),
            }
        })
        .collect();
    let (max_unavailable, max_surge) = bounds(pass, pairs.len());
    let available = |pod: &Arc<Pod>| pod.is_available(pass.set.spec.min_ready_seconds, pass.now.time);
    if max_surge > 0 { surge(&pairs, max_surge, available) } else { replace(&pairs, max_unavailable, available) }
}

/// Deletes old pods before new ones are created.
fn replace(pairs: &[OldAndNew<'_>], max_unavailable: usize, available: impl Fn(&Arc<Pod>) -> bool) -> Step {
    let mut step = Step::default();
    let mut candidates = Vec::new();
    let mut unavailable = 0;
    for pair in pairs {
        match (pair.old, pair.new) {
            (Some(old), None) if available(old) => candidates.push(old),
            // Unavailable pods can be deleted without reducing availability.
            (Some(old), None) => {
                unavailable += 1;
                step.to_delete.push(old.clone());
            }
            (None, Some(new)) if available(new) => {}
            (None, _) => unavailable += 1,
            (Some(old), Some(_)) => {
                unavailable += 1;
                step.to_delete.push(old.clone());
            }
        }
    }
    step.to_delete.extend(candidates.into_iter().take(max_unavailable.saturating_sub(unavailable)).cloned());
    step
}

/// Creates new pods before old ones are deleted.
fn surge(pairs: &[OldAndNew<'_>], max_surge: usize, available: impl Fn(&Arc<Pod>) -> bool) -> Step {
    let mut step = Step::default();
    let mut candidates = Vec::new();
    let mut surged = 0;
    for pair in pairs {
        match (pair.old, pair.new) {
            (Some(old), Some(new)) => {
                surged += 1;
                if available(new) {
                    step.to_delete.push(old.clone());
                }
            }
            (Some(_), None) if pair.has_terminating => surged += 1,
            (Some(old), None) if available(old) => candidates.push(pair.node.clone()),
            (Some(_), None) => step.missing.push(pair.node.clone()),
            (None, _) => {}
        }
    }
    step.missing.extend(candidates.into_iter().take(max_surge.saturating_sub(surged)));
    step
}
