//! Runs functions as pods. You register a function by name, run it in pods that use the `task` runtime, and send it
//! messages by pod or Service name. For background jobs and workers, start with [`jobs`](crate::jobs) instead.
//!
//! ```
//! use steersman::functions::Context;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
//! let cluster = steersman::Cluster::builder().start().await?;
//! cluster.functions().register("shout", async |mut ctx: Context, suffix: String| {
//!     ctx.answer_each(|text: String| std::future::ready(Ok::<_, String>(text + &suffix))).await;
//! })?;
//! let pod = r#"{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: a, image: shout, args: ['"!"']}]}}"#;
//! cluster.apply(pod).await?;
//! let address = cluster.reach("pod/a", "default")?;
//! address.ready(std::time::Duration::from_secs(30)).await?;
//! let answer: String = address.ask("hello").await?;
//! assert_eq!(answer, "hello!");
//! # Ok(())
//! # }
//! ```

#[cfg(feature = "server")]
mod joined;
pub mod workers;

use crate::Handle;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection};
use steersman_application::jobs::function_container;
use steersman_domain::AddressRange;
use steersman_domain::jobs::JobStore;
use steersman_domain::ports::{Change, Clock, Entropy, Runtime, Scope};
use steersman_domain::{Container, EndpointSlice, Kind, Object, Service, Str};
use steersman_driver::jobs::{HostPorts, JobHost};
use steersman_driver::node_agent::HostFunctions;
use steersman_driver::spawner::{Spawner, Task};
pub use steersman_functions::{
    Address, Balance, BoxError, HANG_AFTER, MAILBOX, Message, Outcome, PodIdentity, RegisterError, Reply, Switchboard,
    Worker, block_on,
};
use steersman_functions::{JobRuntime, TaskConfig, TaskRuntime};
use tokio::sync::watch;

/// The context of a running function.
///
/// ```
/// use steersman::functions::Context;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
/// let cluster = steersman::Cluster::builder().start().await?;
/// let (sender, mut started) = tokio::sync::mpsc::channel(1);
/// cluster.functions().register("greet", move |ctx: Context, (): ()| {
///     sender.try_send(ctx.pod().name.clone()).ok();
///     async move { ctx.stopping().await }
/// })?;
/// cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: a, image: greet}]}}").await?;
/// assert_eq!(started.recv().await.as_deref(), Some("a"));
/// # Ok(())
/// # }
/// ```
///
pub use steersman_functions::Context;

/// The functions that pods can use as their image.
///
/// ```
/// use steersman::functions::{Context, Registry};
///
/// let registry = Registry::new();
/// registry.register("greet", async |ctx: Context, name: String| ctx.log(format!("hello, {name}")))?;
/// assert_eq!(registry.names(), ["greet"]);
/// # Ok::<(), steersman::functions::RegisterError>(())
/// ```
///
pub use steersman_functions::Registry;

/// On a Service: how messages are balanced across its functions. One of `round-robin` (the default), `random` or
/// `least-loaded`.
pub const BALANCE: &str = "steersman.io/balance";

/// Address range of functions, as first address and count, on nodes without a range of their own.
/// Nothing listens there.
pub(crate) const ADDRESSES: AddressRange = AddressRange { first: Ipv4Addr::new(127, 80, 0, 1), count: 1 << 16 };

/// Delay before the objects are listed again after an API error.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Returns a container that runs a function with these parameters, for use in a pod or workload that you build yourself.
///
/// Kubernetes expands `$$` and `$(NAME)` in a container's `args`. This function escapes them, so the parameters arrive
/// unchanged.
///
/// ```
/// let container = steersman::functions::container("greet", &"$(HOME)")?;
/// assert_eq!(container.image, "greet");
/// assert_eq!(container.args, [r#""$$(HOME)""#]);
/// # Ok::<(), serde_json::Error>(())
/// ```
///
/// # Errors
/// Fails if the parameters cannot be converted to JSON.
pub fn container(function: &str, parameters: &impl Serialize) -> Result<Container, serde_json::Error> {
    Ok(function_container(function, &serde_json::to_string(parameters)?))
}

/// Access to the cluster from within a function, through its [`Context`].
pub trait InCluster {
    /// Returns an API client for the cluster that is running the function.
    ///
    /// # Panics
    /// Panics if the function is not running in one of this crate's clusters.
    fn client(&self) -> Arc<dyn Client>;

    /// Returns a handle to the cluster that is running the function, just like the host program's handle.
    ///
    /// # Panics
    /// Same as [`InCluster::client`].
    fn cluster(&self) -> Handle;
}

impl InCluster for Worker {
    fn client(&self) -> Arc<dyn Client> {
        self.cluster().client()
    }

    fn cluster(&self) -> Handle {
        self.host::<Host>().expect("every function of a cluster has a host handle").0.clone()
    }
}

/// Returns whether an error says that the cluster's API is unavailable, which is not the fault of the job that got it.
fn is_cluster_error(error: &(dyn std::error::Error + 'static)) -> bool {
    let api_error = match error.downcast_ref() {
        Some(crate::jobs::SubmitError::Api(error)) => Some(error),
        _ => error.downcast_ref(),
    };
    matches!(api_error, Some(ApiError::Unavailable(_) | ApiError::Late(_)))
}

/// The value of [`Worker::host`].
struct Host(Handle);

/// The functions of a cluster, and the routing of messages to them.
#[derive(Clone)]
pub(crate) struct Functions {
    pub(crate) registry: Registry,
    pub(crate) board: Switchboard,
    /// The handle that functions get. It can send messages to other functions.
    pub(crate) handle: Handle,
    /// Drains all nodes in this process.
    pub(crate) drain: DrainSender,
}

/// Set to a deadline to make agents finish their running jobs and then stop.
pub(crate) type DrainSender = watch::Sender<Option<Duration>>;

/// The environment of a function runtime on one node.
pub(crate) struct FunctionEnvironment {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) spawner: Arc<dyn Spawner>,
    pub(crate) addresses: AddressRange,
    /// Parent directory for the empty directories of functions, if they have any.
    pub(crate) scratch: Option<PathBuf>,
    pub(crate) live: bool,
}

impl Functions {
    pub(crate) fn new(
        registry: Registry,
        handle: Handle,
        entropy: Arc<dyn Entropy>,
        spawner: Arc<dyn Spawner>,
    ) -> Self {
        let board = Switchboard::new(handle.clock(), entropy, spawner);
        Functions { registry, handle: handle.with_board(board.clone()), board, drain: watch::Sender::new(None) }
    }

    /// Returns the link from an agent with these runtimes to the worker types, and to `drain`.
    pub(crate) fn for_agent(&self, runtimes: &[Arc<dyn Runtime>], drain: &DrainSender) -> HostFunctions {
        let runs_functions = runtimes.iter().any(|runtime| runtime.handler() == "task");
        HostFunctions { names: runs_functions.then(|| self.registry.worker_types()), drain: Some(drain.subscribe()) }
    }

    /// Creates the function runtime of a node.
    pub(crate) fn runtime(&self, env: FunctionEnvironment) -> Arc<TaskRuntime> {
        Arc::new(TaskRuntime::new(self.config(env)))
    }

    /// Starts running background jobs on a node. `connect` can put the node's network link in front of the job store.
    pub(crate) fn start_job_host(
        &self,
        node: &Str,
        env: FunctionEnvironment,
        connect: impl FnOnce(Arc<dyn JobStore>) -> Arc<dyn JobStore>,
    ) -> Option<JobHost> {
        let client = self.handle.job_client().ok()?;
        let functions = Arc::new(JobRuntime::new(self.config(env), is_cluster_error));
        let ports = HostPorts { node: node.clone(), store: connect(client.ports().store.clone()), functions };
        Some(JobHost::start(client, ports, self.registry.job_types()))
    }

    fn config(&self, env: FunctionEnvironment) -> TaskConfig {
        TaskConfig {
            registry: self.registry.clone(),
            switchboard: self.board.clone(),
            clock: env.clock,
            entropy: env.entropy,
            spawner: env.spawner,
            host: Arc::new(Host(self.handle.clone())),
            addresses: env.addresses,
            scratch: env.scratch,
            live: env.live,
        }
    }

    /// Keeps the switchboard's routes in line with the endpoints of each Service, until the task is
    /// dropped.
    pub(crate) fn route(&self) -> Task {
        let this = self.clone();
        Box::pin(async move {
            loop {
                if let Err(error) = this.list_and_watch().await {
                    tracing::debug!(%error, "watch of function Services failed, listing again");
                    this.handle.clock().sleep(RETRY_INTERVAL).await;
                }
            }
        })
    }

    async fn list_and_watch(&self) -> Result<(), ApiError> {
        let mut routes = Routes::default();
        let mut watches = Vec::new();
        let client = self.handle.client();
        for kind in [Kind::Service, Kind::EndpointSlice] {
            let selection = Selection { scope: Scope::kind(kind), ..Selection::default() };
            let page = client.list(&selection).await?;
            for stored in &page.items {
                routes.put(&stored.object);
            }
            watches.push(client.watch(&selection, page.revision).await?);
        }
        let [services, slices] = &mut watches[..] else { return Ok(()) };
        routes.publish(&self.board);
        loop {
            let changes = tokio::select! {
                biased;
                changes = services.next() => changes?,
                changes = slices.next() => changes?,
            };
            for change in &changes {
                match change {
                    Change::Put { after, .. } => routes.put(&after.object),
                    Change::Delete { last, .. } => routes.remove(&last.object),
                }
            }
            routes.publish(&self.board);
        }
    }
}

type Name = (Str, Str);

/// The endpoints of each Service.
#[derive(Default)]
struct Routes {
    services: BTreeMap<Name, Balance>,
    /// The ready pods of each EndpointSlice, by Service and by slice.
    slices: BTreeMap<Name, BTreeMap<Str, Vec<Str>>>,
    changed: BTreeSet<Name>,
}

fn service_of(slice: &EndpointSlice) -> Option<Name> {
    let service = slice.metadata.labels.get("kubernetes.io/service-name")?;
    Some((slice.metadata.namespace.clone(), service.clone()))
}

fn name_of(service: &Service) -> Name {
    (service.metadata.namespace.clone(), service.metadata.name.clone())
}

impl Routes {
    fn put(&mut self, object: &Object) {
        match object {
            Object::Service(service) => {
                let parsed = service.metadata.annotations.get(BALANCE).map(|text| Balance::parse(text));
                let balance = match parsed {
                    Some(None) => {
                        let name = name_of(service);
                        tracing::warn!(
                            namespace = %name.0, service = %name.1,
                            "{BALANCE} must be round-robin, random or least-loaded: using round-robin"
                        );
                        Balance::default()
                    }
                    parsed => parsed.flatten().unwrap_or_default(),
                };
                if self.services.insert(name_of(service), balance) != Some(balance) {
                    self.changed.insert(name_of(service));
                }
            }
            Object::EndpointSlice(slice) => {
                let Some(name) = service_of(slice) else { return };
                let ready = slice.endpoints.iter().filter(|e| e.conditions.ready == Some(true));
                let pods: Vec<Str> = ready.filter_map(|e| Some(e.target_ref.as_ref()?.name.clone())).collect();
                self.slices.entry(name.clone()).or_default().insert(slice.metadata.name.clone(), pods);
                self.changed.insert(name);
            }
            _ => {}
        }
    }

    fn remove(&mut self, object: &Object) {
        match object {
            Object::Service(service) => {
                self.services.remove(&name_of(service));
                self.changed.insert(name_of(service));
            }
            Object::EndpointSlice(slice) => {
                let Some(name) = service_of(slice) else { return };
                if let Some(slices) = self.slices.get_mut(&name) {
                    slices.remove(&slice.metadata.name);
                    if slices.is_empty() {
                        self.slices.remove(&name);
                    }
                }
                self.changed.insert(name);
            }
            _ => {}
        }
    }

    fn publish(&mut self, board: &Switchboard) {
        for name in std::mem::take(&mut self.changed) {
            match self.services.get(&name) {
                None => board.remove_service(&name.0, &name.1),
                Some(balance) => {
                    let pods = self.slices.get(&name).into_iter().flat_map(|slices| slices.values()).flatten();
                    board.set_service(&name.0, &name.1, *balance, pods.map(Str::as_str));
                }
            }
        }
    }
}
