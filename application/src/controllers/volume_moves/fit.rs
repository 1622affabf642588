//! Checks whether pods could run on a node, so that no volume moves where its pods cannot follow.

use super::obstacle::Obstacle;
use crate::healing::NodeFinder;
use crate::scheduling::{DefaultScheduler, default_profiles};
use crate::snapshot::Snapshot;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::{Node, Object, Pod, PodStatus, Str};

/// Maximum number of pods that are checked. The many pods of one claim are replicas.
const MAX_PODS: usize = 4;

/// Dry runs of the built-in scheduler. That of a host program could block all controllers.
#[derive(Debug)]
pub(super) struct PodFit(NodeFinder);

/// Returns whether the replacements of a pod get their node without a scheduler.
fn is_pinned(snapshot: &Snapshot, pod: &Pod) -> bool {
    let owner = pod.metadata.controller().and_then(|owner| snapshot.owner(&pod.metadata.namespace, owner));
    match owner {
        Some(Object::ReplicaSet(set)) => !set.spec.template.spec.node_name.is_empty(),
        Some(Object::StatefulSet(set)) => !set.spec.template.spec.node_name.is_empty(),
        Some(Object::Job(job)) => !job.spec.template.spec.node_name.is_empty(),
        _ => false,
    }
}

impl PodFit {
    pub(super) fn new(default_runtime: &str) -> Self {
        PodFit(NodeFinder::new(Arc::new(DefaultScheduler), default_profiles(), default_runtime))
    }

    /// Checks that each of the pods alone could run on a node, apart from its claims.
    pub(super) fn check(&mut self, snapshot: &Snapshot, pods: &[&Arc<Pod>], node: &Str) -> Result<(), Obstacle> {
        let names = snapshot.all::<Node>().map(|other| other.metadata.name.clone());
        let others: BTreeSet<Str> = names.filter(|name| name != node).collect();
        for pod in pods.iter().take(MAX_PODS) {
            if is_pinned(snapshot, pod) {
                let reason = "its template has a nodeName".to_owned();
                return Err(Obstacle::Unfit { pod: pod.metadata.name.clone(), node: node.clone(), reason });
            }
            let mut trial = Pod::clone(pod);
            trial.status = PodStatus::default();
            trial.spec.scheduler_name = Str::default();
            trial.spec.volumes.retain(|volume| volume.claim_of(&pod.metadata.name).is_none());
            if let Err(reason) = self.0.find(snapshot, &Arc::new(trial), &others) {
                return Err(Obstacle::Unfit { pod: pod.metadata.name.clone(), node: node.clone(), reason });
            }
        }
        Ok(())
    }
}
