//! The data path of one process: its proxy with separate threads, the loop that updates it, the
//! lock on the virtual addresses, and the ports of its nodes for tunnels and monitoring.

use super::naming::{DnsNames, StandInAddresses};
use super::peers::{Peers, accept_tunnel};
use super::proxy_lock::ProxyLock;
use super::threads::ProxyThreads;
use super::{LocalNodeNames, Network};
use crate::live::spawn;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use steersman_application::client::Client;
use steersman_domain::ports::{Clock, Entropy};
use steersman_domain::{CLUSTER_DOMAIN, Str};
use steersman_driver::api::logs::LogRegistry;
use steersman_http::tunnel::{Monitoring, Reviewer, TunnelKeys, serve_node};
use steersman_network::AddressRange;
use steersman_network::dns::{DnsServer, Zone};
use steersman_network::proxy::{Proxy, ProxyConfig};
use tokio::net::TcpListener;
use tokio::sync::watch;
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
    /// Port for monitoring and for traffic from other nodes. 0 picks a free one for each node.
    pub(crate) port: u16,
    /// The agents of the nodes, and the server that admits monitors to them.
    pub(crate) agents: Arc<LogRegistry>,
    pub(crate) reviewer: Reviewer,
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
    ports: BTreeMap<Str, u16>,
    loops: Vec<JoinHandle<()>>,
    refusal: watch::Receiver<Option<String>>,
    _threads: ProxyThreads,
}

impl DataPath {
    /// Starts the data path. Virtual addresses are served as soon as this process holds the lock.
    ///
    /// # Errors
    /// When the address is unavailable.
    pub(crate) async fn start(options: PathOptions) -> Result<Self, PathError> {
        let threads = ProxyThreads::start().map_err(PathError::Threads)?;
        let listeners = listen(&options, &threads)?;
        let peers = Arc::new(Peers::new(options.keys.clone()));
        let (proxy, reports) = {
            let _context = threads.handle().enter();
            let (proxy, reports) = Proxy::standby(ProxyConfig::default(), peers.clone());
            (Arc::new(proxy), reports)
        };
        let (revocations, refusal) = follow_revocations(&options);
        let ports = options.nodes.iter().cloned().zip(listeners.iter().map(|(_, port)| *port).cycle()).collect();
        let mut loops = Vec::new();
        for (node, (listener, _)) in options.nodes.iter().zip(listeners) {
            let inbound = proxy.clone();
            let tunnel = move |call| accept_tunnel(inbound.clone(), call);
            let pages = Arc::new(Monitoring::new(node, options.agents.clone(), options.reviewer.clone()));
            loops.push(threads.handle().spawn(serve_node(listener, options.keys.clone(), tunnel, Some(pages))));
        }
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
        loops.extend([locking, spawn(revocations), spawn(network.run())]);
        Ok(DataPath { proxy, ports, loops, refusal, _threads: threads })
    }

    /// Returns the proxy.
    pub(crate) fn proxy(&self) -> &Arc<Proxy> {
        &self.proxy
    }

    /// Returns the port of each node.
    pub(crate) fn ports(&self) -> BTreeMap<Str, u16> {
        self.ports.clone()
    }

    /// Resolves with the reason once the API refuses the certificate of this process.
    pub(crate) fn revoked(&self) -> impl Future<Output = String> + Send + use<> {
        let mut refusal = self.refusal.clone();
        async move {
            let reason = refusal.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
            match reason {
                Some(reason) => reason,
                None => std::future::pending().await,
            }
        }
    }

    /// Closes all listeners and connections. Returns when they are closed.
    pub(crate) async fn shutdown(&self) {
        for task in &self.loops {
            task.abort();
        }
        self.proxy.shutdown().await;
    }
}

/// Returns a listener with its port for each node, since a monitor tells nodes apart by their ports.
/// A fixed port is shared, because a firewall may admit no other.
fn listen(options: &PathOptions, threads: &ProxyThreads) -> Result<Vec<(TcpListener, u16)>, PathError> {
    let _context = threads.handle().enter();
    let address = SocketAddr::new(options.address, options.port);
    let bind = |_| {
        let listener = std::net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let port = listener.local_addr()?.port();
        Ok((TcpListener::from_std(listener)?, port))
    };
    let count = if options.port == 0 { options.nodes.len() } else { 1 };
    (0..count).map(bind).collect::<io::Result<_>>().map_err(|source| PathError::Listen { address, source })
}

/// Returns the task that keeps revoked nodes out of the tunnels, and the reason for which the API
/// refuses this process, once it does.
fn follow_revocations(options: &PathOptions) -> (impl Future<Output = ()> + use<>, watch::Receiver<Option<String>>) {
    let (refused, refusal) = watch::channel(None);
    let keys = options.keys.clone();
    let client = options.client.clone();
    let clock = options.clock.clone();
    let task = async move {
        refused.send_replace(Some(keys.follow_revocations(&*client, &*clock).await));
    };
    (task, refusal)
}

impl Drop for DataPath {
    fn drop(&mut self) {
        for task in &self.loops {
            task.abort();
        }
    }
}
