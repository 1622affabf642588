//! The result of a reconciliation.

use crate::client::Write;
use std::time::Duration;
use steersman_domain::healing::HealingEvent;
use steersman_domain::{Key, Uid};

/// An Event to record about an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// The object the event is about.
    pub about: Key,
    /// Its uid.
    pub uid: Uid,
    /// Type `Warning` instead of `Normal`.
    pub is_warning: bool,
    /// Reason in CamelCase, such as `ScalingReplicaSet`.
    pub reason: &'static str,
    /// The event message.
    pub message: String,
}

/// A healing action on a pod or node, to be recorded as a healing event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heal {
    /// The pod or the node.
    pub about: Key,
    /// Its uid.
    pub uid: Uid,
    /// Index of the write that performs the action. The event records its success, and is omitted
    /// if the snapshot was stale. `None`: another component performs it.
    pub write: Option<usize>,
    /// The event. The recorder sets its id and success.
    pub event: HealingEvent,
}

/// The outcome of reconciling one object. The default is: nothing to do.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// Writes to send in order as one group. Each is safe on stale input, because of its
    /// preconditions (revision, uid, absence).
    pub writes: Vec<Write>,
    /// Reconcile again after this time even without changes, for example because of a deadline or
    /// `minReadySeconds`.
    pub requeue_after: Option<Duration>,
    /// Events to record after all writes have succeeded.
    pub notes: Vec<Note>,
    /// Events to record after one write (by index) has succeeded, independent of the others.
    pub notes_of_writes: Vec<(usize, Note)>,
    /// Healing events to record.
    pub heals: Vec<Heal>,
    /// Decisions and their reasons as text. Shown by `steer why`.
    pub why: Vec<String>,
}

impl Outcome {
    /// Returns whether there is nothing to write: the object is in its desired state.
    pub fn is_converged(&self) -> bool {
        self.writes.is_empty()
    }

    /// Adds a write, and an event to record after its success.
    pub fn write_with_event(&mut self, write: Write, note: Note) {
        self.notes_of_writes.push((self.writes.len(), note));
        self.writes.push(write);
    }

    /// Requests another reconciliation after at most this time.
    pub fn requeue_after(&mut self, after: Duration) {
        self.requeue_after = Some(self.requeue_after.map_or(after, |old| old.min(after)));
    }
}
