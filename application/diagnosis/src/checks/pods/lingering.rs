//! Containers that keep a Job from ending after its work is done.

use crate::facts::observed;
use crate::facts::observed::Observed;
use crate::finding::{Finding, ObjectRef};
use crate::view::{GRACE, LONG_GRACE, View};
use steersman_application::pod::length_of_run;
use steersman_domain::cron::{Cron, time_zone};
use steersman_domain::{CronJob, Key, Kind, Pod, Time};

/// Returns whether the CronJob's next run after this pod's run is more than two minutes overdue.
fn outlasts_schedule(view: &View<'_>, pod: &Pod) -> bool {
    let workload = view.workload(pod);
    workload.kind == Kind::CronJob && view.is_older(next_run(view, &workload, pod), GRACE * 4)
}

/// Explains the pod of a Job in which a container has completed and another one keeps running. That one may just have
/// more to do, so without a further sign this is only a note.
pub(super) fn lingering_container(view: &View<'_>, pod: &Pod) -> Option<Finding> {
    pod.metadata.controller().filter(|owner| owner.kind == "Job")?;
    let mut containers = Observed::all(pod);
    containers.retain(|container| pod.spec.containers.iter().any(|own| own.name == container.spec.name));
    let ends = containers.iter().filter_map(|it| Some((it, it.status.state.terminated.as_ref()?)));
    let (done, end) = ends.filter(|(_, end)| end.exit_code.0 == 0).max_by_key(|(_, end)| end.finished_at)?;
    let running: Vec<&Observed<'_>> = containers.iter().filter(|it| it.status.state.running.is_some()).collect();
    let left = **running.first()?;
    // A helper that watches the other container needs a moment to follow it.
    if !view.is_older(end.finished_at, GRACE * 2) {
        return None;
    }
    let cause = format!(
        "keeps the Job from finishing: it is still running {} after {} completed",
        view.age(end.finished_at),
        done.title()
    );
    // A server never ends by itself.
    let are_helpers = running.iter().all(|it| !it.spec.ports.is_empty() || it.spec.readiness_probe.is_some());
    // A second copy of the same program is more likely to have work left.
    let patience = if left.spec.image == done.spec.image { LONG_GRACE } else { GRACE };
    let is_asked_for = view.is_named() && view.is_older(end.finished_at, patience + length_of_run(end) * 2);
    if !are_helpers && !is_asked_for && !outlasts_schedule(view, pod) {
        let workload = ObjectRef::from(&view.workload(pod)).with_namespace();
        view.note(
            None,
            &format!("{workload} is waiting for {}, although {} has completed", left.title(), done.title()),
        );
        return None;
    }
    let remedy = "If this container is only a helper for the main container, make it a sidecar by moving it to \
                  initContainers, with restartPolicy: Always.";
    let finding = observed::of_container(view, left, "JobNotEnding", &cause);
    Some(finding.remedy(remedy).since(end.finished_at).warning_if(!are_helpers))
}

/// Returns the time of a CronJob's first run after that of a pod.
fn next_run(view: &View<'_>, workload: &Key, pod: &Pod) -> Option<Time> {
    let spec = &view.get::<CronJob>(&workload.namespace, &workload.name)?.spec;
    let zone = time_zone(spec.time_zone.as_deref().unwrap_or_default()).ok()?;
    let created = pod.metadata.creation_timestamp?;
    Cron::parse(&spec.schedule).ok()?.starting(created).next(created, &zone)
}
