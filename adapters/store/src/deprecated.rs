//! Former names of public items. They stay for programs that were written for earlier versions.

use crate::{HeartbeatStore, InitialState, LeaseObserver, MemoryStore, Replica, ReplicaSnapshot};
use async_trait::async_trait;
use std::sync::Arc;
use steersman_domain::Stored;
use steersman_domain::ports::{Store, StoreError};

/// Former name.
#[deprecated(note = "renamed to `InitialState`")]
pub type Beginning = InitialState;

/// Former name.
#[deprecated(note = "renamed to `SingleMemberGroup`")]
pub type GroupOfOne = crate::SingleMemberGroup;

/// Former name.
#[deprecated(note = "renamed to `HeartbeatStore`")]
pub type Heartbeats = HeartbeatStore;

/// Former name.
#[deprecated(note = "renamed to `ReplicaSnapshot`")]
pub type Image = ReplicaSnapshot;

/// Former name.
#[deprecated(note = "renamed to `SnapshotReader`")]
pub type Restored = crate::SnapshotReader;

impl MemoryStore {
    /// Former name.
    #[deprecated(note = "renamed to `initial_state`")]
    pub fn beginning(&self) -> InitialState {
        self.initial_state()
    }
}

impl Replica {
    /// Former name.
    #[deprecated(note = "renamed to `snapshot`")]
    pub fn image(&self) -> ReplicaSnapshot {
        self.snapshot()
    }
}

impl HeartbeatStore {
    /// Former name.
    #[deprecated(note = "renamed to `new`")]
    pub fn beside(inner: Arc<dyn Store>) -> Self {
        Self::new(inner)
    }

    /// Former name.
    #[deprecated(note = "renamed to `with_observer`")]
    pub fn judged_by(inner: Arc<dyn Store>, judge: Arc<dyn Judge>) -> Self {
        Self::with_observer(inner, Arc::new(judge))
    }

    /// Former name.
    #[deprecated(note = "renamed to `apply_renewal`")]
    pub fn heard(&self, lease: &Arc<Stored>) {
        self.apply_renewal(lease);
    }
}

/// Former name of [`LeaseObserver`].
#[async_trait]
pub trait Judge: Send + Sync + 'static {
    /// Former name of [`LeaseObserver::on_renewal`].
    async fn hears(&self, lease: &Arc<Stored>) -> Result<(), StoreError>;
}

#[async_trait]
impl LeaseObserver for Arc<dyn Judge> {
    async fn on_renewal(&self, lease: &Arc<Stored>) -> Result<(), StoreError> {
        self.hears(lease).await
    }
}
