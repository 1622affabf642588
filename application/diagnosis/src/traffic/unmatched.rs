//! Requests that a gateway answered with 404 because they matched no rule.

use serde::{Deserialize, Serialize};
use steersman_domain::{Str, Time};

/// Why a gateway suspects that a host's rules are wrong, ordered from the weakest evidence to the strongest. Other
/// hosts are not reported, because unmatched requests to a working site come from scanners and browsers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum UnmatchedReason {
    /// No request has matched since the gateway started.
    #[default]
    Unused,
    /// A rule was changed or removed, but the site was idle at the time or some requests have matched since.
    Edited,
    /// Requests matched until a rule was changed or removed, and none have matched since.
    Broken,
    /// Like `Broken`, but the route was deleted or no longer lists the host.
    Lost,
}

/// A host's most recent requests, none of which matched a rule on any gateway.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unmatched {
    /// The host as written in the rules. It may be a wildcard or empty.
    pub host: Str,
    /// Why the host's rules are suspect.
    pub state: UnmatchedReason,
    /// The number of requests.
    pub requests: u64,
    /// The start of one request's path. Empty if the gateways only refused TLS handshakes.
    pub path: String,
    /// The time of the first request.
    pub first: Time,
    /// The time of the last request.
    pub last: Time,
}
