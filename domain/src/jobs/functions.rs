//! The port that runs the functions of jobs.

use super::job::Progress;
use super::queue::QueueId;
use crate::Str;
use std::sync::Arc;
use std::time::Duration;

/// One run of a job.
#[derive(Clone, Debug)]
pub struct RunSpec {
    /// The job's queue, which is named after its function.
    pub queue: QueueId,
    /// The job's ID.
    pub id: Str,
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// The parameters as JSON.
    pub parameters: Str,
    /// How long the function may run.
    pub timeout: Option<Duration>,
}

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunOutcome {
    /// The function returned this result, as JSON.
    Succeeded(Str),
    /// The function returned this permanent error, as JSON.
    Rejected(Str),
    /// The function returned something that cannot be stored. A retry would only repeat its side effects.
    InvalidResult(Str),
    /// The function returned an error, or panicked.
    Failed {
        /// The error message.
        message: Str,
        /// The delay that the function asked for, instead of the backoff.
        retry_after: Option<Duration>,
    },
    /// The function exceeded its timeout.
    TimedOut(Str),
    /// The function was stopped before it had finished.
    Interrupted,
    /// The function failed because the cluster's own API was unavailable.
    ClusterUnavailable(Str),
    /// The parameters do not match the registered type, so the function did not start.
    Unreadable(Str),
}

/// Receives a run's outcome. It is called exactly once, and only after the function has stopped executing.
pub type OnOutcome = Box<dyn FnOnce(RunOutcome) + Send + Sync>;

/// The log of one run.
pub trait JobLog: Send + Sync {
    /// Returns the lines so far.
    fn text(&self) -> String;
}

/// A function that is running. Dropping the value stops it without a grace period.
pub trait RunningJob: Send + Sync {
    /// Sends the stop signal, and drops the function after `grace`. A blocking function cannot be dropped, so it runs
    /// until it returns.
    fn stop(&self, grace: Duration);

    /// Returns the last progress that the function reported.
    fn progress(&self) -> Option<Progress>;

    /// Returns the run's log.
    fn log(&self) -> Arc<dyn JobLog>;
}

/// The functions that one host has registered for job types.
pub trait JobFunctions: Send + Sync + 'static {
    /// Starts a run.
    fn start(&self, run: RunSpec, on_outcome: OnOutcome) -> Box<dyn RunningJob>;
}
