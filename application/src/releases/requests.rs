//! The counts of the gateways, on their way to the controller of releases.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The samples that are taken after the controller has last read one. It reads less often than they are taken.
const SAMPLES_PER_READ: u8 = 10;

/// A number of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Count {
    /// All requests.
    pub requests: u64,
    /// Those with a status 5xx.
    pub failures: u64,
}

impl Count {
    /// Adds another count.
    pub fn add(&mut self, other: Count) {
        self.requests = self.requests.saturating_add(other.requests);
        self.failures = self.failures.saturating_add(other.failures);
    }
}

/// The requests of one route at the gateway of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GatewayCounts {
    /// The requests since the gateway has started.
    pub total: Count,
    /// The requests of the last minutes.
    pub recent: Count,
    /// True for an agent, which reports its counts only every few seconds.
    pub is_delayed: bool,
}

/// The counts of all gateways at one time.
#[derive(Clone, Debug, Default)]
pub struct RequestSample {
    /// The counts by route, as `KIND/NAMESPACE/NAME`, and by node.
    pub routes: BTreeMap<String, BTreeMap<String, GatewayCounts>>,
    /// True if a server has not responded.
    pub is_partial: bool,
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
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether a sample is to be taken now. If not, the last one is dropped, since it would grow stale.
    pub fn take_demand(&self) -> bool {
        let mut state = self.lock();
        if state.wanted == 0 {
            state.sample = None;
            return false;
        }
        state.wanted -= 1;
        true
    }

    /// Replaces the sample.
    pub fn put(&self, sample: RequestSample) {
        let mut state = self.lock();
        state.sample = Some(Arc::new(sample));
        state.number += 1;
    }

    /// Returns the latest sample after its number, and asks for further ones.
    pub(crate) fn read(&self) -> (u64, Option<Arc<RequestSample>>) {
        let mut state = self.lock();
        state.wanted = SAMPLES_PER_READ;
        (state.number, state.sample.clone())
    }
}
