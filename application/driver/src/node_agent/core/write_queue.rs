//! Statuses and events of all pods of a node that are to be written. Only the newest status of each
//! pod is kept.

use super::events::{EventCorrelator, EventRecord, EventWrite};
use super::inbox::Inbox;
use super::shared_status::SharedStatus;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use steersman_domain::{Pod, Time, Uid};
use tokio::sync::Notify;

/// Maximum number of pods per request: covers all pods of a typical node, and is small enough for
/// any server.
const MAX_BATCH: usize = 500;

/// Maximum number of queued events. Further ones are dropped, because nothing depends on events.
const MAX_QUEUED_EVENTS: usize = 1000;

/// A queued status.
#[derive(Clone, Debug)]
pub(crate) struct PendingStatus {
    /// The newest known version of the pod; its revision is the precondition.
    pub(crate) base: Arc<Pod>,
    pub(crate) status: SharedStatus,
    pub(crate) inbox: Arc<Inbox>,
    /// `Some` if the worker waits for the write; `Some(true)` if the object is then deleted.
    pub(crate) report: Option<bool>,
}

#[derive(Default)]
struct Queue {
    statuses: BTreeMap<Uid, PendingStatus>,
    events: VecDeque<EventWrite>,
    correlator: EventCorrelator,
    busy: bool,
}

/// The write queue.
#[derive(Default)]
pub(crate) struct WriteQueue {
    queue: Mutex<Queue>,
    notify: Notify,
    idle: Notify,
}

impl WriteQueue {
    /// Waits until something is queued.
    pub(crate) async fn wait(&self) {
        self.idle.notify_waiters();
        self.notify.notified().await;
    }

    /// Queues a status, replacing an older one of the same pod. A worker that waited for the old
    /// one waits for the new one.
    pub(crate) fn push_status(&self, mut pending: PendingStatus) {
        let mut queue = self.queue.lock();
        let uid = pending.inbox.uid().clone();
        pending.report = pending.report.or(queue.statuses.get(&uid).and_then(|older| older.report));
        queue.statuses.insert(uid, pending);
        drop(queue);
        self.notify.notify_one();
    }

    /// Queues an event.
    pub(crate) fn push_event(&self, node: &str, pod: &Pod, event: EventRecord, now: Time, random: u64) {
        let mut queue = self.queue.lock();
        let write = queue.correlator.record(node, pod, event, now, random);
        if queue.events.len() < MAX_QUEUED_EVENTS {
            queue.events.push_back(write);
        }
        drop(queue);
        self.notify.notify_one();
    }

    /// Waits until the queue is empty.
    pub(crate) async fn flushed(&self) {
        loop {
            let idle = self.idle.notified();
            {
                let queue = self.queue.lock();
                if !queue.busy && queue.statuses.is_empty() && queue.events.is_empty() {
                    return;
                }
            }
            idle.await;
        }
    }

    /// Returns the next batch; `None`: nothing is queued.
    pub(crate) fn take(&self) -> Option<(Vec<PendingStatus>, Vec<EventWrite>)> {
        let mut queue = self.queue.lock();
        let mut statuses = Vec::new();
        while statuses.len() < MAX_BATCH
            && let Some((_, pending)) = queue.statuses.pop_first()
        {
            statuses.push(pending);
        }
        let events: Vec<EventWrite> = queue.events.drain(..).collect();
        queue.busy = !statuses.is_empty() || !events.is_empty();
        queue.busy.then_some((statuses, events))
    }

    /// Requeues a failed status, unless a newer one is queued. The newer one inherits its follow-up
    /// actions.
    pub(crate) fn requeue(&self, pending: PendingStatus) {
        let mut queue = self.queue.lock();
        let report = pending.report;
        let waiting = queue.statuses.entry(pending.inbox.uid().clone()).or_insert(pending);
        waiting.report = waiting.report.or(report);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::PodStatus;

    #[test]
    fn newer_status_inherits_the_waiting_worker() {
        let writer = WriteQueue::default();
        let inbox = Arc::new(Inbox::new(Uid("1".into())));
        let status = |message: &str, report| {
            let status = PodStatus { message: message.into(), ..PodStatus::default() };
            let status = SharedStatus::Newer(Arc::new(status));
            PendingStatus { base: Arc::default(), status, inbox: inbox.clone(), report }
        };
        let taken = || {
            let (mut statuses, _) = writer.take().expect("something waits");
            let pending = statuses.pop().expect("a status");
            (pending.status.message.to_string(), pending.report)
        };
        writer.push_status(status("last", Some(true)));
        writer.push_status(status("newer", None));
        assert_eq!(taken(), ("newer".into(), Some(true)));
        // The previous write was in progress when the newer status was queued, and failed.
        writer.push_status(status("newer", None));
        writer.requeue(status("last", Some(true)));
        assert_eq!(taken(), ("newer".into(), Some(true)));
    }
}
