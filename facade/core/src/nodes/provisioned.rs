//! Provisioned nodes: how they are created, how they join, and how they stop.

use crate::core::Core;
use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::Str;
use steersman_domain::ports::{Consensus, JoinCredentials, NodeProvisioner};
use steersman_driver::api::Api;
use steersman_driver::provisioning::{Invitations, Provisioning};
use steersman_driver::spawner::SpawnHandle;
use steersman_http::auth::pki::Authority;
use steersman_http::{Joins, create_join_token};
use steersman_runtime::{LocalNodes, LocalNodesConfig, OpenError};
use steersman_system::TokioSpawner;

/// Lifetime of a node's join token. The provisioner may have to create a machine first.
const JOIN_TOKEN_LIFETIME: Duration = Duration::from_secs(600);

/// Issues join tokens for nodes.
pub(crate) struct TokenIssuer {
    pub(crate) api: Arc<Api>,
    pub(crate) authority: Arc<Authority>,
    /// URL of the API for nodes.
    pub(crate) server: Str,
    /// Lists the other servers, to which nodes can fail over.
    pub(crate) consensus: Arc<dyn Consensus>,
}

#[async_trait::async_trait]
impl Invitations for TokenIssuer {
    async fn invite(&self, is_new: bool) -> Result<Option<JoinCredentials>, ApiError> {
        let token = match is_new {
            true => Some(
                create_join_token(&self.api, &self.authority, (Joins::Node, JOIN_TOKEN_LIFETIME))
                    .await?
                    .reveal()
                    .into(),
            ),
            false => None,
        };
        let members = self.consensus.members().await;
        let others = members.iter().map(|member| &member.address).filter(|at| !at.is_empty() && **at != self.server);
        let servers: Vec<&str> = std::iter::once(&self.server).chain(others).map(Str::as_str).collect();
        Ok(Some(JoinCredentials { server: servers.join(",").into(), token }))
    }
}

/// Settings that provisioned nodes on this machine share with the nodes of this process.
pub(crate) struct LocalNodeSettings<'a> {
    pub(crate) data_dir: &'a Path,
    pub(crate) shim: Vec<OsString>,
    /// IP address by which other nodes reach them.
    pub(crate) address: Str,
    /// Number of nodes that share the machine.
    pub(crate) parts: u16,
    pub(crate) usage_window: Duration,
}

impl LocalNodeSettings<'_> {
    /// Opens the provisioner for nodes on this machine. `agent` is the command that starts one.
    pub(crate) fn open(self, mut agent: Vec<OsString>) -> Result<LocalNodes, OpenError> {
        let flags = [
            // The configuration file of this machine belongs to another agent.
            ("--config", "/dev/null".to_owned()),
            ("--node-ip", self.address.to_string()),
            ("--machine-parts", self.parts.to_string()),
            ("--usage-window", self.usage_window.as_secs().max(1).to_string()),
        ];
        agent.extend(flags.into_iter().flat_map(|(flag, value)| [flag.into(), value.into()]));
        LocalNodes::open(LocalNodesConfig { data_dir: self.data_dir.join("agents"), agent, shim: self.shim })
    }
}

/// The provisioned nodes. Dropping it leaves them running, unsupervised.
#[derive(Default)]
pub(crate) struct ProvisionedNodes {
    loops: Vec<SpawnHandle>,
    /// The nodes that stop with the cluster.
    local: Option<LocalNodes>,
    /// Their names.
    pub(crate) local_names: Vec<Str>,
}

impl ProvisionedNodes {
    /// Starts provisioning these nodes. On return their objects exist, and the nodes are about to
    /// join.
    pub(crate) async fn start(
        core: &Core,
        provisioner: Arc<dyn NodeProvisioner>,
        local: Option<LocalNodes>,
        issuer: TokenIssuer,
        names: &[Str],
    ) -> Result<Self, String> {
        let provisioning = Provisioning {
            provisioner,
            invitations: Arc::new(issuer),
            client: core.client(),
            clock: core.clock.clone(),
            spawner: Arc::new(TokioSpawner::new(tokio::runtime::Handle::current())),
        };
        let local_names = if local.is_some() { names.to_vec() } else { Vec::new() };
        Ok(ProvisionedNodes { loops: provisioning.start(names).await?, local, local_names })
    }

    /// Stops the nodes of this machine in order. A second call stops them at once. Cancel safe.
    pub(crate) async fn stop(&mut self) {
        self.loops.clear();
        if let Some(local) = &self.local {
            local.stop().await;
        }
    }

    /// Stops the nodes of this machine, and leaves their pods running. The next start adopts them.
    pub(crate) async fn leave_pods(&mut self) {
        self.loops.clear();
        if let Some(local) = &self.local {
            local.abandon().await;
        }
    }
}
