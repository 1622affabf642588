//! Repositories: typed access to objects for host programs and use cases. `testing::repository`
//! contains the conformance suite.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use crate::{Node, Pod, Revision, Str};
use std::sync::Arc;

/// Reason why a repository operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RepositoryError {
    /// The object does not exist.
    #[error("{0} does not exist")]
    NotFound(String),
    /// The object already exists.
    #[error("{0} exists already")]
    AlreadyExists(String),
    /// The object has changed since it was read.
    #[error("{what} is at revision {found}, not {expected}: read it again and retry the change")]
    Conflict {
        /// Description of the object.
        what: String,
        /// Revision that was read.
        expected: Revision,
        /// Current revision.
        found: Revision,
    },
    /// The store does not respond, and the outcome is unknown. Also the rejection of an object by the
    /// API of a live cluster, whose message begins with `rejected`.
    #[error("store unavailable: {0}")]
    Unavailable(String),
}

macro_rules! repository {
    ($(#[$doc:meta])* $name:ident, $entity:ident) => {
        $(#[$doc])*
        /// Reads return the latest state. Writes use the revision in the object's metadata.
        /// Revision 0 creates the object or fails with `AlreadyExists`. Any other revision replaces
        /// it, or fails with `Conflict` if it has changed.
        #[cfg_attr(feature = "testing", mockall::automock)]
        #[async_trait::async_trait]
        pub trait $name: Send + Sync {
            /// Returns the object, or `None` if it does not exist.
            async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<$entity>>, RepositoryError>;
            /// Returns all objects of one namespace or of all, in key order.
            async fn list(&self, namespace: Option<Str>) -> Result<Vec<Arc<$entity>>, RepositoryError>;
            /// Creates or replaces an object and returns the stored version.
            async fn save(&self, object: $entity) -> Result<Arc<$entity>, RepositoryError>;
            /// Removes an object immediately; fails with `NotFound` if it does not exist.
            async fn remove(&self, namespace: &str, name: &str) -> Result<(), RepositoryError>;
        }
    };
}

repository!(
    /// Pods.
    PodRepository, Pod
);
repository!(
    /// Nodes; the namespace is empty.
    NodeRepository, Node
);
