//! The proxy itself: takes Service specs, and tracks which pods accept connections.

use super::backend::{Pod, Withdrawal};
use super::bind::{BindRequest, Binder, PortReport, SystemBinder};
use super::budget::Budget;
use super::config::ProxyConfig;
use super::drain::Drain;
use super::exchange::{EndpointHandle, Exchange};
use super::handler::Handler;
use super::metrics::{self, ServiceMetrics};
use super::port::Port;
use super::services::Services;
use super::shared::Shared;
use super::spec::{ApplyError, Endpoint, Exposure, PodUid, Protocol, ServiceKey, ServiceSpec};
use super::targets::Target;
use super::tunnel::Tunnel;
use crate::router::Router;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4, UdpSocket};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Weak};
use steersman_domain::DNS_SERVICE;
use steersman_domain::container_network::is_proxied_address;
use steersman_domain::network_policy::{CLUSTER_DNS, UnroutedIngress};
use steersman_domain::ports::{Meter, Page};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;

/// Maximum number of queued reports. Further ones are dropped; [`Proxy::ports`] always has the
/// current state.
const MAX_REPORTS: usize = 4096;

/// A running proxy. Dropping it closes all listeners and connections.
pub struct Proxy {
    pub(super) shared: Arc<Shared>,
    state: Mutex<State>,
    /// Wakes connections from other nodes that wait for an unknown pod.
    pub(super) changed: Notify,
}

struct State {
    services: Services,
    /// Pods of this node that other nodes can reach, although no port here lists them.
    admitted: BTreeMap<ServiceKey, Vec<Arc<Pod>>>,
    is_shut_down: bool,
}

impl Proxy {
    /// Starts a proxy without Services. The receiver gets every change of a port's state. The
    /// current runtime serves all sockets, whichever thread calls the other methods.
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    pub fn start(config: ProxyConfig) -> (Self, mpsc::Receiver<PortReport>) {
        let (proxy, reports) = Self::new(config, Arc::new(SystemBinder::default()), None);
        proxy.listen();
        (proxy, reports)
    }

    /// Starts a proxy that does not listen until [`Proxy::listen`] is called.
    ///
    /// Until then another process on this host serves the virtual IPs. This proxy already accepts
    /// connections from other nodes and drains its pods. It reaches pods on other nodes through
    /// `tunnel`.
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    pub fn standby(config: ProxyConfig, tunnel: Arc<dyn Tunnel>) -> (Self, mpsc::Receiver<PortReport>) {
        Self::new(config, Arc::new(SystemBinder::default()), Some(tunnel))
    }

    #[cfg(test)]
    pub(super) fn with_binder(config: ProxyConfig, binder: Arc<dyn Binder>) -> (Self, mpsc::Receiver<PortReport>) {
        let (proxy, reports) = Self::new(config, binder, None);
        proxy.listen();
        (proxy, reports)
    }

    fn new(
        config: ProxyConfig,
        binder: Arc<dyn Binder>,
        tunnel: Option<Arc<dyn Tunnel>>,
    ) -> (Self, mpsc::Receiver<PortReport>) {
        let (reports, receiver) = mpsc::channel(MAX_REPORTS);
        let budget = Budget::new(config.descriptors);
        let shared = Arc::new(Shared {
            config,
            budget,
            binder,
            tunnel,
            reports,
            router: Default::default(),
            ingress: Default::default(),
            handler: Default::default(),
            halt: Default::default(),
            retired: Default::default(),
            reserved: Default::default(),
        });
        let state = State { services: Services::new(shared.clone()), admitted: BTreeMap::new(), is_shut_down: false };
        (Self { shared, state: Mutex::new(state), changed: Notify::new() }, receiver)
    }

    /// Listens on the addresses of all current and future Services. On return, all available ports
    /// are bound.
    pub fn listen(&self) {
        self.state.lock().services.listen(|_| true);
    }

    /// Sets the addresses on which later specs may listen although the host does not have them. This needs root, and
    /// packets only arrive once [`Router::intercept`] has been called for the port.
    pub fn allow_foreign_addresses(&self, addresses: BTreeSet<Ipv4Addr>) {
        self.shared.binder.allow_foreign(addresses);
    }

    /// Sets the addresses that may belong to another device. Containers' connections to them are relayed like any other
    /// outgoing connection, even if a Service has the address.
    pub fn withhold_addresses(&self, addresses: BTreeSet<Ipv4Addr>) {
        self.state.lock().services.withheld = addresses;
    }

    /// Listens for the Services that `is_wanted` selects, reusing the sockets of a retired proxy. Sockets that none of
    /// them needs are closed.
    pub fn take_over(&self, sockets: Vec<OwnedFd>, is_wanted: fn(&ServiceKey) -> bool) {
        self.shared.binder.inherit(sockets);
        self.state.lock().services.listen(is_wanted);
        self.shared.binder.inherit(Vec::new());
    }

    /// Stops taking connections, and returns the listening sockets for [`Proxy::take_over`]. Open connections go on.
    pub async fn retire(&self) -> Vec<OwnedFd> {
        self.shared.retired.send_replace(true);
        self.shared.router.get().inspect(|router| router.release());
        let (successor, mut handed) = mpsc::unbounded_channel();
        self.state.lock().services.retire(&successor);
        drop(successor);
        let mut sockets = Vec::new();
        while handed.recv_many(&mut sockets, usize::MAX).await > 0 {}
        sockets
    }

    /// Returns whether there are neither listeners nor connections.
    pub fn is_idle(&self) -> bool {
        self.shared.budget.is_unused()
    }

    /// Never listens on these ports of the host. Call it before any Service is applied.
    pub fn reserve(&self, ports: Vec<u16>) {
        self.shared.reserved.get_or_init(|| ports);
    }

    /// Applies a Service spec, and replaces the previous one of the same key.
    ///
    /// On return, all available ports are bound. Others are reported and retried. Existing
    /// connections end only with their own endpoint.
    ///
    /// # Errors
    /// [`ApplyError`] if the spec is invalid or the proxy was shut down. Nothing has changed then.
    pub fn apply(&self, spec: &ServiceSpec) -> Result<(), ApplyError> {
        self.apply_on(spec, &Exposure::default())
    }

    /// Like [`Proxy::apply`], for a Service with further addresses.
    ///
    /// # Errors
    /// As [`Proxy::apply`].
    pub fn apply_on(&self, spec: &ServiceSpec, exposure: &Exposure) -> Result<(), ApplyError> {
        spec.validate()?;
        let mut state = self.state.lock();
        if state.is_shut_down {
            return Err(ApplyError::ShutDown { service: spec.key.clone() });
        }
        state.services.apply(spec, exposure);
        self.changed.notify_waiters();
        Ok(())
    }

    /// Lets other nodes reach these endpoints on this node without a virtual IP, for pods behind a
    /// headless Service. Replaces the previous endpoints of the same key.
    pub fn admit(&self, key: &ServiceKey, endpoints: &[Endpoint]) {
        let mut state = self.state.lock();
        let state = &mut *state;
        let pods: Vec<Arc<Pod>> = endpoints.iter().map(|endpoint| state.services.pods.for_endpoint(endpoint)).collect();
        let before =
            if pods.is_empty() { state.admitted.remove(key) } else { state.admitted.insert(key.clone(), pods) };
        if let Some(before) = before {
            drop(before);
            state.services.pods.prune();
        }
        self.changed.notify_waiters();
    }

    /// Connects to containers through a router. Call it before any Service is applied.
    pub fn use_router(&self, router: Arc<Router>) {
        self.shared.router.get_or_init(|| router);
    }

    /// Sets the rules of the container at an address on this host.
    pub fn set_ingress(&self, container: Ipv4Addr, rules: UnroutedIngress) {
        self.shared.ingress.write().insert(container, rules);
    }

    /// Sets the handler. Call it before any Service is applied.
    pub fn use_handler(&self, handler: Weak<dyn Handler>) {
        self.shared.handler.get_or_init(|| handler);
    }

    /// Takes an endpoint of a TCP port for a request: that of the `preferred` pod, or the next one outside `tried`.
    pub fn exchange(
        &self,
        service: &ServiceKey,
        port: u16,
        client: IpAddr,
        tried: &[EndpointHandle],
        preferred: Option<&str>,
    ) -> Option<Exchange> {
        Exchange::begin(self.tcp_port(service, port)?, client, tried, preferred)
    }

    /// Takes the endpoint of one pod, also while requests avoid it after a failed connection.
    pub fn exchange_with(&self, service: &ServiceKey, port: u16, pod: &str) -> Option<Exchange> {
        Exchange::with_pod(self.tcp_port(service, port)?, pod)
    }

    /// Takes a pod of this node by its address, even if no Service lists it yet.
    pub fn exchange_at(&self, service: &ServiceKey, pod: &str, address: SocketAddrV4) -> Option<Exchange> {
        let binding = BindRequest {
            service: service.clone(),
            protocol: Protocol::Tcp,
            port: address.port(),
            address: Ipv4Addr::LOCALHOST.into(),
        };
        Exchange::unlisted(Arc::new(Port::new(binding, Arc::default(), self.shared.clone())), pod.into(), address)
    }

    fn tcp_port(&self, service: &ServiceKey, port: u16) -> Option<Arc<Port>> {
        Some(self.state.lock().services.by_key.get(service)?.ports.get(&(Protocol::Tcp, port, None))?.port.clone())
    }

    /// Returns the port of the cluster's DNS Service.
    pub(super) fn dns_port(&self, protocol: Protocol) -> Option<Arc<Port>> {
        let (namespace, name) = DNS_SERVICE;
        let state = self.state.lock();
        let service = state.services.by_key.get(&ServiceKey::new(namespace, name))?;
        Some(service.ports.get(&(protocol, CLUSTER_DNS.port(), None))?.port.clone())
    }

    /// Returns the number of file descriptors that the proxy may use.
    pub fn descriptors(&self) -> usize {
        self.shared.budget.size
    }

    /// Returns a flag that becomes true when the proxy retires.
    pub fn retirement(&self) -> watch::Receiver<bool> {
        self.shared.retired.subscribe()
    }

    /// Returns the Service port at an address, as the host sees it.
    pub(super) fn target(&self, protocol: Protocol, address: SocketAddrV4) -> Option<Target> {
        let state = self.state.lock();
        let at = |ip| state.services.target(protocol, SocketAddrV4::new(ip, address.port()));
        // With `ip_nonlocal_bind`, only the connect fails for the address of another host. It sends nothing.
        let is_own = |_: &&Target| {
            !is_proxied_address(*address.ip())
                && UdpSocket::bind((*address.ip(), 0)).and_then(|socket| socket.connect(address)).is_ok()
        };
        // Through the host, a pod would look like its node, which no policy stops.
        at(Ipv4Addr::UNSPECIFIED).filter(is_own).or_else(|| at(*address.ip())).cloned()
    }

    /// Returns the pod that a Service lists at this address on this node.
    pub(super) fn pod_at(&self, uid: &PodUid, address: SocketAddrV4) -> Option<Arc<Pod>> {
        let state = self.state.lock();
        state.services.pods.find(uid).filter(|pod| pod.is_listening_on(address)).cloned()
    }

    /// Removes a Service. Its listeners close now, and its connections finish by themselves.
    /// Returns whether it existed.
    pub fn remove(&self, key: &ServiceKey) -> bool {
        let mut state = self.state.lock();
        let existed = state.services.remove(key) | state.admitted.remove(key).is_some();
        if existed {
            state.services.pods.prune();
        }
        existed
    }

    /// Removes a pod from all current and future specs.
    ///
    /// On return, no new connection can reach it unless it is a last resort, and all existing ones are counted by
    /// the returned [`Drain`]. They can finish; HTTP connections close after the current response.
    pub fn drain(&self, pod: &PodUid) -> Drain {
        Drain { pod: self.state.lock().services.pods.drain(pod) }
    }

    /// Steers traffic away from a pod that another host is draining, without waiting for the EndpointSlice update.
    ///
    /// For `down_hold`, the pod gets new connections only if no other endpoint takes them. It stays a fallback because
    /// this host may not know its replacement yet. The future completes when no request to the pod is in flight.
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    pub fn withdraw(&self, ip: Ipv4Addr) -> impl Future<Output = ()> + Send + use<> {
        let pods = self.state.lock().services.pods.with_ip(ip);
        let withdrawals = Vec::from_iter(pods.iter().cloned().map(Withdrawal::begin));
        let hold = tokio::time::sleep(self.shared.config.down_hold);
        tokio::spawn(async move {
            hold.await;
            drop(withdrawals);
        });
        async move {
            for pod in pods {
                Drain { pod }.quiet().await;
            }
        }
    }

    /// Removes a dead pod from all Services. It returns by [`Proxy::endpoint_up`], by a spec that
    /// lists it as ready after one that did not, or after `down_hold`.
    pub fn endpoint_down(&self, pod: &PodUid) {
        if let Some(pod) = self.state.lock().services.pods.find(pod) {
            pod.set_down(Instant::now() + self.shared.config.down_hold);
        }
    }

    /// Lets a down or drained pod accept connections again, wherever a spec lists it as ready.
    pub fn endpoint_up(&self, pod: &PodUid) {
        self.state.lock().services.pods.set_up(pod);
    }

    /// Returns the state of a Service's ports. Empty if the Service is unknown.
    pub fn ports(&self, key: &ServiceKey) -> Vec<PortReport> {
        let state = self.state.lock();
        let ports = state.services.by_key.get(key).into_iter().flat_map(|service| service.ports.values());
        ports
            .filter_map(|running| {
                let BindRequest { service, protocol, port, .. } = running.port.binding.clone();
                running.port.state().map(|state| PortReport { service, protocol, port, state })
            })
            .collect()
    }

    /// Returns the metrics of all Services.
    pub fn metrics(&self) -> BTreeMap<ServiceKey, ServiceMetrics> {
        let state = self.state.lock();
        state.services.by_key.iter().map(|(key, service)| (key.clone(), service.counters.snapshot())).collect()
    }

    /// Closes all listeners and connections, and returns when they are closed. Later specs are
    /// rejected.
    pub async fn shutdown(&self) {
        let mut tasks = {
            let mut state = self.state.lock();
            state.is_shut_down = true;
            self.shared.halt.send_replace(true);
            state.admitted.clear();
            state.services.clear()
        };
        while tasks.join_next().await.is_some() {}
    }
}

impl Meter for Proxy {
    fn read(&self, page: &mut dyn Page) {
        metrics::export(&self.metrics(), page);
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let services = self.state.lock().services.by_key.len();
        f.debug_struct("Proxy")
            .field("services", &services)
            .field("config", &self.shared.config)
            .finish_non_exhaustive()
    }
}
