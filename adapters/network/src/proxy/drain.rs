//! The handle of a pod that was removed from the proxy.

use super::activity::{Activity, UNKNOWN_PROTOCOL_WAIT};
use super::backend::Pod;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A draining pod, which gets no new connections. Dropping this value changes nothing.
#[derive(Debug, Clone)]
pub struct Drain {
    pub(super) pod: Arc<Pod>,
}

/// The timeout expired while connections were still open.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{connections} connections are still open")]
pub struct StillActive {
    /// Number of open connections.
    pub connections: usize,
}

impl Drain {
    /// Returns the number of open connections to the pod, over all Services.
    pub fn active(&self) -> usize {
        self.pod.active()
    }

    /// Completes when the last connection has ended. Cancel safe.
    pub async fn idle(&self) {
        loop {
            // Created before the count is read, so that the end of the last connection is not missed.
            let calmer = self.pod.calmer.notified();
            if self.active() == 0 {
                return;
            }
            calmer.await;
        }
    }

    /// Completes when no request is in flight. Idle connections are not awaited, and busy ones of a
    /// protocol other than HTTP for less than two seconds. Both stay open. Cancel safe.
    pub async fn quiet(&self) {
        let latest = Instant::now() + UNKNOWN_PROTOCOL_WAIT;
        loop {
            let calmer = self.pod.calmer.notified();
            let until = match self.pod.busiest() {
                None => return,
                Some(Activity::BusyUntil(until)) => until.min(latest),
                Some(Activity::Expected) => latest,
                Some(Activity::Request) => {
                    calmer.await;
                    continue;
                }
            };
            if until <= Instant::now() {
                return;
            }
            // In both cases, the connections are checked again.
            let _ = timeout_at(until, calmer).await;
        }
    }

    /// Waits until the last connection has ended, with a timeout.
    ///
    /// # Errors
    /// [`StillActive`] with the number of open connections.
    pub async fn idle_within(&self, limit: Duration) -> Result<(), StillActive> {
        match tokio::time::timeout(limit, self.idle()).await {
            Ok(()) => Ok(()),
            Err(_) => match self.active() {
                0 => Ok(()),
                connections => Err(StillActive { connections }),
            },
        }
    }
}
