//! One round of a batch of writes: what has been read and planned so far, and the transactions that
//! come of it. Writes that share a ledger share a transaction. [`perform`](super::perform) runs the
//! rounds.

use super::keys::{key_of_write, namespace_key, unchanged};
use super::open_ledger::OpenLedger;
use crate::api::{Api, FieldTracker};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_application::client::{ApiError, Write, WriteOptions};
use steersman_domain::ports::{Op, Precondition, Rejected, Txn, TxnError};
use steersman_domain::{Key, LimitRange, Map, Object, PriorityClass, Stored, Str, Time};

/// Maximum number of attempts per write after concurrent changes. After the first conflict writers
/// queue for a lock, so more than a few attempts mean that the object changes faster than it can be
/// read.
pub(crate) const MAX_ATTEMPTS: u32 = 24;

/// Returns the error for a former leader whose successor is active.
pub(crate) fn stale_leader_error(key: Key, rejected: &Rejected) -> ApiError {
    ApiError::Conflict { key, message: rejected.to_string() }
}

pub(crate) const MODIFIED: &str =
    "the object has been modified; please apply your changes to the latest version and try again";

pub(crate) type WriteResult = Result<Arc<Stored>, ApiError>;

/// The planned effect of a write.
pub(crate) enum Plan {
    /// No change.
    Unchanged(Arc<Stored>),
    /// One change, in the transaction of its ledgers (by index) or in its own.
    Change { op: Op, preconditions: Vec<Precondition>, ledgers: LedgerIndexes },
}

/// Ledgers of a change: that of a node or of cluster IPs, that of quotas, and that of the replaced
/// pod's node.
pub(crate) type LedgerIndexes = [Option<usize>; 3];

impl Plan {
    /// Replaces an object that must be unchanged since it was read.
    pub(crate) fn replace(
        old: &Stored,
        object: Object,
        ledgers: LedgerIndexes,
        mut preconditions: Vec<Precondition>,
    ) -> Self {
        preconditions.push(unchanged(old));
        Plan::Change { op: Op::Put(old.key.clone(), object), preconditions, ledgers }
    }
}

/// A write of a batch without a result yet.
pub(super) struct PendingWrite {
    /// Position in the batch.
    pub(super) index: usize,
    pub(super) write: Write,
    pub(super) attempts: u32,
}

/// Details of one request that its [`Write`] has no place for.
#[derive(Clone, Copy, Default)]
pub(crate) struct Extras<'a> {
    /// Replaces the default field tracker.
    pub(crate) tracker: Option<&'a dyn FieldTracker>,
    /// A binding adds them to its pod.
    pub(crate) annotations: Option<&'a Map<Str>>,
    /// A deletion marks the object, even if it could go at once.
    pub(crate) only_marks: bool,
    /// The dry run of a creation succeeds even if the name is taken.
    pub(crate) ignores_name: bool,
}

/// An unfinished transaction.
#[derive(Default)]
struct Draft {
    preconditions: Vec<Precondition>,
    ops: Vec<Op>,
    writes: Vec<PendingWrite>,
}

/// One round over the open writes of a batch.
pub(crate) struct WriteBatch<'a> {
    pub(crate) api: &'a Api,
    pub(crate) now: Time,
    /// Author of the writes.
    pub(super) author: Str,
    /// Empty for the cluster's own process.
    pub(crate) user: Str,
    pub(crate) field_manager: Str,
    pub(crate) field_tracker: Option<&'a dyn FieldTracker>,
    pub(super) extras: Extras<'a>,
    /// True if create operations first check if the name exists. Set only after the store reported
    /// a conflict.
    pub(crate) check_exists: bool,
    read_cache: BTreeMap<Key, Option<Arc<Stored>>>,
    /// Cached default PriorityClass.
    pub(crate) default_priority: Option<Option<Arc<PriorityClass>>>,
    /// Cached name of the default StorageClass.
    pub(crate) default_storage_class: Option<Option<Str>>,
    /// True for a dry run.
    pub(crate) dry_run: bool,
    /// Cached limit ranges by namespace.
    pub(crate) limit_ranges: BTreeMap<Str, Vec<Arc<LimitRange>>>,
    touched: BTreeSet<Key>,
    drafts: Vec<Draft>,
    /// Open ledgers, each with the draft that writes it, once it has a change.
    ledgers: Vec<(OpenLedger, Option<usize>)>,
    pub(crate) ledger_indexes: BTreeMap<Key, usize>,
}

impl<'a> WriteBatch<'a> {
    pub(crate) fn new(api: &'a Api, check_exists: bool) -> Self {
        WriteBatch {
            api,
            now: api.now(),
            author: Str::default(),
            user: Str::default(),
            field_manager: Str::default(),
            field_tracker: api.field_tracker.get().map(|tracker| &**tracker),
            extras: Extras::default(),
            check_exists,
            read_cache: BTreeMap::new(),
            default_priority: None,
            default_storage_class: None,
            dry_run: false,
            limit_ranges: BTreeMap::new(),
            touched: BTreeSet::new(),
            drafts: Vec::new(),
            ledgers: Vec::new(),
            ledger_indexes: BTreeMap::new(),
        }
    }

    /// Sets the author from the write options.
    pub(crate) fn with_options(self, options: &WriteOptions) -> Self {
        WriteBatch {
            author: options.author(),
            user: options.user.clone(),
            field_manager: options.field_manager.clone(),
            ..self
        }
    }

    pub(crate) fn with_extras(self, extras: Extras<'a>) -> Self {
        WriteBatch { field_tracker: extras.tracker.or(self.field_tracker), extras, ..self }
    }

    /// Creates a dry-run round.
    pub(crate) fn for_dry_run(api: &'a Api, options: &WriteOptions) -> Self {
        WriteBatch { dry_run: true, ..WriteBatch::new(api, true).with_options(options) }
    }

    /// Adds a ledger to the round. Returns its index.
    pub(crate) fn add_ledger(&mut self, key: Key, ledger: OpenLedger) -> usize {
        self.ledger_indexes.insert(key, self.ledgers.len());
        self.ledgers.push((ledger, None));
        self.ledgers.len() - 1
    }

    /// Returns an open ledger by index.
    pub(crate) fn ledger_mut(&mut self, index: usize) -> Option<&mut OpenLedger> {
        self.ledgers.get_mut(index).map(|(ledger, _)| ledger)
    }

    /// Returns whether this round already changes the key of a write, or its namespace.
    pub(super) fn must_wait(&mut self, write: &Write) -> bool {
        if self.touched.is_empty() {
            return false;
        }
        let key = key_of_write(write);
        let wait = self.touched.contains(&key)
            || matches!(write, Write::Create(_)) && self.touched.contains(&namespace_key(&key));
        if wait {
            self.touched.insert(key);
        }
        wait
    }

    /// Makes later writes to the same object wait for the next round.
    pub(super) fn defer(&mut self, write: &Write) {
        self.touched.insert(key_of_write(write));
    }

    /// Adds a planned write.
    pub(super) fn add(&mut self, item: PendingWrite, plan: Plan) {
        if let Some(index) = self.add_plan(plan) {
            self.drafts[index].writes.push(item);
        }
    }

    /// Adds a plan to its draft. Returns the draft; `None`: no change.
    pub(crate) fn add_plan(&mut self, plan: Plan) -> Option<usize> {
        let Plan::Change { op, preconditions, ledgers } = plan else { return None };
        self.touched.insert(op.key().clone());
        let index = self.draft_for(ledgers);
        let draft = &mut self.drafts[index];
        draft.preconditions.extend(preconditions);
        draft.ops.push(op);
        Some(index)
    }

    /// Returns the one draft for changes of these ledgers. Merges the drafts to which they
    /// belonged.
    fn draft_for(&mut self, ledgers: LedgerIndexes) -> usize {
        let ledgers = || ledgers.into_iter().flatten();
        let target = ledgers().find_map(|ledger| self.ledgers[ledger].1).unwrap_or_else(|| {
            self.drafts.push(Draft::default());
            self.drafts.len() - 1
        });
        for ledger in ledgers() {
            match self.ledgers[ledger].1.replace(target) {
                Some(other) if other != target => self.merge_drafts(target, other),
                Some(_) | None => {}
            }
        }
        target
    }

    fn merge_drafts(&mut self, target: usize, other: usize) {
        let Draft { preconditions, ops, writes } = std::mem::take(&mut self.drafts[other]);
        let draft = &mut self.drafts[target];
        draft.preconditions.extend(preconditions);
        draft.ops.extend(ops);
        draft.writes.extend(writes);
        let moved = self.ledgers.iter_mut().filter(|(_, draft)| *draft == Some(other));
        moved.for_each(|(_, draft)| *draft = Some(target));
    }

    /// Returns all changes as one transaction, ledgers last.
    pub(crate) fn into_transaction(self) -> Txn {
        let mut preconditions = Vec::new();
        let mut ops = Vec::new();
        for draft in self.drafts {
            preconditions.extend(draft.preconditions);
            ops.extend(draft.ops);
        }
        for (ledger, _) in self.ledgers.into_iter().filter(|(_, draft)| draft.is_some()) {
            ledger.close(&mut preconditions, &mut ops);
        }
        Txn { preconditions, ops, at: self.now, by: self.author }
    }

    /// Sends the round to the store. Returns the writes to retry.
    pub(super) async fn commit(
        mut self,
        outcomes: &mut [Option<WriteResult>],
        options: &WriteOptions,
    ) -> Vec<PendingWrite> {
        let mut txns = Vec::new();
        let mut groups = Vec::new();
        for (ledger, target) in self.ledgers {
            if let Some(draft) = target.and_then(|target| self.drafts.get_mut(target)) {
                ledger.close(&mut draft.preconditions, &mut draft.ops);
            }
        }
        for mut draft in self.drafts.into_iter().filter(|d| !d.writes.is_empty()) {
            draft.preconditions.extend(options.preconditions());
            let keys: Vec<Key> = draft.ops.iter().map(|op| op.key().clone()).collect();
            let Draft { preconditions, ops, writes } = draft;
            txns.push(Txn { preconditions, ops, at: self.now, by: self.author.clone() });
            groups.push((writes, keys));
        }
        if txns.is_empty() {
            return Vec::new();
        }
        let results = match self.api.store.commit_each(txns).await {
            Ok(results) => results,
            Err(error) => {
                for item in groups.into_iter().flat_map(|(writes, _)| writes) {
                    outcomes[item.index] = Some(Err(error.clone().into()));
                }
                return Vec::new();
            }
        };
        let mut retries = Vec::new();
        for ((writes, keys), result) in groups.into_iter().zip(results) {
            match result {
                Ok(committed) => {
                    for (item, stored) in writes.into_iter().zip(committed.results) {
                        outcomes[item.index] = Some(Ok(stored));
                    }
                }
                Err(TxnError::Rejected(Rejected::Done { revision, .. })) => {
                    for (item, key) in writes.into_iter().zip(keys) {
                        outcomes[item.index] = Some(self.api.object_after(&key, revision).await);
                    }
                }
                Err(error) => {
                    for (item, key) in writes.into_iter().zip(keys) {
                        let next = match &error {
                            TxnError::Rejected(rejected) => retry_or_fail(item, key, rejected),
                            failure => retry_others(item, &key, failure),
                        };
                        match next {
                            Ok(item) => retries.push(item),
                            Err((at, error)) => outcomes[at] = Some(Err(error)),
                        }
                    }
                }
            }
        }
        retries
    }

    /// Returns an existing object for the only write that uses it.
    pub(crate) async fn get_existing(&self, key: &Key) -> WriteResult {
        self.api.store.get(key, None).await?.ok_or_else(|| ApiError::NotFound(key.clone()))
    }

    /// Returns an object that many writes of the round use, such as a namespace or a node. Reads it
    /// once.
    pub(crate) async fn get_cached(&mut self, key: &Key) -> Result<Option<Arc<Stored>>, ApiError> {
        if let Some(cached) = self.read_cache.get(key) {
            return Ok(cached.clone());
        }
        let found = self.api.store.get(key, None).await?;
        self.read_cache.insert(key.clone(), found.clone());
        Ok(found)
    }
}

/// Handles a write whose transaction was rejected: returns it for a retry, or the error.
fn retry_or_fail(mut item: PendingWrite, key: Key, rejected: &Rejected) -> Result<PendingWrite, (usize, ApiError)> {
    let generated_name = match &item.write {
        Write::Create(object) => object.meta().name.is_empty(),
        _ => true,
    };
    match rejected {
        Rejected::Exists(taken) if *taken == key && !generated_name => Err((item.index, ApiError::AlreadyExists(key))),
        Rejected::Term { .. } | Rejected::Done { .. } => Err((item.index, stale_leader_error(key, rejected))),
        Rejected::Exists(_) | Rejected::Conflict { .. } | Rejected::NotFound(_) => {
            item.attempts += 1;
            if item.attempts >= MAX_ATTEMPTS {
                return Err((item.index, ApiError::Conflict { key, message: MODIFIED.into() }));
            }
            Ok(item)
        }
    }
}

/// Handles a write whose transaction has failed. One that only shares it with the object at fault is retried.
fn retry_others(mut item: PendingWrite, key: &Key, failure: &TxnError) -> Result<PendingWrite, (usize, ApiError)> {
    let (TxnError::Refused { key: at_fault, .. } | TxnError::Failed { key: Some(at_fault), .. }) = failure else {
        return Err((item.index, failed_write(failure)));
    };
    item.attempts += 1;
    if at_fault == key {
        Err((item.index, failed_write(failure)))
    } else if item.attempts >= MAX_ATTEMPTS {
        Err((item.index, ApiError::Unavailable(failure.to_string())))
    } else {
        Ok(item)
    }
}

/// Returns the error of a write that the store has refused, or has failed at.
pub(super) fn failed_write(failure: &TxnError) -> ApiError {
    match failure {
        TxnError::Refused { key, reason } => ApiError::Forbidden { key: key.clone(), message: reason.clone() },
        TxnError::Failed { error, .. } => error.clone().into(),
        other => ApiError::Unavailable(other.to_string()),
    }
}
