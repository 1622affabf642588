//! The Services of a proxy: their ports, and which of those listen.
//!
//! Each port of a Service exists at its virtual IP, and has the endpoints there. The ports at addresses of the host
//! borrow those endpoints, so that the memory does not grow with addresses times endpoints.

use super::balance::Table;
use super::bind::{BindRequest, PortState, outranked};
use super::claims::{Claim, HostClaims, HostPort, Rank};
use super::clients::Clients;
use super::listener::{FirstAttempt, Successor, run, try_listen};
use super::metrics::Counters;
use super::pods::Pods;
use super::port::Port;
use super::shared::Shared;
use super::spec::{AppProtocol, Exposure, PodUid, PortSpec, Protocol, ServiceKey, ServiceSpec};
use super::targets::{Target, TargetPorts, Targets};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// Protocol, port number, and the address unless it is the virtual IP.
pub(super) type PortId = (Protocol, u16, Option<IpAddr>);

pub(super) struct Services {
    pub(super) by_key: BTreeMap<ServiceKey, Service>,
    pub(super) pods: Pods,
    targets: Targets,
    /// The addresses that have no target for now.
    pub(super) withheld: BTreeSet<Ipv4Addr>,
    claims: HostClaims,
    tasks: Tasks,
    /// Returns whether the proxy listens for a Service.
    listens_for: fn(&ServiceKey) -> bool,
    shared: Arc<Shared>,
}

pub(super) struct Service {
    virtual_ip: Ipv4Addr,
    pub(super) counters: Arc<Counters>,
    pub(super) ports: BTreeMap<PortId, PortHandle>,
}

/// A port and the guard of its task, if started. Dropping it closes the listener and retires the
/// endpoints.
pub(super) struct PortHandle {
    pub(super) port: Arc<Port>,
    stop: Option<oneshot::Sender<Successor>>,
    /// At the virtual IP: whether it wants a listener, and the endpoints for clients from outside if they differ.
    needs_listener: bool,
    outside: Option<Table>,
    /// At an address of the host: its claim if it wants a listener, and whether another claim has come first.
    rank: Option<Rank>,
    is_outranked: bool,
}

impl Drop for PortHandle {
    fn drop(&mut self) {
        self.port.table.lock().retire_all();
        self.outside.iter_mut().for_each(Table::retire_all);
    }
}

/// The tasks of the ports.
struct Tasks {
    running: JoinSet<()>,
    runtime: Handle,
}

impl Tasks {
    /// Starts the task of a port, unless it runs. `has_predecessor`: another task has yet to close its socket there.
    fn launch(&mut self, handle: &mut PortHandle, has_predecessor: bool) {
        if handle.stop.is_some() {
            return;
        }
        let (stop, stopped) = oneshot::channel();
        let first =
            if has_predecessor { FirstAttempt::Postponed } else { FirstAttempt::Made(try_listen(&handle.port)) };
        self.running.spawn_on(run(handle.port.clone(), first, stopped), &self.runtime);
        handle.stop = Some(stop);
    }
}

/// The reason for a port at an address of the host.
struct HostListener {
    /// The position of its Service port in the spec.
    index: usize,
    claim: Claim,
}

/// Returns the ports that a Service needs at addresses of the host.
fn host_listeners(spec: &ServiceSpec, exposure: &Exposure) -> BTreeMap<PortId, HostListener> {
    let mut listeners = BTreeMap::new();
    for (index, port) in spec.ports.iter().enumerate() {
        let mut add = |number: u16, address: IpAddr, claim: Claim| {
            listeners.entry((port.protocol, number, Some(address))).or_insert(HostListener { index, claim });
        };
        if let Some(number) = port.node_port {
            add(number, Ipv4Addr::UNSPECIFIED.into(), Claim::NodePort);
            for &address in &exposure.node_port_hosts {
                add(number, address.into(), Claim::NodePort);
            }
        }
        for (&address, &claim) in &exposure.hosts {
            // A node port of the same number answers on all IPv4 addresses already.
            if address.is_ipv6() || port.node_port != Some(port.port) {
                add(port.port, address, claim);
            }
        }
        for (_, alias) in exposure.aliases.iter().filter(|(of, _)| *of == port.port && port.protocol == Protocol::Tcp) {
            add(alias.port(), (*alias.ip()).into(), Claim::Alias);
        }
    }
    listeners
}

impl Service {
    /// Returns a port, which is created if it is new.
    fn port(&mut self, key: &ServiceKey, id: PortId, shared: &Arc<Shared>) -> &mut PortHandle {
        let (protocol, port, address) = id;
        let address = address.unwrap_or(self.virtual_ip.into());
        self.ports.entry(id).or_insert_with(|| {
            let binding = BindRequest { service: key.clone(), protocol, port, address };
            let port = Arc::new(Port::new(binding, self.counters.clone(), shared.clone()));
            PortHandle { port, stop: None, needs_listener: false, outside: None, rank: None, is_outranked: false }
        })
    }
}

/// One application of a spec.
struct Update<'a> {
    spec: &'a ServiceSpec,
    exposure: &'a Exposure,
    last_resort: Arc<BTreeSet<PodUid>>,
    left_to_pods: BTreeSet<HostPort>,
    /// The ports of the host whose claims have changed.
    contested: BTreeSet<HostPort>,
    has_removed_pods: bool,
}

impl Update<'_> {
    fn rank(&self, claim: Claim) -> Rank {
        Rank { claim, created: self.exposure.created, service: self.spec.key.clone() }
    }

    /// Sets all but the endpoints and the clients of a port.
    fn configure(&self, port: &Port, port_spec: &PortSpec) {
        port.set_http(port_spec.app_protocol == Some(AppProtocol::Http));
        let mut table = port.table.lock();
        table.set_affinity(self.spec.session_affinity);
        if port_spec.protocol == Protocol::Tcp {
            port.handled.store(self.exposure.is_handled, Ordering::Relaxed);
            port.service_port.store(port_spec.port, Ordering::Relaxed);
            table.last_resort = self.last_resort.clone();
        }
    }

    fn set_endpoints(&mut self, table: &mut Table, port_spec: &PortSpec, pods: &mut Pods) {
        self.has_removed_pods |= table.update(&port_spec.endpoints, |endpoint| pods.for_endpoint(endpoint));
        if port_spec.app_protocol == Some(AppProtocol::Http) {
            for endpoint in port_spec.endpoints.iter().filter(|endpoint| endpoint.node.is_none()) {
                pods.for_endpoint(endpoint).add_http_address(endpoint.address);
            }
        }
    }
}

impl PortHandle {
    /// Replaces the claim of a port at an address of the host. Returns whether it has changed.
    fn set_rank(&mut self, rank: Option<Rank>, claims: &mut HostClaims) -> bool {
        if self.rank == rank {
            return false;
        }
        let BindRequest { protocol, port, address, .. } = self.port.binding;
        if let Some(old) = &self.rank {
            claims.remove((protocol, port), address, old);
        }
        match &rank {
            Some(new) => claims.add((protocol, port), address, new.clone()),
            None => self.stop = None,
        }
        self.rank = rank;
        true
    }
}

impl Services {
    /// # Panics
    /// Outside of a Tokio runtime.
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Services {
            by_key: BTreeMap::new(),
            pods: Pods::default(),
            targets: Targets::default(),
            withheld: BTreeSet::new(),
            claims: HostClaims::default(),
            tasks: Tasks { running: JoinSet::new(), runtime: Handle::current() },
            listens_for: |_| false,
            shared,
        }
    }

    pub(super) fn listen(&mut self, is_wanted: fn(&ServiceKey) -> bool) {
        self.listens_for = is_wanted;
        let wanted = self.by_key.iter_mut().filter(|(key, _)| is_wanted(key));
        for handle in wanted.flat_map(|(_, service)| service.ports.values_mut()) {
            if handle.needs_listener {
                self.tasks.launch(handle, false);
            }
        }
        for port in self.claims.ports() {
            self.settle(port);
        }
    }

    /// Stops all listeners, which give their sockets to the successor.
    pub(super) fn retire(&mut self, successor: &Successor) {
        self.listens_for = |_| false;
        for handle in self.by_key.values_mut().flat_map(|service| service.ports.values_mut()) {
            if let Some(stop) = handle.stop.take() {
                let _has_ended = stop.send(successor.clone());
            }
        }
    }

    /// Removes all Services, and returns the tasks of their ports.
    pub(super) fn clear(&mut self) -> JoinSet<()> {
        self.by_key.clear();
        self.targets = Targets::default();
        self.claims = HostClaims::default();
        std::mem::take(&mut self.tasks.running)
    }

    /// Returns whether the Service existed.
    pub(super) fn remove(&mut self, key: &ServiceKey) -> bool {
        let Some(service) = self.by_key.remove(key) else { return false };
        self.targets.remove(key);
        let mut contested = BTreeSet::new();
        for ((protocol, number, _), mut handle) in service.ports {
            if handle.set_rank(None, &mut self.claims) {
                contested.insert((protocol, number));
            }
        }
        for port in contested {
            self.settle(port);
        }
        true
    }

    pub(super) fn apply(&mut self, spec: &ServiceSpec, exposure: &Exposure) {
        while self.tasks.running.try_join_next().is_some() {}
        let mut service = self.by_key.remove(&spec.key).unwrap_or_else(|| Service {
            virtual_ip: spec.virtual_ip,
            counters: Arc::default(),
            ports: BTreeMap::new(),
        });
        let mut update = Update {
            spec,
            exposure,
            last_resort: Arc::new(exposure.last_resort.iter().cloned().collect()),
            left_to_pods: exposure.left_to_pods.iter().copied().collect(),
            contested: BTreeSet::new(),
            has_removed_pods: false,
        };
        let listeners = host_listeners(spec, exposure);
        self.remove_unwanted(&mut service, &listeners, &mut update);
        self.update_virtual_ports(&mut service, &mut update);
        self.update_host_ports(&mut service, &listeners, &mut update);
        self.by_key.insert(spec.key.clone(), service);
        for &port in &update.contested {
            self.settle(port);
        }
        self.update_targets(&listeners, &update);
        if update.has_removed_pods {
            self.pods.prune();
        }
    }

    fn remove_unwanted(
        &mut self,
        service: &mut Service,
        listeners: &BTreeMap<PortId, HostListener>,
        update: &mut Update<'_>,
    ) {
        let spec = update.spec;
        let has_moved = std::mem::replace(&mut service.virtual_ip, spec.virtual_ip) != spec.virtual_ip;
        let numbers: BTreeSet<HostPort> = spec.ports.iter().map(|port| (port.protocol, port.port)).collect();
        service.ports.retain(|id, handle| {
            let (protocol, number, address) = *id;
            let is_wanted = match address {
                Some(_) => listeners.contains_key(id),
                None => !has_moved && numbers.contains(&(protocol, number)),
            };
            if !is_wanted && handle.set_rank(None, &mut self.claims) {
                update.contested.insert((protocol, number));
            }
            update.has_removed_pods |= !is_wanted;
            is_wanted
        });
    }

    fn update_virtual_ports(&mut self, service: &mut Service, update: &mut Update<'_>) {
        let Update { spec, exposure, .. } = *update;
        for (index, port_spec) in spec.ports.iter().enumerate() {
            let handle = service.port(&spec.key, (port_spec.protocol, port_spec.port, None), &self.shared);
            update.configure(&handle.port, port_spec);
            update.set_endpoints(&mut handle.port.table.lock(), port_spec, &mut self.pods);
            if let Some(outside) = exposure.outside.as_ref().and_then(|ports| ports.get(index)) {
                update.set_endpoints(handle.outside.get_or_insert_with(|| Table::new(0)), outside, &mut self.pods);
            } else if let Some(mut outside) = handle.outside.take() {
                outside.retire_all();
                update.has_removed_pods = true;
            }
            handle.needs_listener =
                exposure.listens_on_virtual_ip && !update.left_to_pods.contains(&(port_spec.protocol, port_spec.port));
            if !handle.needs_listener {
                handle.stop = None;
            } else if (self.listens_for)(&spec.key) {
                self.tasks.launch(handle, false);
            }
        }
    }

    fn update_host_ports(
        &mut self,
        service: &mut Service,
        listeners: &BTreeMap<PortId, HostListener>,
        update: &mut Update<'_>,
    ) {
        let Update { spec, exposure, .. } = *update;
        for (&id, listener) in listeners {
            let port_spec = &spec.ports[listener.index];
            let lender = &service.ports[&(port_spec.protocol, port_spec.port, None)];
            let backends = match &lender.outside {
                Some(outside) => outside.lend(),
                None => lender.port.table.lock().lend(),
            };
            let handle = service.port(&spec.key, id, &self.shared);
            update.configure(&handle.port, port_spec);
            handle.port.table.lock().adopt(backends);
            *handle.port.clients.lock() =
                if listener.claim == Claim::NodePort { Clients::all() } else { exposure.clients.clone() };
            let (protocol, number, _) = id;
            let is_left_to_pod = update.left_to_pods.contains(&(protocol, number));
            let rank = if is_left_to_pod { None } else { Some(update.rank(listener.claim)) };
            if handle.set_rank(rank, &mut self.claims) {
                update.contested.insert((protocol, number));
            }
        }
    }

    /// Lets the owners of a port of the host listen, and stops all other claimants.
    fn settle(&mut self, port: HostPort) {
        let (protocol, number) = port;
        let mut claimants = self.claims.claimants(port);
        claimants.retain(|claimant| (self.listens_for)(&claimant.service));
        claimants.sort_by_key(|claimant| claimant.rival.is_none());
        let mut has_stopped_one = false;
        for claimant in claimants {
            let id = (protocol, number, Some(claimant.address));
            let service = self.by_key.get_mut(&claimant.service);
            let Some(handle) = service.and_then(|service| service.ports.get_mut(&id)) else { continue };
            let was_outranked = std::mem::replace(&mut handle.is_outranked, claimant.rival.is_some());
            match &claimant.rival {
                Some(rival) => {
                    has_stopped_one |= handle.stop.take().is_some();
                    handle.port.set_state(PortState::Blocked { problem: outranked(&handle.port.binding, rival) });
                }
                None => self.tasks.launch(handle, has_stopped_one || was_outranked),
            }
        }
    }

    fn update_targets(&mut self, listeners: &BTreeMap<PortId, HostListener>, update: &Update<'_>) {
        let Update { spec, exposure, .. } = *update;
        self.targets.remove(&spec.key);
        let Some(service) = self.by_key.get(&spec.key) else { return };
        let inner = |port: &PortSpec| service.ports[&(port.protocol, port.port, None)].port.clone();
        let everyone = Clients::all();
        let mut own = TargetPorts::new();
        let mut external = TargetPorts::new();
        let mut node_ports = TargetPorts::new();
        for port in &spec.ports {
            own.insert((port.protocol, port.port), (inner(port), everyone.clone()));
            external.insert((port.protocol, port.port), (inner(port), exposure.clients.clone()));
            if let Some(number) = port.node_port {
                node_ports.insert((port.protocol, number), (inner(port), everyone.clone()));
            }
        }
        // Pods meet the same policies at an alias. One that is not bound belongs to another program.
        let mut aliases = BTreeMap::<Ipv4Addr, TargetPorts>::new();
        for (id, listener) in listeners.iter().filter(|(_, listener)| listener.claim == Claim::Alias) {
            if let (protocol, number, Some(IpAddr::V4(address))) = *id
                && !matches!(service.ports[id].port.state(), Some(PortState::Blocked { .. }))
            {
                let target = (inner(&spec.ports[listener.index]), exposure.clients.clone());
                aliases.entry(address).or_default().insert((protocol, number), target);
            }
        }
        if spec.virtual_ip != ServiceSpec::NO_ADDRESS {
            self.targets.add(update.rank(Claim::VirtualIp), spec.virtual_ip, Arc::new(own));
        }
        self.targets.add(update.rank(Claim::NodePort), Ipv4Addr::UNSPECIFIED, Arc::new(node_ports));
        for (address, ports) in aliases {
            self.targets.add(update.rank(Claim::Alias), address, Arc::new(ports));
        }
        let external = Arc::new(external);
        for (address, claim) in exposure.hosts.iter().chain(&exposure.routed) {
            if let IpAddr::V4(address) = *address {
                self.targets.add(update.rank(*claim), address, external.clone());
            }
        }
    }

    /// Returns the Service port at an address. A low port that is bound there for lack of privilege comes first.
    pub(super) fn target(&self, protocol: Protocol, address: SocketAddrV4) -> Option<&Target> {
        if self.withheld.contains(address.ip()) {
            return None;
        }
        self.remapped_to(protocol, address).or_else(|| self.targets.get(protocol, address))
    }

    fn remapped_to(&self, protocol: Protocol, address: SocketAddrV4) -> Option<&Target> {
        let low = address.port().checked_sub(self.shared.config.low_port_offset)?;
        let target = self.targets.get(protocol, SocketAddrV4::new(*address.ip(), low))?;
        let service = self.by_key.get(&target.0.binding.service)?;
        let at = if service.virtual_ip == *address.ip() { None } else { Some(IpAddr::V4(*address.ip())) };
        let state = service.ports.get(&(protocol, low, at))?.port.state();
        matches!(state, Some(PortState::Remapped { .. })).then_some(target)
    }
}
