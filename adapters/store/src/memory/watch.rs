//! Watchers: each has a cursor into the log and is woken by new revisions.

use super::{Shared, State};
use crate::signal::{Subscriber, Topic};
use async_trait::async_trait;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use steersman_domain::ports::{Change, Scope, StoreError, WatchStream};
use steersman_domain::{Kind, Revision};

/// Maximum changes per step. It limits the time under the lock and the memory of a slow watcher.
const MAX_STEP_CHANGES: usize = 1024;

pub(super) struct Watcher {
    shared: Arc<Shared>,
    scope: Scope,
    cursor: Revision,
    /// The store's rewinds when the watch began.
    rewinds: u64,
    newest: Subscriber,
    failure: Option<StoreError>,
}

/// Returns the node if the scope is the pods of a single node.
fn node_of(scope: &Scope) -> Option<&str> {
    scope.node.as_deref().filter(|_| scope.kind == Some(Kind::Pod))
}

impl Watcher {
    pub(super) fn new(shared: Arc<Shared>, scope: Scope, after: Revision) -> Self {
        let topic = node_of(&scope).map(|node| Topic::Node(node.into())).or(Topic::of_scope(&scope));
        let newest = shared.newest.subscribe(topic);
        shared.metrics.watchers.inc();
        let rewinds = shared.rewinds.load(Ordering::Acquire);
        Watcher { shared, scope, cursor: after, rewinds, newest, failure: None }
    }

    /// Returns about `limit` changes that the watcher has not seen yet, and the revision up to
    /// which they are complete.
    fn unseen(&self, state: &State, limit: usize) -> Result<(Vec<Change>, Revision), StoreError> {
        // The watcher has seen changes that no longer exist, so it has to list again.
        if self.shared.rewinds.load(Ordering::Acquire) != self.rewinds {
            return Err(StoreError::Compacted { wanted: self.cursor, oldest: state.current.revision });
        }
        // A compaction matters only if it removed changes in this watcher's scope.
        match node_of(&self.scope) {
            Some(node) => state.changes_of_node(&self.scope, node, self.cursor, limit),
            None => {
                state.check_retained(&self.scope, self.cursor).map(|()| state.changes(&self.scope, self.cursor, limit))
            }
        }
    }

    fn step(&mut self) -> Result<Vec<Change>, StoreError> {
        let (changes, complete) = self.unseen(&self.shared.state.read(), MAX_STEP_CHANGES)?;
        self.cursor = complete;
        Ok(changes)
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.shared.metrics.watchers.dec();
    }
}

#[async_trait]
impl WatchStream for Watcher {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        loop {
            if let Some(error) = &self.failure {
                return Err(error.clone());
            }
            // Read before the log, so that a concurrent change ends the wait below.
            let newest = self.newest.mark_seen();
            match self.step() {
                Err(error) => self.failure = Some(error),
                Ok(changes) if !changes.is_empty() => return Ok(changes),
                Ok(_) if self.shared.closed.load(Ordering::Acquire) => {
                    self.failure = Some(StoreError::Unavailable("this server no longer receives changes".into()));
                }
                Ok(_) if self.cursor.0 < newest => {}
                Ok(_) => self.newest.notified().await,
            }
        }
    }

    fn progress(&self) -> Revision {
        if self.scope.kind.is_none() || self.failure.is_some() {
            return self.cursor;
        }
        // Changes outside its scope do not wake the watcher, so its cursor can be advanced.
        match self.unseen(&self.shared.state.read(), 1) {
            Ok((changes, complete)) if changes.is_empty() => complete,
            Ok(_) | Err(_) => self.cursor,
        }
    }
}
