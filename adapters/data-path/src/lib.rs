//! The network of a host, behind the driver's port `HostNetwork`. `host` starts its data path (`path`), here or in a
//! `process` of its own. The rules for addresses and policies are in `steersman_application::network`.
//!
//! The loop of this module watches Services, EndpointSlices and Nodes, updates the proxy, and reports ports that cannot
//! be bound. It does not decide which pods are ready: the slices do.

mod announced;
mod announcer;
mod candidacies;
mod default_port;
mod dns_settings;
mod events;
mod exposure;
mod firewall;
mod gateway;
mod handover;
mod health_ports;
mod host;
mod host_port_reports;
mod links;
mod naming;
mod path;
mod peers;
mod pods;
mod ports_bound;
mod process;
mod project_names;
mod proxy_lock;
mod route_conflicts;
mod router_watch;
mod routing;
mod server_name;
mod settings;
mod specs;
mod stable_address;
mod stored_formats;
mod tables;
mod threads;
mod trials;

use self::dns_settings::DnsSettings;
use self::events::{COMPONENT, Warning};
use self::naming::{DnsNames, owner};
use self::peers::Peers;
use self::ports_bound::PortsBound;
use self::stable_address::Targets;
use self::tables::Tables;
pub use default_port::DEFAULT_PORT;
pub use handover::stop_processes;
pub use host::{pages, start};
pub use path::PathError;
pub use process::{NETWORK_ARGUMENT, serve_network};
pub use proxy_lock::host_socket;
pub use settings::{CONTAINERS_DIR, NetworkSettings, PathConfig, PathPorts};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Part, Selection, WriteOptions, only};
use steersman_application::controllers::nodes::pod_ranges::assigned_range;
use steersman_application::limits::TooLarge;
use steersman_application::network::node_addresses::external_address;
use steersman_application::network::policy::is_routed;
use steersman_application::network::services::pool_address;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::meta::set_condition;
use steersman_domain::ports::{Change, Clock, Entropy, Scope, WatchStream};
use steersman_domain::{Kind, Node, Object, Service, Str};
use steersman_network::proxy::{ApplyError, Exposure, PortReport, PortState, Proxy, ServiceKey};
use steersman_network::router::{InterceptedPort, RoutedPort, Router};
use tokio::sync::{mpsc, oneshot, watch};

/// Delay before the objects are listed again after an API error.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Interval at which the addresses of the devices are read, while a Service has `externalIPs`, and missing routes are set.
const DEVICES_INTERVAL: Duration = Duration::from_secs(2);
/// Reports of ports that are handled together. Each would otherwise look at all ports of its Service.
const MAX_REPORTS_PER_TURN: usize = 4096;

/// The state of the loop.
struct Network {
    proxy: Arc<Proxy>,
    peers: Arc<Peers>,
    names: DnsNames,
    local: LocalNodeNames,
    settings: NetworkSettings,
    cluster_cidr: ClusterCidr,
    client: Arc<dyn Client>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    reports: mpsc::Receiver<PortReport>,
    /// Services whose condition could not be written, as when a controller has just changed them. Their next change
    /// repeats the report.
    unreported: BTreeSet<ServiceKey>,
    /// True while the routes to other nodes could not be set.
    lacks_routes: bool,
    interception: Interception,
    lan: LanChannels,
    health_ports: health_ports::HealthPorts,
    /// Dropped once all Services are applied.
    listed: Option<oneshot::Sender<()>>,
}

/// The loop's connections to the announcer and the firewall task.
struct LanChannels {
    candidacies: watch::Sender<announcer::Candidacies>,
    owned: watch::Receiver<BTreeSet<Ipv4Addr>>,
    intercepted: watch::Sender<BTreeSet<InterceptedPort>>,
    blocked: watch::Receiver<firewall::BlockedAddresses>,
}

/// Sets a channel's value, and wakes its receivers only if the value has changed.
fn publish<T: PartialEq>(channel: &watch::Sender<T>, value: T) {
    if *channel.borrow() != value {
        channel.send_replace(value);
    }
}

/// The state of the host's rules for announced addresses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Interception {
    /// The host has no rules, and needs none.
    Unused,
    /// The host may have rules, including ones that an earlier process left behind.
    Active,
    Failing,
}

/// The nodes of this process, and their router if they have one.
struct LocalNodeNames(Vec<Str>, Option<Arc<Router>>);

impl LocalNodeNames {
    fn contains(&self, node: &str) -> bool {
        self.0.iter().any(|local| local == node)
    }

    fn has(&self, endpoint: &steersman_domain::Endpoint) -> bool {
        endpoint.node_name.as_deref().is_some_and(|node| self.contains(node))
    }

    /// Returns whether this host can serve addresses that it does not have.
    fn intercepts(&self) -> bool {
        self.1.as_ref().is_some_and(|router| router.serves_host())
    }

    /// Returns whether this host reaches a pod by its address. Traffic to all others goes through their agents.
    fn reaches(&self, node: &str, pod: Ipv4Addr) -> bool {
        self.contains(node)
            || self.1.as_ref().and_then(|router| router.node_of(pod)).is_some_and(|owner| *owner == *node)
    }
}

/// The labels of Services that another proxy serves, or none.
const UNPROXIED: [&str; 2] = ["service.kubernetes.io/service-proxy-name", "service.kubernetes.io/headless"];

impl Network {
    /// Runs until its future is dropped.
    async fn run(mut self) {
        let settings = DnsSettings { zone: self.names.zone(), client: self.client.clone(), clock: self.clock.clone() };
        let (listed, settings_listed) = oneshot::channel();
        let services = async {
            // The DNS of this process gets queries once the Services are listed, and must know its names by then.
            let _dropped = settings_listed.await;
            loop {
                if let Err(error) = self.list_and_watch().await {
                    tracing::warn!(%error, "the service proxy failed to list or watch objects; retrying");
                    self.clock.sleep(RETRY_INTERVAL).await;
                }
            }
        };
        tokio::select! {
            () = settings.follow(listed) => {}
            () = services => {}
        }
    }

    async fn list_and_watch(&mut self) -> Result<(), ApiError> {
        let mut tables = Tables::default();
        let mut services = self.open(&mut tables, Kind::Service).await?;
        let mut slices = self.open(&mut tables, Kind::EndpointSlice).await?;
        let mut nodes = self.open(&mut tables, Kind::Node).await?;
        self.update_nodes(&tables);
        tables.own.set_nodes(&tables.nodes, &self.local);
        tables.announced.set_nodes(&tables.nodes);
        tables.read_devices();
        let keys: Vec<ServiceKey> = tables.services.keys().cloned().collect();
        // Host ports belong to no Service.
        let is_gone = |key: &ServiceKey| !specs::is_host_port(key) && !tables.services.contains_key(&owner(key));
        for key in self.proxy.metrics().into_keys().filter(is_gone) {
            self.apply(&tables, &key);
        }
        self.names.retain(|key| tables.services.contains_key(key));
        self.withhold(&mut tables);
        let outdated = self.apply_all(&tables, keys);
        self.listed = None;
        for key in outdated {
            self.report_ports(&tables, &key).await;
        }
        let clock = self.clock.clone();
        let mut devices_due = clock.sleep(DEVICES_INTERVAL);
        loop {
            self.intercept(&tables);
            let candidacies =
                candidacies::of(&tables, &self.proxy, &self.local, &self.peers, &self.lan.blocked.borrow());
            self.lan.candidacies.send_replace(candidacies);
            let mut reports = Vec::new();
            let changes = tokio::select! {
                biased;
                changes = services.next() => changes?,
                changes = slices.next() => changes?,
                changes = nodes.next() => changes?,
                _ = self.reports.recv_many(&mut reports, MAX_REPORTS_PER_TURN) => {
                    self.ports_changed(&tables, reports).await;
                    continue;
                }
                Ok(()) = self.lan.owned.changed() => Vec::new(),
                Ok(()) = self.lan.blocked.changed() => continue,
                () = &mut devices_due, if self.lacks_routes || !tables.external.is_empty() || !tables.announced.is_empty() => {
                    devices_due = clock.sleep(DEVICES_INTERVAL);
                    Vec::new()
                }
            };
            let touched = self.absorb(&mut tables, &changes);
            self.withhold(&mut tables);
            for key in self.apply_all(&tables, touched) {
                self.report_ports(&tables, &key).await;
            }
        }
    }

    /// Enters changes into the tables, or without any looks at the devices. Returns the Services to apply.
    fn absorb(&mut self, tables: &mut Tables, changes: &[Change]) -> Vec<ServiceKey> {
        let has_other_nodes = changes.iter().any(|change| tables.is_news_of_node(change));
        let mut touched: BTreeSet<ServiceKey> = changes.iter().filter_map(|change| tables.apply(change)).collect();
        if has_other_nodes || changes.is_empty() && self.lacks_routes {
            let has_other_routes = self.update_nodes(tables);
            // The status of a Service can name the address of a node before the node is known here.
            let has_other_addresses = tables.own.set_nodes(&tables.nodes, &self.local);
            if has_other_routes || has_other_addresses {
                touched.extend(tables.services.keys().cloned());
            }
            if tables.announced.set_nodes(&tables.nodes) {
                touched.extend(tables.announced.services().cloned());
            }
        }
        if (changes.is_empty() || !touched.is_disjoint(&tables.external)) && tables.read_devices() {
            touched.extend(tables.external.iter().cloned());
        }
        // Deleted ones first, since a new Service may have the address of one.
        let mut touched = Vec::from_iter(touched);
        touched.sort_by_key(|key| tables.services.contains_key(key));
        touched
    }

    async fn open(&self, tables: &mut Tables, kind: Kind) -> Result<Box<dyn WatchStream>, ApiError> {
        let selection = Selection { scope: Scope::kind(kind), ..Selection::default() };
        let page = self.client.list(&selection).await?;
        for stored in &page.items {
            tables.put(stored);
        }
        self.client.watch(&selection, page.revision).await
    }

    /// Updates the known addresses of other nodes. Returns whether the routes to them have changed.
    fn update_nodes(&mut self, tables: &Tables) -> bool {
        let external = self.local.0.iter().find_map(|name| external_address(tables.nodes.get(name)?));
        for node in tables.nodes.values().filter(|node| !self.local.contains(&node.metadata.name)) {
            self.peers.put(node, external);
        }
        self.peers.retain(|name| tables.nodes.contains_key(name));
        let Some(router) = &self.local.1 else { return false };
        let (own, others): (Vec<_>, Vec<_>) =
            tables.nodes.values().partition(|node| self.local.contains(&node.metadata.name));
        let range = |node: &Node| assigned_range(node).filter(|range| self.cluster_cidr.contains(*range));
        let routed = others.into_iter().filter(|node| is_routed(node));
        let others = routed.filter_map(|node| Some((range(node)?, node.metadata.name.as_str().into()))).collect();
        let mut has_changed = false;
        let routed = router.change_ranges(|ranges| {
            ranges.own.extend(own.into_iter().filter_map(|node| range(node)));
            has_changed = ranges.others != others;
            ranges.others = others;
        });
        let has_warned = std::mem::replace(&mut self.lacks_routes, routed.is_err());
        if let (Err(error), false) = (routed, has_warned) {
            tracing::warn!(%error, "cannot route to other nodes");
        }
        has_changed
    }

    /// Applies Services. Returns those whose condition `PortsBound` is outdated, although no port may report a change.
    fn apply_all(&mut self, tables: &Tables, keys: Vec<ServiceKey>) -> Vec<ServiceKey> {
        if !keys.is_empty() && self.local.intercepts() {
            self.proxy.allow_foreign_addresses(tables.announced.all());
        }
        let mut outdated = Vec::new();
        for key in keys {
            let service = tables.services.get(&key);
            let was_blocked = service.is_some_and(|it| ports_bound::is_reported(it)) && self.is_blocked(&key);
            self.apply(tables, &key);
            let Some(service) = service else { continue };
            if self.unreported.contains(&key)
                || was_blocked && !self.is_blocked(&key)
                || ports_bound::is_reported_as_too_large(service)
                || ports_bound::excess(service, &tables.slices_of(&key)).is_some()
            {
                outdated.push(key);
            }
        }
        outdated
    }

    /// Keeps containers' connections away from the pool addresses that another device may use.
    fn withhold(&self, tables: &mut Tables) {
        self.proxy.withhold_addresses(tables.announced.update_withheld(&tables.services, &self.lan.owned.borrow()));
    }

    /// Makes the host deliver the packets for announced addresses to the proxy.
    fn intercept(&mut self, tables: &Tables) {
        let Some(router) = &self.local.1 else { return };
        if tables.announced.is_empty() && self.interception == Interception::Unused {
            return;
        }
        let ports = tables.announced.bound_ports(&self.proxy);
        let result = router.intercept(&ports);
        publish(&self.lan.intercepted, ports);
        self.interception = match result {
            Ok(true) if tables.announced.is_empty() => Interception::Unused,
            Ok(_) => Interception::Active,
            Err(error) => {
                if self.interception != Interception::Failing {
                    tracing::warn!(%error, "cannot serve the LAN addresses of load balancers");
                }
                Interception::Failing
            }
        };
    }

    fn is_blocked(&self, key: &ServiceKey) -> bool {
        self.proxy.ports(key).iter().any(|report| matches!(report.state, PortState::Blocked { .. }))
    }

    fn apply(&mut self, tables: &Tables, key: &ServiceKey) {
        // Only an earlier release can have stored a Service that is too large.
        let service = tables.services.get(key).map(Arc::as_ref).filter(|service| TooLarge::of_ports(service).is_none());
        let slices = tables.slices_of(key);
        let proxied =
            service.filter(|service| UNPROXIED.iter().all(|label| service.metadata.labels.get(label).is_none()));
        let spec = proxied.and_then(|service| {
            let mut spec = specs::service_spec(key, service, &slices, &self.local)?;
            self.names.add_dns_endpoint(&mut spec, service);
            tables.own.bypass_nat_to_api(&mut spec);
            Some(spec)
        });
        match spec.is_none().then(|| specs::headless_spec(key, service?, &slices, &self.local)).flatten() {
            Some(headless) => {
                drop(self.proxy.apply_on(&headless, &Exposure { listens_on_virtual_ip: false, ..Exposure::default() }))
            }
            None if spec.is_none() => _ = self.proxy.remove(key),
            None => {}
        }
        let is_stable = self.local.1.is_some() && service.is_some_and(stable_address::is_wanted);
        let targets = if is_stable { Targets::of(&slices, &self.local, self.cluster_cidr) } else { None };
        // The proxy serves an address before DNS returns it.
        let changes = self.names.update(key, service, &slices, &self.local, targets.is_some());
        let in_project = match (service, changes.stable_address, &targets) {
            (Some(service), Some(address), Some(targets)) => {
                Some(project_names::of_service(service, &slices, address, targets))
            }
            _ => None,
        };
        self.names.zone().write().projects.set_service(key, in_project);
        self.proxy.admit(key, &changes.local);
        for removed in &changes.removed {
            self.proxy.remove(removed);
        }
        // Without a router, containers need the listeners too.
        let listens_on_virtual_ip =
            self.local.1.as_ref().is_none_or(|router| !router.serves_host() && self.settings.is_for_host(key));
        let plain = Exposure { listens_on_virtual_ip, ..Exposure::default() };
        // Other hosts can serve a pool address, so this one must not report its ports as blocked.
        let is_out_of_reach = !self.local.intercepts() && service.and_then(pool_address).is_some();
        let announced = if is_out_of_reach { Vec::new() } else { tables.announced.of(key) };
        let exposure =
            service.map(|service| exposure::exposure(service, &slices, &announced, &tables.own, &self.local));
        let exposure = Exposure { listens_on_virtual_ip, ..exposure.unwrap_or_default() };
        let remote = changes.remote.iter().map(|spec| (spec, &plain));
        for (spec, exposure) in spec.iter().map(|spec| (spec, &exposure)).chain(remote) {
            match self.proxy.apply_on(spec, exposure) {
                Ok(()) | Err(ApplyError::ShutDown { .. }) => {}
                Err(error) => tracing::warn!(%error, "cannot proxy a Service"),
            }
        }
        let health_port =
            proxied.and_then(|service| service.spec.health_check_node_port().try_into().ok()).unwrap_or(0);
        let endpoints = if health_port == 0 { 0 } else { specs::local_endpoints(&slices, &self.local) };
        self.health_ports.set(key, health_port, endpoints);
        let Some(router) = &self.local.1 else { return };
        let ports = match (&spec, changes.stable_address.zip(targets)) {
            (Some(spec), _) => specs::routed_ports(spec, &slices, exposure.is_handled, self.cluster_cidr),
            (None, Some((address, targets))) => vec![RoutedPort::all_of(address, &targets.ready, &targets.fallback)],
            (None, None) => Vec::new(),
        };
        if let Err(error) = router.set_service(&key.to_string(), ports) {
            tracing::warn!(%error, service = %key, "cannot route a Service");
        }
    }

    async fn ports_changed(&mut self, tables: &Tables, reports: Vec<PortReport>) {
        let mut services = BTreeSet::new();
        let mut pods = BTreeSet::new();
        for report in reports {
            if let PortState::Blocked { problem } | PortState::Remapped { problem, .. } = &report.state
                && specs::is_host_port(&report.service)
            {
                tracing::warn!("hostPort {}: {}: {}", report.service, problem.cause, problem.remedy);
            }
            pods.extend(host_port_reports::pod_of(&report.service));
            services.insert(report.service);
        }
        for pod in pods {
            self.report_host_ports(&pod).await;
        }
        for key in services {
            self.report_ports(tables, &key).await;
        }
    }

    /// Writes the condition `PortsBound` of a Service, and an Event for a port that cannot be bound.
    async fn report_ports(&mut self, tables: &Tables, key: &ServiceKey) {
        let is_retry = self.unreported.remove(key);
        let Some(service) = tables.services.get(key) else { return };
        let now = self.clock.now();
        let bound = match ports_bound::excess(service, &tables.slices_of(key)) {
            Some(excess) => Some(PortsBound::too_large(excess, now.truncated())),
            None => PortsBound::of(service, &self.proxy.ports(key), is_retry, now.truncated()),
        };
        let Some(bound) = bound else { return };
        let mut changed = Service::clone(service);
        if !set_condition(&mut changed.status.conditions, bound.condition) {
            return;
        }
        let options = WriteOptions { field_manager: COMPONENT.into(), ..WriteOptions::default() };
        if let Err(error) = self.client.update(Object::Service(Arc::new(changed)), Part::Status, &options).await {
            tracing::debug!(%error, "failed to record the status of a port");
            self.unreported.insert(key.clone());
        } else if let Some((reason, message)) = bound.warning {
            let warning = Warning { kind: "Service", about: &service.metadata, action: "Bind", reason, message };
            let event = warning.create(self.entropy.random(), now);
            if let Err(error) = only(self.client.write(vec![event], &options).await) {
                tracing::debug!(%error, "failed to record an Event for a port");
            }
        }
    }
}
