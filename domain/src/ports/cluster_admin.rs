//! Port for operations that cover every object in a running cluster.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use bytes::Bytes;
use std::fmt;

/// How Secrets appear in a saved state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SavedSecrets {
    /// Encrypted, as they are in the store. Reading them requires the cluster's encryption keys.
    #[default]
    Encrypted,
    /// Plain text.
    Plain,
}

/// An export of all objects, as a sequence of chunks.
pub type SavedState = Box<dyn Iterator<Item = Bytes> + Send>;

/// An error from a cluster-wide operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClusterAdminError {
    /// The cluster does not support the operation as requested. The message says what to do instead.
    #[error("{0}")]
    Refused(String),
    /// The store or its keys cannot be read or written right now.
    #[error("{0}")]
    Unavailable(String),
}

/// Administers a cluster's objects as a whole.
///
/// - **Consistency**: a saved state contains every object at a single revision, including internal objects. Saving does
///   not block writes.
/// - **Cancellation**: if a key rotation fails or is cancelled, all Secrets remain readable. A retry or the next start
///   completes the rotation.
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait ClusterAdmin: fmt::Debug + Send + Sync + 'static {
    /// Exports all objects in the `steer state` format.
    async fn save(&self, secrets: SavedSecrets) -> Result<SavedState, ClusterAdminError>;

    /// Creates a new encryption key and re-encrypts all existing Secrets. Servers that share the
    /// store receive the key first. If one of them cannot store it, nothing changes.
    async fn rotate_keys(&self) -> Result<(), ClusterAdminError>;

    /// Moves all data to another store, which must be empty. `target` uses the command-line syntax. Writes block until
    /// the copy is complete, while reads and watches continue.
    async fn move_to(&self, target: &str) -> Result<(), ClusterAdminError>;

    /// Stores an encryption key that another server sharing this store is about to use.
    async fn learn_key(&self, key: &str) -> Result<(), ClusterAdminError>;
}
