//! Removes pods of deleted nodes, and old terminated pods.

use super::{Garbage, is_missing};
use crate::client::{DeleteOptions, Write};
use crate::controllers::{Moment, Outcome};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Key, Kind, Object, Pod, Resource, Str};

/// Minimum interval between two counts of terminated pods, as in Kubernetes: each one reads every
/// pod.
const COUNT_INTERVAL: Duration = Duration::from_secs(20);
/// Maximum number of deletions per pass, so that the group of writes does not delay others.
const MAX_DELETES_PER_PASS: usize = 500;

/// Returns the key that triggers the count of terminated pods; no pod has it.
pub(super) fn terminated_key() -> Key {
    Key::cluster(Kind::Pod, "")
}

/// Returns whether a pod has passed only the first of the two writes that delete it without a grace period.
pub(super) fn is_half_deleted(object: &Object) -> bool {
    let meta = object.meta();
    object.kind() == Kind::Pod && meta.deletion_grace_period_seconds == Some(0) && meta.finalizers.is_empty()
}

/// Removes such a pod if its server has not done so in time.
pub(super) fn finish_deletion(object: &Object, now: Moment, outcome: &mut Outcome) {
    const PATIENCE: Duration = Duration::from_secs(5);
    match object.meta().deletion_timestamp.map(|since| PATIENCE.saturating_sub(now.time.since(since))) {
        Some(Duration::ZERO) => outcome.writes.extend(Pod::from_object(object).map(remove)),
        Some(left) => outcome.requeue_after(left),
        None => {}
    }
}

impl Garbage {
    /// Removes the pods of a node that has been missing for the grace period.
    pub(super) fn remove_pods_of_deleted_node(
        &mut self,
        snapshot: &Snapshot,
        node: &Str,
        now: Moment,
        outcome: &mut Outcome,
    ) {
        if !is_missing(snapshot, node) || snapshot.pods_on(node).next().is_none() {
            self.missing_since.remove(node);
            return;
        }
        let since = *self.missing_since.entry(node.clone()).or_insert(now.monotonic);
        let left = self.config.node_grace.saturating_sub(now.monotonic.saturating_sub(since));
        if !left.is_zero() {
            outcome.why.push(format!("node {node} no longer exists; its pods are removed in {} s", left.as_secs()));
            outcome.requeue_after(left);
            return;
        }
        // Pods that are being deleted without grace period only wait for finalizers.
        let to_delete = snapshot
            .pods_on(node)
            .filter(|p| !p.metadata.is_deleting() || p.metadata.deletion_grace_period_seconds.unwrap_or(0) > 0);
        outcome.writes.extend(to_delete.map(remove));
        if !outcome.writes.is_empty() {
            outcome.why.push(format!("node {node} did not return: removing {} pods", outcome.writes.len()));
        }
    }

    /// Removes the oldest terminated pods above the limit.
    pub(super) fn remove_terminated_pods(&mut self, snapshot: &Snapshot, now: Moment, outcome: &mut Outcome) {
        if let Some(at) = self.last_count {
            let left = COUNT_INTERVAL.saturating_sub(now.monotonic.saturating_sub(at));
            if !left.is_zero() {
                outcome.requeue_after(left);
                return;
            }
        }
        self.last_count = Some(now.monotonic);
        let is_terminated = |p: &&Arc<Pod>| p.is_terminal() && !p.metadata.is_deleting();
        let mut pods: Vec<&Arc<Pod>> = snapshot.all::<Pod>().filter(is_terminated).collect();
        let excess = pods.len().saturating_sub(self.config.ended_pods);
        if excess == 0 {
            return;
        }
        pods.sort_by_key(|p| (p.metadata.creation_timestamp, p.key()));
        outcome.why.push(format!("{excess} terminated pods above the limit of {}", self.config.ended_pods));
        outcome.writes.extend(pods.into_iter().take(excess.min(MAX_DELETES_PER_PASS)).map(remove));
        outcome.requeue_after(COUNT_INTERVAL);
    }
}

fn remove(pod: &Arc<Pod>) -> Write {
    let options = DeleteOptions {
        grace_period_seconds: Some(0),
        uid: Some(pod.metadata.uid.clone()),
        ..DeleteOptions::default()
    };
    Write::Delete(pod.key(), options)
}
