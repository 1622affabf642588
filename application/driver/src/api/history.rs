//! Object history: an object at an earlier revision, its changes since, and the differences between
//! two revisions. Read from the store, which retains it for the time set in
//! `reconcile::housekeeping`.

use super::Api;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use steersman_application::client::ApiError;
use steersman_domain::ports::{Change, Scope, StoreError};
use steersman_domain::{Key, Revision, Stored, Str, Time};

/// A revision and its commit time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    /// The revision.
    pub revision: Revision,
    /// Commit time.
    pub time: Time,
}

/// The changes of one object.
#[derive(Clone, Debug)]
pub struct History {
    /// Start of the retained history.
    pub since: Point,
    /// Changes with their time, oldest first.
    pub changes: Vec<(Time, Change)>,
    /// Number of older retained changes that were omitted.
    pub left_out: usize,
}

/// An object that differs between two revisions.
#[derive(Clone, Debug)]
pub struct ObjectDiff {
    /// The earlier state; `None`: it did not exist.
    pub before: Option<Arc<Stored>>,
    /// The later state; `None`: it was deleted.
    pub after: Option<Arc<Stored>>,
    /// Time and revision of the last change.
    pub last: Point,
    /// Author of the creation, the deletion or the last change of the spec; else of the last change.
    pub by: Str,
}

/// Returns the author of a change that creates an object, changes its spec or begins its deletion.
fn intent(change: &Change) -> Option<Str> {
    let state = |stored: &Stored| (stored.object.meta().generation, stored.object.meta().is_deleting());
    match change {
        Change::Put { before, after } => (before.as_deref().map(state) != Some(state(after))).then(|| after.by.clone()),
        Change::Delete { before, last } => (!before.object.meta().is_deleting()).then(|| last.by.clone()),
    }
}

impl Api {
    /// Returns the oldest and the newest readable revision.
    pub async fn retained_range(&self) -> Result<(Point, Point), ApiError> {
        let head = self.head().await?;
        Ok((self.point(head.oldest).await?, self.point(head.revision).await?))
    }

    /// Returns the commit time of a revision.
    pub async fn point(&self, revision: Revision) -> Result<Point, ApiError> {
        self.newest(revision).await?;
        match self.store.time_of(revision).await {
            Ok(time) => Ok(Point { revision, time }),
            Err(error) => Err(self.expired_error(error).await),
        }
    }

    /// Returns the newest revision that was committed at or before a time.
    ///
    /// # Errors
    /// [`ApiError::Expired`] if that is before the retained history; the message names its start.
    pub async fn revision_at(&self, time: Time) -> Result<Revision, ApiError> {
        self.store.fresh().await?;
        match self.store.revision_at(time).await {
            Ok(revision) => Ok(revision),
            Err(StoreError::Compacted { .. }) => {
                let (oldest, _) = self.retained_range().await?;
                Err(ApiError::Expired(format!(
                    "{time} is before the retained history: the oldest readable revision is {}, from {}",
                    oldest.revision, oldest.time
                )))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Returns an object at a revision.
    pub async fn get_at(&self, key: &Key, at: Revision) -> Result<Arc<Stored>, ApiError> {
        self.newest(at).await?;
        match self.store.get(key, Some(at)).await {
            Ok(found) => found.ok_or_else(|| ApiError::NotFound(key.clone())),
            Err(error) => Err(self.expired_error(error).await),
        }
    }

    /// Returns the retained changes of an object, including earlier objects of the same name.
    /// Limited to the newest `max` changes.
    ///
    /// # Errors
    /// [`ApiError::NotFound`] if no such object existed in that time.
    pub async fn history(&self, key: &Key, max: usize) -> Result<History, ApiError> {
        let (since, newest) = self.retained_range().await?;
        let mut changes = VecDeque::new();
        let mut left_out = 0;
        let scope = Scope::around(key);
        let collect = |change: Change| {
            if change.key() == key {
                changes.push_back(change);
            }
            if changes.len() > max {
                changes.pop_front();
                left_out += 1;
            }
        };
        self.replay(scope, since.revision, newest.revision, collect).await?;
        if changes.is_empty() && left_out == 0 {
            self.get_at(key, newest.revision).await?;
        }
        let mut timed = Vec::with_capacity(changes.len());
        for change in changes {
            timed.push((self.point(change.revision()).await?.time, change));
        }
        Ok(History { since, changes: timed, left_out })
    }

    /// Returns all changes in scope that this server has retained, oldest first. It needs no other server.
    #[doc(hidden)]
    pub async fn retained_changes(&self, scope: Scope) -> Result<Vec<Change>, ApiError> {
        let mut head = self.store.head().await?;
        loop {
            let mut changes = Vec::new();
            let result = self.replay(scope.clone(), head.oldest, head.revision, |change| changes.push(change)).await;
            let start = head.oldest;
            head = self.store.head().await?;
            // Only a compaction during the replay leads to another attempt.
            if result.is_ok() || head.oldest == start {
                return result.map(|()| changes);
            }
        }
    }

    /// Returns the objects in scope that differ between two revisions, in key order.
    pub async fn changed(&self, scope: Scope, from: Revision, to: Revision) -> Result<Vec<ObjectDiff>, ApiError> {
        if from > to {
            return Err(ApiError::BadRequest(format!(
                "revision {from} is later than {to}: specify the earlier one first"
            )));
        }
        // The first known state of each object, its last change, and the author that matters.
        let mut found: BTreeMap<Key, (_, Change, Option<Str>)> = BTreeMap::new();
        let record = |change: Change| match found.get_mut(change.key()) {
            Some((_, last, author)) => {
                *author = intent(&change).or(author.take());
                *last = change;
            }
            None => {
                let before = match &change {
                    Change::Put { before, .. } => before.clone(),
                    Change::Delete { before, .. } => Some(before.clone()),
                };
                let author = intent(&change);
                found.insert(change.key().clone(), (before, change, author));
            }
        };
        self.replay(scope, from, to, record).await?;
        let mut changed = Vec::with_capacity(found.len());
        for (before, last, author) in found.into_values().filter(|(_, last, _)| last.key().is_served()) {
            let (Change::Put { after: newest, .. } | Change::Delete { last: newest, .. }) = &last;
            let revision = newest.revision;
            let by = author.unwrap_or_else(|| newest.by.clone());
            let after = matches!(last, Change::Put { .. }).then(|| newest.clone());
            if before.is_some() || after.is_some() {
                changed.push(ObjectDiff { before, after, last: self.point(revision).await?, by });
            }
        }
        Ok(changed)
    }

    /// Calls back with each change in scope between two revisions.
    async fn replay(
        &self,
        scope: Scope,
        after: Revision,
        until: Revision,
        mut on_change: impl FnMut(Change) + Send,
    ) -> Result<(), ApiError> {
        let mut watch = match self.store.watch(scope, after).await {
            Ok(watch) => watch,
            Err(error) => return Err(self.expired_error(error).await),
        };
        let mut seen = after;
        while watch.progress() < until {
            // The end of the changes is only known by a progress event, which must be requested.
            let polled = {
                let mut next = watch.next();
                poll_fn(|context| Poll::Ready(next.as_mut().poll(context))).await
            };
            let changes = match polled {
                Poll::Ready(changes) => changes,
                Poll::Pending if watch.progress() >= until => break,
                Poll::Pending => watch.next().await,
            };
            for change in changes? {
                // A heartbeat is delivered at the revision of its lease, which was delivered
                // before.
                if change.revision() > seen && change.revision() <= until {
                    seen = change.revision();
                    on_change(change);
                }
            }
        }
        Ok(())
    }

    /// Converts the error of a history read. If the revision is too old, the message names the
    /// start of the retained history.
    pub(super) async fn expired_error(&self, error: StoreError) -> ApiError {
        let StoreError::Compacted { oldest, .. } = error else { return error.into() };
        match (self.store.time_of(oldest).await, ApiError::from(error)) {
            (Ok(time), ApiError::Expired(message)) => ApiError::Expired(format!("{message}, of {time}")),
            (_, error) => error,
        }
    }
}
