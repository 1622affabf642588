//! Idempotent retries: if the response to a write was lost, its retry returns the result of the
//! first attempt instead of writing twice.

use crate::api::Api;
use crate::api::write::batch::WriteResult;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, IdempotencyKey};
use steersman_domain::ports::{ListQuery, Precondition, Rejected, Scope, StoreError, Txn};
use steersman_domain::{Key, Object, Revision, Stored, Str, Time};

/// Maximum number of changes of a transaction for one object, including all ledgers.
const MAX_CHANGES: u64 = 16;

/// Maximum clock skew between servers.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(1);

impl Api {
    /// Returns the result of an earlier attempt of a request, if it was committed. A key without a
    /// name stands for an object with a generated name.
    ///
    /// # Errors
    /// If the outcome cannot be determined; [`ApiError::Late`] if it is no longer remembered,
    /// because too many changes followed the first attempt.
    pub async fn earlier_result(&self, request: IdempotencyKey, key: &Key) -> Result<Option<Arc<Stored>>, ApiError> {
        self.store.fresh().await?;
        // This transaction writes nothing. The store rejects it if the request was committed
        // before.
        let preconditions = vec![Precondition::Once(request.id)];
        let probe = Txn { preconditions, ops: Vec::new(), at: self.now(), by: Str::default() };
        match self.store.commit(vec![probe]).await?.pop() {
            Some(Err(Rejected::Done { revision, .. })) => self.object_after(key, revision).await.map(Some),
            _ if self.may_be_compacted(request).await? => Err(ApiError::Late(format!(
                "the outcome of request {} is unknown: the history since its first attempt may have been compacted",
                request.id
            ))),
            _ => Ok(None),
        }
    }

    /// Returns whether an earlier attempt may have been committed but is no longer remembered.
    async fn may_be_compacted(&self, request: IdempotencyKey) -> Result<bool, ApiError> {
        let oldest = self.store.head().await?.oldest;
        let Some(ago) = request.told.filter(|_| oldest != Revision::default()) else { return Ok(false) };
        let ago = i64::try_from((ago + MAX_CLOCK_SKEW).as_micros()).unwrap_or(i64::MAX);
        let first = Time::from_micros(self.now().micros().saturating_sub(ago));
        match self.store.time_of(oldest).await {
            Ok(oldest) => Ok(oldest >= first),
            // More revisions are being compacted right now.
            Err(StoreError::Compacted { .. }) => Ok(true),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the state of an object after a transaction: as stored, or as removed.
    pub(crate) async fn object_after(&self, key: &Key, revision: Revision) -> WriteResult {
        if key.name.is_empty() {
            let scope = Scope::around(key);
            let page = self.store.list(ListQuery { scope, at: Some(revision), ..ListQuery::default() }).await?;
            let newest = page
                .items
                .into_iter()
                .filter(|stored| stored.key.name.starts_with(&*key.name))
                .max_by_key(|stored| stored.revision);
            return newest.ok_or_else(|| ApiError::NotFound(key.clone()));
        }
        let oldest = self.store.head().await?.oldest.0.max(revision.0.saturating_sub(MAX_CHANGES));
        for at in (oldest..=revision.0).rev().map(Revision) {
            match self.store.get(key, Some(at)).await? {
                Some(stored) if at == revision => return Ok(stored),
                Some(last) => {
                    let object: Object = last.object.clone();
                    return Ok(Arc::new(Stored::new(key.clone(), revision, object).written_by(&last.by)));
                }
                None => {}
            }
        }
        Err(ApiError::BadRequest(format!(
            "this idempotency key was already used for an object other than {key}: use a new idempotency key for each \
             write"
        )))
    }
}
