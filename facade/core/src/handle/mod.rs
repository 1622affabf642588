//! The cluster operations available to host programs, functions and tests: reading, writing, watching and waiting for
//! objects, and sending messages. They work the same way on live and simulated clusters.

mod diagnosis;
mod healing;
#[cfg(feature = "kube")]
mod kube;
mod local;
mod manifest;
mod query;
mod timeout;
mod waits;
mod watch;

pub(crate) use diagnosis::ServerHealth;
pub(crate) use local::LocalCluster;
pub use manifest::ApplyError;
pub(crate) use manifest::{typed_with_defaults, with_defaults};
pub use query::Query;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, DeleteOptions, Part, Write, WriteOptions};
use steersman_domain::ports::{Clock, MessageError, Recipient};
use steersman_domain::{Key, MetricReport, Resource, Stored};
use steersman_functions::{Address, Switchboard};
pub use timeout::{Timeout, WaitError};
use watch::Follower;
pub use watch::{Watch, WatchEvent};

/// Field manager of writes, as it appears in the metadata of objects and in conflicts.
pub(crate) const FIELD_MANAGER: &str = "steersman";

/// Maximum number of attempts of a write that conflicts with others. Each conflict means that
/// another writer made progress.
const MAX_ATTEMPTS: usize = 20;

/// A handle to a cluster. Use it to submit jobs, to read, write and watch objects, to wait for conditions, and to send
/// messages to functions.
///
/// [`Cluster`](crate::Cluster) and [`SimulatedCluster`](crate::simulation::SimulatedCluster) both dereference to
/// `Handle`. Clones are cheap and refer to the same cluster. A handle can outlive its cluster: it can still read and
/// write objects, but no controller will act on them, so waits fail instead of blocking.
///
/// Naming follows the Kubernetes API. An empty namespace means `default`, and cluster-scoped objects such as nodes have
/// no namespace. The object types come from [`domain`](crate::domain), and they preserve any fields they don't model.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
/// use steersman::domain::ConfigMap;
///
/// # let cluster = steersman::Cluster::builder().start().await?;
/// let handle = cluster.handle().clone();
/// handle.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: note}}").await?;
/// handle.edit("default", "note", |note: &mut ConfigMap| _ = note.data.insert("to", "you".into())).await?;
/// assert_eq!(handle.get::<ConfigMap>("default", "note").await?.data.len(), 1);
/// handle.delete::<ConfigMap>("default", "note").await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Handle {
    client: Arc<dyn Client>,
    clock: Arc<dyn Clock>,
    board: Option<Switchboard>,
    /// Also reads history and logs for a diagnosis, which the client cannot.
    reader: Option<Arc<dyn steersman_diagnosis::Reader + Send>>,
    /// `None` for a cluster in another process.
    health: Option<ServerHealth>,
    shared: Arc<local::Shared>,
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handle").field("functions", &self.board.is_some()).finish_non_exhaustive()
    }
}

/// Returns the key of a typed object. Cluster-scoped kinds have no namespace.
fn key<T: Resource>(namespace: &str, name: &str) -> Key {
    match (T::KIND.info().namespaced, namespace) {
        (false, _) => Key::cluster(T::KIND, name),
        (true, "") => Key::new(T::KIND, "default", name),
        (true, namespace) => Key::new(T::KIND, namespace, name),
    }
}

pub(crate) fn typed<T: Resource>(stored: &Stored) -> Result<Arc<T>, ApiError> {
    let unexpected = || ApiError::Unavailable(format!("unexpected response: expected {}, got {}", T::KIND, stored.key));
    stored.typed().cloned().ok_or_else(unexpected)
}

pub(crate) fn options() -> WriteOptions {
    WriteOptions { field_manager: FIELD_MANAGER.into(), ..WriteOptions::default() }
}

impl Handle {
    pub(crate) fn with_board(self, board: Switchboard) -> Self {
        Handle { board: Some(board), ..self }
    }

    /// Creates a handle to a cluster in another process, using any API client. The handle cannot send messages to
    /// functions.
    pub fn over(client: Arc<dyn Client>, clock: Arc<dyn Clock>) -> Self {
        Handle { client, clock, board: None, reader: None, health: None, shared: Arc::default() }
    }

    /// Returns the untyped API client.
    pub fn client(&self) -> Arc<dyn Client> {
        self.client.clone()
    }

    /// Reports a custom or external metric value, for autoscalers that use `Pods`, `Object` or `External` metrics.
    /// Values expire after five minutes, so report more often than that.
    ///
    /// # Errors
    /// Fails if there are too many metric series, or if the cluster is in another process.
    pub async fn report(&self, report: MetricReport) -> Result<(), ApiError> {
        self.client.report(vec![report]).await
    }

    /// Returns the cluster's clock. Use it for all timers so that your code also works in a simulation.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().start().await?;
    /// let clock = cluster.clock();
    /// let before = clock.now();
    /// clock.sleep(Duration::from_millis(5)).await;
    /// assert!(clock.now() > before);
    /// # Ok(()) }
    /// ```
    pub fn clock(&self) -> Arc<dyn Clock> {
        self.clock.clone()
    }

    /// Applies the objects in a YAML or JSON stream in order, starting with any CustomResourceDefinitions.
    ///
    /// Missing objects are created, and existing ones are updated with a strategic merge patch. Removing a field from
    /// the manifest does not remove it from the object. Objects without a namespace go into `default`. Documents
    /// without an `apiVersion` are read as k4s manifests, which describe workers that are addressed by name.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().start().await?;
    /// let applied = cluster.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: note}}").await?;
    /// assert_eq!(applied.len(), 1);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if the manifest is invalid or the API rejects an object. Objects before the failing one stay applied.
    pub async fn apply(&self, manifest: &str) -> Result<Vec<Arc<Stored>>, ApplyError> {
        manifest::apply(&*self.client, manifest, self.clock.now()).await
    }

    /// Creates an object and returns it as stored, with defaults filled in.
    ///
    /// ```
    /// use steersman::domain::ConfigMap;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().start().await?;
    /// let mut note = ConfigMap::default();
    /// note.metadata.name = "note".into();
    /// assert_eq!(cluster.create(note).await?.metadata.namespace, "default");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns [`ApiError::AlreadyExists`] if the name is taken, or [`ApiError::Invalid`] if the object fails
    /// validation for its kind.
    pub async fn create<T: Resource>(&self, mut object: T) -> Result<Arc<T>, ApiError> {
        if T::KIND.info().namespaced && object.meta().namespace.is_empty() {
            object.meta_mut().namespace = "default".into();
        }
        let object = manifest::with_defaults(&T::into_object(Arc::new(object)))?;
        typed(&*self.client.create(object, &options()).await?)
    }

    /// Returns the object with the given name.
    ///
    /// ```
    /// use steersman::domain::ConfigMap;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().start().await?;
    /// # cluster.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: note}}").await?;
    /// let note = cluster.get::<ConfigMap>("default", "note").await?;
    /// assert_eq!(note.metadata.name, "note");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns [`ApiError::NotFound`] if the object does not exist.
    pub async fn get<T: Resource>(&self, namespace: &str, name: &str) -> Result<Arc<T>, ApiError> {
        typed(&*self.client.get(&key::<T>(namespace, name)).await?)
    }

    /// Returns the object with the given name, or `None` if it does not exist.
    ///
    /// ```
    /// use steersman::domain::ConfigMap;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().start().await?;
    /// assert!(cluster.find::<ConfigMap>("default", "missing").await?.is_none());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if the API is unavailable.
    pub async fn find<T: Resource>(&self, namespace: &str, name: &str) -> Result<Option<Arc<T>>, ApiError> {
        match self.get(namespace, name).await {
            Err(ApiError::NotFound(_)) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Returns the objects that match a query, sorted by namespace and name. They all come from a single snapshot.
    ///
    /// ```
    /// use steersman::Query;
    /// use steersman::domain::Namespace;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().start().await?;
    /// let namespaces = cluster.list::<Namespace>(&Query::all()).await?;
    /// assert!(namespaces.iter().any(|namespace| namespace.metadata.name == "default"));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns [`ApiError::BadRequest`] if a selector is invalid.
    pub async fn list<T: Resource>(&self, query: &Query) -> Result<Vec<Arc<T>>, ApiError> {
        let page = self.client.list(&query.selection::<T>()?).await?;
        page.items.iter().map(|stored| typed(stored)).collect()
    }

    /// Updates everything in an object except its status, and returns the result.
    ///
    /// If the write conflicts with another writer, `change` is called again with the latest version. If it leaves the
    /// object unchanged, nothing is written.
    ///
    /// ```
    /// use steersman::domain::ConfigMap;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().start().await?;
    /// # cluster.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: note}}").await?;
    /// let label = |note: &mut ConfigMap| drop(note.metadata.labels.insert("tier", "web".into()));
    /// assert_eq!(cluster.edit("default", "note", label).await?.metadata.labels.len(), 1);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns [`ApiError::NotFound`] if the object does not exist, or any error that [`Handle::create`] can return.
    pub async fn edit<T: Resource>(
        &self,
        namespace: &str,
        name: &str,
        change: impl Fn(&mut T),
    ) -> Result<Arc<T>, ApiError> {
        self.edit_part(&key::<T>(namespace, name), Part::Main, change).await
    }

    /// Updates an object's status, retrying on conflict like [`Handle::edit`].
    ///
    /// # Errors
    /// Same as [`Handle::edit`].
    pub async fn edit_status<T: Resource>(
        &self,
        namespace: &str,
        name: &str,
        change: impl Fn(&mut T),
    ) -> Result<Arc<T>, ApiError> {
        self.edit_part(&key::<T>(namespace, name), Part::Status, change).await
    }

    async fn edit_part<T: Resource>(&self, key: &Key, part: Part, change: impl Fn(&mut T)) -> Result<Arc<T>, ApiError> {
        let mut last = ApiError::NotFound(key.clone());
        for _ in 0..MAX_ATTEMPTS {
            let before = typed::<T>(&*self.client.get(key).await?)?;
            let mut after = T::clone(&before);
            change(&mut after);
            if after == *before {
                return Ok(before);
            }
            match self.client.update(T::into_object(Arc::new(after)), part, &options()).await {
                Err(error @ ApiError::Conflict { .. }) => last = error,
                result => return typed(&*result?),
            }
        }
        Err(last)
    }

    /// Writes several objects in one transaction: all or none.
    pub(crate) async fn write_atomic(&self, writes: Vec<Write>) -> Vec<Result<Arc<Stored>, ApiError>> {
        self.client.write(writes, &WriteOptions { atomic: true, ..options() }).await
    }

    /// Deletes an object and its dependents. Pods get their grace period and finalizers have to finish first, so the
    /// object may still exist for a while after this returns.
    ///
    /// ```
    /// use steersman::domain::ConfigMap;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().start().await?;
    /// # cluster.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: note}}").await?;
    /// cluster.delete::<ConfigMap>("default", "note").await?;
    /// assert!(cluster.find::<ConfigMap>("default", "note").await?.is_none());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns [`ApiError::NotFound`] if the object does not exist.
    pub async fn delete<T: Resource>(&self, namespace: &str, name: &str) -> Result<(), ApiError> {
        self.client.delete(&key::<T>(namespace, name), &DeleteOptions::default()).await.map(drop)
    }

    /// Watches the objects that match a query. The watch yields the existing objects first, then every change.
    ///
    /// ```
    /// use steersman::domain::ConfigMap;
    /// use steersman::{Query, WatchEvent};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().start().await?;
    /// let mut notes = cluster.watch::<ConfigMap>(&Query::namespace("default").label("tier=web"))?;
    /// cluster.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: note, labels: {tier: web}}}").await?;
    /// loop {
    ///     if let WatchEvent::Applied(note) = notes.next().await? {
    ///         assert_eq!(note.metadata.name, "note");
    ///         break;
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns [`ApiError::BadRequest`] if a selector is invalid.
    pub fn watch<T: Resource>(&self, query: &Query) -> Result<Watch<T>, ApiError> {
        Ok(Watch::new(Follower::new(self.clone(), query.selection::<T>()?)))
    }

    /// Returns the address of a pod (`NAME` or `pod/NAME`) or a Service (`service/NAME`) whose pods
    /// run functions.
    ///
    /// You can keep the address and reuse it. It stays valid when pods restart or are replaced.
    ///
    /// ```
    /// use std::time::Duration;
    /// use steersman::functions::Context;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let cluster = steersman::Cluster::builder().start().await?;
    /// cluster.functions().register("app", async |mut ctx: Context, (): ()| {
    ///     ctx.answer_each(|number: u32| async move { Ok::<u32, String>(number * 2) }).await;
    /// })?;
    /// cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: app}]}}").await?;
    /// let pod = cluster.reach("pod/p", "default")?;
    /// pod.ready(Duration::from_secs(30)).await?;
    /// let doubled: u32 = pod.ask(&21).await?;
    /// assert_eq!(doubled, 42);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns [`MessageError::Form`] if `to` is not a valid name or the cluster has no functions.
    pub fn reach(&self, to: &str, namespace: &str) -> Result<Address, MessageError> {
        let recipient = Recipient::parse(to, namespace).map_err(MessageError::Form)?;
        let none = || MessageError::Form("this cluster has no functions".into());
        Ok(self.board.as_ref().ok_or_else(none)?.address(&recipient))
    }
}
