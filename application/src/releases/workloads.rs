//! What a rollout does to the availability of a workload.

use crate::controllers::workloads::deployment::bounds;
use steersman_domain::{Object, PodTemplateSpec};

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
