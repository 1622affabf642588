//! Inbox of a pod worker. Its size is bounded: only the newest version of the object is kept, and
//! each observation is the result of a step or concerns the only running attempt of a container.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use steersman_application::pod::Observation;
use steersman_domain::{Pod, Uid};
use tokio::sync::{Notify, watch};

/// Messages since the last read.
#[derive(Debug, Default)]
pub(crate) struct Messages {
    pub(crate) pod: Option<Arc<Pod>>,
    pub(crate) observations: VecDeque<Observation>,
}

/// The inbox of one pod worker.
#[derive(Debug)]
pub(crate) struct Inbox {
    uid: Uid,
    messages: Mutex<Messages>,
    notify: Notify,
    is_terminating: watch::Sender<bool>,
}

impl Inbox {
    pub(crate) fn new(uid: Uid) -> Self {
        Inbox { uid, messages: Mutex::default(), notify: Notify::new(), is_terminating: watch::Sender::new(false) }
    }

    /// Ends the pulls of the pod, which would delay its termination.
    pub(crate) fn begin_termination(&self) {
        self.is_terminating.send_replace(true);
    }

    /// Returns once the pod terminates.
    pub(crate) async fn terminating(&self) {
        // The sender outlives the wait, which therefore cannot fail.
        _ = self.is_terminating.subscribe().wait_for(|is_terminating| *is_terminating).await;
    }

    pub(crate) fn uid(&self) -> &Uid {
        &self.uid
    }

    /// Delivers a newer version of the object. Older versions are ignored.
    pub(crate) fn update_pod(&self, pod: &Arc<Pod>) {
        let mut messages = self.messages.lock();
        let newer = messages.pod.as_ref().is_none_or(|p| p.metadata.resource_version < pod.metadata.resource_version);
        if newer {
            messages.pod = Some(Arc::clone(pod));
        }
        drop(messages);
        self.notify.notify_one();
    }

    pub(crate) fn push(&self, observation: Observation) {
        let mut messages = self.messages.lock();
        // These observations only trigger a refresh, so duplicates are dropped.
        let repeated = observation == Observation::SourcesChanged && messages.observations.contains(&observation);
        if !repeated {
            messages.observations.push_back(observation);
        }
        drop(messages);
        self.notify.notify_one();
    }

    /// Makes the worker publish the status again, after a change of its node.
    pub(crate) fn wake(&self) {
        self.notify.notify_one();
    }

    pub(crate) fn take(&self) -> Messages {
        std::mem::take(&mut *self.messages.lock())
    }

    /// Waits for a message. Cancel-safe.
    pub(crate) async fn wait_for_message(&self) {
        self.notify.notified().await;
    }
}
