//! Records the usage of nodes and pods every minute, from the heartbeats of nodes.

use crate::api::usage_history::{STEP, UsageHistory};
use crate::node_agent::LEASE_NAMESPACE;
use std::sync::Arc;
use steersman_application::client::{Client, Selection};
use steersman_domain::ports::{Clock, Scope};
use steersman_domain::usage::NodeUsage;
use steersman_domain::{Kind, Lease, Str};

/// Runs until the future is dropped.
pub async fn run(history: Arc<UsageHistory>, client: Arc<dyn Client>, clock: Arc<dyn Clock>) {
    loop {
        clock.sleep(STEP).await;
        let selection = Selection { scope: Scope::namespaced(Kind::Lease, LEASE_NAMESPACE), ..Selection::default() };
        // A failed list leaves a gap.
        let Ok(page) = client.list(&selection).await else { continue };
        let leases = page.items.iter().filter_map(|stored| stored.typed::<Lease>());
        let usages: Vec<(Str, NodeUsage)> =
            leases.filter_map(|lease| Some((lease.metadata.name.clone(), NodeUsage::of(lease)?))).collect();
        history.record(clock.now(), usages.iter().map(|(node, usage)| (node, usage)));
    }
}
