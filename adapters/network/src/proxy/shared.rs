//! The state that all ports of a proxy share.

use super::bind::{Binder, PortReport};
use super::budget::Budget;
use super::config::ProxyConfig;
use super::handler::Handler;
use super::spec::Protocol;
use super::tunnel::Tunnel;
use crate::router::Router;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::{Arc, OnceLock, Weak};
use steersman_domain::container_network::container_behind;
use steersman_domain::network_policy::{Origin, UnroutedIngress};
use tokio::sync::{mpsc, watch};

/// The state that all ports of a proxy share.
pub(super) struct Shared {
    pub(super) config: ProxyConfig,
    pub(super) budget: Budget,
    pub(super) binder: Arc<dyn Binder>,
    /// Connects to pods on other nodes, if there are any.
    pub(super) tunnel: Option<Arc<dyn Tunnel>>,
    /// Connects to containers, if this host routes them.
    pub(super) router: OnceLock<Arc<Router>>,
    /// The rules of this host's containers, by address.
    pub(super) ingress: RwLock<BTreeMap<Ipv4Addr, UnroutedIngress>>,
    pub(super) handler: OnceLock<Weak<dyn Handler>>,
    pub(super) reports: mpsc::Sender<PortReport>,
    /// Becomes true when everything must end at once.
    pub(super) halt: watch::Sender<bool>,
    /// Becomes true when another proxy takes the new connections.
    pub(super) retired: watch::Sender<bool>,
    /// Ports that belong to programs of the host.
    pub(super) reserved: OnceLock<Vec<u16>>,
}

impl Shared {
    /// Returns what a client's address says about it.
    pub(super) fn origin_of(&self, client: IpAddr) -> Origin {
        let IpAddr::V4(client) = client else { return Origin::Unknown };
        container_behind(client, self.config.cluster_cidr).map_or(Origin::Unknown, Origin::Container)
    }

    /// Returns whether a pod of this host accepts a connection that has not passed a router.
    pub(super) fn admits_unrouted(&self, origin: Origin, to: SocketAddrV4, protocol: Protocol) -> bool {
        if !self.config.cluster_cidr.contains(*to.ip()) {
            return true;
        }
        match (origin, self.ingress.read().get(to.ip())) {
            (Origin::Container(from), Some(rules))
                if rules.blocks(from, *to.ip(), Some((protocol.into(), to.port()))) =>
            {
                return false;
            }
            (Origin::Gateway, Some(rules)) if rules.admits_gateway(to) => return true,
            _ => {}
        }
        // The pod will not see the client's address, so any other policy must admit everyone.
        self.router.get().is_none_or(|router| router.admits_everyone(to, protocol.into()))
    }
}

/// Completes when everything must end at once.
pub(super) async fn halted(halt: &mut watch::Receiver<bool>) {
    // All ports share the sender, so an error does not occur. It would also mean the end.
    let _ = halt.wait_for(|halt| *halt).await;
}
