//! The listener of a cluster's API. It is bound before everything else, since other servers may
//! have to reach this one for it to start.

use super::StartError;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Cidr;
use steersman_domain::container_network::NODE_LOOPBACK;
use steersman_http::ApiService;
use steersman_http::serve::SniRouter;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Time that open requests have to finish at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The socket that serves the API and the other servers. Dropping it closes all connections.
pub(super) struct ApiListener {
    pub(super) address: SocketAddr,
    /// A second address, if the first is one that leads a container to itself.
    pub(super) for_pods: Option<SocketAddr>,
    pub(super) router: Arc<SniRouter<ApiService>>,
    stop: watch::Sender<bool>,
    servers: JoinSet<()>,
}

impl ApiListener {
    pub(super) async fn open(address: SocketAddr, is_routed: bool, clients: Vec<Cidr>) -> Result<Self, StartError> {
        let failed = |source| StartError::Listen { address, source };
        let listener = TcpListener::bind(address).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let second = match is_routed && address.ip() == Ipv4Addr::LOCALHOST {
            true => TcpListener::bind((NODE_LOOPBACK, address.port())).await.ok(),
            false => None,
        };
        let for_pods = second.as_ref().and_then(|second| second.local_addr().ok());
        let stop = watch::Sender::new(false);
        let router = Arc::new(SniRouter::<ApiService>::only_for(clients));
        let mut servers = JoinSet::new();
        for listener in [listener].into_iter().chain(second) {
            let mut stopped = stop.subscribe();
            // A closed channel means that the cluster was dropped.
            let stopped = Box::pin(async move { drop(stopped.wait_for(|stop| *stop).await) });
            servers.spawn(ApiService::serve(listener, router.clone(), stopped));
        }
        Ok(ApiListener { address, for_pods, router, stop, servers })
    }

    /// Stops accepting connections, and waits up to [`SHUTDOWN_TIMEOUT`] for open requests.
    pub(super) async fn close(&mut self) {
        self.stop.send_replace(true);
        let _aborted = tokio::time::timeout(SHUTDOWN_TIMEOUT, std::mem::take(&mut self.servers).join_all()).await;
    }
}
