//! Jobs and CronJobs.

use super::{creation, rollouts};
use crate::checks::{check_each, check_key};
use crate::finding::{Finding, argument};
use crate::view::{GRACE, View};
use steersman_application::jobs::queue_object::JOB_QUEUE;
use steersman_domain::cron::{Cron, time_zone};
use steersman_domain::jobs::queue;
use steersman_domain::{Condition, CronJob, Job, Key, Resource as _, Time};

pub(crate) fn check_job(view: &View<'_>, job: &Job) -> Vec<Finding> {
    if is_past(view, job) {
        return Vec::new();
    }
    if let Some(name) = queue(&job.metadata) {
        return check_key(view, &JOB_QUEUE.key(&job.metadata.namespace, name));
    }
    let mut findings = rollouts::pods_of(view, &job.metadata);
    if let Some(failure) = job.finished() {
        return failed_job(view, job, failure, findings);
    }
    if job.is_suspended() {
        return suspended(view, &job.key());
    }
    if job.status.active < job.parallelism() {
        findings.extend(creation::refused_lately(view, &job.key(), &job.metadata));
    }
    findings
}

/// Returns whether a Job's failures no longer matter, because it succeeded in the end or a later Job of its CronJob has
/// finished. The failures of a background job are reported by its queue instead.
pub(crate) fn is_past(view: &View<'_>, job: &Job) -> bool {
    let is_settled = !view.is_subject(&job.key()) && (has_later_run(view, job) || queue(&job.metadata).is_some());
    is_settled || job.finished().is_some_and(|end| end.kind == "Complete")
}

fn has_later_run(view: &View<'_>, job: &Job) -> bool {
    let meta = &job.metadata;
    let Some(owner) = meta.controller().filter(|owner| owner.kind == "CronJob") else { return false };
    let Some(cron_job) = view.get::<CronJob>(&meta.namespace, &owner.name) else { return false };
    let runs = view.controlled::<Job>(&cron_job.metadata);
    runs.iter().any(|run| run.metadata.creation_timestamp > meta.creation_timestamp && run.finished().is_some())
}

/// Explains a Job that has failed for good. The findings of its pods say more than its condition, if there are any.
fn failed_job(view: &View<'_>, job: &Job, failure: &Condition, of_pods: Vec<Finding>) -> Vec<Finding> {
    let key = job.key();
    let is_timed_out = failure.reason == "DeadlineExceeded";
    let deadline = if is_timed_out { job.spec.active_deadline_seconds } else { None };
    let cause = match deadline {
        Some(seconds) => format!("the Job was stopped after reaching its activeDeadlineSeconds of {seconds}"),
        None => format!("it failed: {}", failure.message),
    };
    // At a deadline the pods are killed, so the way in which they have ended is not the cause.
    if !of_pods.is_empty() && !is_timed_out {
        let evidence = format!("job/{}: {cause}", job.metadata.name);
        return of_pods.into_iter().map(|finding| finding.evidence(&evidence)).collect();
    }
    let remedy = match deadline {
        Some(_) => "Raise the deadline, or find out why the run takes so long.",
        None => "The Job's pods are gone. Run the Job again with restartPolicy: Never, which keeps their logs.",
    };
    let finding = Finding::error(&key, &failure.reason, cause).remedy(remedy).since(failure.last_transition_time);
    vec![finding.suspect(&view.workload_of(key, &job.metadata))]
}

/// Reports a suspension, but only to a user who has asked for this object, since it is intended.
fn suspended(view: &View<'_>, key: &Key) -> Vec<Finding> {
    if !view.is_subject(key) {
        return Vec::new();
    }
    let finding = Finding::warning(key, "Stopped", "it is suspended");
    vec![finding.remedy("If it should be running, set spec.suspend to false.").suspect(key)]
}

pub(crate) fn check_cron_job(view: &View<'_>, cron_job: &CronJob) -> Vec<Finding> {
    if cron_job.spec.suspend == Some(true) {
        return suspended(view, &cron_job.key());
    }
    let of_jobs = check_each(view, view.controlled::<Job>(&cron_job.metadata));
    if !of_jobs.is_empty() {
        return of_jobs;
    }
    check_schedule(view, cron_job)
}

/// Checks that a CronJob starts its Jobs when they are due.
fn check_schedule(view: &View<'_>, cron_job: &CronJob) -> Vec<Finding> {
    let key = cron_job.key();
    let spec = &cron_job.spec;
    let Ok(zone) = time_zone(spec.time_zone.as_deref().unwrap_or_default()) else { return Vec::new() };
    let Ok(cron) = Cron::parse(&spec.schedule) else { return Vec::new() };
    let Some(last) = cron_job.status.last_schedule_time.or(cron_job.metadata.creation_timestamp) else {
        return Vec::new();
    };
    let Some(due) = cron.starting(last).next(last, &zone) else {
        let cause = format!("no date matches its schedule {:?}", spec.schedule);
        let finding = Finding::warning(&key, "NeverDue", cause);
        return vec![finding.remedy("Correct the day or the month.").suspect(&key)];
    };
    if !view.is_older(Some(due), GRACE * 4) {
        return Vec::new();
    }
    let refusals = creation::refused_lately(view, &key, &cron_job.metadata);
    if !refusals.is_empty() {
        return refusals;
    }
    vec![missed_run(view, cron_job, due)]
}

fn missed_run(view: &View<'_>, cron_job: &CronJob, due: Time) -> Finding {
    let key = cron_job.key();
    let why;
    let remedy;
    if let Some(active) = cron_job.status.active.first()
        && cron_job.spec.concurrency_policy == "Forbid"
    {
        why = format!("the Job {} is still running, and concurrencyPolicy is Forbid", active.name);
        remedy = "If that Job is stuck, delete it and set activeDeadlineSeconds.".to_owned();
    } else if let Some(seconds) = cron_job.spec.starting_deadline_seconds {
        why = format!("no Job was started within its startingDeadlineSeconds of {seconds}");
        remedy = "Raise that deadline.".to_owned();
    } else {
        why = "no Job was started".to_owned();
        remedy = format!("See the events in `kubectl describe {}`.", argument(&key));
    }
    let cause = format!("a run was due {} ago, but {why}", view.age(Some(due)));
    Finding::warning(&key, "MissedSchedule", cause).remedy(remedy).since(Some(due)).suspect(&key)
}
