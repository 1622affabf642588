//! Tables of jobs.

use super::fields::{Integer, View};
use super::templates::{CONTAINERS, IMAGES, SELECTOR, Selector, Template};
use super::{AGE, NAME, NONE, Printer, column, condition, count, or};
use crate::duration::{human_duration, since, unix_seconds};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use steersman_domain::Str;
use steersman_domain::views::{Condition, decode};

#[derive(Default, Deserialize)]
#[serde(default)]
struct JobSpec {
    completions: Integer,
    parallelism: Integer,
    selector: Selector,
    template: Template,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct JobStatus {
    conditions: Vec<Condition>,
    succeeded: Integer,
    start_time: Value,
    completion_time: Value,
}

type Job = View<JobSpec, JobStatus>;

pub(super) const JOB: Printer = Printer {
    columns: &[
        NAME,
        column("Status", "Status of the job."),
        column("Completions", "Number of succeeded pods and of required completions."),
        column("Duration", "Duration of the job."),
        AGE,
        CONTAINERS,
        IMAGES,
        SELECTOR,
    ],
    cells: |object, now| {
        let job: Job = decode(object);
        let [names, images] = job.spec.template.containers();
        vec![
            job.metadata.name(),
            state(&job).into(),
            completions(&job).into(),
            duration(&job.status, now).into(),
            job.metadata.age(now),
            names,
            images,
            job.spec.selector.text().into(),
        ]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct CronJobSpec {
    schedule: String,
    time_zone: Str,
    suspend: bool,
    job_template: View<JobSpec>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct CronJobStatus {
    active: Vec<IgnoredAny>,
    last_schedule_time: Option<Value>,
}

pub(super) const CRON_JOB: Printer = Printer {
    columns: &[
        NAME,
        column("Schedule", "Schedule in cron format."),
        column("Timezone", "Time zone of the schedule."),
        column("Suspend", "Whether new jobs are suspended."),
        count("Active", "Number of running jobs."),
        column("Last Schedule", "Time since the last scheduled job."),
        AGE,
        CONTAINERS,
        IMAGES,
        SELECTOR,
    ],
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<CronJobSpec, CronJobStatus>>(object);
        let job = spec.job_template.spec;
        let [names, images] = job.template.containers();
        vec![
            metadata.name(),
            spec.schedule.into(),
            or(&spec.time_zone, NONE).into(),
            if spec.suspend { "True" } else { "False" }.into(),
            status.active.len().into(),
            status.last_schedule_time.map_or_else(|| NONE.to_owned(), |time| since(&time, now)).into(),
            metadata.age(now),
            names,
            images,
            job.selector.text().into(),
        ]
    },
};

fn state(job: &Job) -> &'static str {
    let is = |kind| condition(&job.status.conditions, kind) == Some(true);
    match () {
        () if is("Complete") => "Complete",
        () if is("Failed") => "Failed",
        () if job.metadata.is_deleting() => "Terminating",
        () if is("Suspended") => "Suspended",
        () if is("FailureTarget") => "FailureTarget",
        () if is("SuccessCriteriaMet") => "SuccessCriteriaMet",
        () => "Running",
    }
}

fn completions(job: &Job) -> String {
    let succeeded = job.status.succeeded.or_zero();
    match (job.spec.completions.0, job.spec.parallelism.or_zero()) {
        (Some(desired), _) => format!("{succeeded}/{desired}"),
        (None, parallelism) if parallelism > 1 => format!("{succeeded}/1 of {parallelism}"),
        (None, _) => format!("{succeeded}/1"),
    }
}

fn duration(status: &JobStatus, now: i64) -> String {
    let Some(start) = unix_seconds(&status.start_time) else { return String::new() };
    let failed = status.conditions.iter().find(|it| it.kind == "Failed" && it.status == "True");
    let end = unix_seconds(&status.completion_time).or_else(|| unix_seconds(&failed?.last_transition_time));
    human_duration(end.unwrap_or(now) - start)
}
