//! The labels of pods, and the plain selectors of Services that match them.

use steersman_domain::{Map, Object, PodTemplateSpec, Str};

/// Returns whether labels include all entries of a selector.
pub(crate) fn has_labels(labels: &Map<Str>, selector: &Map<Str>) -> bool {
    selector.iter().all(|(key, value)| labels.get(key) == Some(value))
}

/// Returns the template from which a workload creates its pods.
pub(crate) fn pod_template(workload: &Object) -> Option<&PodTemplateSpec> {
    Some(match workload {
        Object::Deployment(deployment) => &deployment.spec.template,
        Object::ReplicaSet(set) => &set.spec.template,
        Object::StatefulSet(set) => &set.spec.template,
        Object::DaemonSet(set) => &set.spec.template,
        Object::Job(job) => &job.spec.template,
        Object::CronJob(cron_job) => &cron_job.spec.job_template.spec.template,
        _ => return None,
    })
}

/// Returns the labels that a workload gives to its pods.
pub(crate) fn pod_labels(workload: &Object) -> Option<&Map<Str>> {
    Some(&pod_template(workload)?.metadata.labels)
}
