//! The handle of a pod that was removed from the proxy.

use super::backend::Pod;
use std::sync::Arc;
use std::time::Duration;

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
        self.pod.idle().await;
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
