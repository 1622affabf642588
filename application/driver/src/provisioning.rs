//! Drives the node provisioner: creates nodes, restarts their agents and removes their remains, as
//! `healing::nodes` decides. Records the state in the Node object. Each node has its own loop, so
//! that a slow shutdown does not block others. Loops sleep until the node or the provisioned nodes
//! change.

use crate::supervision::{Panic, catch_async};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Part, Selection, WriteOptions};
use steersman_application::healing::nodes::{RecoveryStep, begin, next_step, surplus};
use steersman_domain::ports::{
    Change, Clock, Fleet, JoinCredentials, NodeProvisioner, NodeRequest, ProvisionError, ProvisionedNode, Scope,
    SpawnHandle, Spawner,
};
use steersman_domain::recovery::Instance;
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{Backoff, Key, Kind, Node, Resource, Stored, Str};

/// Delay before a retry if the API or the provisioner is unreachable.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// Issues join credentials for nodes.
#[async_trait::async_trait]
pub trait Invitations: Send + Sync + 'static {
    /// Returns an invitation for one node, new or returning; `None` if nodes do not join over a
    /// network.
    async fn invite(&self, is_new: bool) -> Result<Option<JoinCredentials>, ApiError>;
}

/// For nodes that need no invitation.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoInvitations;

#[async_trait::async_trait]
impl Invitations for NoInvitations {
    async fn invite(&self, _is_new: bool) -> Result<Option<JoinCredentials>, ApiError> {
        Ok(None)
    }
}

/// Keeps provisioned nodes in their desired state.
#[derive(Clone)]
pub struct Provisioning {
    /// Creates the nodes.
    pub provisioner: Arc<dyn NodeProvisioner>,
    /// Issues join credentials.
    pub invitations: Arc<dyn Invitations>,
    /// API client.
    pub client: Arc<dyn Client>,
    /// Clock.
    pub clock: Arc<dyn Clock>,
    /// Spawner for the loops.
    pub spawner: Arc<dyn Spawner>,
}

impl std::fmt::Debug for Provisioning {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Provisioning").finish_non_exhaustive()
    }
}

/// A temporary failure.
#[derive(Debug, thiserror::Error)]
enum TemporaryError {
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(transparent)]
    Provisioner(#[from] ProvisionError),
    #[error(transparent)]
    Panic(#[from] Panic),
}

fn options() -> WriteOptions {
    WriteOptions { field_manager: "provisioning".into(), ..WriteOptions::default() }
}

fn key(name: &str) -> Key {
    Key::cluster(Kind::Node, name)
}

/// Selects one node by name.
fn select_node(name: &str) -> Selection {
    let name = FieldRequirement { path: "metadata.name".into(), value: name.into(), equal: true };
    Selection { scope: Scope::kind(Kind::Node), fields: FieldSelector(vec![name]), ..Selection::default() }
}

impl Provisioning {
    /// Creates the objects of the wanted nodes and maintains the nodes until the handles are
    /// dropped. Removes unwanted nodes that an earlier run has left. When this returns, every
    /// wanted node appears in lists.
    ///
    /// # Errors
    /// If the API or the provisioner is unreachable; nothing is started then.
    pub async fn start(&self, wanted: &[Str]) -> Result<Vec<SpawnHandle>, String> {
        let fleet = self.provisioner.nodes().await.map_err(|error| error.to_string())?;
        let all_nodes = Selection { scope: Scope::kind(Kind::Node), ..Selection::default() };
        let page = self.client.list(&all_nodes).await.map_err(|error| error.to_string())?;
        let nodes: Vec<Arc<Node>> = page.items.iter().filter_map(|stored| stored.typed::<Node>().cloned()).collect();
        for name in wanted {
            let found = fleet.nodes.iter().find(|found| found.name == *name);
            self.init_node(name, found).await.map_err(|error| error.to_string())?;
        }
        let unwanted = surplus(nodes.iter().map(|node| &**node), &fleet.nodes, wanted);
        let all = wanted.iter().map(|name| (name, true)).chain(unwanted.iter().map(|name| (name, false)));
        Ok(all.map(|(name, wanted)| self.keep_up(name, wanted)).collect())
    }

    /// Maintains one more node until the handle is dropped. Continues from its stored state, or
    /// creates the node if there is none of that name. An unwanted node is removed after its pods
    /// have moved.
    pub fn keep_up(&self, name: &Str, wanted: bool) -> SpawnHandle {
        let this = self.clone();
        let name = name.clone();
        self.spawner.spawn("provisioning", Box::pin(async move { this.maintain(&name, wanted).await }))
    }

    /// Writes the initial object of a node, even if another client writes concurrently, such as an
    /// agent of an earlier run.
    async fn init_node(&self, name: &Str, found: Option<&ProvisionedNode>) -> Result<(), ApiError> {
        loop {
            let old = match self.client.get(&key(name)).await {
                Ok(stored) => stored.typed::<Node>().cloned(),
                Err(ApiError::NotFound(_)) => None,
                Err(error) => return Err(error),
            };
            let node = begin(name, old.as_deref(), found, false, self.clock.now());
            match self.write_node(node, old.is_some()).await {
                Ok(_) => return Ok(()),
                Err(ApiError::Conflict { .. } | ApiError::AlreadyExists(_) | ApiError::NotFound(_)) => {}
                Err(error) => return Err(error),
            }
        }
    }

    async fn write_node(&self, node: Node, exists: bool) -> Result<Arc<Stored>, ApiError> {
        let object = Node::into_object(Arc::new(node));
        match exists {
            true => self.client.update(object, Part::Status, &options()).await,
            false => self.client.create(object, &options()).await,
        }
    }

    /// Maintains a node until it is removed.
    async fn maintain(&self, name: &Str, wanted: bool) {
        let mut wait = RETRY.first;
        loop {
            let run = pin!(self.reconcile_loop(name, wanted));
            match catch_async(run).await.unwrap_or_else(|panic| Err(panic.into())) {
                Ok(()) => return,
                // Another client wrote concurrently: read again, without a log message.
                Err(TemporaryError::Api(
                    ApiError::Conflict { .. } | ApiError::AlreadyExists(_) | ApiError::NotFound(_),
                )) => {
                    wait = RETRY.first;
                }
                Err(trouble) => {
                    if let TemporaryError::Panic(panic) = &trouble {
                        tracing::error!(node = %name, %panic, "the provisioner panicked, retrying");
                    } else {
                        tracing::warn!(node = %name, %trouble, "failed to maintain a node, retrying");
                    }
                    self.clock.sleep(wait).await;
                    wait = RETRY.after(wait);
                }
            }
        }
    }

    async fn reconcile_loop(&self, name: &Str, wanted: bool) -> Result<(), TemporaryError> {
        let page = self.client.list(&select_node(name)).await?;
        let mut node = page.items.first().and_then(|stored| stored.typed::<Node>().cloned());
        let mut watch = self.client.watch(&select_node(name), page.revision).await?;
        loop {
            let Fleet { turn, nodes } = self.provisioner.nodes().await?;
            let found = nodes.iter().find(|found| found.name == *name);
            let now = self.clock.now();
            let written = match next_step(name, node.as_deref(), found, (wanted, now)) {
                RecoveryStep::Enter(initial) => Some(self.write_node(*initial, node.is_some()).await?),
                RecoveryStep::Provision(start) => self.request_start(name, start, node.as_deref(), true).await?,
                RecoveryStep::Restart(start) => self.request_start(name, start, node.as_deref(), false).await?,
                RecoveryStep::Remove => {
                    self.provisioner.remove(name).await?;
                    None
                }
                RecoveryStep::Report(instance) => self.report(node.as_deref(), &instance).await?,
                RecoveryStep::Rest if !wanted => return Ok(()),
                RecoveryStep::Rest => {
                    tokio::select! {
                        biased;
                        changes = watch.next() => {
                            for change in changes.map_err(ApiError::from)?.iter() {
                                node = newest_version(node, change);
                            }
                        }
                        () = self.provisioner.changed(turn) => {}
                    }
                    continue;
                }
            };
            node = written.and_then(|stored| stored.typed::<Node>().cloned()).or(node);
        }
    }

    /// Requests the start of a node. A failure is reported as the end of this start.
    async fn request_start(
        &self,
        name: &Str,
        start: u32,
        node: Option<&Node>,
        is_new: bool,
    ) -> Result<Option<Arc<Stored>>, TemporaryError> {
        let request = NodeRequest { name: name.clone(), start, invitation: self.invitations.invite(is_new).await? };
        let result = match is_new {
            true => self.provisioner.provision(&request).await,
            false => self.provisioner.restart(&request).await,
        };
        match result {
            Ok(()) => Ok(None),
            Err(error) => {
                let ended = Some(format!("start failed: {error}").into());
                self.report(node, &Instance { start, ended, removed: false }).await
            }
        }
    }

    async fn report(&self, node: Option<&Node>, instance: &Instance) -> Result<Option<Arc<Stored>>, TemporaryError> {
        let Some(mut node) = node.cloned() else { return Ok(None) };
        node.report(instance);
        Ok(Some(self.client.update(Node::into_object(Arc::new(node)), Part::Status, &options()).await?))
    }
}

/// Returns the node after a change, unless a newer version is known.
fn newest_version(node: Option<Arc<Node>>, change: &Change) -> Option<Arc<Node>> {
    let (revision, after) = match change {
        Change::Put { after, .. } => (after.revision, after.typed::<Node>().cloned()),
        Change::Delete { last, .. } => (last.revision, None),
    };
    match node {
        Some(current) if current.metadata.resource_version >= revision => Some(current),
        Some(_) | None => after,
    }
}
