//! All times at which the machine continues without an observation. They follow the wall clock,
//! like the times in objects.

use super::step::Earliest;
use std::collections::BTreeMap;
use steersman_domain::{Str, Time};

/// A timer of the pod's state machine. `activeDeadlineSeconds` is the one time that is not
/// stored, because it follows from the pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Deadline {
    /// The sandbox is created again, or the remains of a lost one are removed again.
    SandboxRetry,
    /// The volumes are prepared again.
    VolumesRetry,
    /// A container whose start was blocked is started again.
    StartRetry(Str),
    /// The back-off of an exited container is over.
    Restart(Str),
    /// A container that could not be stopped is stopped again.
    StopRetry(Str),
    /// The timeout for connections to close.
    DrainTimeout,
    /// The grace period is over: the remaining containers are killed.
    Kill,
    /// The timeout for the runtime to report exits.
    ExitReports,
    /// The address and volumes of a terminated pod are released again.
    ReleaseRetry,
}

/// The deadlines that are set. One that has passed has no effect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Deadlines(BTreeMap<Deadline, Time>);

impl Deadlines {
    /// Returns the time of a deadline, if it is set.
    pub(super) fn at(&self, deadline: &Deadline) -> Option<Time> {
        self.0.get(deadline).copied()
    }

    /// Sets or moves a deadline.
    pub(super) fn set(&mut self, deadline: Deadline, at: Time) {
        self.0.insert(deadline, at);
    }

    /// Removes a deadline.
    pub(super) fn clear(&mut self, deadline: &Deadline) {
        self.0.remove(deadline);
    }

    /// Moves a deadline forward, never back.
    pub(super) fn bring_forward(&mut self, deadline: &Deadline, to: Time) {
        if let Some(at) = self.0.get_mut(deadline) {
            *at = to.min(*at);
        }
    }

    /// Sets the deadlines of a container that has exited.
    pub(super) fn after_exit(&mut self, container: &str, restart_at: Time) {
        self.clear(&Deadline::StopRetry(container.into()));
        self.set(Deadline::Restart(container.into()), restart_at);
    }

    /// Returns whether a deadline has passed or is not set. If not, the machine waits for it.
    pub(super) fn has_passed(&self, deadline: &Deadline, now: Time, until: &mut Earliest) -> bool {
        match self.at(deadline) {
            Some(at) if now < at => {
                until.add(at);
                false
            }
            Some(_) | None => true,
        }
    }

    /// Adjusts all deadlines after a change of the wall clock by microseconds, so that waits keep
    /// their duration.
    pub(super) fn shift(&mut self, by: i64) {
        for at in self.0.values_mut() {
            *at = Time::from_micros(at.micros().saturating_add(by));
        }
    }
}
