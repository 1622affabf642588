//! A pause of the containers of a pod, for a copy of their volumes. The shim ends it by its own deadline, so that no
//! container stays frozen when its agent hangs or dies.

use super::connection::ResponseTarget;
use crate::process::cgroup::{Freezer, Group};
use crate::process::wire::{Failure, Frame, Request};
use std::time::{Duration, Instant};

/// Interval between checks whether the containers stand still.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// A pause. Dropping it thaws the containers.
#[derive(Debug)]
pub(super) struct Pause {
    /// The request that has begun it.
    pub(super) waiter: ResponseTarget,
    pub(super) deadline: Instant,
    /// True once all containers were seen to stand still.
    pub(super) is_frozen: bool,
    /// The requests that wait for its end, each with its connection.
    pub(super) delayed: Vec<(u64, Frame<Request>)>,
    freezers: Vec<Freezer>,
}

impl Pause {
    /// Begins to freeze the containers with these cgroups.
    pub(super) fn begin<'a>(
        waiter: ResponseTarget,
        groups: impl Iterator<Item = &'a Group>,
        limit: Duration,
    ) -> Result<Self, Failure> {
        let deadline = Instant::now().checked_add(limit);
        let deadline = deadline.ok_or_else(|| Failure::Refused(format!("a pause of {limit:?} is too long")))?;
        let Some(freezers) = groups.map(Group::freezer).collect::<Option<Vec<Freezer>>>() else {
            return Err(Failure::Refused("the node has no cgroups that can freeze its containers".to_owned()));
        };
        for freezer in &freezers {
            freezer.freeze().map_err(|error| Failure::Unavailable(error.to_string()))?;
        }
        Ok(Pause { waiter, deadline, is_frozen: false, delayed: Vec::new(), freezers })
    }

    /// Returns whether a request must wait for the end of a pause. A new container would write to the volumes. A new
    /// command would freeze before its `exec`, and the shim would wait for that without watching its deadline.
    pub(super) fn delays(request: &Request) -> bool {
        matches!(request, Request::Start(_) | Request::Exec { .. } | Request::OpenStream(_) | Request::Act(..))
    }

    /// Returns true once, when all containers stand still.
    pub(super) fn has_just_frozen(&mut self) -> bool {
        if self.is_frozen {
            return false;
        }
        self.is_frozen = self.freezers.iter().all(Freezer::is_frozen);
        self.is_frozen
    }

    /// Returns whether the pause is still the one that the sender of a request has relied on.
    pub(super) fn has_lasted(&self, asker: ResponseTarget, now: Instant) -> bool {
        self.is_frozen && now < self.deadline && asker.connection == self.waiter.connection
    }

    pub(super) fn next_check(&self) -> Instant {
        if self.is_frozen { self.deadline } else { self.deadline.min(Instant::now() + CHECK_INTERVAL) }
    }
}
