//! Pods whose containers wait for other workloads.

use crate::facts::blame;
use crate::finding::Finding;
use crate::view::{GRACE, View};
use steersman_domain::compose::{
    Awaited, DEPENDENCIES_MET, DEPENDENCY_FAILED, DEPENDS_ON, Dependency, WAITING_FOR_DEPENDENCY, items,
};
use steersman_domain::meta::condition;
use steersman_domain::{Job, Key, Kind, Pod, PodTemplateSpec, Resource as _};

/// Returns whether the node of a pod holds its containers back for a dependency.
pub(crate) fn waits_for_dependency(pod: &Pod) -> bool {
    let mut waiting = pod.status.container_statuses.iter().filter_map(|status| status.state.waiting.as_ref());
    waiting.any(|state| state.reason == WAITING_FOR_DEPENDENCY || state.reason == DEPENDENCY_FAILED)
}

/// Explains a pod that waits for a dependency. The dependency has its own findings, so a mere wait is a warning.
pub(crate) fn unmet_dependency(view: &View<'_>, pod: &Pod) -> Option<Finding> {
    let Some(unmet) = condition(&pod.status.conditions, DEPENDENCIES_MET) else {
        return unchecked_dependencies(view, pod);
    };
    let has_failed = unmet.reason == DEPENDENCY_FAILED;
    let is_due = has_failed || view.is_older(unmet.last_transition_time, GRACE) || view.is_subject(&pod.key());
    if unmet.is_true() || !is_due {
        return None;
    }
    // The message has the form "job/migrate has failed".
    let workload = unmet.message.split(' ').next().unwrap_or_default();
    let cause = format!("a pod is waiting for a dependency: {}", unmet.message);
    let remedy = format!("See `steer why {workload} -n {}`.", pod.metadata.namespace);
    let finding = blame::of_pod(view, pod, &unmet.reason, cause).remedy(remedy);
    Some(finding.since(unmet.last_transition_time).warning_if(!has_failed))
}

/// Explains an update that has no pod yet, because its workload keeps the earlier pods until a Job is complete.
pub(super) fn held_update(view: &View<'_>, workload: &Key, template: &PodTemplateSpec) -> Option<Finding> {
    let dependencies = items(&template.metadata, DEPENDS_ON).into_iter().filter_map(Dependency::parse);
    for Dependency { name, .. } in dependencies.filter(|dependency| dependency.awaited == Awaited::Completed) {
        let wait = format!("its old pods are kept until job/{name} is complete");
        let Some(job) = view.get::<Job>(&workload.namespace, name) else {
            view.missing(&Key::new(Kind::Job, &workload.namespace, name), "")?;
            let finding = Finding::warning(workload, WAITING_FOR_DEPENDENCY, format!("{wait}, but it does not exist"));
            return Some(finding.remedy("Apply the project again, which creates the Job."));
        };
        if let Some(end) = job.finished().filter(|end| end.kind == "Failed") {
            let remedy = format!("See `steer why job/{name} -n {}`.", workload.namespace);
            let finding =
                Finding::error(workload, DEPENDENCY_FAILED, format!("{wait}, but it has failed")).remedy(remedy);
            return Some(finding.since(end.last_transition_time));
        }
    }
    None
}

fn unchecked_dependencies(view: &View<'_>, pod: &Pod) -> Option<Finding> {
    if !view.is_older(pod.metadata.creation_timestamp, GRACE) {
        return None;
    }
    let cause = "no server has checked a pod's dependencies".to_owned();
    let finding = blame::of_pod(view, pod, WAITING_FOR_DEPENDENCY, cause);
    Some(finding.remedy("The leader checks dependencies. Run `steer cluster status` to see whether there is one."))
}
