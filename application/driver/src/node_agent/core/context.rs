//! Input of every task that works for one pod.

use super::Core;
use super::events::EventRecord;
use super::inbox::Inbox;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::pod::Block;
use steersman_domain::{Pod, Str, Time};

/// Delay before a retry if the API or a runtime is unreachable.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Delay before a retry if another object must change first. A watch usually triggers it earlier.
pub(crate) const DEPENDENCY_RETRY_INTERVAL: Duration = Duration::from_secs(20);
/// Delay before a retry after a rejection that only a change of the host can resolve.
pub(crate) const REJECTED_RETRY_INTERVAL: Duration = Duration::from_secs(300);

/// Input of every effect of a pod.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) core: Arc<Core>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) pod: Arc<Pod>,
}

impl Context {
    /// Returns the wall clock time.
    pub(crate) fn now(&self) -> Time {
        self.core.clock.now()
    }

    /// Records an event about the pod.
    pub(crate) fn record_event(&self, event: EventRecord) {
        self.core.record_event(&self.pod, event);
    }

    /// Returns why a step cannot proceed.
    pub(crate) fn block(&self, reason: &str, message: impl Into<Str>, wait: Duration) -> Block {
        Block::new(reason, message, wait)
    }

    /// Returns the block for a request that the API did not answer.
    pub(crate) fn unreachable(&self, reason: &str, error: &ApiError) -> Block {
        self.block(reason, format!("API unreachable: {error}"), RETRY_INTERVAL)
    }
}
