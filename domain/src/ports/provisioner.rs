//! Port for the creation of nodes, as processes, machines or simulations.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use crate::Str;
use std::fmt;

/// Credentials with which the agent of a new node joins.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinCredentials {
    /// API address, as `https://HOST:PORT`.
    pub server: Str,
    /// Join token, valid for one node and a few minutes. `None` if the node has joined before and
    /// uses its stored credentials.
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
    /// Start number of the agent, for [`ProvisionedNode::start`].
    pub start: u32,
    /// Credentials for joining; `None` if the node does not join over a network.
    pub invitation: Option<JoinCredentials>,
}

/// An existing node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProvisionedNode {
    /// Name of the node.
    pub name: Str,
    /// Start number of the agent's last start.
    pub start: u32,
    /// Reason why the agent ended, as the end of the sentence "its agent …"; `None` if it runs as
    /// far as known.
    pub ended: Option<Str>,
}

/// All nodes of a provisioner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fleet {
    /// Version that increases with each change, for [`NodeProvisioner::changed`].
    pub turn: u64,
    /// Nodes, sorted by name.
    pub nodes: Vec<ProvisionedNode>,
}

/// Reason why a provisioner failed.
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
/// - **Order**: calls for the same node run one after another, calls for different nodes
///   concurrently.
/// - **Names** are node names; an invalid one fails with [`ProvisionError::Refused`].
/// - **Pods** outlive their agent. `restart` keeps them, and the new agent adopts them; `provision`
///   and `remove` end them.
/// - **Completeness**: an unlisted node runs neither an agent nor pods. Other nodes take over the
///   pods of a removed node, including unique pods. `remove` therefore returns only after
///   everything has ended.
/// - **Idempotence**: every call can be repeated, including after a failure.
/// - **Persistence**: nodes outlive the process that created them. A new provisioner lists the
///   nodes of an earlier one.
/// - **Cancellation**: dropping a future leaves the outcome unknown; `nodes` returns the actual
///   state.
///
/// `testing::provisioner` contains the conformance suite.
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait NodeProvisioner: Send + Sync + 'static {
    /// Returns every node that was created and not removed.
    async fn nodes(&self) -> Result<Fleet, ProvisionError>;

    /// Waits until the version of the fleet differs from `turn`. May return early. Cancel safe.
    async fn changed(&self, turn: u64);

    /// Creates a node and starts its agent, without waiting for it to join. Remains of an earlier
    /// node with this name are removed first.
    async fn provision(&self, request: &NodeRequest) -> Result<(), ProvisionError>;

    /// Restarts the agent of a node. An old agent is ended first, even if it is stuck.
    async fn restart(&self, request: &NodeRequest) -> Result<(), ProvisionError>;

    /// Ends the agent of a node and all its pods, and removes the node. Succeeds if it does not
    /// exist.
    async fn remove(&self, name: &str) -> Result<(), ProvisionError>;
}
