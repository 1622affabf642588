//! Repositories of pods and nodes that need no cluster, and the store of a cluster that writes to
//! repositories.

mod calls;
mod content;
mod failures;
#[cfg(feature = "postgres")]
pub(crate) mod postgres;
mod turns;
pub(crate) mod write_through;

use dashmap::{DashMap, Entry};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use steersman_domain::ports::{NodeRepository, PodRepository, RepositoryError, RepositoryLock};
use steersman_domain::{Key, Node, Pod, Resource, Revision, Str, Uid};
use tokio::sync::{Mutex, OwnedMutexGuard};

/// The locks of a repository within this process.
#[derive(Debug, Default)]
struct LocalLocks(DashMap<RepositoryLock, Arc<Mutex<()>>>);

// The mutexes guard no data that a panic could leave inconsistent.
impl std::panic::UnwindSafe for LocalLocks {}

impl LocalLocks {
    async fn acquire(&self, lock: RepositoryLock) -> OwnedMutexGuard<()> {
        let mutex = self.0.entry(lock).or_default().clone();
        mutex.lock_owned().await
    }
}

/// Objects of one kind in memory. Writers of different objects do not wait for each other.
#[derive(Debug)]
pub struct InMemoryRepository<T> {
    objects: DashMap<Key, Arc<T>>,
    last_revision: AtomicU64,
    locks: LocalLocks,
}

/// Pods in memory.
pub type InMemoryPodRepository = InMemoryRepository<Pod>;
/// Nodes in memory.
pub type InMemoryNodeRepository = InMemoryRepository<Node>;

impl<T> Default for InMemoryRepository<T> {
    fn default() -> Self {
        InMemoryRepository { objects: DashMap::new(), last_revision: AtomicU64::new(0), locks: LocalLocks::default() }
    }
}

/// Checks the revision that a write expects against the stored one.
fn check_revision(key: &Key, expected: Revision, found: Option<Revision>) -> Result<(), RepositoryError> {
    match found {
        None if expected == Revision(0) => Ok(()),
        None => Err(RepositoryError::NotFound(key.to_string())),
        Some(_) if expected == Revision(0) => Err(RepositoryError::AlreadyExists(key.to_string())),
        Some(found) if found == expected => Ok(()),
        Some(found) => Err(RepositoryError::Conflict { what: key.to_string(), expected, found }),
    }
}

/// Returns an object with its new revision, and with a UID unless it has one.
fn stamped<T: Resource>(mut object: T, revision: u64) -> Arc<T> {
    let meta = object.meta_mut();
    meta.resource_version = Revision(revision);
    if meta.uid.0.is_empty() {
        meta.uid = Uid::from_random(revision.into());
    }
    Arc::new(object)
}

impl<T: Resource> InMemoryRepository<T> {
    /// Creates an empty repository.
    pub fn new() -> Self {
        Self::default()
    }

    async fn get(&self, key: Key) -> Result<Option<Arc<T>>, RepositoryError> {
        Ok(self.objects.get(&key).map(|found| found.clone()))
    }

    async fn all(&self, namespace: Option<Str>) -> Result<Vec<Arc<T>>, RepositoryError> {
        let selected =
            self.objects.iter().filter(|it| namespace.as_ref().is_none_or(|name| *name == it.key().namespace));
        let mut objects: Vec<Arc<T>> = selected.map(|it| it.clone()).collect();
        objects.sort_by_cached_key(|object| object.key());
        Ok(objects)
    }

    async fn put(&self, object: T) -> Result<Arc<T>, RepositoryError> {
        let entry = self.objects.entry(object.key());
        let found =
            if let Entry::Occupied(stored) = &entry { Some(stored.get().meta().resource_version) } else { None };
        check_revision(entry.key(), object.meta().resource_version, found)?;
        let revision = self.last_revision.fetch_add(1, Ordering::Relaxed) + 1;
        Ok(entry.insert(stamped(object, revision)).clone())
    }

    async fn delete(&self, key: Key) -> Result<(), RepositoryError> {
        self.objects.remove(&key).map(drop).ok_or_else(|| RepositoryError::NotFound(key.to_string()))
    }

    async fn hold(&self, lock: RepositoryLock) -> Result<Box<dyn Send + Sync>, RepositoryError> {
        Ok(Box::new(self.locks.acquire(lock).await))
    }
}

/// Implements a port by the methods that are generic over the kind.
macro_rules! implement {
    ($port:ident, $entity:ident, $repository:ty $(, $hold:ident $(, $has_lost:ident)?)?) => {
        #[async_trait::async_trait]
        impl $port for $repository {
            async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<$entity>>, RepositoryError> {
                self.get(Key::new($entity::KIND, namespace, name)).await
            }
            async fn list(&self, namespace: Option<Str>) -> Result<Vec<Arc<$entity>>, RepositoryError> {
                self.all(namespace).await
            }
            async fn save(&self, object: $entity) -> Result<Arc<$entity>, RepositoryError> {
                self.put(object).await
            }
            async fn remove(&self, namespace: &str, name: &str) -> Result<(), RepositoryError> {
                self.delete(Key::new($entity::KIND, namespace, name)).await
            }
            $(async fn acquire_lock(&self, lock: RepositoryLock) -> Result<Box<dyn Send + Sync>, RepositoryError> {
                self.$hold(lock).await
            }
            $(fn has_lost_lock(&self, lock: RepositoryLock) -> bool {
                self.$has_lost(lock)
            })?)?
        }
    };
}
implement!(PodRepository, Pod, InMemoryPodRepository, hold);
implement!(NodeRepository, Node, InMemoryNodeRepository);
#[cfg(feature = "postgres")]
implement!(PodRepository, Pod, postgres::PostgresRepository, hold, has_lost);
#[cfg(feature = "postgres")]
implement!(NodeRepository, Node, postgres::PostgresRepository);

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::testing::repository;

    #[tokio::test]
    async fn the_repositories_in_memory_conform() {
        repository::pods(&InMemoryPodRepository::new()).await;
        repository::nodes(&InMemoryNodeRepository::new()).await;
    }
}
