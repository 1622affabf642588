//! The nodes that users add and delete in the dashboard.

use super::fields::MAX_CORES;
use super::record::{node_id, nodes};
use super::service::Service;
use std::sync::Arc;

pub(super) struct Nodes(pub(super) Arc<Service>);

impl std::fmt::Debug for Nodes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Nodes").finish_non_exhaustive()
    }
}

#[async_trait::async_trait]
impl steersman_dashboard::Machines for Nodes {
    async fn add(&self, cores: u32) -> Result<(), String> {
        if !(1..=MAX_CORES).contains(&u64::from(cores)) {
            return Err(format!("a node must have 1 to {MAX_CORES} cores"));
        }
        let existing = nodes(&self.0.cluster).await.map_err(|error| error.to_string())?;
        let mut names = (1..=existing.len() + 1).map(|number| format!("worker-{number}"));
        let name = names.find(|name| existing.iter().all(|(record, _)| record.name != *name)).unwrap_or_default();
        self.0.create_node(&name, "worker", cores).await.map(drop).map_err(|rejection| rejection.error)
    }

    async fn delete(&self, node: &str) -> Result<(), String> {
        let id = node_id(node).ok_or_else(|| format!("{node} is not a node of this service"))?;
        self.0.delete_node(id).await.map_err(|rejection| rejection.error)
    }
}
