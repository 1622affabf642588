//! The writes that clients know to have succeeded.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Selection, Write, WriteOptions};
use steersman_application::controllers::nodes::node_lifecycle::LEASE_NAMESPACE;
use steersman_domain::ports::{ListPage, Store, StoreError, WatchStream};
use steersman_domain::{Key, Kind, MetricReport, Revision, Stored};

/// The last acknowledged write of an object.
#[derive(Clone)]
struct LastWrite {
    stored: Arc<Stored>,
    is_deletion: bool,
}

#[derive(Default)]
pub(super) struct Acknowledged(Mutex<BTreeMap<Key, LastWrite>>);

impl Acknowledged {
    /// Returns the objects whose last write a store lacks.
    pub(super) async fn missing_in(&self, store: &dyn Store) -> Result<Vec<Key>, StoreError> {
        let all = self.0.lock().clone();
        store.fresh().await?;
        let mut missing = Vec::new();
        for (key, LastWrite { stored, is_deletion }) in all {
            let written = stored.object.meta();
            let is_present = if is_deletion || written.is_deleting() {
                let now = store.get(&key, None).await?;
                now.is_none_or(|now| now.object.meta().uid != written.uid || now.object.meta().is_deleting())
            } else {
                match store.get(&key, Some(stored.revision)).await {
                    Ok(then) => then.is_some_and(|then| then.object.encode() == stored.object.encode()),
                    Err(StoreError::Future { .. }) => false,
                    // Only an object that has not changed since can still be compared.
                    Err(StoreError::Compacted { .. }) => {
                        store.get(&key, None).await?.is_none_or(|now| now.revision >= stored.revision)
                    }
                    Err(error) => return Err(error),
                }
            };
            missing.extend((!is_present).then_some(key));
        }
        Ok(missing)
    }
}

/// Returns whether servers keep the changes of an object in memory only.
fn is_heartbeat(key: &Key) -> bool {
    key.kind == Kind::Lease && key.namespace == LEASE_NAMESPACE
}

/// A client that notes its successful writes.
pub(super) struct RecordingClient(pub(super) Arc<dyn Client>, pub(super) Arc<Acknowledged>);

#[async_trait::async_trait]
impl Client for RecordingClient {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.0.get(key).await
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        self.0.list(selection).await
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        self.0.watch(selection, after).await
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        // For each write that stores something, whether it is a deletion.
        let effect = |write: &Write| match write {
            _ if options.dry_run => None,
            Write::Delete(_, options) | Write::Evict(_, options) => (!options.dry_run).then_some(true),
            Write::Create(_) | Write::Update(..) | Write::Replace(..) | Write::Bind { .. } => Some(false),
        };
        let effects: Vec<Option<bool>> = writes.iter().map(effect).collect();
        let results = self.0.write(writes, options).await;
        let mut all = self.1.0.lock();
        for (result, effect) in results.iter().zip(effects) {
            if let (Ok(stored), Some(is_deletion)) = (result, effect)
                && !is_heartbeat(&stored.key)
                && all.get(&stored.key).is_none_or(|last| last.stored.revision <= stored.revision)
            {
                all.insert(stored.key.clone(), LastWrite { stored: stored.clone(), is_deletion });
            }
        }
        results
    }

    async fn report(&self, reports: Vec<MetricReport>) -> Result<(), ApiError> {
        self.0.report(reports).await
    }
}
