//! Updates by a control loop that change nothing in a custom object. As in Kubernetes, such an update stores the object in
//! the current storage version, and a StorageVersionMigration relies on that.
//!
//! Other updates of control loops keep the stored version, so that they work while a conversion webhook does not.

use super::{CONCURRENT_REVIEWS, LocalClient, WriteResult};
use crate::address::Address;
use crate::managed_fields::UpdateTracker;
use crate::status::Failure;
use crate::write::WriteRequest;
use futures_util::StreamExt as _;
use std::sync::Arc;
use steersman_application::client::{ApiError, Part, Write, WriteOptions};
use steersman_domain::dynamic::{Dynamic, definition};
use steersman_domain::{Key, Object, Stored};

/// Returns the object of a write that updates a custom object.
pub(super) fn custom_update(write: &Write) -> Option<&Object> {
    let Write::Update(object, Part::Main) = write else { return None };
    let is_custom = Dynamic::of(object).is_some() && definition::key_for(&object.key()).is_some();
    is_custom.then_some(object)
}

impl LocalClient {
    /// Performs the rewrites among some writes as requests, and the others as a batch.
    pub(super) async fn write_with_rewrites(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<WriteResult> {
        let mut positions = Vec::new();
        let mut rewrites = Vec::new();
        let mut others = Vec::new();
        for (position, write) in writes.into_iter().enumerate() {
            match self.unchanged(&write).await {
                Some(stored) => {
                    positions.push(position);
                    rewrites.push(Box::pin(self.rewrite(stored, options)));
                }
                None => others.push(write),
            }
        }
        let mut results = if others.is_empty() { Vec::new() } else { self.write_batch(others, options).await };
        let rewritten: Vec<WriteResult> =
            futures_util::stream::iter(rewrites).buffered(CONCURRENT_REVIEWS).collect().await;
        for (position, result) in positions.into_iter().zip(rewritten) {
            results.insert(position, result);
        }
        results
    }

    /// Returns the stored custom object that a write leaves exactly as it is.
    async fn unchanged(&self, write: &Write) -> Option<Arc<Stored>> {
        let object = custom_update(write)?;
        let stored = self.server.api().get_local(&object.key()).await.ok()?;
        (stored.object == *object).then_some(stored)
    }

    /// Reads an object and writes it back, as a user would.
    async fn rewrite(&self, stored: Arc<Stored>, options: &WriteOptions) -> WriteResult {
        let key = stored.key.clone();
        let Some(wire) = self.server.resource_of(&key, "").await? else {
            return Err(ApiError::NotSupported(format!("no version of {} is served", key.qualified_plural())));
        };
        let address = Address::of(wire, &key, "");
        let shown = self.server.present(&address.wire, stored).await.map_err(|failure| error_of(failure, &key))?;
        let mut warnings = Vec::new();
        let mut request = WriteRequest {
            server: &self.server,
            identity: &self.identity,
            address: &address,
            options,
            implied: Vec::new(),
            warnings: &mut warnings,
        };
        let updated = request.update(shown.object.clone(), &UpdateTracker(Some(&address))).await;
        updated.unwrap_or_else(|failure| Err(error_of(failure, &key)))
    }
}

/// Tells a webhook that fails, and may recover, from one that refuses the write.
fn error_of(failure: Failure, key: &Key) -> ApiError {
    if failure.code.is_server_error() && failure.cause.is_none() {
        ApiError::Unavailable(failure.message)
    } else {
        failure.into_error(key.clone())
    }
}
