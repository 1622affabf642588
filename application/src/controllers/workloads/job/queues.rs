//! Job queues: which waiting Job gets the next free place, and which finished Jobs are no longer kept.
//!
//! The number of active pods comes from the snapshot. The rest is rebuilt when a new leader reconciles every Job once,
//! so a backlog of any length costs nothing until a place becomes free.

use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::jobs::{self, CONCURRENCY, KEEP_LAST};
use steersman_domain::{Job, Key, Resource as _, Revision, Str};

/// A queue's namespace and name.
type QueueId = (Str, Str);

/// Jobs in the order of their last change, each with its own limit.
type Line = BTreeMap<(Revision, Key), usize>;

#[derive(Clone, Debug, Default)]
struct Queue {
    waiting: Line,
    /// Jobs that may create a pod, but whose pod is not in the snapshot yet. They count as active.
    admitted: BTreeSet<Key>,
    succeeded: Line,
    failed: Line,
}

/// Where a Job is in its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Waiting(Revision),
    Admitted,
    Succeeded(Revision),
    Failed(Revision),
    /// Too many newer Jobs have finished.
    Expired,
}

/// All queues. A Job that has an active pod, or is waiting for a retry, has no place in its queue.
#[derive(Clone, Debug, Default)]
pub(super) struct Queues {
    queues: BTreeMap<QueueId, Queue>,
    places: BTreeMap<Key, (QueueId, Place)>,
    /// Namespaces in which a Job was reconciled since the last call of [`Queues::advance`].
    changed: BTreeSet<Str>,
}

fn limit(job: &Job, annotation: &str) -> Option<usize> {
    jobs::number(&job.metadata, annotation).map(|limit| usize::try_from(limit).unwrap_or(usize::MAX))
}

impl Queues {
    /// Notes that a Job is being reconciled, possibly because one of its pods has freed a place.
    pub(super) fn touch(&mut self, key: &Key) {
        if !self.queues.is_empty() && !self.changed.contains(&key.namespace) {
            self.changed.insert(key.namespace.clone());
        }
    }

    /// Returns whether a Job may create a pod now. If not, the Job joins the end of the line.
    pub(super) fn request(&mut self, job: &Job) -> bool {
        let (Some(name), Some(limit)) = (jobs::queue(&job.metadata), limit(job, CONCURRENCY)) else { return true };
        let key = job.key();
        let since = match self.places.get(&key) {
            Some((_, Place::Admitted)) => return true,
            Some((_, Place::Waiting(since))) => *since,
            _ => job.metadata.resource_version,
        };
        self.enter(&key, name, Place::Waiting(since)).waiting.insert((since, key), limit);
        false
    }

    /// Records a finished Job. Returns whether it should be deleted to make room for newer ones.
    pub(super) fn finish(&mut self, job: &Job, has_succeeded: bool) -> bool {
        let key = job.key();
        let (Some(name), Some(limit)) = (jobs::queue(&job.metadata), limit(job, KEEP_LAST)) else {
            self.leave(&key);
            return false;
        };
        let since = job.metadata.resource_version;
        match self.places.get(&key) {
            Some((_, Place::Expired)) => return true,
            Some((_, Place::Succeeded(_) | Place::Failed(_))) => {}
            _ if has_succeeded => {
                _ = self.enter(&key, name, Place::Succeeded(since)).succeeded.insert((since, key), limit)
            }
            _ => _ = self.enter(&key, name, Place::Failed(since)).failed.insert((since, key), limit),
        }
        false
    }

    fn enter(&mut self, key: &Key, name: &Str, place: Place) -> &mut Queue {
        self.leave(key);
        let id = (key.namespace.clone(), name.clone());
        self.changed.insert(key.namespace.clone());
        self.places.insert(key.clone(), (id.clone(), place));
        self.queues.entry(id).or_default()
    }

    /// Removes a Job from its queue.
    pub(super) fn leave(&mut self, key: &Key) {
        let Some((id, place)) = self.places.remove(key) else { return };
        let Some(queue) = self.queues.get_mut(&id) else { return };
        match place {
            Place::Waiting(since) => _ = queue.waiting.remove(&(since, key.clone())),
            Place::Admitted => _ = queue.admitted.remove(key),
            Place::Succeeded(since) => _ = queue.succeeded.remove(&(since, key.clone())),
            Place::Failed(since) => _ = queue.failed.remove(&(since, key.clone())),
            Place::Expired => {}
        }
        if queue.is_empty() {
            self.queues.remove(&id);
        }
    }

    /// Admits waiting Jobs to the free places, and expires the oldest finished Jobs. Returns the Jobs that it affected.
    pub(super) fn advance(&mut self, snapshot: &Snapshot) -> Vec<Key> {
        let mut affected = Vec::new();
        for namespace in std::mem::take(&mut self.changed) {
            let from_first = self.queues.range_mut((namespace.clone(), Str::default())..);
            for (id, queue) in from_first.take_while(|(id, _)| id.0 == namespace) {
                for (key, place) in queue.advance(snapshot.active_in_queue(&id.0, &id.1)) {
                    self.places.insert(key.clone(), (id.clone(), place));
                    affected.push(key);
                }
            }
        }
        affected
    }
}

impl Queue {
    fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.admitted.is_empty() && self.succeeded.is_empty() && self.failed.is_empty()
    }

    /// Returns the Jobs that have a new place, given the number of active pods.
    fn advance(&mut self, active: usize) -> Vec<(Key, Place)> {
        let mut moved = Vec::new();
        while let Some(first) = self.waiting.first_entry()
            && active + self.admitted.len() < *first.get()
        {
            let ((_, key), _) = first.remove_entry();
            self.admitted.insert(key.clone());
            moved.push((key, Place::Admitted));
        }
        for line in [&mut self.succeeded, &mut self.failed] {
            // The newest Job has the current limit. It always stays, so that a watcher can see its outcome.
            let limit = line.last_key_value().map_or(0, |(_, limit)| *limit).max(1);
            while line.len() > limit
                && let Some(((_, key), _)) = line.pop_first()
            {
                moved.push((key, Place::Expired));
            }
        }
        moved
    }
}
