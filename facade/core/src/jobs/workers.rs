//! Starts and stops the long-lived workers of one type.

use super::{SubmitError, WorkerType, create_or_update, delete_ours, encode};
use crate::Handle;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_application::jobs::workers;
use steersman_domain::jobs::offered_label;
use steersman_domain::{Deployment, Str};

/// The long-lived workers of one type in one namespace. Get it from [`Handle::workers`].
///
/// The cluster keeps the requested number of workers running on the hosts that have registered the function. It restarts
/// a worker that returns or panics, and moves workers off a host that shuts down.
///
/// ```
/// use std::time::Duration;
/// use steersman::jobs::WorkerType;
///
/// const POLLER: WorkerType<String> = WorkerType::new("poller");
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
/// let cluster = steersman::Cluster::builder().start().await?;
/// cluster.functions().register_worker(POLLER, async |ctx, topic| {
///     while ctx.sleep(Duration::from_secs(1)).await {
///         ctx.log(format!("polling {topic}"));
///     }
/// })?;
/// cluster.workers(POLLER).run(3, "orders".into()).await?;
/// # Ok(()) }
/// ```
pub struct Workers<P = ()> {
    cluster: Handle,
    worker_type: WorkerType<P>,
    namespace: Str,
}

impl<P> Clone for Workers<P> {
    fn clone(&self) -> Self {
        Workers::new(self.cluster.clone(), self.worker_type, self.namespace.clone())
    }
}

impl<P> fmt::Debug for Workers<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Workers").field("worker_type", &self.worker_type).field("namespace", &self.namespace).finish()
    }
}

impl<P> Workers<P> {
    pub(super) fn new(cluster: Handle, worker_type: WorkerType<P>, namespace: Str) -> Self {
        Workers { cluster, worker_type, namespace }
    }

    /// Returns the workers of the same type in another namespace, which must exist.
    #[must_use]
    pub fn in_namespace(self, namespace: &str) -> Self {
        Workers { namespace: super::namespace_or_default(namespace), ..self }
    }

    fn is_ours(&self, deployment: &Deployment) -> bool {
        deployment.spec.template.spec.node_selector.contains_key(&offered_label(self.worker_type.name()))
    }

    /// Keeps `replicas` workers running in the whole cluster. Returns once the request is stored, without waiting for the
    /// workers to start.
    ///
    /// It is safe to call on every start of every host. Calling it with a different count scales the workers, and calling
    /// it with different parameters replaces them with a rolling update.
    ///
    /// # Errors
    /// Fails if the parameters are too large, or if an unrelated Deployment has the worker type's name.
    pub async fn run(&self, replicas: u16, parameters: P) -> Result<(), SubmitError>
    where
        P: Serialize + DeserializeOwned,
    {
        let mut deployment = workers(self.worker_type.name(), replicas, &encode(parameters)?);
        deployment.metadata.namespace = self.namespace.clone();
        Ok(create_or_update(&self.cluster, deployment, |existing| self.is_ours(existing), update_deployment).await?)
    }

    /// Stops the workers and deletes their Deployment. Returns whether it existed.
    ///
    /// # Errors
    /// Fails if the API is unavailable.
    pub async fn remove(&self) -> Result<bool, ApiError> {
        delete_ours(&self.cluster, &self.namespace, self.worker_type.name(), |existing| self.is_ours(existing)).await
    }
}

/// Copies the replica count and the pod spec. Keeping the template's metadata avoids a second rollout after `kubectl
/// rollout restart`.
fn update_deployment(existing: &mut Deployment, new: &Deployment) {
    existing.spec.replicas = new.spec.replicas;
    Arc::make_mut(&mut existing.spec.template).spec = new.spec.template.spec.clone();
}
