//! Job objects that ask for a background job. A Job with the [`QUEUE`](steersman_domain::jobs::QUEUE) label gets no pods.
//! Instead, its parameters are submitted to the queue under the Job's name, and the outcome is copied back to the Job.
//!
//! Schedules work this way, because the CronJob controller creates Jobs. Release 0.1.5 stored every background job as
//! such a Job, so the same steps carry its data over, and serve its hosts during a rolling upgrade.

use super::attempts::set_state;
use super::commands::JobCommand;
use super::draft::Draft;
use super::queue_object::DELETE_JOBS;
use super::state::JobEnd;
use super::submission::{NewJob, Start};
use crate::client::{DeleteOptions, Part, Write};
use crate::pod::config::expand;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::jobs::{self, FailureKind, JobOptions, JobRecord, JobState, QueueChanges, QueueId, QueueView};
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::{Condition, Job, Object, Pod, Resource as _, Str, Time};

/// On a Job that submits a background job: the job has been added to its queue.
pub const SUBMITTED: &str = "steersman.io/submitted";
/// On a Job that submits a background job: set it to `true` to cancel the job.
pub const CANCELLED: &str = "steersman.io/cancelled";
/// On a finished Job that submitted a background job: the result as JSON if the job succeeded, or its last error.
pub const OUTPUT: &str = "steersman.io/output";
/// On a failed Job that submitted a background job: 65 if the output is a permanent error, and 124 after a timeout.
pub const EXIT_CODE: &str = "steersman.io/exit-code";
/// On a Job from release 0.1.5: its job type's `keep_last`. Jobs with an idempotency key lack it.
pub const KEEP_LAST: &str = "steersman.io/keep-last";

const EXIT_REJECTED: i32 = 65;
const EXIT_TIMED_OUT: i32 = 124;
const CANCELLED_REASON: &str = "Cancelled";

/// Returns the queue that a Job submits to.
pub fn queue_of(job: &Job) -> Option<QueueId> {
    let name = jobs::queue(&job.metadata).filter(|name| jobs::is_type_name(name))?;
    Some(QueueId::new(&job.metadata.namespace, name))
}

/// Returns whether a Job has not been added to its queue yet.
pub fn is_new(job: &Job) -> bool {
    !job.metadata.annotations.contains_key(SUBMITTED) && !job.metadata.is_deleting()
}

/// Returns whether a Job still needs attention.
pub fn is_open(job: &Job) -> bool {
    is_new(job) && job.spec.suspend != Some(true) || job.metadata.has_finalizer(DELETE_JOBS)
}

fn true_condition<'a>(job: &'a Job, kind: &str) -> Option<&'a Condition> {
    condition(&job.status.conditions, kind).filter(|condition| condition.is_true())
}

/// Returns the outcome that a Job shows, if any.
pub fn end(job: &Job) -> Option<JobEnd> {
    let annotations = &job.metadata.annotations;
    let output = annotations.get(OUTPUT).cloned();
    if true_condition(job, "SuccessCriteriaMet").is_some() {
        return Some(JobEnd::Succeeded(output.unwrap_or_default()));
    }
    let failure = true_condition(job, "FailureTarget")?;
    if failure.reason == CANCELLED_REASON {
        return Some(JobEnd::Cancelled);
    }
    let attempts = failures(job).max(1);
    let message = output.filter(|output| !output.is_empty()).unwrap_or_else(|| failure.message.clone());
    Some(match annotations.get(EXIT_CODE).and_then(|code| code.parse().ok()) {
        Some(EXIT_REJECTED) => JobEnd::Rejected(message),
        Some(EXIT_TIMED_OUT) => JobEnd::TimedOut { attempts },
        _ => JobEnd::Failed { attempts, message },
    })
}

fn failures(job: &Job) -> u32 {
    let uncounted = job.status.uncounted_terminated_pods.as_ref().map_or(0, |pods| pods.failed.len());
    u32::try_from(job.status.failed).unwrap_or(0).saturating_add(u32::try_from(uncounted).unwrap_or(0))
}

/// An open Job.
#[derive(Clone, Debug)]
pub struct Request {
    /// The Job.
    pub job: Arc<Job>,
    /// The pods that release 0.1.5 created for it.
    pub pods: Vec<Arc<Pod>>,
}

impl Request {
    /// Returns the pods that may still run the job. It is only submitted once there are none.
    fn unfinished_pods(&self) -> impl Iterator<Item = &Arc<Pod>> {
        self.pods.iter().filter(|pod| !pod.is_terminal() && pod.metadata.deletion_grace_period_seconds != Some(0))
    }

    /// Deletes the pods that will never finish, because they are not on a ready node.
    pub fn delete_stuck_pods(&self, is_ready: impl Fn(&str) -> bool) -> impl Iterator<Item = Write> {
        self.unfinished_pods().filter(move |pod| !is_ready(&pod.spec.node_name)).map(|pod| {
            let resource_version = Some(pod.metadata.resource_version);
            Write::Delete(
                pod.key(),
                DeleteOptions { resource_version, grace_period_seconds: Some(0), ..Default::default() },
            )
        })
    }

    /// Returns the outcome of a pod that finished just before the upgrade, and is not shown on the Job yet.
    fn pod_end(&self) -> Option<JobEnd> {
        let statuses = self.pods.iter().flat_map(|pod| &pod.status.container_statuses);
        statuses.filter_map(|status| status.state.terminated.as_ref()).find_map(|end| match end.exit_code.0 {
            0 => Some(JobEnd::Succeeded(end.message.clone())),
            EXIT_REJECTED => Some(JobEnd::Rejected(end.message.clone())),
            _ => None,
        })
    }

    fn record(&self, now: Time) -> JobRecord {
        let metadata = &self.job.metadata;
        let argument = self.job.spec.template.spec.containers.first().and_then(|container| container.args.first());
        let new = NewJob {
            id: metadata.name.clone(),
            is_keyed: metadata.controller().is_none() && !metadata.annotations.contains_key(KEEP_LAST),
            parameters: argument.map_or("null".into(), |argument| expand(argument, |_| None).into()),
            priority: 0,
            start: Start::After(Duration::ZERO),
            sequence: i64::try_from(metadata.resource_version.0).unwrap_or(i64::MAX),
        };
        let mut record = new.record(metadata.creation_timestamp.unwrap_or(now).min(now));
        record.details.failures = failures(&self.job);
        if let Some(end) = end(&self.job).or_else(|| self.pod_end()) {
            let finished_at = self.job.finished().and_then(|condition| condition.last_transition_time);
            finish(&mut record, end, finished_at.unwrap_or(now));
        } else if is_cancelled(&self.job) {
            finish(&mut record, JobEnd::Cancelled, now);
        }
        record
    }
}

fn is_cancelled(job: &Job) -> bool {
    job.metadata.annotations.get(CANCELLED).is_some_and(|value| value == "true")
}

fn finish(record: &mut JobRecord, end: JobEnd, at: Time) {
    let details = &mut record.details;
    let state = match end {
        JobEnd::Succeeded(result) => {
            details.output = Some(result);
            JobState::Succeeded
        }
        JobEnd::Rejected(error) => {
            details.output = Some(error);
            JobState::Rejected
        }
        JobEnd::TimedOut { .. } => {
            details.failure_kind = Some(FailureKind::TimedOut);
            details.error = Some("timed out".into());
            JobState::Failed
        }
        JobEnd::Failed { message, .. } => {
            details.failure_kind = Some(FailureKind::Error);
            details.error = Some(message);
            JobState::Failed
        }
        JobEnd::Cancelled => JobState::Cancelled,
    };
    set_state(record, state, at);
}

/// Returns the options of a queue that no host has registered yet. They only decide how long finished jobs are kept.
fn options_of(job: &Job) -> JobOptions {
    let mut options = JobOptions::DEFAULT;
    let ttl = job.spec.ttl_seconds_after_finished.and_then(|ttl| u64::try_from(ttl).ok());
    options.keep_for = ttl.map_or(options.keep_for, Duration::from_secs);
    options.keep_last =
        job.metadata.annotations.get(KEEP_LAST).and_then(|it| it.parse().ok()).unwrap_or(options.keep_last);
    options
}

/// Takes the next step for each of a queue's open Jobs. The view must have selected their names. Write to the API only
/// once the changes are stored, so that a Job is never marked as submitted too early.
pub fn decide(view: QueueView, requests: &[Request]) -> (QueueChanges, Vec<Write>) {
    let options = requests.first().map_or(JobOptions::DEFAULT, |request| options_of(&request.job));
    let mut draft = Draft::new(view, &options);
    let writes = requests.iter().filter_map(|request| step(&mut draft, request)).collect();
    (draft.into_changes(), writes)
}

fn step(draft: &mut Draft, request: &Request) -> Option<Write> {
    let job = &request.job;
    let id = &job.metadata.name;
    if is_new(job) {
        if request.unfinished_pods().next().is_some() {
            return None;
        }
        if draft.get(id).is_none() {
            draft.put(request.record(draft.now));
        }
        return Some(mark_submitted(job));
    }
    let record = draft.get(id).cloned();
    if job.finished().is_some() {
        return Some(release(job));
    }
    if job.metadata.is_deleting() {
        if record.is_some_and(|record| !record.state.is_final()) {
            JobCommand::Delete.apply(draft, id);
        }
        return Some(release(job));
    }
    let Some(record) = record else {
        let options = DeleteOptions { uid: Some(job.metadata.uid.clone()), ..DeleteOptions::default() };
        return Some(Write::Delete(job.key(), options));
    };
    if is_cancelled(job) {
        JobCommand::Cancel.apply(draft, id);
    }
    JobEnd::of(&record).map(|end| show_outcome(job, &end, draft.now.truncated()))
}

fn update(job: Job, part: Part) -> Write {
    Write::Update(Object::Job(Arc::new(job)), part)
}

fn mark_submitted(job: &Job) -> Write {
    let mut job = job.clone();
    job.metadata.annotations.insert(SUBMITTED, "true".into());
    if job.finished().is_none() {
        job.metadata.finalizers.push(DELETE_JOBS.into());
        // If a server of release 0.1.5 becomes the leader again, it must not run the job too.
        job.spec.suspend = Some(true);
    }
    update(job, Part::Main)
}

fn release(job: &Job) -> Write {
    let mut job = job.clone();
    job.metadata.finalizers.retain(|finalizer| finalizer != DELETE_JOBS);
    update(job, Part::Main)
}

/// Writes an outcome in the form that [`end`] reads.
fn show_outcome(job: &Job, end: &JobEnd, now: Time) -> Write {
    let mut job = job.clone();
    let (output, code, attempts) = match end {
        JobEnd::Succeeded(result) => (result.clone(), None, 0),
        JobEnd::Rejected(error) => (error.clone(), Some(EXIT_REJECTED), 1),
        JobEnd::TimedOut { attempts } => ("timed out".into(), Some(EXIT_TIMED_OUT), *attempts),
        JobEnd::Failed { attempts, message } => (message.clone(), None, *attempts),
        JobEnd::Cancelled => (Str::default(), None, 0),
    };
    job.metadata.annotations.insert(OUTPUT, output);
    if let Some(code) = code {
        job.metadata.annotations.insert(EXIT_CODE, code.to_string().into());
    }
    let status = &mut job.status;
    (status.active, status.ready, status.terminating) = Default::default();
    status.uncounted_terminated_pods = None;
    status.failed = status.failed.max(i32::try_from(attempts).unwrap_or(i32::MAX));
    status.start_time = status.start_time.or(job.metadata.creation_timestamp);
    let (kinds, reason, message) = match end {
        JobEnd::Succeeded(_) => {
            status.succeeded = 1;
            status.completion_time = Some(now);
            (["SuccessCriteriaMet", "Complete"], "CompletionsReached", "the background job succeeded")
        }
        JobEnd::Cancelled => (["FailureTarget", "Failed"], CANCELLED_REASON, "the background job was cancelled"),
        _ => (["FailureTarget", "Failed"], "BackoffLimitExceeded", "the background job failed"),
    };
    for kind in kinds {
        set_condition(&mut status.conditions, Condition::new(kind, true, reason, message, now));
    }
    update(job, Part::Status)
}
