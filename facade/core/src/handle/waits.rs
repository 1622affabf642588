//! Waiting for an object, or the whole cluster, to reach a given state.

use super::{Follower, Handle, Query, WaitError, key};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Selection};
use steersman_application::snapshot::Snapshot;
use steersman_domain::Resource;
use steersman_domain::ports::StoreError;

impl Handle {
    /// Waits until a condition holds for one object, and returns the object.
    ///
    /// The condition is checked after every change, and receives `None` while the object does not exist. `timeout` is
    /// measured on the cluster's clock.
    ///
    /// ```
    /// use std::time::Duration;
    /// use steersman::domain::Pod;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().nodes(0).simulated_nodes(1).start().await?;
    /// cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: app}]}}").await?;
    /// cluster.wait_for(("default", "p"), Duration::from_secs(30), |pod| pod.is_some_and(Pod::is_ready)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns [`WaitError::Timeout`] if time runs out, with the condition and the cluster's last state. Returns
    /// [`WaitError::Api`] if the API is unavailable or the cluster has stopped.
    pub async fn wait_for<T: Resource>(
        &self,
        (namespace, name): (&str, &str),
        timeout: Duration,
        condition: impl Fn(Option<&T>) -> bool,
    ) -> Result<Option<Arc<T>>, WaitError> {
        let key = key::<T>(namespace, name);
        let deadline = self.clock.monotonic().saturating_add(timeout);
        let query = Query::namespace(&key.namespace);
        let selection = query.field(&format!("metadata.name={name}")).selection::<T>()?;
        let mut watch = Follower::<T>::new(self.clone(), selection);
        loop {
            let remaining = deadline.saturating_sub(self.clock.monotonic());
            watch.ensure_listed().await?;
            let current = watch.objects().next().cloned();
            if condition(current.as_deref()) {
                return Ok(current);
            }
            tokio::select! {
                biased;
                changed = watch.next() => drop(changed?),
                () = self.clock.sleep(remaining) => {
                    let description = format!("the condition on {} {}", T::KIND.info().singular, key.name);
                    // The user may be allowed to read this object only.
                    let snapshot = self.snapshot().await.unwrap_or_default();
                    return Err(self.timeout(&description, timeout, &snapshot).into());
                }
            }
        }
    }

    /// Returns a snapshot of all objects at one revision.
    ///
    /// ```
    /// use steersman::domain::ConfigMap;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().start().await?;
    /// # cluster.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: note}}").await?;
    /// let snapshot = cluster.snapshot().await?;
    /// cluster.delete::<ConfigMap>("default", "note").await?;
    /// assert!(snapshot.get::<ConfigMap>("default", "note").is_some());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if the API is unavailable.
    pub async fn snapshot(&self) -> Result<Snapshot, ApiError> {
        let page = self.client.list(&Selection::default()).await?;
        let mut snapshot = Snapshot::default();
        page.items.iter().for_each(|stored| snapshot.put(stored));
        snapshot.advance(page.revision);
        Ok(snapshot)
    }

    /// Waits until a condition holds for the whole cluster, and returns the snapshot that satisfied it.
    ///
    /// The condition is checked whenever any object changes. `timeout` is measured on the cluster's clock, and
    /// `description` identifies the condition in the error. The first check lists every object, so [`Handle::wait_for`]
    /// is cheaper if you only care about one.
    ///
    /// ```
    /// use std::time::Duration;
    /// use steersman::Snapshot;
    /// use steersman::domain::Pod;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().nodes(0).simulated_nodes(1).start().await?;
    /// cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: app}]}}").await?;
    /// let all_ready = |snapshot: &Snapshot| snapshot.all::<Pod>().all(|pod| pod.is_ready());
    /// cluster.until("all pods are ready", Duration::from_secs(30), all_ready).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Same as [`Handle::wait_for`].
    pub async fn until(
        &self,
        description: &str,
        timeout: Duration,
        condition: impl Fn(&Snapshot) -> bool,
    ) -> Result<Snapshot, WaitError> {
        let deadline = self.clock.monotonic().saturating_add(timeout);
        loop {
            let mut snapshot = self.snapshot().await?;
            let mut changes = self.client.watch(&Selection::default(), snapshot.revision()).await?;
            loop {
                if condition(&snapshot) {
                    return Ok(snapshot);
                }
                let remaining = deadline.saturating_sub(self.clock.monotonic());
                let changed = tokio::select! {
                    biased;
                    changed = changes.next() => changed,
                    error = self.shared.stopped() => return Err(error.into()),
                    () = self.clock.sleep(remaining) => return Err(self.timeout(description, timeout, &snapshot).into()),
                };
                match changed {
                    Ok(changed) => changed.iter().for_each(|change| snapshot.apply(change)),
                    Err(StoreError::Compacted { .. }) => break,
                    Err(error) => return Err(ApiError::from(error).into()),
                }
            }
        }
    }
}
