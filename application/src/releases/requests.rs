//! The counts of the gateways, on their way to the controller of releases.

use crate::traffic::{FailedRequest, Outcome, Outcomes};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The samples that are taken after the controller has last read one. It reads less often than they are taken.
const SAMPLES_PER_READ: u8 = 10;

/// The requests that a route sends to one Service.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow {
    /// The route, as `KIND/NAMESPACE/NAME`.
    pub route: String,
    /// The Service, as `NAMESPACE/NAME`. It is empty if the requests reached none, or the gateway does not name it.
    pub service: String,
}

/// The requests of one flow at the gateway of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GatewayCounts {
    /// The requests since the gateway started.
    pub total: Outcomes,
    /// The requests of the last two to three minutes.
    pub recent: Outcomes,
    /// The latest request with each kind of failure.
    pub examples: BTreeMap<Outcome, FailedRequest>,
    /// True for an agent, which reports its counts only every few seconds.
    pub is_delayed: bool,
}

/// The counts of all gateways at one time.
#[derive(Clone, Debug, Default)]
pub struct RequestSample {
    /// The counts by flow and by node.
    pub flows: BTreeMap<Flow, BTreeMap<String, GatewayCounts>>,
    /// True if a server did not respond.
    pub is_partial: bool,
}

impl RequestSample {
    /// Returns the flows of a route.
    pub(crate) fn of_route<'a>(
        &'a self,
        route: &'a str,
    ) -> impl Iterator<Item = (&'a Flow, &'a BTreeMap<String, GatewayCounts>)> {
        let first = Flow { route: route.to_owned(), service: String::new() };
        self.flows.range(first..).take_while(move |(flow, _)| flow.route == route)
    }
}

/// The latest sample. Samples are taken only while a release reads them.
#[derive(Debug, Default)]
pub struct RequestBoard(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    sample: Option<Arc<RequestSample>>,
    /// The number of samples so far.
    number: u64,
    wanted: u8,
}

impl RequestBoard {
    /// Returns whether a sample is to be taken now. If not, the last one is dropped, since it would grow stale.
    pub fn take_demand(&self) -> bool {
        let mut state = self.0.lock();
        if state.wanted == 0 {
            state.sample = None;
            return false;
        }
        state.wanted -= 1;
        true
    }

    /// Replaces the sample.
    pub fn put(&self, sample: RequestSample) {
        let mut state = self.0.lock();
        state.sample = Some(Arc::new(sample));
        state.number += 1;
    }

    /// Returns the latest sample after its number, and asks for further ones.
    pub(crate) fn read(&self) -> (u64, Option<Arc<RequestSample>>) {
        let mut state = self.0.lock();
        state.wanted = SAMPLES_PER_READ;
        (state.number, state.sample.clone())
    }
}
