//! The state that all ports of a proxy share.

use super::bind::{Binder, PortReport};
use super::budget::Budget;
use super::config::ProxyConfig;
use super::handler::Handler;
use super::tunnel::Tunnel;
use crate::router::Router;
use std::sync::{Arc, OnceLock, Weak};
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
    pub(super) handler: OnceLock<Weak<dyn Handler>>,
    pub(super) reports: mpsc::Sender<PortReport>,
    /// Becomes true when everything must end at once.
    pub(super) halt: watch::Sender<bool>,
    /// Becomes true when another proxy takes the new connections.
    pub(super) retired: watch::Sender<bool>,
    /// Ports that belong to programs of the host.
    pub(super) reserved: OnceLock<Vec<u16>>,
}

/// Completes when everything must end at once.
pub(super) async fn halted(halt: &mut watch::Receiver<bool>) {
    // All ports share the sender, so an error does not occur. It would also mean the end.
    let _ = halt.wait_for(|halt| *halt).await;
}
