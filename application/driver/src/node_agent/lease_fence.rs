//! Fencing of unique pods, which must never run twice. They run only while the node lease is
//! renewed, plus a safety margin. Each successful renewal extends their deadline. Without renewals
//! the runtime stops them, even if the agent is partitioned or dead. Before such a pod starts, the
//! agent confirms with the API that it still belongs to this node.

use super::guarded::guarded;
use super::registry::Registry;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client};
use steersman_application::pod::grace;
use steersman_domain::ports::{Clock, Runtime};
use steersman_domain::{Pod, Resource};
use tokio::sync::watch;

/// Deadline of unique pods that are never replaced on another node: longer than any machine runs.
const UNLIMITED: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// Delay before a retry if the API is unreachable.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The last successful renewal of the node lease.
pub(super) struct LeaseFence {
    clock: Arc<dyn Clock>,
    last: watch::Sender<Option<Renewal>>,
}

/// A renewal of the node lease.
#[derive(Clone, Copy, Debug)]
pub(super) struct Renewal {
    /// Send time, by the monotonic clock.
    pub(super) sent_at: Duration,
    /// Validity of the lease, counted from the send time.
    pub(super) duration: Duration,
}

impl LeaseFence {
    /// Creates the state before the first renewal.
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        LeaseFence { clock, last: watch::Sender::new(None) }
    }

    /// Returns the remaining time of a unique pod without another renewal.
    fn remaining(&self, pod: &Pod) -> Duration {
        let Some(Renewal { sent_at, duration }) = *self.last.borrow() else { return Duration::ZERO };
        let lifetime = pod.ends_after(duration).unwrap_or(UNLIMITED);
        (sent_at + lifetime).saturating_sub(self.clock.monotonic())
    }

    /// Records a renewal, and extends the deadlines of all unique pods.
    pub(super) async fn record_renewal(
        &self,
        renewal: Renewal,
        registry: &Registry,
        runtimes: &BTreeMap<&'static str, Arc<dyn Runtime>>,
    ) {
        self.last.send_replace(Some(renewal));
        for (inbox, pod) in registry.all().into_iter().filter(|(_, pod)| pod.is_unique()) {
            let handler = registry.view(inbox.uid()).and_then(|view| view.handler);
            let Some(runtime) = handler.and_then(|handler| runtimes.get(handler)) else { continue };
            if let Err(error) = extend_deadline(&**runtime, &pod, self.remaining(&pod)).await {
                tracing::warn!(pod = %pod.metadata.name, error, "extending the deadline of a unique pod failed");
            }
        }
    }

    /// Waits until a container of the pod may start: at once, unless the pod is unique.
    pub(super) async fn wait_until_admitted(&self, pod: &Pod, client: &dyn Client, runtime: &dyn Runtime) {
        if !pod.is_unique() {
            return;
        }
        let mut renewals = self.last.subscribe();
        loop {
            // Marked as seen before the request, so that a renewal in between is not missed.
            let _seen = renewals.borrow_and_update().is_some();
            let remaining = self.remaining(pod);
            if remaining.is_zero() {
                // The sender lives as long as the agent.
                let _renewed = renewals.changed().await;
                continue;
            }
            match client.get(&pod.key()).await {
                Ok(stored) => {
                    let is_ours = stored.typed::<Pod>().is_some_and(|current| {
                        current.metadata.uid == pod.metadata.uid && !current.metadata.is_deleting()
                    });
                    if is_ours && extend_deadline(runtime, pod, remaining).await.is_ok() {
                        return;
                    }
                }
                // A delete event will follow.
                Err(ApiError::NotFound(_)) => {}
                Err(error) => tracing::debug!(pod = %pod.metadata.name, %error, "cannot confirm that a pod belongs to \
                    this node"),
            }
            self.clock.sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Extends the deadline of a pod. The runtime starts to stop it in the last quarter of that time,
/// at most its grace period before the end.
async fn extend_deadline(runtime: &dyn Runtime, pod: &Pod, remaining: Duration) -> Result<(), String> {
    let result = guarded(runtime.run_on(&pod.metadata.uid, remaining, grace(pod).min(remaining / 4))).await;
    result.map_err(|error| error.to_string())
}
