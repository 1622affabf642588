//! Fencing of unique pods, which must never run twice. They run only while the node lease is
//! renewed, plus a safety margin. Each successful renewal extends their deadline. Without renewals
//! the runtime stops them, even if the agent is partitioned or dead. Before such a pod starts, the
//! agent confirms with the API that it still belongs to this node. [`steersman_application::fencing`]
//! describes how the cluster suspends this for a pod.

use super::core::{Registry, guarded};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client};
use steersman_application::fencing::{RECEIPTS, is_fenced, lifetime, receipt};
use steersman_application::pod::grace;
use steersman_domain::ports::{Clock, Runtime, RuntimeError};
use steersman_domain::{Lease, Pod, Resource};
use tokio::sync::watch;

/// Deadline of unique pods that are never replaced on another node: longer than any machine runs.
const UNLIMITED: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// Delay before a retry if the API is unreachable.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The last successful renewal of the node lease.
pub(super) struct LeaseFence {
    clock: Arc<dyn Clock>,
    last: watch::Sender<Option<Renewal>>,
    /// Receipts for the pods whose fencing the last renewal has resumed or shortened.
    receipts: Mutex<Vec<String>>,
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
        LeaseFence { clock, last: watch::Sender::new(None), receipts: Mutex::default() }
    }

    /// Returns the remaining time of a pod without another renewal; `None` if it has no limit.
    fn remaining(&self, pod: &Pod) -> Option<Duration> {
        let Some(Renewal { sent_at, duration }) = *self.last.borrow() else {
            return is_fenced(pod).then_some(Duration::ZERO);
        };
        Some((sent_at + lifetime(pod, duration)?).saturating_sub(self.clock.monotonic()))
    }

    /// Returns the time since the last renewal, if it is so long that the runtime stops this pod.
    pub(super) fn fatal_silence(&self, pod: &Pod) -> Option<Duration> {
        let Renewal { sent_at, duration } = (*self.last.borrow())?;
        let lifetime = lifetime(pod, duration)?;
        let silence = self.clock.monotonic().saturating_sub(sent_at);
        (silence + time_to_stop(pod, lifetime) >= lifetime).then_some(silence)
    }

    /// Records a renewal, and extends the deadlines of all unique pods.
    pub(super) async fn record_renewal(
        &self,
        renewal: Renewal,
        registry: &Registry,
        runtimes: &BTreeMap<&'static str, Arc<dyn Runtime>>,
    ) {
        self.last.send_replace(Some(renewal));
        let mut receipts = Vec::new();
        for pod in registry.views().into_iter().map(|view| view.pod).filter(|pod| pod.is_unique()) {
            let handler = registry.view(&pod.metadata.uid).and_then(|view| view.handler);
            let Some(runtime) = handler.and_then(|handler| runtimes.get(handler)) else { continue };
            match extend_deadline(&**runtime, &pod, self.remaining(&pod).unwrap_or(UNLIMITED)).await {
                Ok(()) => receipts.extend(receipt(&pod)),
                Err(error) => {
                    tracing::warn!(pod = %pod.metadata.name, %error, "failed to extend the fencing deadline of a unique pod");
                }
            }
        }
        *self.receipts.lock() = receipts;
    }

    /// Adds a receipt to the lease for each pod whose requested deadline is now in effect.
    pub(super) fn add_receipts(&self, lease: &mut Lease) {
        let receipts = self.receipts.lock().join(",");
        if receipts.is_empty() {
            lease.metadata.annotations.remove(RECEIPTS);
        } else {
            lease.metadata.annotations.insert(RECEIPTS, receipts.into());
        }
    }

    /// Waits until a container of the pod may start: at once, unless the pod is unique.
    pub(super) async fn wait_until_admitted(
        &self,
        pod: &Arc<Pod>,
        registry: &Registry,
        client: &dyn Client,
        runtime: &dyn Runtime,
        is_restart: bool,
    ) {
        if !pod.is_unique() {
            return;
        }
        // Fencing may be suspended or resumed during the wait.
        let newest = || registry.view(&pod.metadata.uid).map_or_else(|| pod.clone(), |view| view.pod);
        let mut renewals = self.last.subscribe();
        loop {
            // Marked as seen before the request, so that a renewal in between is not missed.
            let _seen = renewals.borrow_and_update().is_some();
            if self.remaining(&newest()) == Some(Duration::ZERO) {
                // The sender lives as long as the agent.
                let _renewed = renewals.changed().await;
                continue;
            }
            match client.get(&pod.key()).await {
                Ok(stored) => {
                    if let Some(current) = stored.typed::<Pod>()
                        && current.metadata.uid == pod.metadata.uid
                        && !current.metadata.is_deleting()
                        && self.set_deadline(current, runtime).await
                    {
                        return;
                    }
                }
                // A delete event will follow.
                Err(ApiError::NotFound(_)) => {}
                // A pod that is not fenced is never replaced, so a restart is as safe as running on.
                Err(ApiError::Unavailable(_) | ApiError::Late(_)) if is_restart && !is_fenced(&newest()) => return,
                Err(error) => tracing::debug!(pod = %pod.metadata.name, %error, "cannot confirm that a pod belongs to \
                    this node"),
            }
            self.clock.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Gives a pod its deadline if it is fenced, and returns whether it may run. This never lifts a deadline, which a
    /// renewal may have set for a newer version of the pod.
    async fn set_deadline(&self, pod: &Pod, runtime: &dyn Runtime) -> bool {
        match self.remaining(pod) {
            Some(remaining) => !remaining.is_zero() && extend_deadline(runtime, pod, remaining).await.is_ok(),
            None => true,
        }
    }
}

/// Lifts the deadline of a pod whose fencing has been suspended. After a failure, the next renewal does so.
pub(super) async fn lift_deadline(runtime: &dyn Runtime, pod: &Pod) {
    if let Err(error) = extend_deadline(runtime, pod, UNLIMITED).await {
        tracing::debug!(pod = %pod.metadata.name, %error, "failed to clear the fencing deadline of a unique pod");
    }
}

/// Returns how long before its deadline the runtime starts to stop a pod: its grace period, but at most a quarter of
/// the remaining time.
fn time_to_stop(pod: &Pod, remaining: Duration) -> Duration {
    grace(pod).min(remaining / 4)
}

async fn extend_deadline(runtime: &dyn Runtime, pod: &Pod, remaining: Duration) -> Result<(), RuntimeError> {
    guarded(runtime.run_on(&pod.metadata.uid, remaining, time_to_stop(pod, remaining))).await
}
