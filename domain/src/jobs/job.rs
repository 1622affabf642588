//! The stored record of a job. The serde names are part of the data format.

use crate::{MicroTime, Str};
use serde::{Deserialize, Serialize};

/// A job's lifecycle state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// Waiting for its time, or for a free place.
    #[default]
    Queued,
    /// Claimed by a runner.
    Running,
    /// The function returned a result.
    Succeeded,
    /// The job ran out of retries.
    Failed,
    /// The function returned a permanent error. Unlike `Failed`, this is a normal outcome, such as a declined payment.
    Rejected,
    /// Someone cancelled the job.
    Cancelled,
}

impl JobState {
    /// All states, in the order of their discriminants.
    pub const ALL: [JobState; 6] = {
        use JobState::{Cancelled, Failed, Queued, Rejected, Running, Succeeded};
        [Queued, Running, Succeeded, Failed, Rejected, Cancelled]
    };

    /// Returns the stored name.
    pub const fn as_str(self) -> &'static str {
        match self {
            JobState::Queued => "queued",
            JobState::Running => "running",
            JobState::Succeeded => "succeeded",
            JobState::Failed => "failed",
            JobState::Rejected => "rejected",
            JobState::Cancelled => "cancelled",
        }
    }

    /// Returns the state with a stored name.
    pub fn parse(name: &str) -> Option<Self> {
        JobState::ALL.into_iter().find(|state| state.as_str() == name)
    }

    /// Returns whether the job has finished.
    pub const fn is_final(self) -> bool {
        !matches!(self, JobState::Queued | JobState::Running)
    }
}

/// How much of its work a job has done, in units of its own choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The finished units.
    pub done: u64,
    /// All units.
    pub total: u64,
}

/// Why a job's last run did not succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum FailureKind {
    /// The function returned an error or panicked, or its host crashed.
    Error,
    /// The function exceeded its timeout.
    TimedOut,
    /// The parameters do not match the type that the host has registered.
    Unreadable,
}

/// A job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct JobRecord {
    /// The ID, which is unique within the queue.
    pub id: Str,
    /// The parameters as JSON. They can be large, so a store may leave them out unless the read asks for them.
    pub parameters: Option<Str>,
    /// The state.
    pub state: JobState,
    /// Jobs with a higher priority run first.
    pub priority: i8,
    /// The earliest time at which the job may start.
    pub run_at: MicroTime,
    /// Keeps jobs with the same `run_at` in the order of submission.
    pub sequence: i64,
    /// When the job was submitted.
    pub submitted_at: MicroTime,
    /// When the state last changed.
    pub changed_at: MicroTime,
    /// True if the ID comes from an idempotency key, which only works for as long as the job is kept.
    pub is_keyed: bool,
    /// The fields that no store searches by.
    pub details: JobDetails,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The history of a job's runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct JobDetails {
    /// How often the job has been claimed. This also numbers the runs, so that a late outcome is recognised.
    #[serde(skip_serializing_if = "is_default")]
    pub runs: u32,
    /// The attempts that have been used up.
    #[serde(skip_serializing_if = "is_default")]
    pub failures: u32,
    /// How often a host was lost while it ran the job.
    #[serde(skip_serializing_if = "is_default")]
    pub crashes: u32,
    /// How often the job was postponed through no fault of its own. This sets the next delay.
    #[serde(skip_serializing_if = "is_default")]
    pub deferrals: u32,
    /// The runner that holds the job. Empty unless the job is running.
    #[serde(skip_serializing_if = "is_default")]
    pub runner: Str,
    /// The node of the latest run.
    #[serde(skip_serializing_if = "is_default")]
    pub node: Str,
    /// The result or the permanent error, as JSON.
    #[serde(skip_serializing_if = "is_default")]
    pub output: Option<Str>,
    /// The message of the last error.
    #[serde(skip_serializing_if = "is_default")]
    pub error: Option<Str>,
    /// The kind of the last error.
    #[serde(skip_serializing_if = "is_default")]
    pub failure_kind: Option<FailureKind>,
    /// The nodes that could not read the parameters.
    #[serde(skip_serializing_if = "is_default")]
    pub unreadable_on: Vec<Str>,
    /// The last progress that the function reported.
    #[serde(skip_serializing_if = "is_default")]
    pub progress: Option<Progress>,
    /// True if the job was cancelled while it ran, and its function has not stopped yet.
    #[serde(skip_serializing_if = "is_default")]
    pub is_cancelling: bool,
}

/// A job's place among the jobs in the same state. Queued jobs run in this order, and all others sort by the time at
/// which they entered their state.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The negated priority of a queued job.
    pub rank: i16,
    /// When a queued job is due, or when any other job entered its state.
    pub time: MicroTime,
    /// The sequence number of a queued job.
    pub sequence: i64,
    /// The job's ID.
    pub id: Str,
}

impl JobRecord {
    /// Returns the job's place among the jobs in the same state.
    pub fn position(&self) -> Position {
        let id = self.id.clone();
        match self.state {
            JobState::Queued => {
                Position { rank: -i16::from(self.priority), time: self.run_at, sequence: self.sequence, id }
            }
            _ => Position { rank: 0, time: self.changed_at, sequence: 0, id },
        }
    }

    /// Returns the number of the current or next attempt, starting at 1. For a finished job, it is the last attempt.
    pub fn attempt(&self) -> u32 {
        match self.state {
            JobState::Failed | JobState::Rejected => self.details.failures.max(1),
            _ => self.details.failures.saturating_add(1),
        }
    }
}
