//! The data path of one process: its proxy with separate threads, the loop that updates it, the
//! lock on the virtual addresses, and the ports of its nodes for tunnels and monitoring.

use super::naming::{DnsNames, StandInAddresses};
use super::peers::{Peers, accept_tunnel};
use super::pods::{LocalPods, Routing};
use super::proxy_lock::ProxyLock;
use super::threads::ProxyThreads;
use super::{LocalNodeNames, Network, links};
use crate::live::spawn;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_application::client::{Client, Selection};
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::ports::{Clock, Entropy, Scope};
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{CLUSTER_DOMAIN, Kind, Str};
use steersman_driver::api::logs::LogRegistry;
use steersman_http::tunnel::{Monitoring, Reviewer, TunnelKeys, serve_node};
use steersman_network::AddressRange;
use steersman_network::dns::{DnsServer, Zone};
use steersman_network::proxy::{Proxy, ProxyConfig};
use steersman_network::router::{Mesh, Router};
use steersman_runtime::OpenError;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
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
    pub(crate) router: RouterOptions,
    pub(crate) keys: Arc<TunnelKeys>,
    /// Fingerprint of the cluster's CA. It is part of the lock's name.
    pub(crate) fingerprint: String,
    pub(crate) client: Arc<dyn Client>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
}

/// The configuration of a router.
pub(crate) struct RouterOptions {
    pub(crate) is_wanted: bool,
    pub(crate) data_dir: PathBuf,
    pub(crate) shim: Vec<OsString>,
    /// The address block of the data directory, which names the host's device.
    pub(crate) block: u16,
}

/// A running data path. Dropping it ends it at once.
pub(crate) struct DataPath {
    proxy: Arc<Proxy>,
    pods: Arc<LocalPods>,
    ports: BTreeMap<Str, u16>,
    loops: Vec<JoinHandle<()>>,
    refusal: watch::Receiver<Option<String>>,
    _threads: ProxyThreads,
}

impl DataPath {
    /// Starts the data path. Virtual addresses are served as soon as this process holds the lock.
    ///
    /// # Errors
    /// When the address is unavailable, or the host cannot have the router that is wanted.
    pub(crate) async fn start<E: From<PathError> + From<OpenError>>(options: PathOptions) -> Result<Self, E> {
        let threads = ProxyThreads::start().map_err(PathError::Threads)?;
        let listeners = listen(&options, &threads)?;
        let peers = Arc::new(Peers::new(options.keys.clone()));
        let (proxy, reports) = {
            let _context = threads.handle().enter();
            let (proxy, reports) = Proxy::standby(ProxyConfig::default(), peers.clone());
            (Arc::new(proxy), reports)
        };
        let routing = open_router(&options, &threads)?;
        routing.iter().for_each(|routing| proxy.use_router(routing.router.clone()));
        let pods = Arc::new(LocalPods::new(proxy.clone(), routing.clone()));
        let (listed, services_listed) = oneshot::channel();
        let (revocations, refusal) = follow_revocations(&options);
        let ports = options.nodes.iter().cloned().zip(listeners.iter().map(|(_, port)| *port).cycle()).collect();
        let (mut loops, mut lists) = follow_pods(&options, &pods, routing.is_some());
        lists.push(services_listed);
        if let Some(routing) = routing.clone() {
            loops.push(threads.handle().spawn(links::run(routing.mesh.clone(), options.keys.clone(), peers.clone())));
            loops.push(threads.handle().spawn(route(routing, proxy.clone(), pods.clone(), lists)));
        }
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
            local: LocalNodeNames(options.nodes, routing.map(|routing| routing.router)),
            health_ports: Default::default(),
            listed: Some(listed),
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
        Ok(DataPath { proxy, pods, ports, loops, refusal, _threads: threads })
    }

    /// Returns the proxy.
    pub(crate) fn proxy(&self) -> &Arc<Proxy> {
        &self.proxy
    }

    /// Returns the network as the agents of its nodes see it.
    pub(crate) fn pods(&self) -> Arc<LocalPods> {
        self.pods.clone()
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

fn open_router(options: &PathOptions, threads: &ProxyThreads) -> Result<Option<Routing>, OpenError> {
    let _context = threads.handle().enter();
    let RouterOptions { is_wanted, data_dir, shim, block } = &options.router;
    let runtimes: Vec<_> =
        options.nodes.iter().map(|node| data_dir.join("nodes").join(node.as_str()).join("containers")).collect();
    let Some(holder) = steersman_runtime::hold_router(data_dir, &runtimes, shim, *is_wanted)? else { return Ok(None) };
    let router = Router::open(holder, &format!("steer{block}")).and_then(|router| {
        let stand_ins = options.remote_range.first.to_bits() & !0x7fff;
        router.serve_host_at(stand_ins.into(), 17).map(|()| Arc::new(router))
    });
    let router = router.map_err(|error| {
        OpenError::Invalid(format!(
            "cannot route the network of pods: {error}; the kernel needs veth, and nftables with nat, ct, numgen and tproxy"
        ))
    })?;
    Ok(Some(Routing { mesh: Arc::new(Mesh::new(router.clone())), router }))
}

/// Starts the watches of the local pods, and of what isolates them. The receivers resolve once each has listed.
fn follow_pods(
    options: &PathOptions,
    pods: &Arc<LocalPods>,
    is_routed: bool,
) -> (Vec<JoinHandle<()>>, Vec<oneshot::Receiver<()>>) {
    let all_in = |scope| Selection { scope, ..Selection::default() };
    let own = options.nodes.iter().map(|node| {
        let bound = FieldRequirement { path: "spec.nodeName".into(), value: node.clone(), equal: true };
        Selection { fields: FieldSelector(vec![bound]), ..all_in(Scope::kind(Kind::Pod)) }
    });
    let policies = [NETWORK_POLICY.scope(), Scope::namespaced(Kind::EndpointSlice, "kube-system")];
    let follow = |selection| {
        let (listed, is_listed) = oneshot::channel();
        let pods = pods.clone();
        let client = options.client.clone();
        let clock = options.clock.clone();
        (spawn(async move { pods.follow(selection, &*client, &*clock, listed).await }), is_listed)
    };
    own.chain(policies.into_iter().filter(|_| is_routed).map(all_in)).map(follow).unzip()
}

/// Loads the router's rules once everything is listed, and then carries its packets.
async fn route(routing: Routing, proxy: Arc<Proxy>, pods: Arc<LocalPods>, lists: Vec<oneshot::Receiver<()>>) {
    for list in lists {
        let _dropped = list.await;
    }
    let routed = async {
        pods.adopt(&routing.router).await?;
        pods.is_loaded.send_replace(true);
        tokio::try_join!(routing.mesh.run(), proxy.relay_routed())
    };
    if let Err(error) = routed.await {
        tracing::error!(%error, "the router of this host has failed: restart this program");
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
