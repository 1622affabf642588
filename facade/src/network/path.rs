//! The data path of one process: its proxy with separate threads, the loop that updates it, the
//! lock on the virtual addresses, and the tunnel endpoint for other nodes.

use super::naming::{DnsNames, StandInAddresses};
use super::peers::{Peers, accept_tunnel};
use super::proxy_lock::ProxyLock;
use super::threads::ProxyThreads;
use super::{LocalNodeNames, Network};
use crate::live::spawn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use steersman_application::client::Client;
use steersman_domain::ports::{Clock, Entropy};
use steersman_domain::{CLUSTER_DOMAIN, Str};
use steersman_http::tunnel::{TunnelKeys, serve_tunnel};
use steersman_runtime::AddressRange;
use steersman_runtime::dns::{DnsServer, Zone};
use steersman_runtime::proxy::{Proxy, ProxyConfig};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// Lists the DNS resolvers of this host.
const RESOLV_CONF: &str = "/etc/resolv.conf";

/// The reason why the data path did not start.
#[derive(Debug, thiserror::Error)]
pub enum PathError {
    /// The port for traffic from other nodes is unavailable.
    #[error(
        "cannot listen for traffic from other nodes on {address}: {source}; set another address with --advertise-address (for agents: --node-ip) or \
            port with --tunnel-port"
    )]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The proxy could not start its threads.
    #[error("threads for the service proxy: {0}")]
    Threads(io::Error),
    /// The DNS server for Service names could not start.
    #[error("cannot bind a port on 127.0.0.1 for the DNS server: {0}")]
    Names(io::Error),
}

/// The configuration of a data path.
pub(crate) struct PathOptions {
    /// The nodes of this process.
    pub(crate) nodes: Vec<Str>,
    /// IP address by which other nodes reach them.
    pub(crate) address: IpAddr,
    /// Port for traffic from other nodes. 0 picks a free one.
    pub(crate) port: u16,
    /// Range of local stand-in addresses for pods on other hosts, as first address and count.
    pub(crate) remote_range: AddressRange,
    pub(crate) keys: Arc<TunnelKeys>,
    /// Fingerprint of the cluster's CA. It is part of the lock's name.
    pub(crate) fingerprint: String,
    pub(crate) client: Arc<dyn Client>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
}

/// A running data path. Dropping it ends it at once.
pub(crate) struct DataPath {
    proxy: Arc<Proxy>,
    port: u16,
    loops: Vec<JoinHandle<()>>,
    _threads: ProxyThreads,
}

impl DataPath {
    /// Starts the data path. Virtual addresses are served as soon as this process holds the lock.
    ///
    /// # Errors
    /// When the address is unavailable.
    pub(crate) async fn start(options: PathOptions) -> Result<Self, PathError> {
        let threads = ProxyThreads::start().map_err(PathError::Threads)?;
        let address = SocketAddr::new(options.address, options.port);
        let failed = |source| PathError::Listen { address, source };
        let listener = std::net::TcpListener::bind(address).map_err(failed)?;
        listener.set_nonblocking(true).map_err(failed)?;
        let port = listener.local_addr().map_err(failed)?.port();
        let peers = Arc::new(Peers::new(options.keys.clone()));
        let (proxy, reports, listener) = {
            let _context = threads.handle().enter();
            let (proxy, reports) = Proxy::standby(ProxyConfig::default(), peers.clone());
            (Arc::new(proxy), reports, TcpListener::from_std(listener).map_err(failed)?)
        };
        let inbound = proxy.clone();
        let tunnel = threads
            .handle()
            .spawn(serve_tunnel(listener, options.keys, move |call| accept_tunnel(inbound.clone(), call)));
        let resolving = threads.handle().spawn(DnsServer::start(Zone::new(CLUSTER_DOMAIN), Path::new(RESOLV_CONF)));
        let server = resolving.await.map_err(io::Error::other).flatten().map_err(PathError::Names)?;
        let network = Network {
            proxy: proxy.clone(),
            peers,
            names: DnsNames::new(server, StandInAddresses::new(options.remote_range)),
            local: LocalNodeNames(options.nodes),
            client: options.client,
            clock: options.clock.clone(),
            entropy: options.entropy,
            reports,
        };
        let standby = proxy.clone();
        let locking = spawn(async move {
            let _lock = ProxyLock::acquire(&options.fingerprint, &*options.clock).await;
            standby.listen();
            // Held until this task is aborted.
            std::future::pending::<()>().await;
        });
        Ok(DataPath { proxy, port, loops: vec![tunnel, locking, spawn(network.run())], _threads: threads })
    }

    /// Returns the proxy.
    pub(crate) fn proxy(&self) -> &Arc<Proxy> {
        &self.proxy
    }

    /// Returns the port for traffic from other nodes.
    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    /// Closes all listeners and connections. Returns when they are closed.
    pub(crate) async fn shutdown(&self) {
        for task in &self.loops {
            task.abort();
        }
        self.proxy.shutdown().await;
    }
}

impl Drop for DataPath {
    fn drop(&mut self) {
        for task in &self.loops {
            task.abort();
        }
    }
}
