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
/// A failed call that took this long counts as slow.
pub(super) const SLOW_CALL: Duration = Duration::from_secs(1);
/// How long a controller's writes fail without a call, after one of them was slow.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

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
    /// When the last attempt ended, which may have been abandoned early.
    pub(super) tried_at: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Failures {
    /// The newest is first.
    recent: VecDeque<Failure>,
    /// True if no call has succeeded since the last failure.
    pub(super) is_outage: bool,
    /// How long the last successful call took.
    pub(super) usual_duration: Duration,
    /// The number of calls that the repositories have accepted or rejected.
    pub(super) responses: u64,
}

impl Failures {
    /// Returns the timeout for a call that is likely to hang. It is long enough for a repository that is merely slow.
    pub(super) fn short_timeout(&self) -> Duration {
        SLOW_CALL.max(self.usual_duration * 2)
    }

    /// Returns whether a recent call for this subject kept other writes waiting.
    pub(super) fn was_slow(&self, subject: &Subject, now: Duration) -> bool {
        self.current(now).any(|failure| failure.was_slow && failure.subject == *subject)
    }

    /// Returns the failure to repeat if it is too soon to try this subject again. That applies only to controllers, which
    /// retry so quickly that their attempts would keep the repository busy all the time.
    pub(super) fn too_soon(&self, subject: &Subject, now: Duration) -> Option<&Failure> {
        if !matches!(subject, Subject::Controller(_)) {
            return None;
        }
        let is_recent = |failure: &&Failure| failure.was_slow && now < failure.tried_at + RETRY_PAUSE;
        self.current(now).find(|failure| failure.subject == *subject).filter(is_recent)
    }

    /// Records an abandoned attempt. It does not extend the failure's lifetime, so the subject gets the full timeout again.
    pub(super) fn add_attempt(&mut self, subject: &Subject, now: Duration) {
        self.recent.iter_mut().filter(|failure| failure.subject == *subject).for_each(|failure| failure.tried_at = now);
    }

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
