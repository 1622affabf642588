//! Follows the changes that other hosts make, to wake runners and to deliver results.

use super::JobClient;
use crate::jobs::local_queue::LocalQueue;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::jobs::QueueRead;
use steersman_domain::ports::StoreError;

/// The delay before listening again after an error.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// How often all subscribed jobs are read. Some deletions, such as plain SQL, send no notice.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// How many jobs one read selects.
const MAX_IDS_PER_READ: usize = 1000;

impl JobClient {
    pub(super) fn start_listening(&self) {
        if self.0.ports.store.is_in_memory() || self.0.is_listening.swap(true, Ordering::Relaxed) {
            return;
        }
        let client = self.clone();
        self.spawn("job-notices", Box::pin(async move { _ = tokio::join!(biased; client.listen(), client.poll()) }));
    }

    async fn listen(&self) {
        loop {
            let Err(error) = self.follow_notices().await;
            tracing::debug!(%error, "failed to follow job queues, retrying");
            self.0.ports.clock.sleep(RETRY_INTERVAL).await;
        }
    }

    async fn follow_notices(&self) -> Result<Infallible, StoreError> {
        let mut notices = self.0.ports.store.notices().await?;
        // Anything may have changed while nobody was listening.
        self.0.activity.send_replace(());
        for queue in self.local_queues() {
            queue.wake();
            self.check_subscriptions(&queue, None).await?;
        }
        loop {
            for notice in notices.next().await? {
                let queue = self.local(&notice.queue);
                self.announce(&queue);
                self.check_subscriptions(&queue, Some(&notice.ended)).await?;
            }
        }
    }

    async fn poll(&self) {
        let clock = &self.0.ports.clock;
        let mut took = Duration::ZERO;
        loop {
            // A caller may hold a million handles, so this backs off to a tenth of the time.
            clock.sleep(POLL_INTERVAL.max(took * 10)).await;
            let started = clock.monotonic();
            let mut is_available = true;
            for queue in self.local_queues() {
                is_available &= self.check_subscriptions(&queue, None).await.is_ok();
            }
            took = if is_available { clock.monotonic().saturating_sub(started) } else { Duration::ZERO };
        }
    }

    /// Settles the subscriptions to those of `ids` that have ended. `None` checks all subscriptions.
    pub(in crate::jobs) async fn check_subscriptions(
        &self,
        queue: &LocalQueue,
        ids: Option<&[Str]>,
    ) -> Result<(), StoreError> {
        for subscribed in queue.subscribed(ids).chunks(MAX_IDS_PER_READ) {
            let read = QueueRead { ids: subscribed.iter().map(|job| job.id.clone()).collect(), ..QueueRead::default() };
            queue.settle_from(subscribed, &self.view(queue, &read).await?.jobs);
        }
        Ok(())
    }
}
