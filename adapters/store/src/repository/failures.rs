//! The calls of the repositories that have failed lately. They tell why a cluster is in trouble, and which objects
//! would hold up others.

use std::collections::VecDeque;
use std::time::Duration;
use steersman_domain::ports::Op;
use steersman_domain::{Key, Uid};

/// The number of subjects that are remembered.
const MAX_FAILURES: usize = 64;
/// The time for which a failure counts, unless its subject is written before.
const LIFETIME: Duration = Duration::from_secs(120);

/// The objects that a call is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Object(Key),
    /// All objects of a controller, whose next attempt may have another name.
    Controller(Uid),
    /// The objects of failed writes, which are taken back.
    Leftovers,
}

impl Subject {
    pub(super) fn of(op: &Op) -> Self {
        match op {
            Op::Put(key, object) => match object.meta().controller() {
                Some(owner) => Subject::Controller(owner.uid.clone()),
                None => Subject::Object(key.clone()),
            },
            Op::Delete(key) => Subject::Object(key.clone()),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) subject: Subject,
    pub(super) message: String,
    /// True if the call has kept other writes waiting.
    pub(super) was_slow: bool,
    /// By the monotonic clock.
    pub(super) at: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Failures {
    /// The newest is first.
    recent: VecDeque<Failure>,
    /// True if no call has succeeded since the last failure.
    pub(super) is_outage: bool,
}

impl Failures {
    pub(super) fn add(&mut self, failure: Failure) {
        self.forget(&failure.subject);
        self.recent.push_front(failure);
        self.recent.truncate(MAX_FAILURES);
    }

    pub(super) fn forget(&mut self, subject: &Subject) {
        self.recent.retain(|failure| failure.subject != *subject);
    }

    /// Returns the failures that still count, the newest first.
    pub(super) fn current(&self, now: Duration) -> impl Iterator<Item = &Failure> {
        self.recent.iter().filter(move |failure| now.saturating_sub(failure.at) < LIFETIME)
    }
}
