//! The stored state of a queue. The serde names are part of the data format.

use crate::{MicroTime, Str};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// A queue: the jobs of one type in one namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueueId {
    /// The namespace.
    pub namespace: Str,
    /// The name of the job type.
    pub name: Str,
}

impl QueueId {
    /// Creates the ID of a queue.
    pub fn new(namespace: &str, name: &str) -> Self {
        QueueId { namespace: namespace.into(), name: name.into() }
    }
}

impl fmt::Display for QueueId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// How the jobs of one type are run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct JobOptions {
    /// How many times a failed job is retried.
    pub retries: u32,
    /// The delay before the first retry.
    pub retry_delay: Duration,
    /// The longest delay between retries.
    pub max_retry_delay: Duration,
    /// How long one attempt may run.
    pub timeout: Option<Duration>,
    /// How many jobs may run at the same time in the whole cluster.
    pub concurrency: u32,
    /// How long a finished job and its idempotency key are kept.
    pub keep_for: Duration,
    /// How many succeeded jobs are kept. The same number of cancelled jobs is kept too.
    pub keep_last: u32,
    /// How long a failed job is kept, unless `keep_for` is longer.
    pub keep_failed_for: Duration,
}

impl JobOptions {
    /// The defaults. The retries span 17 minutes, so that they outlast a restart of whatever the job depends on.
    pub const DEFAULT: JobOptions = JobOptions {
        retries: 10,
        retry_delay: Duration::from_secs(1),
        max_retry_delay: Duration::from_secs(600),
        timeout: None,
        concurrency: 16,
        keep_for: Duration::from_secs(3600),
        keep_last: 1000,
        keep_failed_for: Duration::from_secs(7 * 86_400),
    };
}

impl Default for JobOptions {
    fn default() -> Self {
        JobOptions::DEFAULT
    }
}

/// A runner's hold on some of a queue's places.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Lease {
    /// The runner's node.
    pub node: Str,
    /// A number that changes with every renewal. Hosts compare it instead of times, so their clocks need not agree.
    pub renewal: u64,
    /// How many of its functions are running. Zero if the runner is waiting for its share.
    pub places: u32,
    /// True if the runner is shutting down, so the other runners may use its share.
    pub is_leaving: bool,
}

/// The last job whose parameters a host could not read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UnreadableJob {
    /// The job's ID.
    pub id: Str,
    /// The host's node.
    pub node: Str,
    /// The parse error.
    pub error: Str,
    /// When the host tried.
    pub at: MicroTime,
}

/// The state that a queue's runners share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct QueueState {
    /// The options of the host that registered the job type last.
    pub options: JobOptions,
    /// True if no job may start.
    pub is_paused: bool,
    /// An operator's concurrency limit, which takes precedence over the one in `options`.
    pub concurrency_override: Option<u32>,
    /// The leases, by runner ID. An idle runner has none, so an idle queue costs no writes.
    pub leases: BTreeMap<Str, Lease>,
    /// Counts the running jobs that were cancelled or deleted. When it changes, runners check their jobs.
    pub interventions: u64,
    /// The last job whose parameters a host could not read, until some host has run it.
    pub unreadable: Option<UnreadableJob>,
}

impl QueueState {
    /// Returns the state of a new queue.
    pub fn new(options: JobOptions) -> Self {
        QueueState { options, ..QueueState::default() }
    }

    /// Returns the concurrency limit in effect.
    pub fn concurrency(&self) -> u32 {
        self.concurrency_override.unwrap_or(self.options.concurrency)
    }
}
