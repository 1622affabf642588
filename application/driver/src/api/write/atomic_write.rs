//! Atomic writes: several writes in one transaction of the store, with every ledger that they
//! change.

use crate::api::Api;
use crate::api::read::freshness::Freshness;
use crate::api::write::batch::{
    Extras, MAX_ATTEMPTS, MODIFIED, Plan, WriteBatch, WriteResult, failed_write, stale_leader_error,
};
use crate::api::write::keys::{key_of_write, unchanged};
use crate::api::write::perform::plan;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_application::client::{ApiError, Write, WriteOptions};
use steersman_domain::ports::{Op, Rejected, TxnError};
use steersman_domain::{Key, Stored};

/// Performs independent writes, some of which need a transaction across several ledgers. Those run
/// one by one, the others in groups between them.
pub(crate) async fn perform_independent(api: &Api, writes: Vec<Write>, options: &WriteOptions) -> Vec<WriteResult> {
    let mut results = Vec::with_capacity(writes.len());
    let mut group = Vec::new();
    for write in writes {
        if !needs_own_transaction(&write) {
            group.push(write);
            continue;
        }
        results.extend(super::perform::perform(api, std::mem::take(&mut group), options).await);
        results.extend(match write {
            Write::Evict(key, mut delete_options) => {
                delete_options.dry_run |= options.dry_run;
                vec![api.evict_as(&key, &delete_options, options).await]
            }
            write => perform(api, vec![write], options).await,
        });
    }
    results.extend(super::perform::perform(api, group, options).await);
    results
}

/// Returns whether a write needs its own transaction.
pub(crate) fn needs_own_transaction(write: &Write) -> bool {
    match write {
        Write::Evict(..) | Write::Replace(..) => true,
        Write::Create(_) | Write::Update(..) | Write::Delete(..) | Write::Bind { .. } => false,
    }
}

/// Performs writes atomically. Returns one result for each, in order. If one is rejected, the
/// others return a conflict that refers to it.
pub(crate) async fn perform(api: &Api, writes: Vec<Write>, options: &WriteOptions) -> Vec<WriteResult> {
    perform_with(api, writes, options, Extras::default()).await
}

pub(super) async fn perform_with(
    api: &Api,
    writes: Vec<Write>,
    options: &WriteOptions,
    extras: Extras<'_>,
) -> Vec<WriteResult> {
    let keys: Vec<Key> = writes.iter().map(key_of_write).collect();
    let distinct = keys.iter().filter(|key| !key.name.is_empty()).collect::<BTreeSet<_>>();
    if distinct.len() < keys.iter().filter(|key| !key.name.is_empty()).count() {
        let message = "atomic writes must each target a different object";
        return keys.iter().map(|_| Err(ApiError::BadRequest(message.into()))).collect();
    }
    let mut retry_guard = None;
    let mut freshness = Freshness::default();
    for attempt in 0..MAX_ATTEMPTS {
        if attempt == 1 {
            retry_guard = Some(api.retry_lock.lock().await);
        }
        match try_once(api, &writes, options, extras, attempt > 0).await {
            Attempt::Done(results) => return results,
            Attempt::Rejected(at, error) => {
                let error = match api.confirm_fresh(&mut freshness).await {
                    Ok(true) => error,
                    Ok(false) => continue,
                    Err(unavailable) => unavailable,
                };
                return rejection_results(&keys, at, error);
            }
            Attempt::ReadOnly(results) => match api.confirm_fresh(&mut freshness).await {
                Ok(true) => return results,
                Ok(false) => {}
                Err(unavailable) => return keys.iter().map(|_| Err(unavailable.clone())).collect(),
            },
            Attempt::Conflict => {}
        }
    }
    drop(retry_guard);
    keys.into_iter().map(|key| Err(ApiError::Conflict { key, message: MODIFIED.into() })).collect()
}

enum Attempt {
    Done(Vec<WriteResult>),
    /// No change is needed, according to the local state.
    ReadOnly(Vec<WriteResult>),
    /// This write is rejected.
    Rejected(usize, ApiError),
    /// A concurrent change requires another attempt.
    Conflict,
}

async fn try_once(
    api: &Api,
    writes: &[Write],
    options: &WriteOptions,
    extras: Extras<'_>,
    check_exists: bool,
) -> Attempt {
    let mut batch = if options.dry_run {
        WriteBatch::for_dry_run(api, options)
    } else {
        WriteBatch::new(api, check_exists).with_options(options).with_extras(extras)
    };
    // The result of each write: the unchanged object, or the key of the changed one.
    let mut outcomes: Vec<Result<Arc<Stored>, Key>> = Vec::with_capacity(writes.len());
    let mut dry_run_objects = BTreeMap::new();
    for (at, write) in writes.iter().enumerate() {
        let plan = match Box::pin(plan(&mut batch, write.clone())).await {
            Ok(plan) => plan,
            Err(error) => return Attempt::Rejected(at, error),
        };
        outcomes.push(match &plan {
            Plan::Unchanged(stored) => Ok(stored.clone()),
            Plan::Change { op, .. } => {
                if let (true, Op::Put(key, object)) = (options.dry_run, op) {
                    let stored = Stored::new(key.clone(), object.meta().resource_version, object.clone());
                    dry_run_objects.insert(key.clone(), Arc::new(stored));
                }
                Err(op.key().clone())
            }
        });
        batch.add_plan(plan);
    }
    if options.dry_run {
        return Attempt::ReadOnly(dry_run(api, outcomes, &dry_run_objects).await);
    }
    let mut txn = batch.into_transaction();
    txn.preconditions.extend(options.preconditions());
    // Objects that need no change must be unchanged at commit.
    txn.preconditions.extend(outcomes.iter().flatten().map(|existing| unchanged(existing)));
    let changed: Vec<Key> = txn.ops.iter().map(|op| op.key().clone()).collect();
    if changed.is_empty() {
        return Attempt::ReadOnly(outcomes.into_iter().map(|o| o.map_err(ApiError::NotFound)).collect());
    }
    let result = match api.store.commit_each(vec![txn]).await {
        Ok(results) => results.into_iter().next(),
        Err(error) => {
            let error = ApiError::from(error);
            return Attempt::Done(writes.iter().map(|_| Err(error.clone())).collect());
        }
    };
    match result {
        Some(Ok(committed)) => {
            let stored: BTreeMap<Key, Arc<Stored>> = changed.into_iter().zip(committed.results).collect();
            let no_response = || ApiError::Unavailable("no response from the store".into());
            let resolve = |outcome: Result<Arc<Stored>, Key>| match outcome {
                Ok(existing) => Ok(existing),
                Err(key) => stored.get(&key).cloned().ok_or_else(no_response),
            };
            Attempt::Done(outcomes.into_iter().map(resolve).collect())
        }
        Some(Err(TxnError::Rejected(rejected))) => after_rejection(api, writes, rejected).await,
        Some(Err(failure)) => Attempt::Done(writes.iter().map(|_| Err(failed_write(&failure))).collect()),
        None => Attempt::Conflict,
    }
}

/// Returns the outcome of a transaction that the store rejected.
async fn after_rejection(api: &Api, writes: &[Write], rejected: Rejected) -> Attempt {
    match rejected {
        Rejected::Exists(taken) => {
            let named = |write: &Write| matches!(write, Write::Create(object) if !object.meta().name.is_empty());
            match writes.iter().position(|write| named(write) && key_of_write(write) == taken) {
                Some(at) => Attempt::Rejected(at, ApiError::AlreadyExists(taken)),
                None => Attempt::Conflict,
            }
        }
        Rejected::Done { revision, .. } => {
            let mut results = Vec::with_capacity(writes.len());
            for write in writes {
                results.push(api.object_after(&key_of_write(write), revision).await);
            }
            Attempt::Done(results)
        }
        Rejected::Term { .. } => Attempt::Rejected(0, stale_leader_error(key_of_write(&writes[0]), &rejected)),
        _ => Attempt::Conflict,
    }
}

/// Returns the results of a dry run.
async fn dry_run(
    api: &Api,
    outcomes: Vec<Result<Arc<Stored>, Key>>,
    dry_run_objects: &BTreeMap<Key, Arc<Stored>>,
) -> Vec<WriteResult> {
    let mut results = Vec::with_capacity(outcomes.len());
    for outcome in outcomes {
        results.push(match outcome {
            Ok(existing) => Ok(existing),
            Err(key) => match dry_run_objects.get(&key) {
                Some(stored) => Ok(stored.clone()),
                None => match api.store.get(&key, None).await {
                    Ok(existing) => existing.ok_or(ApiError::NotFound(key)),
                    Err(error) => Err(error.into()),
                },
            },
        });
    }
    results
}

/// Returns the results if one write is rejected.
fn rejection_results(keys: &[Key], at: usize, error: ApiError) -> Vec<WriteResult> {
    let message = format!("not written, because {} in the same transaction was rejected: {error}", keys[at]);
    let others = |key: &Key| Err(ApiError::Conflict { key: key.clone(), message: message.clone() });
    let mut results: Vec<WriteResult> = keys.iter().map(others).collect();
    results[at] = Err(error);
    results
}
