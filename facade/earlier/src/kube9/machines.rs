//! Node processes: started by the cluster's own recovery, then restarted and removed at the
//! intervals and limits of the original Kube-9 service.

use super::record::{NodeRecord, nodes};
use std::sync::Arc;
use std::time::Duration;
use steersman_core::application::api::Api;
use steersman_core::domain::ports::{Fleet, JoinCredentials, NodeProvisioner, NodeRequest, ProvisionError};
use steersman_core::domain::{Node, Str};
use steersman_core::http::pki::Authority;
use steersman_core::{ApiError, Handle, WaitError};
use steersman_domain::recovery::NodeLife;
use steersman_driver::provisioning::Invitations;
use steersman_http::{Joins, create_join_token};
use steersman_runtime::LocalNodes;

/// Timeout for a node to join, from the start of its process.
const JOIN_TIMEOUT: Duration = Duration::from_secs(600);

/// Issues join tokens to node processes.
pub(super) struct JoinTokenIssuer {
    pub(super) api: Arc<Api>,
    pub(super) authority: Authority,
    /// `https://HOST:PORT`
    pub(super) server: Str,
}

#[async_trait::async_trait]
impl Invitations for JoinTokenIssuer {
    async fn invite(&self, is_new: bool) -> Result<Option<JoinCredentials>, ApiError> {
        let token = match is_new {
            true => {
                Some(create_join_token(&self.api, &self.authority, (Joins::Node, JOIN_TIMEOUT)).await?.reveal().into())
            }
            false => None,
        };
        Ok(Some(JoinCredentials { server: self.server.clone(), token }))
    }
}

/// Nodes as processes of this machine.
#[derive(Clone)]
pub(super) struct Machines {
    pub(super) local: LocalNodes,
    pub(super) cluster: Handle,
    /// Delay before a failed node is restarted.
    pub(super) restart_delay: Duration,
    /// Maximum restarts in the lifetime of a node.
    pub(super) max_attempts: u32,
}

impl Machines {
    /// Waits until a failed node is due for a restart, and counts the attempt.
    async fn wait_for_restart(&self, name: &str) -> Result<(), ProvisionError> {
        let unavailable = |error: &dyn std::fmt::Display| ProvisionError::Unavailable(error.to_string());
        let node = self.cluster.get::<Node>("", name).await.map_err(|error| unavailable(&error))?;
        let is_failed = |node: &Node| node.recovery().is_some_and(|recovery| recovery.state == NodeLife::Recovering);
        let Some(record) = NodeRecord::of(&node).filter(|_| is_failed(&node)) else { return Ok(()) };
        if record.attempts >= self.max_attempts {
            let limit = self.max_attempts;
            return Err(ProvisionError::Refused(format!("recovery limit reached: {limit} attempts")));
        }
        let given_up = |node: Option<&Node>| !node.is_some_and(is_failed);
        match self.cluster.wait_for(("", name), self.restart_delay, given_up).await {
            Ok(_) => return Err(ProvisionError::Refused("the node was deregistered in the meantime".into())),
            Err(WaitError::Timeout(_)) => {}
            Err(WaitError::Api(error)) => return Err(unavailable(&error)),
        }
        let count = |node: &mut Node| {
            if let Some(mut record) = NodeRecord::of(node) {
                record.attempts = record.attempts.saturating_add(1);
                record.write_to(node);
            }
        };
        self.cluster.edit::<Node>("", name, count).await.map_err(|error| unavailable(&error))?;
        Ok(())
    }

    /// Removes the processes of deleted nodes.
    pub(super) async fn reap(&self) -> Result<(), String> {
        let found = self.local.nodes().await.map_err(|error| error.to_string())?;
        let known = nodes(&self.cluster).await.map_err(|error| error.to_string())?;
        for process in
            found.nodes.iter().filter(|process| known.iter().all(|(_, node)| node.metadata.name != process.name))
        {
            tracing::warn!(node = %process.name, "removing the process of a deleted node");
            self.local.remove(&process.name).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl NodeProvisioner for Machines {
    async fn nodes(&self) -> Result<Fleet, ProvisionError> {
        self.local.nodes().await
    }

    async fn changed(&self, turn: u64) {
        self.local.changed(turn).await;
    }

    async fn provision(&self, request: &NodeRequest) -> Result<(), ProvisionError> {
        self.local.provision(request).await
    }

    async fn restart(&self, request: &NodeRequest) -> Result<(), ProvisionError> {
        self.wait_for_restart(&request.name).await?;
        self.local.restart(request).await
    }

    async fn remove(&self, name: &str) -> Result<(), ProvisionError> {
        self.local.remove(name).await
    }
}
