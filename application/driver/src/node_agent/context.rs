//! Input of every task that works for one pod.

use super::events::EventRecord;
use super::inbox::Inbox;
use super::shared::Shared;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::pod::Block;
use steersman_domain::{Pod, Str, Time};

/// Delay before a retry if the API or a runtime is unreachable.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Delay before a retry if another object must change first. A watch usually triggers it earlier.
pub(super) const DEPENDENCY_RETRY_INTERVAL: Duration = Duration::from_secs(20);
/// Delay before a retry after a rejection that only a change of the host can resolve.
pub(super) const REJECTED_RETRY_INTERVAL: Duration = Duration::from_secs(300);

/// Input of every effect of a pod.
#[derive(Clone)]
pub(super) struct Context {
    pub(super) shared: Arc<Shared>,
    pub(super) inbox: Arc<Inbox>,
    pub(super) pod: Arc<Pod>,
}

impl Context {
    /// Returns the wall clock time.
    pub(super) fn now(&self) -> Time {
        self.shared.clock.now()
    }

    /// Records an event about the pod.
    pub(super) fn record_event(&self, event: EventRecord) {
        self.shared.record_event(&self.pod, event);
    }

    /// Returns why a step cannot proceed.
    pub(super) fn block(&self, reason: &str, message: impl Into<Str>, wait: Duration) -> Block {
        Block::new(reason, message, wait)
    }

    /// Returns the block for a request that the API did not answer.
    pub(super) fn unreachable(&self, reason: &str, error: &ApiError) -> Block {
        self.block(reason, format!("API unreachable: {error}"), RETRY_INTERVAL)
    }
}
