//! The write engine. A batch is processed in rounds. Each round plans every open write against the
//! current state and sends all plans to the store as one group.
//!
//! Writes to the same key are never in one round, so that each sees the previous ones. If the store
//! rejects a transaction because of a concurrent change, the next round plans its writes again.
//! They then succeed, or fail with an error that the caller can act on.

use super::batch::{Extras, PendingWrite, Plan, WriteBatch, WriteResult};
use super::disruption::Deletion;
use super::update::is_removable;
use crate::api::read::freshness::Freshness;
use crate::api::{Api, FieldTracker};
use crate::background_write::BoxFuture;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Part, Write, WriteOptions};
use steersman_domain::ports::Op;
use steersman_domain::{Key, Kind, Map, Object, Stored, Str};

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
        self.perform_one(Write::Update(object, part), options, Extras { tracker: Some(tracker), ..Extras::default() })
            .await
    }

    /// Returns a new object as it would be stored if its name were free. `options` must be those of a dry run.
    #[doc(hidden)]
    pub async fn try_create(&self, object: Object, options: &WriteOptions) -> WriteResult {
        self.perform_one(Write::Create(object), options, Extras { ignores_name: true, ..Extras::default() }).await
    }

    /// Performs a binding, which adds annotations to its pod.
    #[doc(hidden)]
    pub async fn bind_annotated(&self, bind: Write, annotations: &Map<Str>, options: &WriteOptions) -> WriteResult {
        self.perform_one(bind, options, Extras { annotations: Some(annotations), ..Extras::default() }).await
    }

    /// Deletes an object. As in Kubernetes, watchers see a pod with its deletion time before it is removed.
    #[doc(hidden)]
    pub async fn delete_visibly(&self, key: &Key, delete: &DeleteOptions, options: &WriteOptions) -> WriteResult {
        if key.kind != Kind::Pod || options.dry_run || delete.dry_run {
            return self.delete_as(key, delete, options).await;
        }
        let extras = Extras { only_marks: true, ..Extras::default() };
        let marked = self.perform_one(Write::Delete(key.clone(), delete.clone()), options, extras).await?;
        self.remove_marked(marked, options).await
    }

    /// Removes a marked object, unless it has a grace period or finalizers.
    pub(super) async fn remove_marked(&self, marked: Arc<Stored>, options: &WriteOptions) -> WriteResult {
        if !is_removable(&marked.object) {
            return Ok(marked);
        }
        let rest = DeleteOptions { uid: Some(marked.object.meta().uid.clone()), ..DeleteOptions::default() };
        match self.delete_as(&marked.key, &rest, &WriteOptions { request: None, ..options.clone() }).await {
            // Its node or the garbage collector was faster.
            Err(ApiError::NotFound(_) | ApiError::Conflict { .. }) => Ok(marked),
            removed => removed,
        }
    }

    /// Boxed, since an `async fn` is compiled in each crate that awaits it.
    fn perform_one<'a>(
        &'a self,
        write: Write,
        options: &'a WriteOptions,
        extras: Extras<'a>,
    ) -> BoxFuture<'a, WriteResult> {
        Box::pin(async move {
            perform_with(self, vec![write], options, extras).await.pop().expect("every write has a result")
        })
    }
}

/// Performs writes. Returns one result for each, in order.
pub(crate) async fn perform(api: &Api, writes: Vec<Write>, options: &WriteOptions) -> Vec<WriteResult> {
    perform_with(api, writes, options, Extras::default()).await
}

async fn perform_with(api: &Api, writes: Vec<Write>, options: &WriteOptions, extras: Extras<'_>) -> Vec<WriteResult> {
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
        let mut batch = WriteBatch::new(api, is_retry).with_options(options).with_extras(extras);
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
                        Box::pin(perform_dry_run(WriteBatch::for_dry_run(api, options).with_extras(extras), item.write))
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
