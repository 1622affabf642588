//! Former methods, for programs that were written for earlier releases. Other aliases stay at their paths.

use crate::client::{Write, WriteOptions};
use crate::controllers::nodes::node_lifecycle::{HeartbeatTracker, NodeLifecycle};
use crate::controllers::{Note, Outcome};
use crate::scheduling::Nodes;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Key, Lease, Str};

impl HeartbeatTracker {
    /// Former name of [`Self::on_renewal`].
    #[deprecated(note = "renamed to `on_renewal`")]
    pub fn hear(&self, lease: &Lease, now: Duration) {
        self.on_renewal(lease, now)
    }
}

impl NodeLifecycle {
    /// Former name of [`Self::with_tracker`].
    #[deprecated(note = "renamed to `with_tracker`")]
    pub fn knowing(self, tracker: Arc<HeartbeatTracker>) -> Self {
        self.with_tracker(tracker)
    }
}

impl Nodes {
    /// Former name of [`Self::set_terminating`].
    #[deprecated(note = "renamed to `set_terminating`")]
    pub fn set_going(&mut self, key: &Key, terminating: bool) {
        self.set_terminating(key, terminating)
    }
}

impl Outcome {
    /// Former name of [`Self::is_converged`].
    #[deprecated(note = "renamed to `is_converged`")]
    pub fn is_settled(&self) -> bool {
        self.is_converged()
    }

    /// Former name of [`Self::write_with_event`].
    #[deprecated(note = "renamed to `write_with_event`")]
    pub fn write_noting(&mut self, write: Write, note: Note) {
        self.write_with_event(write, note)
    }

    /// Former name of [`Self::requeue_after`].
    #[deprecated(note = "renamed to `requeue_after`")]
    pub fn look_again(&mut self, after: Duration) {
        self.requeue_after(after)
    }
}

impl WriteOptions {
    /// Former name of [`Self::author`].
    #[deprecated(note = "renamed to `author`")]
    pub fn who(&self) -> Str {
        self.author()
    }
}
