//! Adapters for the [`PodRepository`] and [`NodeRepository`] ports.
//!
//! | Objects are | Adapter |
//! |---|---|
//! | in memory | [`InMemoryPodRepository`], [`InMemoryNodeRepository`] |
//! | in PostgreSQL | `PostgresRepository` (requires the `postgres` feature) |
//! | in a cluster | [`Handle::pod_repository`], [`Handle::node_repository`] |
//!
//! You can use them with the [`services`](crate::services), or pass them to a cluster with
//! [`ClusterBuilder::repositories`](crate::ClusterBuilder::repositories).
//!
//! ```
//! use steersman::{Cluster, domain::ports::NodeRepository, repositories::InMemoryNodeRepository};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
//! let cluster = Cluster::builder().nodes(0).start().await?;
//! let adapters: [&dyn NodeRepository; 2] = [&InMemoryNodeRepository::new(), &*cluster.node_repository()];
//! for nodes in adapters {
//!     let mut node = steersman::domain::Node::default();
//!     node.metadata.name = "a".into();
//!     nodes.save(node).await?;
//!     assert_eq!(nodes.list(None).await?.len(), 1);
//! }
//! # Ok(())
//! # }
//! ```

use crate::Handle;
use crate::handle::{options, typed, with_defaults};
use std::sync::Arc;
use steersman_application::client::{ApiError, DeleteOptions, Part, Write, WriteOptions, only};
use steersman_domain::ports::{NodeRepository, PodRepository, RepositoryError};
use steersman_domain::{Key, Node, Pod, Resource, Revision, Str, Uid};
#[cfg(feature = "postgres")]
pub use steersman_store::PostgresRepository;
pub use steersman_store::{InMemoryNodeRepository, InMemoryPodRepository, InMemoryRepository};

impl Handle {
    /// Returns the cluster's pods as a repository. Writes go through validation and admission.
    ///
    /// Saving a pod with a node binds it to that node, and saving it with a different node replaces the pod. Changing
    /// both the status and the rest of the pod takes two writes.
    pub fn pod_repository(&self) -> Arc<dyn PodRepository> {
        Arc::new(ClusterRepository(self.clone()))
    }

    /// Returns the cluster's nodes as a repository. See [`Handle::pod_repository`].
    pub fn node_repository(&self) -> Arc<dyn NodeRepository> {
        Arc::new(ClusterRepository(self.clone()))
    }
}

struct ClusterRepository(Handle);

fn convert(error: ApiError) -> RepositoryError {
    match error {
        ApiError::NotFound(key) => RepositoryError::NotFound(key.to_string()),
        ApiError::AlreadyExists(key) => RepositoryError::AlreadyExists(key.to_string()),
        ApiError::Unavailable(message) | ApiError::Late(message) | ApiError::TooManyRequests { message, .. } => {
            RepositoryError::Unavailable(message)
        }
        other => RepositoryError::Rejected(other.to_string()),
    }
}

impl ClusterRepository {
    async fn write<T: Resource>(&self, write: Write) -> Result<Arc<T>, ApiError> {
        typed(&*only(self.0.client().write(vec![write], &options()).await)?)
    }

    /// Writes the object apart from its status, and then the status.
    async fn update<T: Resource>(&self, mut object: T) -> Result<Arc<T>, ApiError> {
        let updated: Arc<T> = self.write(Write::Update(T::into_object(Arc::new(object.clone())), Part::Main)).await?;
        *object.meta_mut() = updated.meta().clone();
        self.write(Write::Update(T::into_object(Arc::new(object)), Part::Status)).await
    }

    async fn update_pod(&self, mut pod: Pod, old: &Pod) -> Result<Arc<Pod>, ApiError> {
        let uid = old.metadata.uid.clone();
        if pod.spec.node_name == old.spec.node_name {
            return self.update(pod).await;
        }
        if old.spec.node_name.is_empty() {
            let node = std::mem::take(&mut pod.spec.node_name);
            let bind = Write::Bind { pod: pod.key(), uid, node };
            // A node without room must not leave half of the change.
            only(self.0.client().write(vec![bind.clone()], &WriteOptions { dry_run: true, ..options() }).await)?;
            self.update(pod).await?;
            return self.write(bind).await;
        }
        pod.metadata.uid = Uid::default();
        self.write(Write::Replace(with_defaults(&Pod::into_object(Arc::new(pod)))?, uid)).await
    }

    async fn update_node(&self, node: Node, _: &Node) -> Result<Arc<Node>, ApiError> {
        self.update(node).await
    }

    /// Returns the stored object if it has the revision of this one.
    async fn unchanged<T: Resource>(&self, key: &Key, expected: Revision) -> Result<Arc<T>, RepositoryError> {
        let old = self.0.get::<T>(&key.namespace, &key.name).await.map_err(convert)?;
        let found = old.meta().resource_version;
        if found == expected {
            Ok(old)
        } else {
            Err(RepositoryError::Conflict { what: key.to_string(), expected, found })
        }
    }
}

macro_rules! implement {
    ($port:ident, $entity:ident, $update:ident) => {
        #[async_trait::async_trait]
        impl $port for ClusterRepository {
            async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<$entity>>, RepositoryError> {
                self.0.find(namespace, name).await.map_err(convert)
            }

            async fn list(&self, namespace: Option<Str>) -> Result<Vec<Arc<$entity>>, RepositoryError> {
                let query = namespace.map_or_else(crate::Query::all, |name| crate::Query::namespace(&name));
                self.0.list(&query).await.map_err(convert)
            }

            async fn save(&self, object: $entity) -> Result<Arc<$entity>, RepositoryError> {
                let key = object.key();
                let expected = object.metadata.resource_version;
                if expected == Revision(0) {
                    return self.0.create(object).await.map_err(convert);
                }
                let old = self.unchanged::<$entity>(&key, expected).await?;
                match Box::pin(self.$update(object, &old)).await {
                    // A lack of room on the node is a conflict, too.
                    Err(error @ ApiError::Conflict { .. }) => {
                        self.unchanged::<$entity>(&key, expected).await.and(Err(convert(error)))
                    }
                    result => result.map_err(convert),
                }
            }

            async fn remove(&self, namespace: &str, name: &str) -> Result<(), RepositoryError> {
                let at_once = DeleteOptions { grace_period_seconds: Some(0), ..DeleteOptions::default() };
                let delete = Write::Delete(Key::new($entity::KIND, namespace, name), at_once);
                self.write::<$entity>(delete).await.map(drop).map_err(convert)
            }
        }
    };
}
implement!(PodRepository, Pod, update_pod);
implement!(NodeRepository, Node, update_node);
