//! Keeps a link open to every other routed node, and reports those that stay down. Both sides dial, so one of them
//! may be behind NAT.

use super::peers::{Peer, Peers};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::network::link::{describe, link_condition};
use steersman_domain::Condition;
use steersman_http::tunnel::{Link, TunnelKeys};
use steersman_network::proxy::Proxy;
use steersman_network::router::Mesh;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Time between two attempts for one node.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Time without a link until it is reported. It lets the other side dial, and outlasts the restart of an agent.
const GRACE: Duration = Duration::from_secs(5);
/// Accepted links that wait for this loop.
const MAX_ACCEPTED: usize = 64;

/// The end of a link that this host has dialed, or has tried to.
struct Ended {
    node: String,
    error: String,
}

/// The time in which a node has no link.
struct Outage {
    since: Instant,
    /// The result of the last attempt, once one has ended.
    error: Option<String>,
}

/// The ready nodes without a link. The others are a problem of their own, which every host would report again.
#[derive(Default)]
struct Outages(BTreeMap<String, Outage>);

impl Outages {
    /// Takes the nodes that have no link now. Returns a description of each one whose grace period is over.
    fn update(&mut self, unlinked: &BTreeMap<String, Peer>, now: Instant) -> BTreeMap<String, String> {
        self.0.retain(|node, _| unlinked.get(node).is_some_and(|peer| peer.is_ready));
        let mut down = BTreeMap::new();
        for (node, peer) in unlinked.iter().filter(|(_, peer)| peer.is_ready) {
            let outage = self.0.entry(node.clone()).or_insert(Outage { since: now, error: None });
            if let Some(error) = &outage.error
                && now.duration_since(outage.since) >= GRACE
            {
                down.insert(node.clone(), describe(node, peer.address, error));
            }
        }
        down
    }

    fn record(&mut self, ended: Ended) {
        if let Some(outage) = self.0.get_mut(&ended.node) {
            outage.error = Some(ended.error);
        }
    }
}

async fn serve(mesh: Arc<Mesh>, proxy: Arc<Proxy>, link: Link) {
    let Link { nodes, stream, revoked, .. } = link;
    tokio::select! {
        biased;
        reason = revoked => tracing::debug!(reason, "closing a link"),
        result = mesh.serve(nodes, stream, |pod| proxy.withdraw(pod)) => {
            tracing::debug!(?result, "a link to another host closed");
        }
    }
}

/// Opens a link and serves it. Returns when the next attempt is due.
async fn dial(
    mesh: Arc<Mesh>,
    proxy: Arc<Proxy>,
    keys: Arc<TunnelKeys>,
    node: String,
    address: SocketAddr,
) -> Option<Ended> {
    let error = match keys.open_link(&node, address).await {
        Ok(link) => {
            serve(mesh, proxy, link).await;
            "the link was closed".to_owned()
        }
        Err(error) => {
            tracing::debug!(%error, node, "cannot open a link");
            error.to_string()
        }
    };
    tokio::time::sleep(RETRY_INTERVAL).await;
    Some(Ended { node, error })
}

fn publish(reported: &watch::Sender<Condition>, condition: Condition) {
    if *reported.borrow() == condition {
        return;
    }
    if condition.is_true() {
        tracing::warn!(
            "this node lost a link to another host: {}; open that TCP port in the firewall",
            condition.message
        );
    } else {
        tracing::info!("all links to other hosts are up again");
    }
    reported.send_replace(condition);
}

/// Runs until its future is dropped, which closes all links. `reported` gets the condition of this host's nodes.
pub(crate) async fn run(
    mesh: Arc<Mesh>,
    proxy: Arc<Proxy>,
    keys: Arc<TunnelKeys>,
    peers: Arc<Peers>,
    reported: watch::Sender<Condition>,
) {
    let (sender, mut accepted) = mpsc::channel(MAX_ACCEPTED);
    keys.accept_links(sender);
    let mut busy = BTreeSet::new();
    let mut outages = Outages::default();
    let mut tasks: JoinSet<Option<Ended>> = JoinSet::new();
    loop {
        let mut unlinked = peers.routed();
        unlinked.retain(|node, _| !mesh.is_linked(node));
        let (down, descriptions): (_, Vec<_>) = outages.update(&unlinked, Instant::now()).into_iter().unzip();
        peers.set_unreachable(down);
        publish(&reported, link_condition(&descriptions));
        for (node, peer) in unlinked {
            if busy.insert(node.clone()) {
                tasks.spawn(dial(mesh.clone(), proxy.clone(), keys.clone(), node, peer.address));
            }
        }
        tokio::select! {
            Some(link) = accepted.recv() => {
                let served = serve(mesh.clone(), proxy.clone(), link);
                tasks.spawn(async { served.await; None });
            }
            Some(result) = tasks.join_next() => if let Ok(Some(ended)) = result {
                busy.remove(&ended.node);
                outages.record(ended);
            },
            () = peers.changed.notified() => {}
            // The mesh does not announce that a link has come up.
            () = tokio::time::sleep(RETRY_INTERVAL), if !outages.0.is_empty() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ready_node_is_reported_after_the_grace_until_it_has_a_link() {
        let unlinked = |is_ready| {
            let peer = Peer { address: ([192, 0, 2, 2], 6450).into(), is_ready, is_routed: true };
            BTreeMap::from([("b".to_owned(), peer)])
        };
        let start = Instant::now();
        let mut outages = Outages::default();
        assert!(outages.update(&unlinked(true), start).is_empty());
        outages.record(Ended { node: "b".into(), error: "timed out".into() });
        assert!(outages.update(&unlinked(true), start + GRACE / 2).is_empty());
        let down = link_condition(&Vec::from_iter(outages.update(&unlinked(true), start + GRACE).into_values()));
        assert!(down.is_true());
        assert_eq!(down.message, "its pods cannot reach the pods on node b at 192.0.2.2:6450 (timed out)");
        assert!(outages.update(&unlinked(false), start + GRACE).is_empty());
        assert!(outages.update(&BTreeMap::new(), start + GRACE).is_empty());
        assert!(outages.update(&unlinked(true), start + GRACE * 2).is_empty(), "a new outage has its own grace");
    }
}
