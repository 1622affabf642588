//! The wait at the end of a start, without which a first pod would find no node.

use super::Cluster;
use crate::Query;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_domain::{Node, Str};
use tokio::time::{Instant, timeout_at};

/// The time for each next node. One that takes longer waits for a runtime or a store, and registers later.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Waits until the nodes of this process exist.
pub(super) async fn await_nodes(cluster: &Cluster) {
    let mut missing: BTreeSet<&Str> = cluster.nodes.iter().map(|node| &node.name).collect();
    let Ok(mut nodes) = cluster.watch::<Node>(&Query::all()) else { return };
    let mut deadline = Instant::now() + TIMEOUT;
    while let Some(first) = missing.first() {
        let Ok(Ok(event)) = timeout_at(deadline, nodes.next()).await else {
            return tracing::warn!(node = %first, "starting the cluster although some nodes have not registered yet");
        };
        if missing.remove(&event.object().metadata.name) {
            deadline = Instant::now() + TIMEOUT;
        }
    }
}
