//! The mailbox of one worker attempt, open while its container runs.

use super::super::activity::Activity;
use super::super::message::Message;
use super::super::slot::Slot;
use super::super::switchboard::Switchboard;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{MessageError, Messenger, Recipient, RecipientKind};
use steersman_domain::{Str, Uid};
use tokio::sync::{Mutex, mpsc, watch};

/// Pods by namespace and name.
pub type PodNames = BTreeSet<(Str, Str)>;

/// The owner of a mailbox, and its connections to other workers.
#[derive(Clone)]
pub(super) struct Owner {
    pub(super) pod: Uid,
    pub(super) namespace: Str,
    pub(super) name: Str,
    pub(super) slot: Arc<Slot>,
    pub(super) switchboard: Switchboard,
    /// Sends to workers outside this process. `None`: there are none.
    pub(super) remote: Option<Arc<dyn Messenger>>,
    /// Names of all open mailboxes, for other processes.
    pub(super) open_names: Option<Arc<watch::Sender<PodNames>>>,
}

impl Owner {
    /// Adds or removes the name, depending on whether the mailbox is open.
    fn publish_state(&self) {
        let Some(open_names) = &self.open_names else { return };
        let name = (self.namespace.clone(), self.name.clone());
        let is_open = self.slot.is_open();
        open_names.send_if_modified(|names| if is_open { names.insert(name) } else { names.remove(&name) });
    }
}

/// One attempt of a worker.
pub(super) struct Run {
    owner: Owner,
    pub(super) attempt: u32,
    activity: Arc<Activity>,
    waiting: Mutex<mpsc::Receiver<Message>>,
    ended: watch::Sender<bool>,
}

impl Run {
    /// Opens the mailbox.
    pub(super) fn begin(owner: Owner, attempt: u32, capacity: usize) -> Arc<Self> {
        let (sender, waiting) = mpsc::channel(capacity);
        let activity = Arc::new(Activity::default());
        owner.slot.open(owner.pod.clone(), attempt, sender, activity.clone());
        owner.publish_state();
        Arc::new(Run { owner, attempt, activity, waiting: Mutex::new(waiting), ended: watch::Sender::new(false) })
    }

    /// Rejects new messages. Those in the mailbox can still be taken and answered.
    pub(super) fn close(&self) {
        self.owner.slot.close(&(self.owner.pod.clone(), self.attempt));
        self.owner.publish_state();
    }

    /// Ends the run: pending requests get an error, and remaining messages go to other endpoints of
    /// the Service.
    pub(super) fn end(self: &Arc<Self>) {
        self.close();
        if self.ended.send_replace(true) {
            return;
        }
        let this = self.clone();
        // Without an executor, all pending messages are dropped here.
        let Ok(executor) = tokio::runtime::Handle::try_current() else { return };
        executor.spawn(async move {
            let mut waiting = this.waiting.lock().await;
            waiting.close();
            while let Ok(message) = waiting.try_recv() {
                this.owner.switchboard.forward_to_service(message);
            }
        });
    }

    /// Waits until the worker has ended.
    pub(super) async fn ended(&self) {
        let mut ended = self.ended.subscribe();
        // The sender lives as long as this run.
        let _closed = ended.wait_for(|ended| *ended).await;
    }

    /// Returns the next message, or `None` if there will be none. Cancel safe.
    pub(super) async fn next(&self) -> Option<Message> {
        let mut waiting = self.waiting.lock().await;
        loop {
            if let Some(message) = waiting.recv().await?.unless_ping() {
                self.activity.record_message();
                return Some(message.mark_taken());
            }
        }
    }

    /// Returns the number of waiting messages.
    #[cfg(test)]
    pub(super) fn waiting(&self) -> usize {
        self.owner.slot.waiting()
    }

    pub(super) fn namespace(&self) -> &str {
        &self.owner.namespace
    }

    pub(super) fn pod_name(&self) -> impl fmt::Display {
        &self.owner.name
    }

    /// Sends a message or request to another worker.
    pub(super) async fn call(
        &self,
        to: &Recipient,
        value: Value,
        timeout: Duration,
        expects_reply: bool,
    ) -> Result<Value, MessageError> {
        let local = self.owner.switchboard.address_from(to, Some(self.owner.slot.clone())).within(timeout);
        // A Service can have workers outside this process.
        if let Some(remote) =
            self.owner.remote.as_ref().filter(|_| to.kind == RecipientKind::Service || !local.is_ready())
        {
            return match expects_reply {
                true => remote.ask(to, value, timeout).await,
                false => remote.send(to, value, timeout).await.map(|()| Value::Null),
            };
        }
        match expects_reply {
            true => local.ask(value).await,
            false => local.send(value).await.map(|()| Value::Null),
        }
    }
}
