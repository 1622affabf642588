//! The write engine. A batch is processed in rounds. Each round plans every open write against the
//! current state and sends all plans to the store as one group.
//!
//! Writes to the same key are never in one round, so that each sees the previous ones. If the store
//! rejects a transaction because of a concurrent change, the next round plans its writes again.
//! They then succeed, or fail with an error that the caller can act on.

use super::batch::{PendingWrite, Plan, WriteBatch, WriteResult};
use super::disruption::Deletion;
use crate::api::read::freshness::Freshness;
use crate::api::{Api, FieldTracker};
use std::sync::Arc;
use steersman_application::client::{ApiError, Part, Write, WriteOptions};
use steersman_domain::ports::Op;
use steersman_domain::{Object, Stored};

impl Api {
    /// Replaces a part of an object, with a tracker for this one request.
    ///
    /// # Errors
    /// As any update.
    pub async fn update_tracked(
        &self,
        object: Object,
        part: Part,
        options: &WriteOptions,
        tracker: &dyn FieldTracker,
    ) -> Result<Arc<Stored>, ApiError> {
        let results = Box::pin(perform_tracked(self, vec![Write::Update(object, part)], options, Some(tracker))).await;
        results.into_iter().next().expect("every write has a result")
    }
}

/// Performs writes. Returns one result for each, in order.
pub(crate) async fn perform(api: &Api, writes: Vec<Write>, options: &WriteOptions) -> Vec<WriteResult> {
    perform_tracked(api, writes, options, None).await
}

/// Like [`perform`], with another field tracker than the default one.
async fn perform_tracked(
    api: &Api,
    writes: Vec<Write>,
    options: &WriteOptions,
    tracker: Option<&dyn FieldTracker>,
) -> Vec<WriteResult> {
    let mut results: Vec<Option<WriteResult>> = writes.iter().map(|_| None).collect();
    let mut pending: Vec<PendingWrite> =
        writes.into_iter().enumerate().map(|(at, write)| PendingWrite { index: at, write, attempts: 0 }).collect();
    let mut retry_guard = None;
    let mut freshness = Freshness::default();
    while !pending.is_empty() {
        let is_retry = pending.iter().any(|i| i.attempts > 0);
        if is_retry && retry_guard.is_none() {
            retry_guard = Some(api.retry_lock.lock().await);
        }
        let mut batch = WriteBatch::new(api, is_retry).with_options(options).with_tracker(tracker);
        let mut deferred = Vec::new();
        for item in pending {
            if batch.must_wait(&item.write) {
                deferred.push(item);
                continue;
            }
            let dry_run = options.dry_run || matches!(&item.write, Write::Delete(_, o) if o.dry_run);
            if dry_run {
                results[item.index] = Some(match api.confirm_fresh(&mut freshness).await {
                    Ok(_) => {
                        Box::pin(perform_dry_run(
                            WriteBatch::for_dry_run(api, options).with_tracker(tracker),
                            item.write,
                        ))
                        .await
                    }
                    Err(unavailable) => Err(unavailable),
                });
                continue;
            }
            let result = match Box::pin(plan(&mut batch, item.write.clone())).await {
                Ok(Plan::Unchanged(stored)) => Ok(stored),
                Ok(plan) => {
                    batch.add(item, plan);
                    continue;
                }
                Err(error) => Err(error),
            };
            match api.confirm_fresh(&mut freshness).await {
                Ok(true) => results[item.index] = Some(result),
                Ok(false) => {
                    batch.defer(&item.write);
                    deferred.push(item);
                }
                Err(unavailable) => results[item.index] = Some(Err(unavailable)),
            }
        }
        pending = batch.commit(&mut results, options).await;
        pending.extend(deferred);
        pending.sort_by_key(|i| i.index);
    }
    let no_response = || Err(ApiError::Unavailable("no response from the store".into()));
    results.into_iter().map(|a| a.unwrap_or_else(no_response)).collect()
}

/// Plans a write against the current state.
pub(crate) async fn plan(batch: &mut WriteBatch<'_>, write: Write) -> Result<Plan, ApiError> {
    match write {
        Write::Create(object) => batch.plan_create(object).await,
        Write::Replace(object, uid) => batch.plan_replace(object, &uid).await,
        Write::Update(object, part) => batch.plan_update(object, part).await,
        Write::Delete(key, options) => batch.plan_delete(&key, &options, Deletion::Plain).await,
        // Only `Api::evict_as` sends it here, after it has checked the budget.
        Write::Evict(key, options) => batch.plan_delete(&key, &options, Deletion::Eviction).await,
        Write::Bind { pod, uid, node } => batch.plan_bind(&pod, &uid, &node).await,
    }
}

/// Returns the result of a dry run: the object as it would be stored. The round handles only
/// this write, so that shared ledgers stay unchanged.
async fn perform_dry_run(mut batch: WriteBatch<'_>, write: Write) -> WriteResult {
    match Box::pin(plan(&mut batch, write)).await? {
        Plan::Unchanged(stored) => Ok(stored),
        Plan::Change { op: Op::Put(key, object), .. } => {
            let revision = object.meta().resource_version;
            Ok(Arc::new(Stored::new(key, revision, object)))
        }
        Plan::Change { op: Op::Delete(key), .. } => batch.get_existing(&key).await,
    }
}
