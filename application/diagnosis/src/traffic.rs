//! The requests of routes. Only the gateways know that they fail: all objects and pods may look healthy.

mod error_rate;
mod unmatched;

pub(crate) use error_rate::{ErrorRate, Failures, LASTING, error_rate_of};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_application::gateway::{ServiceRef, Source};
use steersman_application::trends::RECENT;
pub use steersman_application::trends::{Backend, Slice};
pub use unmatched::{Unmatched, UnmatchedReason};

/// The longest time between a request and the end of its slice. A joined node reports every ten seconds, a server
/// samples every five, and the rest allows for slow responses.
pub(crate) const DELAY: Duration = Duration::from_secs(20);

/// The requests of the routes of some objects.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Traffic {
    /// The Ingresses and routes.
    pub routes: Vec<RouteTraffic>,
    /// The reasons why routes or requests are missing.
    pub gaps: BTreeSet<String>,
}

/// The requests of an Ingress or a route, summed over all gateways.
#[derive(Debug, Serialize, Deserialize)]
pub struct RouteTraffic {
    /// The Ingress or the route.
    pub route: Source,
    /// The Services to which it leads.
    pub backends: BTreeSet<ServiceRef>,
    /// The number of all requests of the last two to three minutes.
    pub requests: u64,
    /// The number of those with a status 5xx, from a pod or from the gateway itself.
    pub failures: u64,
    /// The same requests by the `NAMESPACE/NAME` of their Service.
    #[serde(default, rename = "requestsByService", skip_serializing_if = "BTreeMap::is_empty")]
    pub requests_by_service: BTreeMap<String, u64>,
    /// The history of the backends with recent failures. A large response omits it for some routes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing: Vec<Backend>,
    /// Its hosts whose requests match no rule. A route that was deleted has nothing else.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmatched: Vec<Unmatched>,
}

impl Traffic {
    /// Returns the traffic if none could be read.
    pub fn unknown(reason: impl Into<String>) -> Self {
        Traffic { routes: Vec::new(), gaps: [reason.into()].into() }
    }
}
