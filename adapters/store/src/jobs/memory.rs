//! The job store of a cluster that keeps nothing on disk.

use super::table::{Table, Tables};
use async_trait::async_trait;
use parking_lot::Mutex;
use std::sync::Arc;
use steersman_domain::Object;
use steersman_domain::jobs::{
    Decide, Expiry, JobNotices, JobRecord, JobStore, Listing, Notice, QueueCounts, QueueId, QueueRead,
};
use steersman_domain::ports::{Clock, StoreError};

/// How many jobs are trimmed under one lock.
const MAX_TRIMMED_PER_STEP: usize = 1000;

/// Jobs in this process's memory.
pub struct MemoryJobs {
    tables: Mutex<Tables>,
    clock: Arc<dyn Clock>,
}

impl std::fmt::Debug for MemoryJobs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemoryJobs").finish_non_exhaustive()
    }
}

impl MemoryJobs {
    /// Creates an empty store.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        MemoryJobs { tables: Mutex::default(), clock }
    }
}

#[async_trait]
impl JobStore for MemoryJobs {
    async fn update(&self, queue: &QueueId, read: &QueueRead, decide: &mut Decide<'_>) -> Result<(), StoreError> {
        self.tables.lock().edit(queue, |table| table.apply(decide(table.view(read, self.clock.now()))));
        Ok(())
    }

    async fn list(&self, queue: &QueueId, listing: &Listing) -> Result<Vec<JobRecord>, StoreError> {
        Ok(self.tables.lock().read(queue, |table| table.list(listing)))
    }

    async fn counts(&self, queue: &QueueId) -> Result<QueueCounts, StoreError> {
        Ok(self.tables.lock().read(queue, |table| table.counts(self.clock.now())))
    }

    async fn queues(&self) -> Result<Vec<QueueId>, StoreError> {
        Ok(self.tables.lock().queues())
    }

    async fn trim(&self, queue: &QueueId, expiry: &Expiry) -> Result<(), StoreError> {
        let mut trimmed = MAX_TRIMMED_PER_STEP;
        while trimmed == MAX_TRIMMED_PER_STEP {
            self.tables.lock().edit(queue, |table| {
                trimmed = table.expired(expiry, MAX_TRIMMED_PER_STEP).iter().filter_map(|id| table.remove(id)).count();
            });
            tokio::task::coop::consume_budget().await;
        }
        Ok(())
    }

    async fn remove(&self, queue: &QueueId) -> Result<(), StoreError> {
        self.tables.lock().edit(queue, |table| *table = Table::default());
        Ok(())
    }

    async fn notices(&self) -> Result<Box<dyn JobNotices>, StoreError> {
        Ok(Box::new(NoOtherWriters))
    }

    fn is_in_memory(&self) -> bool {
        true
    }

    async fn export(&self) -> Result<Vec<Object>, StoreError> {
        let tables = self.tables.lock();
        Ok(tables.queues().iter().flat_map(|queue| tables.read(queue, |table| table.objects(queue))).collect())
    }
}

struct NoOtherWriters;

#[async_trait]
impl JobNotices for NoOtherWriters {
    async fn next(&mut self) -> Result<Vec<Notice>, StoreError> {
        std::future::pending().await
    }
}
