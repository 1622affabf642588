//! Current state: the latest version of every object, and the rules for changing it. It consists of
//! persistent maps, so a clone is cheap and can be changed independently. A database can thus store
//! the next state before any reader sees it.

use super::bound_pods::BoundPods;
use super::requests::Requests;
use imbl::OrdMap;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::ports::{Change, Committed, Op, Precondition, Rejected, RequestId, Txn};
use steersman_domain::{Key, Kind, Object, Revision, Stored, Str, Time};

/// The objects of one kind.
pub(crate) type Table = OrdMap<Key, Arc<Stored>>;

/// Latest version of every object.
#[derive(Clone, Debug, Default)]
pub(crate) struct CurrentState {
    pub(crate) revision: Revision,
    pub(crate) term: u64,
    /// Time of the newest revision. It never decreases, even if the clocks of writers do.
    pub(crate) time: Time,
    pub(crate) requests: Requests,
    tables: BTreeMap<Kind, Table>,
    bound_pods: BoundPods,
}

/// Two states are equal if all readers see the same.
impl PartialEq for CurrentState {
    fn eq(&self, other: &Self) -> bool {
        fn visible_fields(stored: &Stored) -> (&Key, Revision, &Object, &Str) {
            (&stored.key, stored.revision, &stored.object, &stored.by)
        }
        (self.revision, self.term, self.time, &self.requests)
            == (other.revision, other.term, other.time, &other.requests)
            && self.objects().count() == other.objects().count()
            && self.objects().zip(other.objects()).all(|(a, b)| visible_fields(a) == visible_fields(b))
    }
}

/// A change with its time.
#[derive(Clone, Debug)]
pub(crate) struct TimedChange {
    pub(crate) time: Time,
    pub(crate) change: Change,
    /// ID of the request, if this is its last change.
    pub(crate) request: Option<RequestId>,
}

/// Reverts a change.
pub(super) fn undo(table: &mut Table, change: Change) {
    match change {
        Change::Put { before: None, after } => {
            table.remove(&after.key);
        }
        Change::Put { before: Some(before), .. } | Change::Delete { before, .. } => {
            table.insert(before.key.clone(), before);
        }
    }
}

impl CurrentState {
    pub(crate) fn current(&self, key: &Key) -> Option<&Arc<Stored>> {
        self.tables.get(&key.kind)?.get(key)
    }

    /// Returns all objects, ordered by key.
    pub(crate) fn objects(&self) -> impl Iterator<Item = &Arc<Stored>> + Clone {
        self.tables.values().flat_map(|table| table.iter().map(|(_, stored)| stored))
    }

    /// Returns the number of objects of each kind.
    pub(crate) fn sizes(&self) -> Vec<(Kind, usize)> {
        self.tables.iter().map(|(kind, table)| (*kind, table.len())).collect()
    }

    /// Returns the kinds that have a table, in order.
    pub(super) fn kinds(&self) -> Vec<Kind> {
        self.tables.keys().copied().collect()
    }

    pub(super) fn table(&self, kind: Kind) -> Option<&Table> {
        self.tables.get(&kind)
    }

    /// Inserts an object with its stored metadata and returns the previous one.
    pub(crate) fn insert(&mut self, stored: Stored) -> Option<Arc<Stored>> {
        let stored = Arc::new(stored);
        self.set(&stored.key, Some(stored.clone()))
    }

    /// Removes an object without a trace and returns it.
    #[cfg(feature = "sql")]
    pub(crate) fn remove(&mut self, key: &Key) -> Option<Arc<Stored>> {
        self.set(key, None)
    }

    /// Replaces or removes the object with a key, and returns the previous one.
    fn set(&mut self, key: &Key, new: Option<Arc<Stored>>) -> Option<Arc<Stored>> {
        let table = self.tables.entry(key.kind).or_default();
        let old = match &new {
            Some(stored) => table.insert(key.clone(), stored.clone()),
            None => table.remove(key),
        };
        self.bound_pods.update(key, old.as_deref(), new.as_deref());
        old
    }

    /// Returns a table with only the pods of a node.
    pub(super) fn pods_on(&self, node: &str) -> Table {
        self.bound_pods.on(node).filter_map(|key| Some((key.clone(), self.current(key)?.clone()))).collect()
    }

    /// Applies a transaction atomically and appends its changes.
    pub(crate) fn apply(&mut self, txn: Txn, changes: &mut Vec<TimedChange>) -> Result<Committed, Rejected> {
        let request = txn.preconditions.iter().find_map(|precondition| match precondition {
            Precondition::Once(request) => Some(*request),
            _ => None,
        });
        // Checked first: if the request has already been applied, it has invalidated the other
        // preconditions.
        if let Some(request) = request
            && let Some(revision) = self.requests.revision_of(request)
        {
            return Err(Rejected::Done { request, revision });
        }
        // Fast path for the common transaction that updates one object at an expected revision: the
        // old version is found when it is replaced, without an earlier lookup.
        let single_put = match &txn.ops[..] {
            [Op::Put(key, _)] => Some(key),
            _ => None,
        };
        for precondition in txn.preconditions.iter().filter(|one| single_put.is_none_or(|key| one.key() != Some(key))) {
            self.check(precondition, precondition.key().and_then(|key| self.current(key)))?;
        }
        for op in &txn.ops {
            if let Op::Delete(key) = op
                && self.current(key).is_none()
            {
                return Err(Rejected::NotFound(key.clone()));
            }
        }
        let is_single_put = single_put.is_some();
        let revision = self.revision;
        let time = self.time;
        let mut results = Vec::with_capacity(txn.ops.len());
        let mut removed = Vec::with_capacity(txn.ops.len());
        for op in txn.ops {
            let removes = matches!(op, Op::Delete(_));
            if let Some((stored, change)) = self.apply_op(op, txn.at, &txn.by) {
                changes.push(change);
                results.push(stored);
                removed.push(removes);
            }
        }
        if is_single_put && let Some(TimedChange { change: Change::Put { before, after }, .. }) = changes.last() {
            let mut deferred = txn.preconditions.iter().filter(|one| one.key() == Some(&after.key));
            if let Err(rejected) = deferred.try_for_each(|one| self.check(one, before.as_ref())) {
                changes.pop().into_iter().for_each(|timed| self.undo(timed.change));
                (self.revision, self.time) = (revision, time);
                return Err(rejected);
            }
        }
        if let (Some(request), Some(last), true) = (request, changes.last_mut(), self.revision > revision) {
            self.requests.record(request, self.revision);
            last.request = Some(request);
        }
        Ok(Committed { results, removed })
    }

    /// Checks a precondition against the current or former object with its key.
    fn check(&self, precondition: &Precondition, found: Option<&Arc<Stored>>) -> Result<(), Rejected> {
        match (precondition, found) {
            (Precondition::Revision(key, _), None) => Err(Rejected::NotFound(key.clone())),
            (Precondition::Revision(key, expected), Some(found)) if found.revision != *expected => {
                Err(Rejected::Conflict { key: key.clone(), expected: *expected, found: found.revision })
            }
            (Precondition::Absent(key), Some(_)) => Err(Rejected::Exists(key.clone())),
            (Precondition::Term(expected), _) if *expected != self.term => {
                Err(Rejected::Term { expected: *expected, found: self.term })
            }
            _ => Ok(()),
        }
    }

    /// Performs an operation at the next revision. Returns `None` if it deletes a missing object.
    fn apply_op(&mut self, op: Op, time: Time, by: &Str) -> Option<(Arc<Stored>, TimedChange)> {
        let revision = Revision(self.revision.0 + 1);
        let (result, change) = match op {
            Op::Put(key, object) => {
                let after = Arc::new(Stored::new(key, revision, object).written_by(by));
                let before = self.set(&after.key, Some(after.clone()));
                (after.clone(), Change::Put { before, after })
            }
            Op::Delete(key) => {
                // The transaction has already checked that the object exists. Only a second
                // deletion of the same key can fail here.
                let before = self.set(&key, None)?;
                let last = Arc::new(Stored::new(key, revision, before.object.clone()).written_by(by));
                (last.clone(), Change::Delete { before, last })
            }
        };
        self.revision = revision;
        self.time = self.time.max(time);
        Some((result, TimedChange { time: self.time, change, request: None }))
    }

    /// Reverts a change.
    pub(super) fn undo(&mut self, change: Change) {
        match change {
            Change::Put { before, after } => self.set(&after.key, before),
            Change::Delete { before, last } => self.set(&last.key, Some(before)),
        };
    }
}
