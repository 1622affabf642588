//! Jobs and CronJobs.

use super::{first_of, list};
use crate::finding::{Finding, argument};
use crate::view::{GRACE, View};
use steersman_domain::cron::{Cron, time_zone};
use steersman_domain::{CronJob, Job, Resource as _};

impl View<'_> {
    /// Returns whether the failures of a Job no longer matter: it has succeeded, or a later one of its CronJob has ended.
    pub(super) fn is_past(&self, job: &Job) -> bool {
        let meta = &job.metadata;
        let owner = meta.controller().filter(|owner| owner.kind == "CronJob" && !self.is_subject(&job.key()));
        let siblings = owner
            .and_then(|it| self.get::<CronJob>(&meta.namespace, &it.name))
            .map(|it| self.controlled::<Job>(&it.metadata));
        let is_later =
            |other: &&Job| other.metadata.creation_timestamp > meta.creation_timestamp && other.finished().is_some();
        job.finished().is_some_and(|end| end.kind == "Complete") || siblings.unwrap_or_default().iter().any(is_later)
    }

    pub(super) fn job(&self, job: &Job) -> Vec<Finding> {
        let key = job.key();
        if self.is_past(job) {
            return Vec::new();
        }
        let pods = self.pods_of(&job.metadata);
        let Some(failure) = job.finished() else {
            return match job.is_suspended() {
                true => list(self.idle(&key, "it is suspended", "Set spec.suspend to false.", "suspend")),
                false if job.status.active < job.parallelism() => {
                    [pods, self.refused_lately(&key, &job.metadata)].concat()
                }
                false => pods,
            };
        };
        let (cause, remedy) = match job.spec.active_deadline_seconds.filter(|_| failure.reason == "DeadlineExceeded") {
            Some(seconds) => (
                format!("it was stopped at its activeDeadlineSeconds of {seconds}"),
                "Raise the deadline, or find out why it takes so long.",
            ),
            None => (
                format!("it has failed: {}", failure.message),
                "Its pods are gone. Run it again with restartPolicy: Never, which keeps their logs.",
            ),
        };
        let own = Finding::error(&key, &failure.reason, &cause).remedy(remedy).since(failure.last_transition_time);
        match pods.is_empty() || failure.reason == "DeadlineExceeded" {
            true => vec![own.suspect(&self.workload_of(key, &job.metadata), "spec")],
            false => pods.into_iter().map(|it| it.evidence([format!("job/{}: {cause}", job.metadata.name)])).collect(),
        }
    }

    pub(super) fn cron_job(&self, job: &CronJob) -> Vec<Finding> {
        let key = job.key();
        if job.spec.suspend == Some(true) {
            return list(self.idle(&key, "it is suspended", "Set spec.suspend to false.", "suspend"));
        }
        first_of(&[&|| self.check_each(self.controlled::<Job>(&job.metadata)), &|| {
            self.missed(job).unwrap_or_default()
        }])
    }

    fn missed(&self, job: &CronJob) -> Option<Vec<Finding>> {
        let key = job.key();
        let spec = &job.spec;
        let zone = time_zone(spec.time_zone.as_deref().unwrap_or_default()).ok()?;
        let last = job.status.last_schedule_time.or(job.metadata.creation_timestamp)?;
        let Some(due) = Cron::parse(&spec.schedule).ok()?.starting(last).next(last, &zone) else {
            let finding =
                Finding::warning(&key, "NeverDue", format!("no date matches its schedule {:?}", spec.schedule));
            return Some(vec![finding.remedy("Correct the day or the month.").suspect(&key, "schedule")]);
        };
        self.is_older(Some(due), GRACE * 4).then_some(())?;
        let blocker = job.status.active.first().filter(|_| spec.concurrency_policy == "Forbid");
        let (why, remedy) = match (blocker, spec.starting_deadline_seconds) {
            (Some(active), _) => (
                format!("the Job {} still runs, and concurrencyPolicy is Forbid", active.name),
                "Delete that Job if it hangs, and set activeDeadlineSeconds.".to_owned(),
            ),
            (None, Some(seconds)) => (
                format!("no Job was started within its startingDeadlineSeconds of {seconds}"),
                "Raise that deadline.".to_owned(),
            ),
            (None, None) => {
                ("no Job was started".to_owned(), format!("See the events in `kubectl describe {}`.", argument(&key)))
            }
        };
        let finding =
            Finding::warning(&key, "MissedSchedule", format!("it was due {} ago, but {why}", self.age(Some(due))));
        let finding = finding.remedy(remedy).since(Some(due)).suspect(&key, "spec");
        Some(first_of(&[&|| self.refused_lately(&key, &job.metadata), &|| vec![finding.clone()]]))
    }
}
