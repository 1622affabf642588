//! Port for creating nodes, whether they are processes, machines or simulations.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use crate::Str;
use std::fmt;

/// The credentials that a new node's agent uses to join.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinCredentials {
    /// API address, as `https://HOST:PORT`.
    pub server: Str,
    /// A join token that is valid for one node and expires after a few minutes. `None` if the node has joined before
    /// and uses its stored credentials.
    pub token: Option<Str>,
}

impl fmt::Debug for JoinCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinCredentials").field("server", &self.server).finish_non_exhaustive()
    }
}

/// Desired state of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRequest {
    /// Node name that the agent registers.
    pub name: Str,
    /// A number that identifies this start of the agent. The provisioner reports it back in [`ProvisionedNode::start`].
    pub start: u32,
    /// Credentials for joining; `None` if the node does not join over a network.
    pub invitation: Option<JoinCredentials>,
}

/// An existing node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProvisionedNode {
    /// Name of the node.
    pub name: Str,
    /// The sequence number of the agent's most recent start.
    pub start: u32,
    /// Why the agent stopped, phrased to complete the sentence "its agent …". `None` if it is believed to be running.
    pub ended: Option<Str>,
}

/// All the nodes that a provisioner manages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fleet {
    /// A version number that increases with each change. Pass it to [`NodeProvisioner::changed`] to wait for the next
    /// one.
    pub turn: u64,
    /// Nodes, sorted by name.
    pub nodes: Vec<ProvisionedNode>,
}

/// An error from a provisioner.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProvisionError {
    /// The node does not exist.
    #[error("cannot restart node {0:?}: it does not exist")]
    NotFound(Str),
    /// The request can never succeed.
    #[error("{0}")]
    Refused(String),
    /// A temporary error. The outcome is unknown, and the call can be retried.
    #[error("{0}")]
    Unavailable(String),
}

/// Creates nodes and controls the processes or machines behind them. It makes no decisions:
/// `application::healing::nodes` decides when and how often a node restarts.
///
/// - **Order**: calls for the same node run sequentially, and calls for different nodes run concurrently.
/// - **Names** are node names; an invalid one fails with [`ProvisionError::Refused`].
/// - **Pods** outlive their agent. `restart` leaves them running for the new agent to adopt, while `provision` and
///   `remove` stop them.
/// - **Completeness**: a node that is not listed has no running agent or pods. Other nodes take over a removed node's
///   pods, including pods that must never run twice, so `remove` only returns once everything has stopped.
/// - **Idempotence**: every call can be repeated, including after a failure.
/// - **Persistence**: nodes outlive the process that created them. A new provisioner lists the nodes that its
///   predecessor created.
/// - **Cancellation**: dropping a future leaves the outcome unknown; `nodes` returns the actual
///   state.
///
/// See `testing::provisioner` for the conformance suite.
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait NodeProvisioner: Send + Sync + 'static {
    /// Returns every node that was created and not removed.
    async fn nodes(&self) -> Result<Fleet, ProvisionError>;

    /// Waits until the fleet's version differs from `turn`. This method may return early, and is cancel safe.
    async fn changed(&self, turn: u64);

    /// Creates a node and starts its agent, without waiting for it to join. Anything left over from an earlier node
    /// with the same name is removed first.
    async fn provision(&self, request: &NodeRequest) -> Result<(), ProvisionError>;

    /// Restarts a node's agent. Any previous agent is stopped first, even if it is stuck.
    async fn restart(&self, request: &NodeRequest) -> Result<(), ProvisionError>;

    /// Stops a node's agent and all its pods, and removes the node. Succeeds even if the node does not exist.
    async fn remove(&self, name: &str) -> Result<(), ProvisionError>;
}
