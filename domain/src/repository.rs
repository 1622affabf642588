//! Implementation of the repositories for any store.

use crate::ports::{
    Clock, ListQuery, NodeRepository, PodRepository, Rejected, RepositoryError, Scope, Store, StoreError, Txn,
};
use crate::{Key, Node, Pod, Resource, Str};
use std::sync::Arc;

/// A repository for all kinds in a store.
pub struct StoreRepository {
    store: Arc<dyn Store>,
    clock: Arc<dyn Clock>,
}

impl std::fmt::Debug for StoreRepository {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreRepository").finish_non_exhaustive()
    }
}

fn unavailable(error: StoreError) -> RepositoryError {
    RepositoryError::Unavailable(error.to_string())
}

fn rejected(error: Rejected) -> RepositoryError {
    match error {
        Rejected::Conflict { key, expected, found } => {
            RepositoryError::Conflict { what: key.to_string(), expected, found }
        }
        Rejected::Exists(key) => RepositoryError::AlreadyExists(key.to_string()),
        Rejected::NotFound(key) => RepositoryError::NotFound(key.to_string()),
        Rejected::Term { .. } | Rejected::Done { .. } => RepositoryError::Unavailable(error.to_string()),
    }
}

impl StoreRepository {
    /// Creates a repository for `store`; `clock` provides the time of writes.
    pub fn new(store: Arc<dyn Store>, clock: Arc<dyn Clock>) -> Self {
        StoreRepository { store, clock }
    }

    /// Returns the object, or `None` if it does not exist.
    pub async fn find<T: Resource>(&self, namespace: &str, name: &str) -> Result<Option<Arc<T>>, RepositoryError> {
        let found = self.store.get(&Key::new(T::KIND, namespace, name), None).await.map_err(unavailable)?;
        Ok(found.and_then(|s| s.typed::<T>().cloned()))
    }

    /// Returns all objects in one namespace, or in every namespace.
    pub async fn list<T: Resource>(&self, namespace: Option<Str>) -> Result<Vec<Arc<T>>, RepositoryError> {
        let scope = Scope { namespace, ..Scope::kind(T::KIND) };
        let page = self.store.list(ListQuery { scope, ..ListQuery::default() }).await.map_err(unavailable)?;
        Ok(page.items.iter().filter_map(|s| s.typed::<T>().cloned()).collect())
    }

    /// Creates the object if its revision is 0, and replaces it otherwise.
    pub async fn save<T: Resource>(&self, object: T) -> Result<Arc<T>, RepositoryError> {
        let key = object.key();
        let revision = object.meta().resource_version;
        let now = self.clock.now();
        let object = T::into_object(Arc::new(object));
        let txn = match revision.0 {
            0 => Txn::create(key, object, now),
            _ => Txn::replace(key, revision, object, now),
        };
        let committed = self.commit_one(txn).await?;
        let stored = committed.results.first().and_then(|s| s.typed::<T>().cloned());
        stored.ok_or_else(|| RepositoryError::Unavailable("the store returned an object of another kind".into()))
    }

    /// Removes an object immediately.
    pub async fn remove<T: Resource>(&self, namespace: &str, name: &str) -> Result<(), RepositoryError> {
        let ops = vec![crate::ports::Op::Delete(Key::new(T::KIND, namespace, name))];
        self.commit_one(Txn { preconditions: Vec::new(), ops, at: self.clock.now(), by: Str::default() })
            .await
            .map(|_| ())
    }

    async fn commit_one(&self, txn: Txn) -> Result<crate::ports::Committed, RepositoryError> {
        let mut results = self.store.commit(vec![txn]).await.map_err(unavailable)?;
        let result =
            results.pop().ok_or_else(|| RepositoryError::Unavailable("the store returned no result".into()))?;
        result.map_err(rejected)
    }
}

macro_rules! on_store {
    ($port:ident, $entity:ty) => {
        #[async_trait::async_trait]
        impl $port for StoreRepository {
            async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<$entity>>, RepositoryError> {
                StoreRepository::find::<$entity>(self, namespace, name).await
            }
            async fn list(&self, namespace: Option<Str>) -> Result<Vec<Arc<$entity>>, RepositoryError> {
                StoreRepository::list::<$entity>(self, namespace).await
            }
            async fn save(&self, object: $entity) -> Result<Arc<$entity>, RepositoryError> {
                StoreRepository::save(self, object).await
            }
            async fn remove(&self, namespace: &str, name: &str) -> Result<(), RepositoryError> {
                StoreRepository::remove::<$entity>(self, namespace, name).await
            }
        }
    };
}
on_store!(PodRepository, Pod);
on_store!(NodeRepository, Node);
