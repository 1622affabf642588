//! A job as its users see it.

use serde::{Deserialize, Serialize};
use steersman_domain::jobs::{FailureKind, JobRecord, JobState, Progress};
use steersman_domain::{Str, Time};

/// The progress of a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum JobPhase {
    /// The job is waiting for its start time, for its next retry, or for a free place on a host that can run it.
    #[default]
    Queued,
    /// The job is running.
    Active,
    /// The job returned a result.
    Succeeded,
    /// The job ran out of retries, or returned a permanent error.
    Failed,
    /// The job was cancelled.
    Cancelled,
}

impl JobPhase {
    /// Returns the phase of the jobs in a stored state.
    #[doc(hidden)]
    pub fn of(state: JobState) -> Self {
        match state {
            JobState::Queued => JobPhase::Queued,
            JobState::Running => JobPhase::Active,
            JobState::Succeeded => JobPhase::Succeeded,
            JobState::Failed | JobState::Rejected => JobPhase::Failed,
            JobState::Cancelled => JobPhase::Cancelled,
        }
    }
}

/// How a job ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobEnd {
    /// The result as JSON.
    Succeeded(Str),
    /// A permanent error as JSON.
    Rejected(Str),
    /// The last attempt exceeded the timeout.
    TimedOut {
        /// The number of attempts.
        attempts: u32,
    },
    /// The last attempt failed.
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
    /// Returns how a job ended, or `None` if it may still run.
    pub fn of(job: &JobRecord) -> Option<Self> {
        let details = &job.details;
        let attempts = job.attempt();
        Some(match job.state {
            JobState::Queued | JobState::Running => return None,
            JobState::Succeeded => JobEnd::Succeeded(details.output.clone().unwrap_or_default()),
            JobState::Rejected => JobEnd::Rejected(details.output.clone().unwrap_or_default()),
            JobState::Failed if details.failure_kind == Some(FailureKind::TimedOut) => JobEnd::TimedOut { attempts },
            JobState::Failed => JobEnd::Failed { attempts, message: details.error.clone().unwrap_or_default() },
            JobState::Cancelled => JobEnd::Cancelled,
        })
    }

    /// Returns the phase of a job that ended this way.
    pub fn phase(&self) -> JobPhase {
        match self {
            JobEnd::Succeeded(_) => JobPhase::Succeeded,
            JobEnd::Cancelled => JobPhase::Cancelled,
            JobEnd::Rejected(_) | JobEnd::TimedOut { .. } | JobEnd::Failed { .. } => JobPhase::Failed,
        }
    }
}

/// A job in a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct JobSummary {
    /// The job's ID.
    pub id: Str,
    /// The phase.
    pub phase: JobPhase,
    /// When the job entered its phase. For a queued job, it is when the job is due.
    pub since: Time,
    /// The number of the current, next or last attempt.
    pub attempt: u32,
    /// The priority.
    pub priority: i8,
    /// The node of the latest run.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub node: Str,
    /// The last progress that the function reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// The last error. A permanent error is shown as JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<Str>,
    /// The parameters as JSON text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parameters: Option<Str>,
}

impl JobSummary {
    /// Summarises a job.
    pub fn of(job: &JobRecord) -> Self {
        let details = &job.details;
        JobSummary {
            id: job.id.clone(),
            phase: JobPhase::of(job.state),
            since: job.position().time.0.truncated(),
            attempt: job.attempt(),
            priority: job.priority,
            node: details.node.clone(),
            progress: details.progress,
            error: if job.state == JobState::Rejected { details.output.clone() } else { details.error.clone() },
            parameters: job.parameters.clone(),
        }
    }
}
