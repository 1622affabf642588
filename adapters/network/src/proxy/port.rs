//! The state that all tasks of one Service port share.

use super::backend::{Backend, Lease};
use super::balance::{Table, was_tried};
use super::bind::{BindRequest, PortReport, PortState};
use super::clients::Clients;
use super::metrics::Counters;
use super::shared::Shared;
use super::spec::{PodUid, Protocol};
use parking_lot::Mutex;
use socket2::{Domain, Socket, Type};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use steersman_domain::container_network::source_of;
use steersman_domain::network_policy::CLUSTER_DNS;
use tokio::time::Instant;

/// One Service port at one address.
pub(super) struct Port {
    pub(super) binding: BindRequest,
    pub(super) counters: Arc<Counters>,
    pub(super) shared: Arc<Shared>,
    pub(super) table: Mutex<Table>,
    /// The clients that its listener admits.
    pub(super) clients: Mutex<Clients>,
    http: AtomicBool,
    pub(super) handled: AtomicBool,
    /// The port of the Service. A node port or an alias is bound at another.
    pub(super) service_port: AtomicU16,
    state: Mutex<Option<PortState>>,
}

impl Port {
    pub(super) fn new(binding: BindRequest, counters: Arc<Counters>, shared: Arc<Shared>) -> Self {
        let table = Mutex::new(Table::new(shared.config.affinity_clients_per_port));
        let clients = Mutex::new(Clients::all());
        let [http, handled] = Default::default();
        let service_port = AtomicU16::new(binding.port);
        Self { binding, counters, shared, table, clients, http, handled, service_port, state: Mutex::new(None) }
    }

    pub(super) fn is_http(&self) -> bool {
        self.http.load(Ordering::Relaxed)
    }

    /// Returns whether its connections go to the handler.
    pub(super) fn is_handled(&self) -> bool {
        self.handled.load(Ordering::Relaxed)
    }

    /// Applies to connections that are accepted from now on.
    pub(super) fn set_http(&self, http: bool) {
        self.http.store(http, Ordering::Relaxed);
    }

    pub(super) fn pick(&self, client: IpAddr, tried: &[Arc<Backend>]) -> Option<Lease> {
        let is_candidate = |backend: &Arc<Backend>| !was_tried(tried, backend) && self.allows(client, backend);
        self.table.lock().pick_among(client, &is_candidate, Instant::now())
    }

    fn allows(&self, client: IpAddr, backend: &Backend) -> bool {
        let Some(router) = self.shared.router.get() else {
            // The node of a remote pod applies that pod's rules.
            return backend.node.is_some()
                || self.shared.admits_unrouted(self.shared.origin_of(client), backend.address, self.binding.protocol);
        };
        let address = if *backend.pod.uid.0 == *PodUid::DNS { CLUSTER_DNS } else { backend.address };
        let protocol = self.binding.protocol.into();
        match client {
            IpAddr::V4(client) => router.allows(client, address, protocol),
            IpAddr::V6(client) if client.is_loopback() => true,
            // The kernel sees the address of the node, which every policy admits.
            IpAddr::V6(_) => {
                !self.shared.config.cluster_cidr.contains(*address.ip()) || router.admits_everyone(address, protocol)
            }
        }
    }

    /// Returns whether the port has endpoints, and policies keep a client from all of them.
    pub(super) fn is_denied_to(&self, client: IpAddr) -> bool {
        let table = self.table.lock();
        !table.backends().is_empty() && !table.backends().iter().any(|backend| self.allows(client, backend))
    }

    /// Returns a socket whose address tells the DNS server of this host which container asks.
    fn socket_for_query(&self, container: Ipv4Addr) -> std::io::Result<Socket> {
        let kind = if self.binding.protocol == Protocol::Tcp { Type::STREAM } else { Type::DGRAM };
        let socket = Socket::new(Domain::IPV4, kind, None)?;
        socket.set_nonblocking(true)?;
        socket.bind(&SocketAddrV4::new(source_of(container), 0).into())?;
        Ok(socket)
    }

    /// Returns a socket of the router for a connection to a container, if this host routes them, or one for the query of
    /// a container.
    pub(super) fn routed_socket(&self, client: IpAddr, backend: &Backend) -> Option<std::io::Result<Socket>> {
        if let IpAddr::V4(client) = client
            && *backend.pod.uid.0 == *PodUid::DNS
            && self.shared.config.cluster_cidr.contains(client)
            // A host with a smaller loopback network still resolves all other names.
            && let Ok(socket) = self.socket_for_query(client)
        {
            return Some(Ok(socket));
        }
        let is_container = self.shared.config.cluster_cidr.contains(*backend.address.ip());
        if !is_container {
            return None;
        }
        let router = self.shared.router.get()?;
        // Like a client on the host, a client of IPv6 gets the address of the node.
        let client = match client {
            IpAddr::V4(ip) => ip,
            IpAddr::V6(_) => Ipv4Addr::LOCALHOST,
        };
        Some(router.socket(self.binding.protocol.into(), client, *backend.address.ip()))
    }

    /// Moves an endpoint to the end of the order for a while, after a failed connect.
    pub(super) fn suspect(&self, backend: &Backend) {
        backend.suspect(Instant::now() + self.shared.config.suspicion_period);
    }

    pub(super) fn state(&self) -> Option<PortState> {
        self.state.lock().clone()
    }

    /// Stores the state, and reports it if it has changed. A full channel drops the report; the
    /// state remains readable.
    pub(super) fn set_state(&self, state: PortState) {
        let BindRequest { service, protocol, port, .. } = self.binding.clone();
        let mut current = self.state.lock();
        if current.as_ref() == Some(&state) {
            return;
        }
        *current = Some(state.clone());
        if self.shared.reports.try_send(PortReport { service, protocol, port, state }).is_err() {
            tracing::debug!(service = %self.binding.service, port, "dropped a port report: the channel is full or \
                closed");
        }
    }
}
