//! Repositories give host programs and use cases typed access to objects. See `testing::repository` for the conformance
//! suite.

use crate::{Node, Pod, Revision, Str};
use std::fmt;
use std::sync::Arc;

/// An error from a repository operation.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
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
    /// The repository refused the object for the given reason, for example because it is invalid. Nothing was saved,
    /// and retrying with the same object will fail again.
    #[error("rejected: {0}")]
    Rejected(String),
    /// The store is not responding, and the outcome is unknown.
    #[error("store unavailable: {0}")]
    Unavailable(String),
}

impl RepositoryError {
    /// Returns whether this is [`RepositoryError::Rejected`].
    pub fn is_rejection(&self) -> bool {
        matches!(self, RepositoryError::Rejected(_))
    }
}

/// Prints the error message, because returning an error from `main` prints its `Debug` output.
impl fmt::Debug for RepositoryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The locks that a [`PodRepository`] provides. They are independent of each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RepositoryLock {
    /// Held by a service from the time it checks the nodes' free capacity until it has saved its pods.
    Placement,
    /// Held by a cluster for as long as it keeps its pods in the repository.
    Cluster,
}

/// A repository of pods.
///
/// Reads return the latest state. Writes use the revision in the object's metadata. With revision 0, a write creates
/// the object or fails with `AlreadyExists`. With any other revision, it replaces the object, or fails with `Conflict`
/// if the object has changed.
///
/// ```
/// # mod steersman { pub use steersman_domain as domain; }
/// use std::collections::BTreeMap;
/// use std::sync::{Arc, Mutex};
/// use steersman::domain::ports::{PodRepository, RepositoryError};
/// use steersman::domain::{Pod, Revision, Str};
///
/// #[derive(Default)]
/// struct Table(Mutex<BTreeMap<(Str, Str), Arc<Pod>>>);
///
/// #[async_trait::async_trait]
/// impl PodRepository for Table {
///     async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<Pod>>, RepositoryError> {
///         Ok(self.0.lock().unwrap().get(&(namespace.into(), name.into())).cloned())
///     }
///
///     async fn list(&self, namespace: Option<Str>) -> Result<Vec<Arc<Pod>>, RepositoryError> {
///         let is_wanted = |pod: &&Arc<Pod>| namespace.as_ref().is_none_or(|it| *it == pod.metadata.namespace);
///         Ok(self.0.lock().unwrap().values().filter(is_wanted).cloned().collect())
///     }
///
///     async fn save(&self, mut pod: Pod) -> Result<Arc<Pod>, RepositoryError> {
///         let mut pods = self.0.lock().unwrap();
///         let key = (pod.metadata.namespace.clone(), pod.metadata.name.clone());
///         let what = format!("pod {}", pod.metadata.name);
///         let expected = pod.metadata.resource_version;
///         match pods.get(&key).map(|stored| stored.metadata.resource_version) {
///             None if expected != Revision(0) => return Err(RepositoryError::NotFound(what)),
///             Some(_) if expected == Revision(0) => return Err(RepositoryError::AlreadyExists(what)),
///             Some(found) if found != expected => return Err(RepositoryError::Conflict { what, expected, found }),
///             _ => pod.metadata.resource_version = Revision(expected.0 + 1),
///         }
///         let pod = Arc::new(pod);
///         pods.insert(key, pod.clone());
///         Ok(pod)
///     }
///
///     async fn remove(&self, namespace: &str, name: &str) -> Result<(), RepositoryError> {
///         let removed = self.0.lock().unwrap().remove(&(namespace.into(), name.into()));
///         removed.map(drop).ok_or_else(|| RepositoryError::NotFound(format!("pod {name}")))
///     }
/// }
///
/// # let example = async {
/// let pods = Table::default();
/// let read = Pod::clone(&pods.save(Pod::default()).await.unwrap());
/// assert!(pods.save(read.clone()).await.is_ok());
/// assert!(matches!(pods.save(read).await, Err(RepositoryError::Conflict { .. })));
/// # };
/// # let mut context = std::task::Context::from_waker(std::task::Waker::noop());
/// # assert!(std::pin::pin!(example).poll(&mut context).is_ready());
/// ```
#[async_trait::async_trait]
pub trait PodRepository: Send + Sync {
    /// Returns the object, or `None` if it does not exist.
    async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<Pod>>, RepositoryError>;
    /// Returns all objects in one namespace, or in every namespace, in key order.
    async fn list(&self, namespace: Option<Str>) -> Result<Vec<Arc<Pod>>, RepositoryError>;
    /// Creates or replaces an object and returns the stored version.
    async fn save(&self, object: Pod) -> Result<Arc<Pod>, RepositoryError>;
    /// Removes an object immediately; fails with `NotFound` if it does not exist.
    async fn remove(&self, namespace: &str, name: &str) -> Result<(), RepositoryError>;

    /// Waits for a lock to become free, and returns a guard that releases it when dropped. Locks do not block reads or
    /// writes.
    ///
    /// The default implementation does not lock anything. A repository that is shared between programs must implement
    /// this method, and wrappers must forward it.
    async fn acquire_lock(&self, _lock: RepositoryLock) -> Result<Box<dyn Send + Sync>, RepositoryError> {
        Ok(Box::new(()))
    }

    /// Returns whether another program has taken a lock that this program still holds a guard for, which can happen
    /// after a database restart.
    ///
    /// If so, a cluster stops writing and is no longer live. Wrappers must forward this method.
    fn has_lost_lock(&self, _lock: RepositoryLock) -> bool {
        false
    }
}

/// A repository of nodes. The namespace is always empty, and revisions work as in a [`PodRepository`].
#[async_trait::async_trait]
pub trait NodeRepository: Send + Sync {
    /// Returns the object, or `None` if it does not exist.
    async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<Node>>, RepositoryError>;
    /// Returns all objects in one namespace, or in every namespace, in key order.
    async fn list(&self, namespace: Option<Str>) -> Result<Vec<Arc<Node>>, RepositoryError>;
    /// Creates or replaces an object and returns the stored version.
    async fn save(&self, object: Node) -> Result<Arc<Node>, RepositoryError>;
    /// Removes an object immediately; fails with `NotFound` if it does not exist.
    async fn remove(&self, namespace: &str, name: &str) -> Result<(), RepositoryError>;
}
