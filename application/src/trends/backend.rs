//! The request history of a route's backend, from which the diagnosis judges its error rate.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use steersman_domain::Time;

/// The time for which a failed request matters to a diagnosis.
pub const RECENT: Duration = Duration::from_secs(600);

/// The requests that a route has sent to one Service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Backend {
    /// The Service, as `NAMESPACE/NAME`; empty if the requests have reached none, or the gateway does not name it.
    pub service: String,
    /// Up to a week of requests, oldest first.
    pub slices: Vec<Slice>,
    /// The status of its recent failures, if they are not 5xx. 499 stands for no response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
}

/// The requests since the slice before: of some seconds if they are recent, and of up to an hour if they are old.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Slice {
    /// The time by which they had ended.
    pub end: Time,
    /// The number of all requests.
    pub requests: u64,
    /// The number of those that got a 5xx, or were part of a run of unanswered or regressed requests.
    pub failures: u64,
}
