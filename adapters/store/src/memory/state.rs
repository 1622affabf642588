//! Current state with the log of changes that led to it, and reads of both.

use super::by_node::{NodeIndex, affected_nodes};
use super::current_state::{CurrentState, Table, TimedChange, undo};
use crate::signal::Topic;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use steersman_domain::ports::{Change, Committed, ListPage, ListQuery, Rejected, Scope, StoreError, Txn};
use steersman_domain::{Key, Kind, Revision, Stored, Time};

/// Number of replaced object versions that keep their cached JSON, for watchers that are slightly
/// behind. The JSON is half of a version's memory and is rarely needed later.
const MAX_CACHED_VERSIONS: usize = 8192;

/// Maximum number of kinds whose last compacted change is remembered. Custom kinds come and go.
const MAX_COMPACTED_KINDS: usize = 1024;

/// Everything that the lock protects.
#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    pub(crate) current: CurrentState,
    /// Oldest revision for reads and watches.
    pub(crate) oldest: Revision,
    /// Changes by typed or dynamic kind.
    logs: BTreeMap<Topic, VecDeque<Change>>,
    /// Last compacted change of each kind.
    compacted: BTreeMap<Topic, Revision>,
    /// For kinds that are not in `compacted`, changes up to this revision are unknown.
    unknown_up_to: Revision,
    /// Pod changes by node.
    by_node: NodeIndex,
    /// Times of revisions: (first revision, time), with one entry per change of time, oldest first.
    times: VecDeque<(Revision, Time)>,
    /// Recently replaced or deleted versions, with the revision at which that happened.
    replaced: VecDeque<(Revision, Arc<Stored>)>,
}

impl State {
    /// Creates a state without history.
    pub(crate) fn restored(current: CurrentState) -> Self {
        let oldest = current.revision;
        let times = VecDeque::from([(current.revision, current.time)]);
        State { oldest, unknown_up_to: oldest, by_node: NodeIndex::since(oldest), times, current, ..State::default() }
    }

    pub(crate) fn current(&self, key: &Key) -> Option<&Arc<Stored>> {
        self.current.current(key)
    }

    /// Returns an error if a revision is compacted or in the future.
    pub(crate) fn check_readable(&self, at: Revision) -> Result<(), StoreError> {
        if at < self.oldest {
            return Err(StoreError::Compacted { wanted: at, oldest: self.oldest });
        }
        if at > self.current.revision {
            return Err(StoreError::Future { wanted: at, newest: self.current.revision });
        }
        Ok(())
    }

    /// Applies a transaction atomically.
    pub(crate) fn apply(&mut self, txn: Txn) -> Result<Committed, Rejected> {
        let mut changes = Vec::with_capacity(txn.ops.len());
        let committed = self.current.apply(txn, &mut changes)?;
        changes.into_iter().for_each(|timed| self.record(timed));
        Ok(committed)
    }

    /// Advances to a state that was prepared separately with these changes.
    #[cfg(feature = "sql")]
    pub(crate) fn advance(&mut self, next: CurrentState, changes: Vec<TimedChange>) {
        self.current = next;
        changes.into_iter().for_each(|timed| self.record(timed));
    }

    /// Adds a change to the history.
    fn record(&mut self, TimedChange { time, change, .. }: TimedChange) {
        self.by_node.record(&change);
        if self.times.back().is_none_or(|(_, last)| *last < time) {
            self.times.push_back((change.revision(), time));
        }
        match &change {
            Change::Put { before, .. } => {
                self.replaced.extend(before.clone().map(|before| (change.revision(), before)))
            }
            Change::Delete { before, last } => {
                self.replaced.extend([before, last].map(|stored| (change.revision(), stored.clone())));
            }
        }
        let old = self.replaced.len().saturating_sub(MAX_CACHED_VERSIONS);
        self.replaced.drain(..old).for_each(|(_, stored)| stored.forget_json());
        self.logs.entry(Topic::of_key(change.key())).or_default().push_back(change);
    }

    /// Returns the kinds that have changed after a revision, and the nodes whose pods have.
    pub(crate) fn topics_since(&self, after: Revision) -> BTreeSet<Topic> {
        let changed = |log: &VecDeque<Change>| log.back().is_some_and(|change| change.revision() > after);
        let kinds = self.logs.iter().filter(|(_, log)| changed(log)).map(|(kind, _)| kind.clone());
        let pods = self.logs.get(&Topic::Kind(Kind::Pod)).into_iter().flat_map(|log| log.iter().rev());
        let nodes =
            pods.take_while(|change| change.revision() > after).flat_map(affected_nodes).cloned().map(Topic::Node);
        kinds.chain(nodes).collect()
    }

    /// Returns an error if changes in scope after a revision are compacted.
    pub(crate) fn check_retained(&self, scope: &Scope, after: Revision) -> Result<(), StoreError> {
        let compacted =
            Topic::of_scope(scope).map(|kind| self.compacted.get(&kind).copied().unwrap_or(self.unknown_up_to));
        match compacted {
            Some(compacted) if compacted <= after && after < self.oldest => Ok(()),
            _ => self.check_readable(after),
        }
    }

    /// Reverts everything after a revision that no reader has seen yet.
    pub(crate) fn revert(&mut self, to: Revision) {
        for log in self.logs.values_mut() {
            while log.back().is_some_and(|change| change.revision() > to) {
                log.pop_back().into_iter().for_each(|change| self.current.undo(change));
            }
        }
        while self.times.back().is_some_and(|(first, _)| *first > to) {
            self.times.pop_back();
        }
        self.by_node.revert(to);
        self.current.requests.revert(to);
        self.current.revision = to;
        self.current.time = self.times.back().map_or(Time::default(), |(_, time)| *time);
    }

    /// Returns about `limit` changes in scope after a revision, in order, and the revision up to
    /// which they are complete.
    pub(crate) fn changes(&self, scope: &Scope, after: Revision, limit: usize) -> (Vec<Change>, Revision) {
        let (mut found, complete) = match Topic::of_scope(scope) {
            Some(kind) => match self.logs.get(&kind) {
                None => (Vec::new(), self.current.revision),
                Some(log) => self.tail(log, after, limit),
            },
            None => self.merged(after, limit),
        };
        found.retain(|c| scope.contains(c.key()));
        (found, complete)
    }

    /// Like [`State::changes`], for the pods of a node.
    ///
    /// # Errors
    /// If some changes are compacted.
    pub(crate) fn changes_of_node(
        &self,
        scope: &Scope,
        node: &str,
        after: Revision,
        limit: usize,
    ) -> Result<(Vec<Change>, Revision), StoreError> {
        let revisions = self.by_node.after(node, after);
        let mut revisions = revisions.ok_or(StoreError::Compacted { wanted: after, oldest: self.oldest })?;
        let Some(log) = self.logs.get(&Topic::Kind(Kind::Pod)) else { return Ok((Vec::new(), self.current.revision)) };
        let found: Vec<Change> = revisions
            .by_ref()
            .take(limit)
            .filter_map(|revision| log.get(log.partition_point(|c| c.revision() < revision)).cloned())
            .collect();
        let complete = match found.last() {
            Some(last) if revisions.next().is_some() => last.revision(),
            _ => self.current.revision,
        };
        Ok((found.into_iter().filter(|c| scope.contains(c.key())).collect(), complete))
    }

    fn tail(&self, log: &VecDeque<Change>, after: Revision, limit: usize) -> (Vec<Change>, Revision) {
        let from = log.partition_point(|c| c.revision() <= after);
        let found: Vec<Change> = log.range(from..).take(limit).cloned().collect();
        let complete = match found.last() {
            Some(last) if from + found.len() < log.len() => last.revision(),
            _ => self.current.revision,
        };
        (found, complete)
    }

    /// Returns the merged logs of all kinds. Revisions have no gaps, so the end of the range is
    /// known in advance.
    fn merged(&self, after: Revision, limit: usize) -> (Vec<Change>, Revision) {
        let complete = Revision(self.current.revision.0.min(after.0.saturating_add(limit as u64)));
        let mut found: Vec<Change> = Vec::new();
        for log in self.logs.values() {
            let from = log.partition_point(|c| c.revision() <= after);
            found.extend(log.range(from..).take_while(|c| c.revision() <= complete).cloned());
        }
        found.sort_by_key(Change::revision);
        (found, complete)
    }

    /// Returns the rows of a log that restores this state: the objects at the oldest revision, and
    /// the changes since.
    #[cfg(feature = "sql")]
    pub(crate) fn rows(&self) -> Vec<TimedChange> {
        // The time of objects before the oldest revision is not readable.
        let time = |change: &Change| self.time_of(change.revision().max(self.oldest)).unwrap_or_default();
        let timed = |change: Change| TimedChange {
            time: time(&change),
            request: self.current.requests.at(change.revision()),
            change,
        };
        let oldest = ListQuery { at: Some(self.oldest), ..ListQuery::default() };
        let objects = self.snapshot(&oldest).page(&oldest).items.into_iter();
        let mut rows: Vec<TimedChange> = objects.map(|after| timed(Change::Put { before: None, after })).collect();
        rows.sort_by_key(|row| row.change.revision());
        rows.extend(self.merged(self.oldest, usize::MAX).0.into_iter().map(timed));
        rows
    }

    /// Returns whether a restored log equals its source for readers of the objects' JSON. The JSON
    /// has less precise times than the objects in memory.
    #[cfg(feature = "sql")]
    pub(crate) fn has_same_content(&self, other: &State) -> bool {
        let head = |state: &State| (state.current.revision, state.current.term, state.current.time, state.oldest);
        let same = |(a, b): (&TimedChange, &TimedChange)| {
            let (Change::Put { after: new, .. } | Change::Delete { last: new, .. }) = &a.change;
            let (Change::Put { after: old, .. } | Change::Delete { last: old, .. }) = &b.change;
            let removed = [a, b].map(|timed| matches!(timed.change, Change::Delete { .. }));
            (a.time, a.request, &new.key, new.revision) == (b.time, b.request, &old.key, old.revision)
                && removed[0] == removed[1]
                && new.object.encode() == old.object.encode()
        };
        let ours = self.rows();
        let theirs = other.rows();
        head(self) == head(other) && ours.len() == theirs.len() && ours.iter().zip(&theirs).all(same)
    }

    /// Returns an object at a readable revision.
    pub(crate) fn get_at(&self, key: &Key, at: Revision) -> Option<Arc<Stored>> {
        let later = self.logs.get(&Topic::of_key(key)).into_iter().flat_map(|log| {
            let from = log.partition_point(|c| c.revision() <= at);
            log.range(from..)
        });
        // The first change after the revision contains the version before it.
        match later.into_iter().find(|c| c.key() == key) {
            Some(Change::Put { before, .. }) => before.clone(),
            Some(Change::Delete { before, .. }) => Some(before.clone()),
            None => self.current(key).cloned(),
        }
    }

    /// Returns the data for a list: in constant time for the current state. For a past revision it
    /// includes the later changes, which are undone without the lock.
    pub(crate) fn snapshot(&self, query: &ListQuery) -> Snapshot {
        let at = query.at.filter(|at| *at < self.current.revision);
        let kinds = query.scope.kind.map_or_else(|| self.current.kinds(), |kind| vec![kind]);
        let tables = kinds.into_iter().filter_map(|kind| {
            let since = at.map_or_else(Vec::new, |at| self.since(kind, at, query));
            // For a past revision, this gives the pods of the node, and others that have changed since.
            let table = match &query.scope.node {
                Some(node) if kind == Kind::Pod => self.current.pods_on(node),
                _ => self.current.table(kind)?.clone(),
            };
            Some(TableAtRevision { kind, table, since })
        });
        Snapshot { tables: tables.collect(), revision: at.unwrap_or(self.current.revision) }
    }

    /// Returns the changes after a revision that affect a list.
    fn since(&self, kind: Kind, at: Revision, query: &ListQuery) -> Vec<Change> {
        let only = Topic::of_scope(&query.scope);
        let logs = self.logs.iter().filter(|(of, _)| of.kind() == kind && only.as_ref().is_none_or(|only| only == *of));
        let later = logs.flat_map(|(_, log)| log.range(log.partition_point(|c| c.revision() <= at)..));
        let after_cursor = |key: &Key| query.after.as_ref().is_none_or(|after| key > after);
        later.filter(|c| query.scope.contains(c.key()) && after_cursor(c.key())).cloned().collect()
    }

    /// Returns the revisions whose content is no longer readable after a compaction up to `oldest`:
    /// replaced and deleted versions, and the deletions.
    #[cfg(feature = "sql")]
    pub(super) fn superseded(&self, oldest: Revision) -> Vec<Revision> {
        let expired = self.logs.values().flat_map(|log| log.iter().take_while(|change| change.revision() <= oldest));
        expired
            .flat_map(|change| match change {
                Change::Put { before, .. } => [before.as_ref().map(|before| before.revision), None],
                Change::Delete { before, last } => [Some(before.revision), Some(last.revision)],
            })
            .flatten()
            .collect()
    }

    /// Drops changes up to and including `before`, or up to the newest revision.
    pub(crate) fn compact(&mut self, before: Revision) {
        self.oldest = self.oldest.max(before.min(self.current.revision));
        let oldest = self.oldest;
        for (kind, log) in &mut self.logs {
            let expired = log.partition_point(|c| c.revision() <= oldest);
            if let Some(last) = log.drain(..expired).next_back() {
                self.compacted.insert(kind.clone(), last.revision());
            }
            log.shrink_to(log.len().next_power_of_two() * 2);
        }
        self.logs.retain(|_, log| !log.is_empty());
        if self.compacted.len() > MAX_COMPACTED_KINDS {
            self.compacted.clear();
            self.unknown_up_to = oldest;
        }
        // Otherwise a few large objects would stay in memory until thousands of others were
        // replaced.
        let expired = self.replaced.partition_point(|(replaced, _)| *replaced <= oldest);
        self.replaced.drain(..expired);
        self.by_node.compact(oldest);
        self.current.requests.compact(oldest);
        // One entry at or before the oldest revision is kept, since it has the time of that
        // revision.
        while self.times.get(1).is_some_and(|(revision, _)| *revision <= oldest) {
            self.times.pop_front();
        }
        if let Some((first, _)) = self.times.front_mut() {
            *first = (*first).max(oldest);
        }
    }

    pub(crate) fn revision_at(&self, time: Time) -> Result<Revision, StoreError> {
        let later = self.times.partition_point(|(_, at)| *at <= time);
        let found = match self.times.get(later) {
            None => self.current.revision,
            Some((first_later, _)) => Revision(first_later.0 - 1),
        };
        self.check_readable(found).map(|()| found)
    }

    pub(crate) fn time_of(&self, revision: Revision) -> Result<Time, StoreError> {
        self.check_readable(revision)?;
        let later = self.times.partition_point(|(first, _)| *first <= revision);
        Ok(later.checked_sub(1).and_then(|at| self.times.get(at)).map_or(Time::default(), |(_, time)| *time))
    }
}

/// Immutable tables for a list.
pub(crate) struct Snapshot {
    tables: Vec<TableAtRevision>,
    revision: Revision,
}

/// A current table, and the changes to undo for a past revision.
struct TableAtRevision {
    kind: Kind,
    table: Table,
    since: Vec<Change>,
}

impl TableAtRevision {
    fn restored(self) -> (Kind, Table) {
        let mut table = self.table;
        for change in self.since.into_iter().rev() {
            undo(&mut table, change);
        }
        (self.kind, table)
    }
}

impl Snapshot {
    /// Returns the requested page.
    pub(crate) fn page(self, query: &ListQuery) -> ListPage {
        let limit = if query.limit == 0 { usize::MAX } else { query.limit };
        let mut items = Vec::new();
        let mut remaining = 0;
        for (kind, table) in self.tables.into_iter().map(TableAtRevision::restored) {
            let first = query.scope.first_key(kind);
            let start = match &query.after {
                Some(after) if *after >= first => Bound::Excluded(after.clone()),
                _ => Bound::Included(first),
            };
            // A scope's keys are adjacent, unless it selects one namespace across all dynamic kinds.
            let has_gaps = kind == Kind::Dynamic && query.scope.dynamic.is_none();
            for (key, stored) in table.range((start, Bound::Unbounded)) {
                if !query.scope.contains(key) {
                    if has_gaps {
                        continue;
                    }
                    break;
                }
                if items.len() < limit {
                    items.push(stored.clone());
                } else {
                    remaining += 1;
                }
            }
        }
        ListPage { items, revision: self.revision, remaining }
    }
}
