//! The router of a host: a network namespace into which its pods are plugged by veth.
//!
//! | A packet for | Way |
//! |---|---|
//! | a container of this host | the route to its device, after the policy `rules` |
//! | a container of another host | the tun device `mesh`, and a link of the [`Mesh`] |
//! | a Service of containers | translated to one of those (`services`) |
//! | anything else | the tun device `out`, from which the proxy relays it |
//!
//! As root, the host has a veth and routes to the router too. The router never changes the host's own routes, its
//! forwarding or its firewall, except for the rules of `interception`. The namespace belongs to a `holder`, so the kernel
//! keeps forwarding packets without this process.

mod expression;
mod holder;
mod host_ranges;
mod interception;
mod mesh;
mod request;
mod rules;
mod services;
mod table;
mod traffic;
mod tun;

use crate::host_routes::{self, DEVICE_PREFIX, HostRoute};
use crate::links::{LOOPBACK, Route, RouteTarget};
use crate::netlink::Netlink;
use crate::pod_sockets::{Wanted, socket_in};
pub use holder::{Held, Holder, SOCKET};
use host_ranges::HostRanges;
pub use interception::InterceptedPort;
pub use mesh::Mesh;
use parking_lot::{Mutex, RwLock};
pub use services::{RoutedPort, Withdrawal, load_connection_tracking};
use socket2::Socket;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;
use steersman_domain::Protocol;
use steersman_domain::compose::DOCKER_RESOLVER;
use steersman_domain::container_network::{ClusterCidr, HostLoopback, is_proxied_address, range_of};
use steersman_domain::network_policy::{AddressSet, End, Isolation, Rule, allows};
use table::Table;
use tokio::net::TcpListener;
use tun::Tun;

/// The source of the router's ICMP errors.
const OWN_ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 1, 0);
/// The ClusterIPs of block 0. Each block has a /20.
const FIRST_SERVICES: Ipv4Addr = Ipv4Addr::new(127, 64, 0, 0);
/// The table that has the route for 127.0.0.0/8, so that only a route there is preferred to it.
const LOCAL_TABLE: u8 = 255;

/// The address ranges that a router knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges {
    /// The /24 of each node of this host. The first address of the first stands for the host.
    pub own: BTreeSet<Ipv4Addr>,
    /// The /24 of each routed node of another host, with its name.
    pub others: BTreeMap<Ipv4Addr, Arc<str>>,
    /// The ports of this host's nodes. Other nodes reach them at the first address of an own range too.
    pub node_ports: Vec<SocketAddrV4>,
}

/// The rules for a pod that only the relay applies.
#[derive(Clone, Copy, Debug, Default)]
pub struct PodAccess {
    /// Its access to the host's loopback interface.
    pub host_loopback: HostLoopback,
    /// True if the pod accepts clients whose address is unknown, such as those on unrouted nodes.
    pub admits_unknown_clients: bool,
}

/// The router of this host.
#[derive(Debug)]
pub struct Router {
    cluster_cidr: ClusterCidr,
    holder: Holder,
    namespace: OwnedFd,
    pub(crate) out: Tun,
    mesh: Tun,
    /// Accepts all TCP connections that the proxy relays.
    pub(crate) listener: TcpListener,
    ranges: RwLock<Ranges>,
    isolation: RwLock<BTreeMap<Ipv4Addr, Isolation>>,
    access: RwLock<BTreeMap<Ipv4Addr, PodAccess>>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    table: Table,
    routing: Netlink,
    mesh_device: u32,
    /// The host's namespace and its device for the router, as root.
    host: Option<(Netlink, u32)>,
    /// The address block of this data directory.
    block: u16,
    /// The router's routes to the ranges of other hosts.
    routes: BTreeSet<Route>,
    host_ranges: HostRanges,
    /// The loopback networks that the host sends to the router, besides the addresses of `services`.
    served_networks: Vec<(Ipv4Addr, u8)>,
    services: BTreeMap<String, Vec<RoutedPort>>,
    withdrawn: services::Withdrawn,
    former: services::FormerAddresses,
}

/// Returns the name of the router's device for a pod.
pub fn pod_device(pod: Ipv4Addr) -> String {
    format!("pod{:08x}", pod.to_bits())
}

/// Connects two namespaces by veth, unless they are. Returns the index of each end.
fn pair([own, router]: [&Netlink; 2], [name, peer]: [&str; 2], namespace: &OwnedFd) -> io::Result<[u32; 2]> {
    if own.index_of(name).is_none() || router.index_of(peer).is_none() {
        // One of them may be left from a namespace that is ending.
        own.remove_device(name);
        router.remove_device(peer);
        own.add_pair(name, peer, namespace.as_fd())?;
    }
    Ok([own.start_device(name, 0, None)?, router.start_device(peer, 0, None)?])
}

/// Plugs the host in, if this process may.
fn connect_host(routing: &Netlink, namespace: &OwnedFd, name: &str) -> io::Result<Option<(Netlink, u32)>> {
    let host = Netlink::routing()?;
    let [device, peer] = match pair([&host, routing], [name, "host"], namespace) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(None),
        other => other?,
    };
    host.carry_loopback(device)?;
    routing.carry_loopback(peer)?;
    routing.add_route(&Route {
        table: rules::HOST,
        ..Route::new(Ipv4Addr::UNSPECIFIED, 0, RouteTarget::Device(peer, None))
    })?;
    routing.add_rule(rules::HOST)?;
    Ok(Some((host, device)))
}

impl State {
    /// Adds the host's route for loopback addresses.
    ///
    /// A cluster whose block another one has taken keeps its ClusterIPs, so each has its own route. If several
    /// routers serve one, that of its block is preferred, and then the oldest.
    fn route_from_host(&self, network: Ipv4Addr, prefix: u8) -> io::Result<()> {
        let Some((host, device)) = &self.host else { return Ok(()) };
        host.append_route(&self.loopback_route(*device, network, prefix))
    }

    fn loopback_route(&self, device: u32, network: Ipv4Addr, prefix: u8) -> Route {
        let is_own = network.to_bits() >> 12 == (FIRST_SERVICES.to_bits() >> 12) + u32::from(self.block);
        let target = RouteTarget::Device(device, Some(Ipv4Addr::LOCALHOST));
        Route { network, prefix, target, table: LOCAL_TABLE, metric: if is_own { 0 } else { device } }
    }

    /// Adds the host's routes again if they are gone. The kernel drops them all when the router's device goes down, so it
    /// is enough to check one.
    fn restore_host_routes(&mut self) -> io::Result<()> {
        let (Some((host, device)), Some(&(network, prefix))) = (&self.host, self.served_networks.first()) else {
            return Ok(());
        };
        match host.append_missing_route(&self.loopback_route(*device, network, prefix)) {
            Ok(true) => {}
            // Routes can only be added once someone has brought the device up again.
            Err(error) if error.kind() != io::ErrorKind::NetworkDown => return Err(error),
            Ok(false) | Err(_) => return Ok(()),
        }
        tracing::info!("restoring the host's routes to pods and Services");
        self.host_ranges.forget();
        let addresses = self.services.values().filter_map(|ports| Some(*ports.first()?.address.ip()));
        let services = addresses.filter(|address| is_proxied_address(*address)).map(|address| (address, 32));
        let mut networks = self.served_networks.iter().copied().chain(services);
        networks.try_for_each(|(network, prefix)| self.route_from_host(network, prefix))
    }

    /// Updates the router's routes to other hosts. After an error, the next call makes the changes that are left.
    fn route_mesh_to(&mut self, ranges: &Ranges) -> io::Result<()> {
        let target = RouteTarget::Device(self.mesh_device, None);
        let wanted: BTreeSet<Route> = ranges.others.keys().map(|range| Route::new(*range, 24, target)).collect();
        for route in &self.routes - &wanted {
            let _replaced = self.routing.remove_route(&route);
            self.routes.remove(&route);
        }
        for route in &wanted - &self.routes {
            self.routing.add_route(&route)?;
            self.routes.insert(route);
        }
        Ok(())
    }

    /// Updates the host's routes to containers.
    fn route_host_to(&mut self, ranges: &Ranges) -> io::Result<()> {
        let Some((host, device)) = &self.host else { return Ok(()) };
        self.host_ranges.update(host, *device, ranges)
    }
}

impl Router {
    /// Like [`Router::open_for`], with the default range of containers.
    pub fn open(holder: Holder, block: u16) -> io::Result<Self> {
        Self::open_for(ClusterCidr::default(), holder, block)
    }

    /// Takes over a namespace. Its rules stay until [`Router::load`]. `block` is the address block of the
    /// data directory, which names the host's veth.
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    pub fn open_for(cluster_cidr: ClusterCidr, holder: Holder, block: u16) -> io::Result<Self> {
        let namespace = holder.get(Held::Namespace)?;
        let routing = Netlink::from(holder.get(Held::Routing)?);
        let everything = |target| Route::new(Ipv4Addr::UNSPECIFIED, 0, target);
        routing.add_address(LOOPBACK, OWN_ADDRESS, 32)?;
        routing.add_route(&everything(RouteTarget::Device(routing.start_device("out", 4096, None)?, None)))?;
        routing.add_route(&Route { table: rules::LOCAL, ..everything(RouteTarget::Local) })?;
        routing.add_rule(rules::LOCAL)?;
        let listener = Socket::from(holder.get(Held::Tcp)?);
        listener.listen(4096)?;
        let listener = TcpListener::from_std(listener.into())?;
        let mut table = Table::new(holder.get(Held::Filter)?.into());
        table.replace("base", rules::base(listener.local_addr()?.port(), cluster_cidr))?;
        // Without a table there is nothing to keep, and loading one shows whether the kernel takes every kind of rule.
        if table.is_missing()? {
            table.replace("samples", rules::samples())?;
            table.load()?;
            table.replace("samples", BTreeSet::new())?;
        }
        let state = State {
            table,
            mesh_device: routing.start_device("mesh", 256, None)?,
            host: connect_host(&routing, &namespace, &format!("{DEVICE_PREFIX}{block}"))?,
            block,
            routing,
            routes: BTreeSet::new(),
            host_ranges: HostRanges::avoiding(host_routes::overlapping(cluster_cidr)?),
            served_networks: Vec::new(),
            services: BTreeMap::new(),
            withdrawn: BTreeMap::new(),
            former: services::FormerAddresses::default(),
        };
        Ok(Router {
            out: Tun::new(holder.get(Held::Out)?)?,
            mesh: Tun::new(holder.get(Held::Mesh)?)?,
            cluster_cidr,
            holder,
            namespace,
            listener,
            ranges: RwLock::default(),
            isolation: RwLock::default(),
            access: RwLock::default(),
            state: Mutex::new(state),
        })
    }

    /// Replaces the rules of an earlier process. Call it once all Services and pods are set.
    pub fn load(&self) -> io::Result<()> {
        self.state.lock().table.load()
    }

    /// Changes no rule from now on, since another process loads its own.
    pub fn release(&self) {
        self.state.lock().table.release();
    }

    /// Returns whether the host's own connections to containers and Services go through the router.
    pub fn serves_host(&self) -> bool {
        self.state.lock().host.is_some()
    }

    /// Leads the host's connections to a loopback network into the router, as root.
    pub fn serve_host_at(&self, network: Ipv4Addr, prefix: u8) -> io::Result<()> {
        let mut state = self.state.lock();
        state.served_networks.push((network, prefix));
        state.route_from_host(network, prefix)
    }

    /// Changes the ranges, and the routes with them.
    pub fn change_ranges(&self, change: impl FnOnce(&mut Ranges)) -> io::Result<()> {
        let state = &mut *self.state.lock();
        let mut ranges = self.ranges.read().clone();
        change(&mut ranges);
        let before = std::mem::replace(&mut *self.ranges.write(), ranges.clone());
        if let Some(node) = ranges.own.first().filter(|_| ranges.own != before.own) {
            state.table.replace("sources", rules::sources(*node, &ranges.own))?;
        }
        state.route_mesh_to(&ranges)?;
        state.route_host_to(&ranges)
    }

    /// Leaves the addresses of these routes to the host, and takes back those of routes that have gone. Also restores the
    /// host's routes to the router if they were lost.
    pub fn avoid(&self, routes: &[HostRoute]) -> io::Result<()> {
        let mut state = self.state.lock();
        state.host_ranges.avoided = routes.to_vec();
        state.restore_host_routes()?;
        state.route_host_to(&self.ranges.read())
    }

    /// Connects the namespace of a pod of this host, unless it is connected.
    pub async fn plug(&self, pod: Ipv4Addr) -> io::Result<()> {
        let inside = Netlink::from(socket_in(pod, Wanted::Routing).await?);
        if !self.is_own_range(range_of(pod)) {
            self.change_ranges(|ranges| _ = ranges.own.insert(range_of(pod)))?;
        }
        self.restore(pod);
        let state = self.state.lock();
        let name = pod_device(pod);
        let [device, peer] = pair([&inside, &state.routing], ["eth0", &name], &self.namespace)?;
        inside.configure_pod(device, pod)?;
        state.routing.add_route(&Route::new(pod, 32, RouteTarget::Device(peer, None)))
    }

    /// Leads the address of Docker's resolver out of a connected pod, to the cluster's DNS. A listener in the pod would
    /// take port 53 from a name server that runs there.
    pub async fn route_docker_resolver(&self, pod: Ipv4Addr) -> io::Result<()> {
        let inside = Netlink::from(socket_in(pod, Wanted::Routing).await?);
        let device = inside.index_of("eth0").ok_or_else(|| io::Error::other("the pod has no eth0 device"))?;
        let route = Route::new(*DOCKER_RESOLVER.ip(), 32, RouteTarget::Device(device, Some(pod)));
        inside.add_route(&Route { table: LOCAL_TABLE, ..route })
    }

    /// Sets what a pod of this host may send and receive. Its own node always reaches it.
    pub fn isolate(&self, pod: Ipv4Addr, mut isolation: Isolation) -> io::Result<()> {
        if let Some(rules) = &mut isolation.ingress {
            let own = self.ranges.read().own.clone();
            let peers: AddressSet = own.into_iter().chain([range_of(pod)]).map(|node| node..=node).collect();
            rules.push(Rule { peers, ports: None });
        }
        let items = if self.cluster_cidr.contains(pod) { rules::isolation(pod, &isolation) } else { BTreeSet::new() };
        let mut state = self.state.lock();
        match isolation == Isolation::default() {
            true => self.isolation.write().remove(&pod),
            false => self.isolation.write().insert(pod, isolation),
        };
        state.table.replace(&pod.to_string(), items)
    }

    /// Sets the relay's rules for a pod of this host.
    pub fn set_access(&self, pod: Ipv4Addr, access: PodAccess) {
        self.access.write().insert(pod, access);
    }

    /// Returns a client's access to the host's loopback interface. A container has no access until its pod's rules are set.
    pub(crate) fn host_loopback(&self, from: Ipv4Addr) -> HostLoopback {
        let is_container = self.cluster_cidr.contains(from) && from != range_of(from);
        match self.access.read().get(&from) {
            Some(pod) => pod.host_loopback,
            None if is_container => HostLoopback::Closed { api_port: None },
            None => HostLoopback::Open,
        }
    }

    /// Returns whether policies restrict a pod's outgoing connections.
    pub(crate) fn restricts_egress(&self, pod: Ipv4Addr) -> bool {
        self.isolation.read().get(&pod).is_some_and(|pod| pod.egress.is_some())
    }

    /// Returns whether the policies of this host's pods allow a connection. They apply to containers only.
    pub(crate) fn allows(&self, from: Ipv4Addr, to: SocketAddrV4, protocol: Protocol) -> bool {
        self.allows_traffic(from, *to.ip(), Some((protocol, to.port())))
    }

    /// Like [`Router::allows`], for `ping`. Only a rule without ports allows that.
    pub(crate) fn allows_echo(&self, from: Ipv4Addr, to: Ipv4Addr) -> bool {
        self.allows_traffic(from, to, None)
    }

    fn allows_traffic(&self, from: Ipv4Addr, to: Ipv4Addr, port: Option<(Protocol, u16)>) -> bool {
        let all = self.isolation.read();
        let end = |address| End { address, isolation: all.get(&address) };
        !self.cluster_cidr.contains(from) || allows(end(from), end(to), port)
    }

    /// Returns whether a port of a pod is open to all addresses.
    pub(crate) fn admits_everyone(&self, to: SocketAddrV4, protocol: Protocol) -> bool {
        if self.access.read().get(to.ip()).is_some_and(|pod| pod.admits_unknown_clients) {
            return true;
        }
        let is_open =
            |rule: &Rule| rule.peers == AddressSet::all() && rule.matches(*to.ip(), Some((protocol, to.port())));
        self.isolation
            .read()
            .get(to.ip())
            .and_then(|pod| pod.ingress.as_ref())
            .is_none_or(|rules| rules.iter().any(is_open))
    }

    /// Returns a socket for a connection to a container on behalf of a client. The container sees the
    /// client's address where responses to it come back to this router, and else that of the node.
    pub(crate) fn socket(&self, protocol: Protocol, client: Ipv4Addr, to: Ipv4Addr) -> io::Result<Socket> {
        let is_own = |ip| self.is_own_range(range_of(ip));
        let is_kept = client != to && !client.is_loopback() && (is_own(client) || is_own(to));
        let source = if is_kept { Some(client) } else { self.ranges.read().own.first().copied() };
        let source = source.ok_or_else(|| io::Error::other("this node has no pod address range yet"))?;
        let socket = Socket::from(self.holder.get(if protocol == Protocol::Tcp { Held::Tcp } else { Held::Udp })?);
        socket.bind(&SocketAddrV4::new(source, 0).into()).map(|()| socket)
    }

    /// Returns the address on the host that another node means, if it connects to a node of this one.
    pub(crate) fn node_port(&self, from: Ipv4Addr, to: SocketAddrV4) -> Option<SocketAddrV4> {
        let ranges = self.ranges.read();
        let is_between_nodes = ranges.others.contains_key(&from) && ranges.own.contains(to.ip());
        ranges.node_ports.iter().copied().find(|own| is_between_nodes && own.port() == to.port())
    }

    /// Returns whether a /24 is that of a node of this host.
    pub fn is_own_range(&self, range: Ipv4Addr) -> bool {
        self.ranges.read().own.contains(&range)
    }

    /// Returns the node of an address on another host, if the mesh leads there.
    pub fn node_of(&self, address: Ipv4Addr) -> Option<Arc<str>> {
        self.ranges.read().others.get(&range_of(address)).cloned()
    }
}
