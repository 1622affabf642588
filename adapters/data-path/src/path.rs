//! The data path of a host: its proxy with separate threads, the loops that update it, the lock on the
//! virtual addresses, its router, and the ports of its nodes for tunnels and monitoring.

use super::announcer::{Announcer, Candidacies};
use super::default_port::{DEFAULT_PORT, DefaultPort};
use super::firewall::Firewall;
use super::handover::{self, Listeners};
use super::naming::{DnsNames, StandInAddresses};
use super::peers::{Peers, accept_tunnel};
use super::pods::LocalPods;
use super::proxy_lock::ProxyLock;
use super::routing::Routing;
use super::specs::is_host_port;
use super::threads::ProxyThreads;
use super::{LanChannels, LocalNodeNames, Network, PathConfig, PathPorts, gateway, links, router_watch, server_name};
use parking_lot::Mutex;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use steersman_domain::AddressRange;
use steersman_domain::container_network::NODE_LOOPBACK;
use steersman_domain::ports::{Clock, Meter, Page};
use steersman_domain::{CLUSTER_DOMAIN, Str};
use steersman_driver::node_agent::TrafficDrain as _;
use steersman_driver::spawner::Task;
use steersman_driver::supervision::Supervisor;
use steersman_gateway::{Gateway, Limits};
use steersman_http::tunnel::serve_port;
use steersman_network::dns::{DnsServer, RESOLV_CONF, Zone};
use steersman_network::proxy::{Proxy, ProxyConfig};
use steersman_system::spawn;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

/// Maximum wait of a shutdown for the threads that have the listeners.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why the data path did not start.
#[derive(Debug, thiserror::Error)]
pub enum PathError {
    /// The port for traffic from other nodes is unavailable.
    #[error(
        "cannot listen for traffic from other nodes on {address}: {source}; choose another address with \
         --advertise-address (--node-ip on agents) or another port with --tunnel-port"
    )]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The proxy could not start its threads, its process or its access log.
    #[error("cannot start the service proxy: {0}")]
    Threads(io::Error),
    /// The DNS server for Service names could not start.
    #[error("cannot bind a port on 127.0.0.1 for the DNS server: {0}")]
    Names(io::Error),
}

/// A running data path. Dropping it ends it at once.
pub(crate) struct DataPath {
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) pods: Arc<LocalPods>,
    /// The nodes with the ports that they got.
    pub(crate) nodes: Vec<(Str, u16)>,
    /// True once it has asked earlier processes to retire.
    pub(crate) is_successor: Arc<AtomicBool>,
    lock: Arc<Mutex<Option<ProxyLock>>>,
    retired: watch::Sender<bool>,
    /// The tasks that a successor replaces.
    loops: Vec<JoinHandle<()>>,
    /// The tasks that own connections.
    servers: Vec<JoinHandle<()>>,
    pub(crate) threads: ProxyThreads,
}

impl DataPath {
    /// Starts the data path. Earlier network processes go on until it has listed all objects. `id` is that of its own.
    ///
    /// # Errors
    /// When the address is unavailable.
    pub(crate) async fn start(config: PathConfig, ports: PathPorts, id: String) -> Result<Self, PathError> {
        let threads = ProxyThreads::start().map_err(PathError::Threads)?;
        let resolving = threads.handle().spawn(DnsServer::start(Zone::new(CLUSTER_DOMAIN), Path::new(RESOLV_CONF)));
        let server = resolving.await.map_err(io::Error::other).flatten().map_err(PathError::Names)?;
        router_watch::clear_hang(config.data_dir()).await;
        let supervisor = Supervisor::new(ports.clock.clone());
        let context = threads.handle().enter();
        let routing = Routing::open(&config);
        let peers = Arc::new(Peers::new(ports.keys.clone(), routing.as_ref().ok().map(|it| it.mesh.clone())));
        let cluster_cidr = config.cluster_cidr;
        let (proxy, reports) = Proxy::standby(ProxyConfig { cluster_cidr, ..ProxyConfig::default() }, peers.clone());
        drop(context);
        let proxy = Arc::new(proxy);
        let router = routing.as_ref().ok().map(|routing| routing.router.clone());
        router.iter().for_each(|router| proxy.use_router(router.clone()));
        let log = config.settings.access_log.as_deref().map(|file| {
            let failed = |error| io::Error::other(format!("cannot open the access log {}: {error}", file.display()));
            gateway::access_log(file).map_err(failed)
        });
        let mut path = DataPath {
            gateway: Gateway::new(proxy.clone(), Limits::default(), log.transpose().map_err(PathError::Threads)?),
            pods: Arc::new(LocalPods::new(
                proxy.clone(),
                routing.clone(),
                cluster_cidr,
                config.loopback_api_port,
                server.zone().clone(),
                supervisor,
            )),
            proxy: proxy.clone(),
            nodes: Vec::new(),
            is_successor: Arc::default(),
            lock: Arc::default(),
            retired: watch::Sender::new(false),
            loops: Vec::new(),
            servers: Vec::new(),
            threads,
        };
        path.serve_nodes(&config, &ports, &id)?;
        proxy.reserve(path.reserved_ports(&config));
        let names: Vec<Str> = config.nodes.iter().map(|(node, _)| node.clone()).collect();
        let (loops, mut lists) = path.pods.follow_all(&names, &ports);
        path.loops = loops;
        path.start_watches(&config);
        let (listed, services_listed) = oneshot::channel();
        lists.push(services_listed);
        lists.push(path.start_gateway(names.first(), &ports));
        if let Ok(routing) = routing {
            path.route(routing, config.address, &ports, peers.clone());
        }
        let (first, count) = config.stand_ins;
        let local = LocalNodeNames(names, router);
        let network = Network {
            lan: path.start_lan_tasks(&local, &ports),
            proxy,
            peers,
            names: DnsNames::new(server, StandInAddresses::new(AddressRange { first, count })),
            local,
            settings: config.settings.clone(),
            unreported: Default::default(),
            lacks_routes: false,
            interception: super::Interception::Unused,
            cluster_cidr,
            health_ports: Default::default(),
            listed: Some(listed),
            client: ports.client,
            clock: ports.clock.clone(),
            entropy: ports.entropy,
            reports,
        };
        if let Some(name) = config.server_name.clone() {
            path.start_loop("server-name", server_name::follow(name, network.names.zone(), ports.clock.clone()));
        }
        path.start_loop("services", network.run());
        path.take_over(config, id, ports.clock, lists);
        Ok(path)
    }

    /// Returns a task whose panic is a problem of the data path.
    fn supervised(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> Task {
        self.pods.supervisor.once(name, Box::pin(task))
    }

    fn start_loop(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.loops.push(spawn(self.supervised(name, task)));
    }

    /// Starts the gateway's loops. The receiver resolves once it has listed its entries.
    fn start_gateway(&mut self, node: Option<&Str>, ports: &PathPorts) -> oneshot::Receiver<()> {
        let (entries, listed) = oneshot::channel();
        self.start_loop("gateway", gateway::follow(self.gateway.clone(), ports.clone(), entries));
        if let Some(node) = node {
            self.start_loop("gateway-metrics", gateway::report(self.gateway.clone(), ports.clone(), node.clone()));
        }
        listed
    }

    /// Starts the announcer of pool addresses and the firewall task, which run once this data path has taken over.
    fn start_lan_tasks(&mut self, local: &LocalNodeNames, ports: &PathPorts) -> LanChannels {
        let candidacies = watch::Sender::new(Candidacies::new());
        let intercepted = watch::Sender::default();
        let announcer = Announcer {
            node: local.0.first().cloned().unwrap_or_default(),
            is_privileged: local.intercepts(),
            candidacies: candidacies.subscribe(),
            owned: watch::Sender::default(),
            client: ports.client.clone(),
            clock: ports.clock.clone(),
            entropy: ports.entropy.clone(),
        };
        let firewall = Firewall {
            owner: format!("steersman-{}", local.1.as_ref().map_or(0, |router| router.block())),
            intercepted: intercepted.subscribe(),
            blocked: watch::Sender::default(),
            clock: ports.clock.clone(),
        };
        let owned = announcer.owned.subscribe();
        let blocked = firewall.blocked.subscribe();
        self.start_after_takeover("announcer", announcer.run());
        if local.intercepts() {
            self.start_after_takeover("firewall", firewall.run());
        }
        LanChannels { candidacies, owned, intercepted, blocked }
    }

    fn start_after_takeover(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let taken_over = self.pods.taken_over();
        self.start_loop(name, async move {
            taken_over.await;
            task.await;
        });
    }

    /// Starts to watch the parts of the data path, and the routes of the host.
    fn start_watches(&mut self, config: &PathConfig) {
        let pods = self.pods.clone();
        self.start_loop("hangs", pods.supervisor.find_hangs());
        self.start_loop("proxy-watch", self.threads.watch(pods.supervisor.clone()));
        if pods.is_routed() {
            self.start_loop("router-watch", router_watch::run(config.data_dir().to_owned(), pods.supervisor.clone()));
        }
        self.start_loop("host-routes", async move { pods.route_conflicts.run().await });
    }

    /// Serves a port for each node, since a monitor tells nodes apart by their ports. A fixed port is shared,
    /// because a firewall may admit no other.
    fn serve_nodes(&mut self, config: &PathConfig, ports: &PathPorts, id: &str) -> Result<(), PathError> {
        let default = DefaultPort::of(config.data_dir(), config.address);
        let has_predecessor = || !handover::others(config.data_dir(), id).is_empty();
        for (node, mut port) in config.nodes.iter().cloned() {
            let fixed = SocketAddr::new(config.address, DEFAULT_PORT);
            if port == 0
                && self.nodes.is_empty()
                && let DefaultPort::Fixed { was_served } = default
                && self.serve_node(&node, fixed, ports, || was_served && has_predecessor()).is_ok()
            {
                port = DEFAULT_PORT;
            } else if self.nodes.iter().all(|(_, served)| *served != port) {
                let address = SocketAddr::new(config.address, port);
                let served = self.serve_node(&node, address, ports, has_predecessor);
                port = served.map_err(|source| PathError::Listen { address, source })?;
                if config.address == NODE_LOOPBACK {
                    let may_wait = || address.port() != 0 && has_predecessor();
                    let _in_use = self.serve_node(&node, (Ipv4Addr::LOCALHOST, port).into(), ports, may_wait);
                }
            }
            self.nodes.push((node, port));
        }
        if let Some(((_, wanted), (_, port))) = config.nodes.first().zip(self.nodes.first()) {
            let address = SocketAddr::new(config.address, *port);
            default.record(config.data_dir(), address);
            if *wanted == 0 {
                default.report(address);
            }
        }
        Ok(())
    }

    /// Returns the ports on which no Service listens. A Service must not get the default port during a restart, since the
    /// node would then move to a port that the firewall does not admit.
    fn reserved_ports(&self, config: &PathConfig) -> Vec<u16> {
        let mut ports = config.settings.reserved_ports.clone();
        if self.nodes.iter().any(|(_, port)| *port == DEFAULT_PORT) {
            ports.push(DEFAULT_PORT);
        }
        ports
    }

    /// Returns the port. If it is in use and `may_wait`, it is that of a predecessor, and served once that retires.
    fn serve_node(
        &mut self,
        node: &Str,
        address: SocketAddr,
        ports: &PathPorts,
        may_wait: impl FnOnce() -> bool,
    ) -> io::Result<u16> {
        let _context = self.threads.handle().enter();
        let (listener, port) = match listen(address) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && may_wait() => (None, address.port()),
            listening => listening.map(|(listener, port)| (Some(listener), port))?,
        };
        let proxy = self.proxy.clone();
        let tunnel = move |call| accept_tunnel(proxy.clone(), call);
        let keys = ports.keys.clone();
        let pages = ports.pages.get(node).cloned();
        let retired = self.retired.subscribe();
        let taken_over = self.pods.taken_over();
        let serving = self.supervised("node-port", async move {
            let listener = match listener {
                Some(listener) => listener,
                None => listen_after(taken_over, address).await,
            };
            // Until then, connections wait in the kernel.
            keys.revocations_listed().await;
            serve_port(listener, keys, tunnel, pages, retired).await;
        });
        self.servers.push(tokio::spawn(serving));
        Ok(port)
    }

    /// Carries the router's packets, once this data path has taken over.
    fn route(&mut self, routing: Routing, address: IpAddr, ports: &PathPorts, peers: Arc<Peers>) {
        if let IpAddr::V4(ip) = address {
            let node_ports = self.nodes.iter().map(|(_, port)| SocketAddrV4::new(ip, *port)).collect();
            if let Err(error) = routing.router.change_ranges(|ranges| ranges.node_ports = node_ports) {
                self.start_loop("router", give_up_router(self.pods.supervisor.clone(), error));
            }
        }
        let linking =
            links::run(routing.mesh.clone(), self.proxy.clone(), ports.keys.clone(), peers, self.pods.links.clone());
        self.loops.push(self.threads.handle().spawn(self.supervised("links", linking)));
        let meshing = self.carry_packets("mesh", async move { routing.mesh.run().await });
        self.loops.push(meshing);
        let relaying = self.carry_packets("relay", self.proxy.clone().relay_routed());
        self.servers.push(relaying);
    }

    /// Runs a loop over packets of the router on the proxy's threads, once this data path has taken over.
    fn carry_packets(
        &self,
        name: &'static str,
        carrying: impl Future<Output = io::Result<()>> + Send + 'static,
    ) -> JoinHandle<()> {
        let taken_over = self.pods.taken_over();
        let supervisor = self.pods.supervisor.clone();
        self.threads.handle().spawn(self.supervised(name, async move {
            taken_over.await;
            if let Err(error) = carrying.await {
                give_up_router(supervisor, error).await;
            }
        }))
    }

    /// Replaces earlier processes once everything is listed, and listens for Services as soon as it has the lock.
    ///
    /// Host ports don't wait for the lock. With several nodes on one host, no other process knows this node's pods.
    fn take_over(&mut self, config: PathConfig, id: String, clock: Arc<dyn Clock>, lists: Vec<oneshot::Receiver<()>>) {
        let pods = self.pods.clone();
        let proxy = self.proxy.clone();
        let lock = self.lock.clone();
        let is_successor = self.is_successor.clone();
        self.start_loop("takeover", async move {
            for list in lists {
                let _dropped = list.await;
            }
            is_successor.store(true, Ordering::Relaxed);
            let inherited = handover::retire_others(config.data_dir(), &id).await;
            pods.take_over().await;
            match inherited.lock.map(ProxyLock).or_else(|| ProxyLock::try_acquire(&config.fingerprint)) {
                Some(held) => {
                    *lock.lock() = Some(held);
                    proxy.take_over(inherited.ports, |_| true);
                }
                None => {
                    proxy.take_over(inherited.ports, is_host_port);
                    let held = ProxyLock::acquire(&config.fingerprint, &*clock).await;
                    *lock.lock() = Some(held);
                    proxy.listen();
                }
            }
        });
    }

    /// Returns the metrics of the proxy and the gateway.
    pub(crate) fn meter(&self) -> Arc<dyn Meter> {
        struct Both(Arc<Proxy>, Arc<Gateway>);
        impl Meter for Both {
            fn read(&self, page: &mut dyn Page) {
                self.0.read(page);
                self.1.read(page);
            }
        }
        Arc::new(Both(self.proxy.clone(), self.gateway.clone()))
    }

    /// Leaves new connections and the router to a successor. Open connections go on.
    pub(crate) async fn retire(&self) -> Listeners {
        self.loops.iter().for_each(JoinHandle::abort);
        self.retired.send_replace(true);
        let ports = self.proxy.retire().await;
        Listeners { lock: self.lock.lock().take().map(|lock| lock.0), ports }
    }

    /// Closes all listeners and connections. Returns when they are closed.
    pub(crate) async fn shutdown(&self) {
        self.loops.iter().chain(&self.servers).for_each(JoinHandle::abort);
        self.proxy.shutdown().await;
        // An aborted task keeps its listener until its thread drops the task.
        let closed = async {
            while !self.servers.iter().all(JoinHandle::is_finished) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        if tokio::time::timeout(CLOSE_TIMEOUT, closed).await.is_err() {
            tracing::warn!("timed out waiting for the service proxy's threads, so the node ports are still open");
        }
        self.lock.lock().take();
    }
}

async fn give_up_router(supervisor: Supervisor, error: io::Error) {
    supervisor.give_up(&format!("this host's router failed: {error}")).await;
}

fn listen(address: SocketAddr) -> io::Result<(TcpListener, u16)> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    let port = listener.local_addr()?.port();
    Ok((TcpListener::from_std(listener)?, port))
}

/// Listens on the port that a predecessor closes when it retires.
async fn listen_after(taken_over: impl Future<Output = ()>, address: SocketAddr) -> TcpListener {
    taken_over.await;
    let retry = steersman_domain::Backoff::new(Duration::from_millis(1), Duration::from_secs(30));
    let mut delay = retry.first;
    loop {
        match listen(address) {
            Ok((listener, _)) => return listener,
            Err(source) if delay.as_secs() > 0 => tracing::error!("{}", PathError::Listen { address, source }),
            Err(_) => {}
        }
        tokio::time::sleep(delay).await;
        delay = retry.after(delay);
    }
}

impl Drop for DataPath {
    fn drop(&mut self) {
        self.loops.iter().chain(&self.servers).for_each(JoinHandle::abort);
    }
}
