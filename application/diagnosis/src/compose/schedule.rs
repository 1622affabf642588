//! Findings about the runs of a service's schedule, which say nothing about the service itself.

use super::service::ComposeService;
use crate::finding::{Finding, ObjectRef};
use crate::view::View;
use steersman_domain::{CronJob, Key, Kind, Resource as _};

/// The key that defines all of a service's schedules.
pub(super) const KEY: &str = "x-steersman";

/// A schedule in a Compose file.
pub(super) struct Schedule<'a> {
    pub(super) service: ComposeService<'a>,
    cron_job: &'a CronJob,
}

impl<'a> Schedule<'a> {
    /// Returns the schedule of a CronJob, or of one of its Jobs.
    pub(super) fn of(view: &View<'a>, object: &ObjectRef) -> Option<Self> {
        let kind = Kind::find(&object.group, &object.kind).filter(|kind| matches!(kind, Kind::CronJob | Kind::Job))?;
        let key = Key::new(kind, &object.namespace, &object.name);
        let metadata = view.scene.snapshot.object(&key)?.meta();
        let cron_job = CronJob::from_object(view.scene.snapshot.object(&view.workload_of(key, metadata))?)?;
        Some(Schedule { service: ComposeService::of(view, &cron_job.metadata)?, cron_job })
    }

    /// Returns its name in the file.
    pub(super) fn name(&self) -> &'a str {
        let name = self.cron_job.metadata.name.as_str();
        name.strip_prefix(self.service.object_name()).and_then(|rest| rest.strip_prefix('-')).unwrap_or(name)
    }

    /// Replaces the cause and the remedy, if they are in terms of CronJobs.
    pub(super) fn reword(&self, finding: &mut Finding) {
        let spec = &self.cron_job.spec;
        match (finding.reason.as_str(), self.cron_job.status.active.first()) {
            ("MissedSchedule", Some(run)) => {
                let due = finding.cause.split_once(", but ").map_or("a run is due", |(due, _)| due);
                finding.cause = format!("{due}, but the previous run has not finished");
                finding.remedy = format!(
                    "If that run is stuck, stop it with `steer delete job/{} -n {}`, and give the schedule a `timeout`.",
                    run.name, self.cron_job.metadata.namespace
                );
            }
            ("DeadlineExceeded", _) => {
                let seconds = spec.job_template.spec.active_deadline_seconds.map(|seconds| format!(" of {seconds}s"));
                finding.cause = format!("a run was stopped after reaching its timeout{}", seconds.unwrap_or_default());
                finding.remedy = "Raise the schedule's `timeout`, or find out why the run takes so long.".to_owned();
            }
            ("CommandFailed", _) => {
                finding.remedy = finding.remedy.replace("in `command`", "in the schedule's `command`");
            }
            _ => {}
        }
    }
}
