//! The requests and responses of `/apis/steersman.io/v1/namespaces/NAMESPACE/queuedjobs/QUEUE`.

use super::state::JobSummary;
use serde::{Deserialize, Serialize};
use steersman_domain::Str;

/// The most jobs on one page. With their parameters, they can take 64 KiB each.
pub const MAX_PAGE_JOBS: usize = 200;

/// The response to a `GET` with the parameters `phase`, `limit` and `continue`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct JobPage {
    /// The jobs.
    pub items: Vec<JobSummary>,
    /// The `continue` parameter for the next page. It is missing on the last page.
    #[serde(rename = "continue", skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The body of a `POST`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "camelCase", deny_unknown_fields)]
#[allow(missing_docs, reason = "each variant is the `JobQueue` method with the same name")]
pub enum Action {
    Retry { ids: Vec<Str> },
    Cancel { ids: Vec<Str> },
    Delete { ids: Vec<Str> },
    RetryFailed {},
    DeleteFailed {},
    Pause {},
    Resume {},
    SetConcurrency { limit: Option<u32> },
}

/// The response to a `POST`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ActionResult {
    /// The number of jobs that changed.
    pub count: u64,
    /// The requested jobs that did not change, because they don't exist or are in the wrong phase.
    pub skipped: Vec<Str>,
}
