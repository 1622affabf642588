//! An API client that stops after a number of writes, to simulate a crash.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use steersman_application::client::{ApiError, Client, Selection, Write, WriteOptions};
use steersman_domain::ports::{ListPage, WatchStream};
use steersman_domain::{Key, Revision, Stored};
use tokio::sync::Notify;

/// Performs a number of writes. The caller of the next one, or of the last one, never gets a
/// response.
pub(crate) struct CrashingClient {
    api: Arc<dyn Client>,
    writes_left: AtomicUsize,
    crashed: Notify,
}

impl CrashingClient {
    pub(crate) fn new(api: Arc<dyn Client>, writes: usize) -> Self {
        CrashingClient { api, writes_left: AtomicUsize::new(writes), crashed: Notify::new() }
    }

    /// Returns once the last write is done.
    pub(crate) async fn crashed(&self) {
        self.crashed.notified().await;
    }
}

#[async_trait::async_trait]
impl Client for CrashingClient {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.api.get(key).await
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        self.api.list(selection).await
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        self.api.watch(selection, after).await
    }

    async fn write(&self, mut writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        let writes_left = self.writes_left.load(Ordering::Relaxed);
        if writes.len() < writes_left {
            self.writes_left.store(writes_left - writes.len(), Ordering::Relaxed);
            return self.api.write(writes, options).await;
        }
        writes.truncate(writes_left);
        self.api.write(writes, options).await;
        self.crashed.notify_one();
        std::future::pending().await
    }
}
