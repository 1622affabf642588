//! Port for operations on all objects of a running cluster.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use bytes::Bytes;
use std::fmt;

/// Form of Secrets in a saved state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SavedSecrets {
    /// Encrypted as in the store, so reading them needs the encryption keys of the cluster.
    #[default]
    Encrypted,
    /// Plain text.
    Plain,
}

/// A saved state in chunks.
pub type SavedState = Box<dyn Iterator<Item = Bytes> + Send>;

/// Reason why an operation on all objects failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClusterAdminError {
    /// The cluster does not support it in this form; the message says what would help.
    #[error("{0}")]
    Refused(String),
    /// The store or its keys are currently not readable or writable.
    #[error("{0}")]
    Unavailable(String),
}

/// Administers the objects of a cluster as a whole.
///
/// - **Consistency**: a saved state contains all objects at one revision, including internal ones.
///   Writes continue meanwhile.
/// - **Cancellation**: after a cancelled or failed key rotation, all Secrets remain readable. A
///   retry or the next start completes it.
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait ClusterAdmin: fmt::Debug + Send + Sync + 'static {
    /// Exports all objects in the format of `steer state`.
    async fn save(&self, secrets: SavedSecrets) -> Result<SavedState, ClusterAdminError>;

    /// Creates a new encryption key and re-encrypts all existing Secrets. Servers that share the
    /// store receive the key first. If one of them cannot store it, nothing changes.
    async fn rotate_keys(&self) -> Result<(), ClusterAdminError>;

    /// Moves all data to another, empty store, given in command-line format. Writes wait until the
    /// copy is complete; reads and watches continue.
    async fn move_to(&self, target: &str) -> Result<(), ClusterAdminError>;

    /// Stores an encryption key that another server with the same store is about to use.
    async fn learn_key(&self, key: &str) -> Result<(), ClusterAdminError>;
}
