//! A job store behind a simulated node's network link.

use super::link::NetworkLink;
use std::sync::Arc;
use steersman_domain::Object;
use steersman_domain::jobs::{
    Decide, Expiry, JobNotices, JobRecord, JobStore, Listing, QueueCounts, QueueId, QueueRead,
};
use steersman_domain::ports::StoreError;

pub(super) struct LinkedJobs {
    pub(super) store: Arc<dyn JobStore>,
    pub(super) link: NetworkLink,
}

impl LinkedJobs {
    async fn reach(&self) -> Result<&dyn JobStore, StoreError> {
        self.link.transmit().await.map_err(|error| StoreError::Unavailable(error.to_string()))?;
        Ok(&*self.store)
    }
}

#[async_trait::async_trait]
impl JobStore for LinkedJobs {
    async fn update(&self, queue: &QueueId, read: &QueueRead, decide: &mut Decide<'_>) -> Result<(), StoreError> {
        self.reach().await?.update(queue, read, decide).await
    }

    async fn list(&self, queue: &QueueId, listing: &Listing) -> Result<Vec<JobRecord>, StoreError> {
        self.reach().await?.list(queue, listing).await
    }

    async fn counts(&self, queue: &QueueId) -> Result<QueueCounts, StoreError> {
        self.reach().await?.counts(queue).await
    }

    async fn queues(&self) -> Result<Vec<QueueId>, StoreError> {
        self.reach().await?.queues().await
    }

    async fn trim(&self, queue: &QueueId, expiry: &Expiry) -> Result<(), StoreError> {
        self.reach().await?.trim(queue, expiry).await
    }

    async fn remove(&self, queue: &QueueId) -> Result<(), StoreError> {
        self.reach().await?.remove(queue).await
    }

    async fn notices(&self) -> Result<Box<dyn JobNotices>, StoreError> {
        self.reach().await?.notices().await
    }

    async fn export(&self) -> Result<Vec<Object>, StoreError> {
        self.reach().await?.export().await
    }

    fn is_in_memory(&self) -> bool {
        self.store.is_in_memory()
    }
}
