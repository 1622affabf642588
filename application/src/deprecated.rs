//! Former names. They stay for programs that were written for earlier releases.

use crate::client::{IdempotencyKey, Write, WriteOptions};
use crate::controllers::healing::HealingController;
use crate::controllers::nodes::node_lifecycle::{HeartbeatTracker, ListenGuard, NodeLifecycle};
use crate::controllers::{Note, Outcome};
use crate::healing::nodes::{NodeObservation, RecoveryDecision, RecoveryStep, decide_recovery, next_step};
use crate::healing::{NodeFinder, RecoveryRules};
use crate::scheduling::{AllocatedResources, CycleInput, Nodes};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::ProvisionedNode;
use steersman_domain::recovery::Recovery;
use steersman_domain::{Key, Lease, Node, Str, Time};

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `IdempotencyKey`")]
pub type Request = IdempotencyKey;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `HealingController`")]
pub type Healings = HealingController;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `ListenGuard`")]
pub type Listening<'a> = ListenGuard<'a>;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `NodeFinder`")]
pub type Places = NodeFinder;

/// Former name of [`decide_recovery`].
#[deprecated(note = "renamed to `decide_recovery`")]
pub fn turn(last: &Recovery, observed: &NodeObservation<'_>, rules: &RecoveryRules) -> RecoveryDecision {
    decide_recovery(last, observed, rules)
}

/// Former name of [`next_step`].
#[deprecated(note = "renamed to `next_step`")]
pub fn deed(
    name: &str,
    node: Option<&Node>,
    found: Option<&ProvisionedNode>,
    (wanted, now): (bool, Time),
) -> RecoveryStep {
    next_step(name, node, found, (wanted, now))
}

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `NodeObservation`")]
pub type Signs<'a> = NodeObservation<'a>;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `CycleInput`")]
pub type Situation<'a> = CycleInput<'a>;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `AllocatedResources`")]
pub type Taken = AllocatedResources;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `Snapshot`")]
pub type World = Snapshot;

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
