//! The template and the pods of a workload, and what a rollout does to its availability.

use super::{RolloutStatus, bounds};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::{Object, Pod, PodTemplateSpec, REVISION_HASH, ReplicaSet};

/// The annotation with the revision number of a Deployment or a ReplicaSet.
pub const REVISION: &str = "deployment.kubernetes.io/revision";

/// Returns the pods of a workload's current template, or none until its controller has seen that template. For a
/// DaemonSet and a Job, these are all of its pods.
pub fn current_pods<'a>(workload: &Object, snapshot: &'a Snapshot) -> Vec<&'a Arc<Pod>> {
    if !RolloutStatus::of(workload).is_some_and(|status| status.is_observed()) {
        return Vec::new();
    }
    let own = snapshot.controlled::<Pod>(&workload.meta().uid);
    match workload {
        Object::Deployment(deployment) => {
            let newest = snapshot.controlled::<ReplicaSet>(&deployment.metadata.uid).max_by_key(|set| revision(set));
            newest.into_iter().flat_map(|set| snapshot.controlled::<Pod>(&set.metadata.uid)).collect()
        }
        Object::StatefulSet(set) => {
            own.filter(|pod| pod.metadata.labels.get(REVISION_HASH) == Some(&set.status.update_revision)).collect()
        }
        _ => own.collect(),
    }
}

fn revision(set: &ReplicaSet) -> Option<i64> {
    set.metadata.annotations.get(REVISION)?.parse().ok()
}

/// Returns the pod template of a workload or a Job.
pub fn template_of(workload: &Object) -> Option<&PodTemplateSpec> {
    match workload {
        Object::Deployment(deployment) => Some(&deployment.spec.template),
        Object::StatefulSet(set) => Some(&set.spec.template),
        Object::DaemonSet(set) => Some(&set.spec.template),
        Object::Job(job) => Some(&job.spec.template),
        _ => None,
    }
}

/// Returns whether a workload's pod template mounts a PersistentVolumeClaim.
pub fn mounts_claim(workload: &Object) -> bool {
    template_of(workload)
        .is_some_and(|it| it.spec.volumes.iter().any(|volume| volume.persistent_volume_claim.is_some()))
}

/// Returns whether a rollout stops an old pod before its replacement is ready.
pub(crate) fn stops_first(workload: &Object) -> bool {
    match workload {
        Object::Deployment(deployment) => !bounds::is_rolling(deployment) || bounds::max_unavailable(deployment) > 0,
        Object::StatefulSet(set) => set.spec.update_strategy.kind != "OnDelete",
        Object::DaemonSet(set) => set.spec.update_strategy.kind != "OnDelete",
        _ => false,
    }
}

/// Returns whether a rollout leaves a workload without any pod for a while.
pub fn has_downtime(workload: &Object) -> bool {
    match workload {
        Object::Deployment(deployment) if deployment.replicas() > 0 => {
            !bounds::is_rolling(deployment) || bounds::max_unavailable(deployment) >= deployment.replicas()
        }
        Object::StatefulSet(set) => set.replicas() == 1 && stops_first(workload),
        _ => false,
    }
}
