//! Which changes can alter a custom scheduler's answer.
//!
//! The built-in scheduler retries a rejected pod only when a field that its filters read has changed. A custom scheduler
//! can read any field of the pod, the nodes and their pods.

use steersman_domain::ports::Change;
use steersman_domain::{Node, NodeStatus, Object, Pod};

/// Returns whether a change to a node or pod is more than a heartbeat, or the scheduler's own report.
pub(super) fn affects_custom_scheduler(change: &Change) -> bool {
    let (before, after) = match change {
        Change::Put { before, after } => (before.as_ref().map(|stored| &stored.object), &after.object),
        Change::Delete { last, .. } => (None, &last.object),
    };
    match (before, after) {
        (Some(Object::Node(old)), Object::Node(new)) => {
            old.metadata.annotations != new.metadata.annotations
                || status_without_times(old) != status_without_times(new)
        }
        (Some(Object::Pod(old)), Object::Pod(new)) => has_pod_changed(old, new),
        (None, Object::Node(_)) => true,
        (None, Object::Pod(pod)) => !pod.spec.node_name.is_empty(),
        _ => false,
    }
}

fn status_without_times(node: &Node) -> NodeStatus {
    let mut status = node.status.clone();
    status.conditions.iter_mut().for_each(|condition| condition.last_heartbeat_time = None);
    status
}

fn has_pod_changed(old: &Pod, new: &Pod) -> bool {
    old.spec.node_name != new.spec.node_name
        || old.metadata.labels != new.metadata.labels
        || old.metadata.annotations != new.metadata.annotations
        || old.status.phase != new.status.phase
        || old.is_ready() != new.is_ready()
}
