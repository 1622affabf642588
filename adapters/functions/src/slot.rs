//! The mailbox of a pod name.

use super::activity::Activity;
use super::message::Message;
use parking_lot::RwLock;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use steersman_domain::Uid;
use steersman_domain::ports::{MessageError, Recipient};
use tokio::sync::mpsc;

/// The open mailbox of a run.
struct Inbox {
    /// Pod and attempt of the owner.
    owner: (Uid, u32),
    sender: mpsc::Sender<Message>,
    activity: Arc<Activity>,
}

/// The entry of a pod name, which replacement pods share.
pub(crate) struct Slot {
    pub(crate) recipient: Recipient,
    inbox: RwLock<Option<Inbox>>,
    /// Number of sandboxes with this name: more than one while a pod is being replaced.
    sandboxes: AtomicUsize,
}

/// The reason why a mailbox rejected a message, with the message.
pub(crate) enum RejectedMessage {
    Closed(Message),
    Full(Message, mpsc::Sender<Message>),
}

impl Slot {
    pub(crate) fn new(recipient: Recipient) -> Self {
        Slot { recipient, inbox: RwLock::default(), sandboxes: AtomicUsize::new(0) }
    }

    pub(crate) fn add_sandbox(&self) {
        self.sandboxes.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn remove_sandbox(&self) {
        self.sandboxes.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns whether a pod with this name exists, or is being replaced.
    pub(crate) fn has_sandbox(&self) -> bool {
        self.sandboxes.load(Ordering::Relaxed) > 0
    }

    /// Opens the mailbox of a run.
    pub(crate) fn open(&self, pod: Uid, attempt: u32, sender: mpsc::Sender<Message>, activity: Arc<Activity>) {
        *self.inbox.write() = Some(Inbox { owner: (pod, attempt), sender, activity });
    }

    /// Rejects new messages for a run. Those in its mailbox stay there.
    pub(crate) fn close(&self, owner: &(Uid, u32)) {
        let mut inbox = self.inbox.write();
        let closed = if inbox.as_ref().is_some_and(|inbox| inbox.owner == *owner) { inbox.take() } else { None };
        drop(inbox);
        // Dropped outside the lock: it may be the last sender, which wakes the function.
        drop(closed);
    }

    pub(crate) fn offer(&self, message: Message) -> Result<(), RejectedMessage> {
        let inbox = self.inbox.read();
        let Some(inbox) = &*inbox else { return Err(RejectedMessage::Closed(message)) };
        inbox.sender.try_send(message).map_err(|error| match error {
            mpsc::error::TrySendError::Closed(message) => RejectedMessage::Closed(message),
            mpsc::error::TrySendError::Full(message) => RejectedMessage::Full(message, inbox.sender.clone()),
        })
    }

    /// Puts a ping into the mailbox of a pod. Returns the reason if that is impossible.
    pub(crate) fn ping(&self, pod: &Uid, message: Message) -> Result<(), String> {
        let inbox = self.inbox.read();
        let inbox = inbox.as_ref().filter(|inbox| inbox.owner.0 == *pod);
        let inbox = inbox.ok_or("the mailbox is not accepting messages")?;
        inbox.sender.try_send(message).map_err(|error| match error {
            mpsc::error::TrySendError::Closed(_) => "the mailbox is not accepting messages".to_owned(),
            mpsc::error::TrySendError::Full(_) => {
                format!("the mailbox is full ({} messages)", inbox.sender.max_capacity())
            }
        })
    }

    /// Returns whether the mailbox accepts messages.
    pub(crate) fn is_open(&self) -> bool {
        self.inbox.read().is_some()
    }

    /// Returns the number of waiting messages, plus one if the function is busy. `None` if the
    /// mailbox accepts none.
    pub(crate) fn load(&self) -> Option<usize> {
        let inbox = self.inbox.read();
        let inbox = inbox.as_ref()?;
        let queued = inbox.sender.max_capacity() - inbox.sender.capacity();
        Some(queued + usize::from(!inbox.activity.is_waiting()))
    }

    /// Returns the number of messages in the mailbox.
    pub(crate) fn waiting(&self) -> usize {
        let inbox = self.inbox.read();
        inbox.as_ref().map_or(0, |inbox| inbox.sender.max_capacity() - inbox.sender.capacity())
    }

    /// Returns the reason why the mailbox is closed.
    pub(crate) fn closed_error(&self) -> MessageError {
        match self.has_sandbox() {
            false => MessageError::NotFound(self.recipient.clone()),
            true => MessageError::NotReady(self.recipient.clone()),
        }
    }
}
