//! Reads a job's progress and outcome from its Job.

use steersman_domain::jobs::{CANCELLED_REASON, EXIT_CODE, OUTPUT, exit};
use steersman_domain::meta::condition;
use steersman_domain::{Condition, Job, Str};

/// The progress of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobPhase {
    /// The job is waiting for a free place in its queue, or for its next retry.
    Queued,
    /// The job has a pod, which is running or waiting for a node.
    Active,
    /// The job returned a result.
    Succeeded,
    /// The job failed, and will not be retried.
    Failed,
    /// The job was cancelled.
    Cancelled,
}

/// How a job ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobEnd {
    /// The result as JSON. It is missing if the leader runs a release without job queues.
    Succeeded(Option<Str>),
    /// A permanent error as JSON.
    Rejected(Str),
    /// The last attempt exceeded the timeout.
    TimedOut {
        /// The number of attempts.
        attempts: u32,
    },
    /// The last attempt failed, or the controller gave up.
    Failed {
        /// The number of attempts.
        attempts: u32,
        /// The last error.
        message: Str,
    },
    /// The job was cancelled.
    Cancelled,
}

impl JobEnd {
    /// Returns the phase of a job that ended this way.
    pub fn phase(&self) -> JobPhase {
        match self {
            JobEnd::Succeeded(_) => JobPhase::Succeeded,
            JobEnd::Cancelled => JobPhase::Cancelled,
            JobEnd::Rejected(_) | JobEnd::TimedOut { .. } | JobEnd::Failed { .. } => JobPhase::Failed,
        }
    }
}

fn true_condition<'a>(job: &'a Job, kind: &str) -> Option<&'a Condition> {
    condition(&job.status.conditions, kind).filter(|condition| condition.is_true())
}

/// Returns how a job ended, or `None` if its function may still run. The outcome is final a few writes before the Job's
/// `Complete` or `Failed` condition, which waits for the pods to be counted.
pub fn end(job: &Job) -> Option<JobEnd> {
    let annotations = &job.metadata.annotations;
    let output = annotations.get(OUTPUT).cloned();
    if true_condition(job, "SuccessCriteriaMet").is_some() {
        return Some(JobEnd::Succeeded(output));
    }
    let failure = true_condition(job, "FailureTarget")?;
    let status = &job.status;
    if status.active > 0 || status.terminating.unwrap_or(0) > 0 {
        return None;
    }
    if failure.reason == CANCELLED_REASON {
        return Some(JobEnd::Cancelled);
    }
    let uncounted = status.uncounted_terminated_pods.as_ref().map_or(0, |pods| pods.failed.len());
    let attempts = u32::try_from(status.failed).unwrap_or(0).saturating_add(u32::try_from(uncounted).unwrap_or(0));
    // Crashes do not count as failures, so a job can give up during its first attempt.
    let attempts = attempts.max(1);
    let message = output.filter(|output| !output.is_empty()).unwrap_or_else(|| failure.message.clone());
    Some(match annotations.get(EXIT_CODE).and_then(|code| code.parse().ok()) {
        Some(exit::REJECTED) => JobEnd::Rejected(message),
        Some(exit::TIMED_OUT) => JobEnd::TimedOut { attempts },
        _ => JobEnd::Failed { attempts, message },
    })
}

/// Returns the progress of a job.
pub fn phase(job: &Job) -> JobPhase {
    match end(job) {
        Some(end) => end.phase(),
        None if job.status.active > 0 || job.status.terminating.unwrap_or(0) > 0 => JobPhase::Active,
        None => JobPhase::Queued,
    }
}
