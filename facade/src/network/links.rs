//! Keeps a link open to every other routed node. Both sides dial, so one of them may be behind NAT.

use super::peers::Peers;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_http::tunnel::{Link, TunnelKeys};
use steersman_network::router::Mesh;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Time between two attempts for one node.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Accepted links that wait for this loop.
const MAX_ACCEPTED: usize = 64;

async fn serve(mesh: Arc<Mesh>, link: Link) {
    let Link { nodes, stream, revoked, .. } = link;
    tokio::select! {
        biased;
        reason = revoked => tracing::debug!(reason, "closing a link"),
        result = mesh.serve(nodes, stream) => tracing::debug!(?result, "a link to another host has ended"),
    }
}

/// Runs until its future is dropped, which closes all links.
pub(super) async fn run(mesh: Arc<Mesh>, keys: Arc<TunnelKeys>, peers: Arc<Peers>) {
    let (sender, mut accepted) = mpsc::channel(MAX_ACCEPTED);
    keys.accept_links(sender);
    let mut busy = BTreeSet::new();
    let mut tasks: JoinSet<Option<String>> = JoinSet::new();
    loop {
        for (node, address) in peers.routed().into_iter().filter(|(node, _)| !mesh.is_linked(node)) {
            if !busy.insert(node.clone()) {
                continue;
            }
            let mesh = mesh.clone();
            let keys = keys.clone();
            tasks.spawn(async move {
                match keys.open_link(&node, address).await {
                    Ok(link) => serve(mesh, link).await,
                    Err(error) => tracing::debug!(%error, node, "cannot open a link"),
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
                Some(node)
            });
        }
        tokio::select! {
            Some(link) = accepted.recv() => {
                let served = serve(mesh.clone(), link);
                tasks.spawn(async { served.await; None });
            }
            Some(ended) = tasks.join_next() => drop(ended.ok().flatten().map(|node| busy.remove(&node))),
            () = peers.changed.notified() => {}
        }
    }
}
