//! Turns the counters of gateways, which start again with their process, into the requests between two samples.

use crate::releases::Count;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::Time;

/// The time for which the counter of a silent gateway is remembered. It is longer than the time that
/// [`Reading::recent`] covers, so that a gateway that returns has no request counted twice.
const MEMORY: Duration = Duration::from_secs(300);

/// The counter of one gateway for the requests that a route has sent to a Service.
#[derive(Clone, Debug)]
pub struct Reading {
    /// The route, as `KIND/NAMESPACE/NAME`.
    pub route: String,
    /// The Service, as `NAMESPACE/NAME`; empty if the requests have reached none, or the gateway does not name it.
    pub service: String,
    /// The node of the gateway.
    pub node: String,
    /// The requests since the gateway has started.
    pub total: Count,
    /// The requests of the whole route in the last minutes.
    pub recent: Count,
}

impl Reading {
    fn id(&self) -> String {
        format!("{} {} {}", self.route, self.service, self.node)
    }

    /// Returns the requests that count if no earlier value is known. A gateway may have run for months.
    fn at_first_sight(&self) -> Count {
        let requests = self.total.requests.min(self.recent.requests);
        Count { requests, failures: self.total.failures.min(self.recent.failures).min(requests) }
    }

    fn since(&self, earlier: Count) -> Count {
        let requests = self.total.requests.saturating_sub(earlier.requests);
        Count { requests, failures: self.total.failures.saturating_sub(earlier.failures).min(requests) }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Counter {
    total: Count,
    seen: Time,
}

/// The last value of each counter.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Counters(BTreeMap<String, Counter>);

impl Counters {
    /// Remembers a reading, and returns the requests since the one before.
    pub(super) fn advance(&mut self, reading: &Reading, now: Time) -> Count {
        match self.0.insert(reading.id(), Counter { total: reading.total, seen: now }) {
            Some(earlier) if earlier.total.requests <= reading.total.requests => reading.since(earlier.total),
            _ => reading.at_first_sight(),
        }
    }

    /// Returns the requests since the last sample. A lower value is no restart here, since that sample may be newer.
    pub(super) fn peek(&self, reading: &Reading) -> Count {
        self.0.get(&reading.id()).map_or_else(|| reading.at_first_sight(), |earlier| reading.since(earlier.total))
    }

    pub(super) fn forget_silent(&mut self, now: Time) {
        self.0.retain(|_, counter| now.since(counter.seen) < MEMORY);
    }
}
