//! The pods of this host in its network: their host ports, their place in the router with their
//! isolation, and their withdrawal from Services.

use super::route_conflicts::RouteConflicts;
use super::routing::{Routing, Unrouted};
use super::specs::host_ports;
use super::trials::Trials;
use super::{PathPorts, project_names};
use async_trait::async_trait;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection};
use steersman_application::network::link::link_condition;
use steersman_application::network::policy::Policies;
use steersman_application::network::trial::{Outcome, Trial};
use steersman_domain::compose::{PROJECT_LABEL, has_released_ports};
use steersman_domain::container_network::{ClusterCidr, HostLoopback, range_of};
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::network_policy::{AddressSet, Isolation, POD_NETWORK, Rule};
use steersman_domain::ports::{Change, Clock, Scope};
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{Condition, Key, Kind, Object, Pod, Str, Time, Uid};
use steersman_driver::node_agent::TrafficDrain;
use steersman_driver::supervision::Supervisor;
use steersman_network::dns::Zone;
use steersman_network::proxy::{PodUid, Proxy};
use steersman_network::router::{PodAccess, Router, Withdrawal};
use steersman_system::spawn;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

const LOAD_RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The network as the agents of this process see it.
#[derive(Debug)]
pub(crate) struct LocalPods {
    proxy: Arc<Proxy>,
    routing: Result<Routing, Unrouted>,
    cluster_cidr: ClusterCidr,
    loopback_api_port: Option<u16>,
    zone: Arc<RwLock<Zone>>,
    pub(crate) route_conflicts: RouteConflicts,
    /// The condition about the links to other hosts.
    pub(crate) links: watch::Sender<Condition>,
    /// The supervisor of the data path, whose problems are conditions of the nodes.
    pub(crate) supervisor: Supervisor,
    trials: Trials,
    state: Mutex<State>,
    /// True once earlier processes have retired, and the router has the rules of all Services and policies.
    has_taken_over: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct State {
    policies: Policies,
    /// The last pod at each address. It stays isolated after its object is gone, since it may still run.
    pods: BTreeMap<Ipv4Addr, Arc<Pod>>,
    addresses: BTreeMap<Uid, Ipv4Addr>,
}

impl State {
    /// Tells the policies about a namespace's containers on this host. Returns whether that changed any rule.
    fn update_local_peers(&mut self, namespace: &Str, cluster_cidr: ClusterCidr) -> bool {
        let containers = self.pods.iter().filter(|(address, _)| cluster_cidr.contains(**address));
        let own = containers.filter(|(_, pod)| pod.metadata.namespace == *namespace);
        self.policies.set_local_pods(namespace, &Vec::from_iter(own.map(|(address, pod)| (*address, &**pod))))
    }
}

fn pod_uid(uid: &Uid) -> PodUid {
    PodUid::from(uid.as_str())
}

async fn plug(router: &Router, pod: &Pod, address: Ipv4Addr) -> std::io::Result<()> {
    router.plug(address).await?;
    if pod.metadata.labels.contains_key(PROJECT_LABEL) {
        router.route_docker_resolver(address).await?;
    }
    Ok(())
}

impl LocalPods {
    pub(crate) fn new(
        proxy: Arc<Proxy>,
        routing: Result<Routing, Unrouted>,
        cluster_cidr: ClusterCidr,
        loopback_api_port: Option<u16>,
        zone: Arc<RwLock<Zone>>,
        supervisor: Supervisor,
    ) -> Self {
        let route_conflicts = RouteConflicts::new(cluster_cidr, routing.as_ref().ok().map(|it| it.router.clone()));
        LocalPods {
            links: watch::Sender::new(link_condition(&[])),
            trials: Trials::new(proxy.clone()),
            proxy,
            routing,
            cluster_cidr,
            loopback_api_port,
            zone,
            route_conflicts,
            supervisor,
            state: Mutex::default(),
            has_taken_over: watch::Sender::default(),
        }
    }

    /// Starts the watches of the local pods, and of what isolates them. The receivers resolve once each has listed.
    pub(crate) fn follow_all(
        self: &Arc<Self>,
        nodes: &[Str],
        ports: &PathPorts,
    ) -> (Vec<JoinHandle<()>>, Vec<oneshot::Receiver<()>>) {
        let all_in = |scope| Selection { scope, ..Selection::default() };
        let own = nodes.iter().map(|node| {
            let bound = FieldRequirement { path: "spec.nodeName".into(), value: node.clone(), equal: true };
            Selection { fields: FieldSelector(vec![bound]), ..all_in(Scope::kind(Kind::Pod)) }
        });
        let policies = [NETWORK_POLICY.scope(), Scope::namespaced(Kind::EndpointSlice, "kube-system")];
        let follow = |selection| {
            let (listed, is_listed) = oneshot::channel();
            let pods = self.clone();
            let PathPorts { client, clock, .. } = ports.clone();
            let following = async move { pods.follow(selection, &*client, &*clock, listed).await };
            (spawn(self.supervisor.once("network-pods", Box::pin(following))), is_listed)
        };
        own.chain(policies.into_iter().map(all_in)).map(follow).unzip()
    }

    /// Follows pods, policies or their peers until its future is dropped. `listed` is dropped after the first list.
    async fn follow(&self, selection: Selection, client: &dyn Client, clock: &dyn Clock, listed: oneshot::Sender<()>) {
        let mut listed = Some(listed);
        let mut known = BTreeMap::<Key, Object>::new();
        loop {
            let followed = async {
                let page = client.list(&selection).await?;
                let before = std::mem::replace(
                    &mut known,
                    page.items.iter().map(|s| (s.key.clone(), s.object.clone())).collect(),
                );
                let removed =
                    before.iter().filter(|(key, _)| !known.contains_key(*key)).map(|(_, object)| (object, false));
                self.apply(&removed.chain(known.values().map(|object| (object, true))).collect::<Vec<_>>());
                drop(listed.take());
                let mut changes = client.watch(&selection, page.revision).await?;
                loop {
                    let changes = changes.next().await?;
                    let mut objects = Vec::new();
                    for change in &changes {
                        known.remove(change.key());
                        match change {
                            Change::Put { after, .. } => {
                                known.insert(after.key.clone(), after.object.clone());
                                objects.push((&after.object, true));
                            }
                            Change::Delete { last, .. } => objects.push((&last.object, false)),
                        }
                    }
                    self.apply(&objects);
                }
            };
            let Err::<std::convert::Infallible, ApiError>(error) = followed.await;
            tracing::debug!(%error, "failed to watch pods or network policies");
            clock.sleep(super::RETRY_INTERVAL).await;
        }
    }

    /// Takes objects with whether they exist.
    fn apply(&self, objects: &[(&Object, bool)]) {
        let mut state = self.state.lock();
        let mut namespaces = BTreeSet::new();
        for (object, exists) in objects {
            let Object::Pod(pod) = object else {
                namespaces.extend(state.policies.apply(object, *exists));
                continue;
            };
            let Some(address) = pod.status.pod_ip.parse().ok().filter(|_| !pod.spec.host_network()) else { continue };
            let is_running = *exists && !pod.is_terminal();
            let takes_all = self.routing.as_ref().is_ok_and(|routing| routing.router.serves_host());
            for (spec, exposure) in host_ports(pod, address, takes_all, self.cluster_cidr) {
                match is_running && !has_released_ports(pod) {
                    true => drop(self.proxy.apply_on(&spec, &exposure)),
                    false => drop(self.proxy.remove(&spec.key)),
                }
            }
            let is_current = |known: &Arc<Pod>| {
                known.metadata.uid == pod.metadata.uid
                    && known.metadata.labels == pod.metadata.labels
                    && HostLoopback::of(known, None) == HostLoopback::of(pod, None)
            };
            // The address of an attached pod is newer than that in its status.
            let address = state.addresses.get(&pod.metadata.uid).copied().unwrap_or(address);
            if is_running && !state.pods.get(&address).is_some_and(is_current) {
                self.isolate(&mut state, pod, address)
                    .unwrap_or_else(|error| tracing::error!(%error, "cannot isolate a pod"));
            }
        }
        for namespace in &namespaces {
            state.update_local_peers(namespace, self.cluster_cidr);
            self.filter_namespace(&state, namespace);
        }
    }

    fn isolate(&self, state: &mut State, pod: &Arc<Pod>, address: Ipv4Addr) -> std::io::Result<()> {
        if !self.is_routed() && !self.cluster_cidr.contains(address) {
            return Ok(());
        }
        let replaced = state.pods.insert(address, pod.clone());
        if let Some(before) = &replaced
            && state.addresses.get(&before.metadata.uid) == Some(&address)
        {
            state.addresses.remove(&before.metadata.uid);
        }
        // A pod that starts over may get another address.
        if let Some(before) =
            state.addresses.insert(pod.metadata.uid.clone(), address).filter(|before| *before != address)
        {
            state.pods.remove(&before);
            if let Ok(Routing { router, .. }) = &self.routing {
                router.isolate(before, Isolation::default())?;
            }
        }
        if self.cluster_cidr.contains(address) {
            self.zone.write().projects.set_pod(address, project_names::of_pod(pod));
        }
        for namespace in replaced.iter().chain([pod]).map(|pod| &pod.metadata.namespace) {
            if state.update_local_peers(namespace, self.cluster_cidr) {
                self.filter_namespace(state, namespace);
            }
        }
        self.filter(&state.policies, pod, address)
    }

    /// Applies the current rules to all pods of a namespace.
    fn filter_namespace(&self, state: &State, namespace: &Str) {
        for (address, pod) in state.pods.iter().filter(|(_, pod)| pod.metadata.namespace == *namespace) {
            self.filter(&state.policies, pod, *address)
                .unwrap_or_else(|error| tracing::error!(%error, "cannot isolate a pod"));
        }
    }

    /// Gives one pod's current rules to the proxy, and to the router or else to the pod's shim.
    fn filter(&self, policies: &Policies, pod: &Pod, address: Ipv4Addr) -> std::io::Result<()> {
        if self.cluster_cidr.contains(address) {
            let rules = policies.unrouted_ingress(pod);
            self.proxy.set_ingress(address, rules.clone());
            // Until everything is listed, the rules that the shim already has are more complete.
            if !self.is_routed() && *self.has_taken_over.borrow() {
                steersman_runtime::set_ingress_rules(address, &pod.metadata.uid, rules)?;
            }
        }
        let Ok(Routing { router, .. }) = &self.routing else { return Ok(()) };
        let mut isolation = policies.isolation(pod);
        let uses_fallback = policies.uses_fallback(pod);
        if uses_fallback && let Some(rules) = &mut isolation.ingress {
            // Other machines can only get here through a port that someone has exposed.
            let first = self.cluster_cidr.network();
            let containers = AddressSet::from_iter([first..=(first | !self.cluster_cidr.mask())]);
            rules.push(Rule { peers: AddressSet::all().without(&containers), ports: None });
        }
        let host_loopback = HostLoopback::of(pod, self.loopback_api_port);
        router.set_access(address, PodAccess { host_loopback, admits_unknown_clients: uses_fallback });
        router.isolate(address, isolation)
    }

    /// Loads the rules into the router or the shims, once everything is listed.
    pub(crate) async fn take_over(&self) {
        while let Ok(Routing { router, .. }) = &self.routing
            && let Err(error) = self.adopt(router).await
        {
            tracing::error!(%error, "failed to load the router's rules");
            tokio::time::sleep(LOAD_RETRY_INTERVAL).await;
        }
        self.has_taken_over.send_replace(true);
        if !self.is_routed() {
            let state = self.state.lock();
            let namespaces = BTreeSet::from_iter(state.pods.values().map(|pod| &pod.metadata.namespace));
            namespaces.into_iter().for_each(|namespace| self.filter_namespace(&state, namespace));
        }
    }

    /// Resolves after [`LocalPods::take_over`].
    pub(crate) fn taken_over(&self) -> impl Future<Output = ()> + use<> {
        let mut has_taken_over = self.has_taken_over.subscribe();
        async move { drop(has_taken_over.wait_for(|it| *it).await) }
    }

    /// Isolates the adopted pods anew, now that the ranges are known, and plugs them in if the router is new.
    async fn adopt(&self, router: &Router) -> std::io::Result<()> {
        let pods = self.state.lock().pods.clone();
        pods.iter().try_for_each(|(address, pod)| self.isolate(&mut self.state.lock(), pod, *address))?;
        // A running pod whose object is gone, or lacks its address, might be one that a policy selects.
        let is_unknown = |ip: &Ipv4Addr| router.is_own_range(range_of(*ip)) && !pods.contains_key(ip);
        for address in steersman_runtime::claimed_addresses()?.into_iter().filter(is_unknown) {
            router.isolate(address, Isolation { ingress: Some(Vec::new()), egress: Some(Vec::new()) })?;
        }
        router.load()?;
        for (address, pod) in pods.into_iter().filter(|(address, _)| self.cluster_cidr.contains(*address)) {
            let _not_running = plug(router, &pod, address).await;
        }
        Ok(())
    }

    /// Returns the router with the address of a pod that it serves.
    fn routed(&self, pod: &Uid) -> Option<(&Routing, Ipv4Addr)> {
        let address =
            self.state.lock().addresses.get(pod).copied().filter(|address| self.cluster_cidr.contains(*address));
        self.routing.as_ref().ok().zip(address)
    }

    /// Withdraws a pod from the kernels and proxies of all hosts, and waits for the connections that they have made.
    async fn drain_routed(&self, pod: &Uid, ignores_idle: bool) {
        let Some((routing, address)) = self.routed(pod) else { return };
        routing.router.withdraw(address, Withdrawal::Draining);
        routing.mesh.withdraw(address).await;
        if let Err(error) = routing.router.drained(address, ignores_idle).await {
            tracing::debug!(%pod, %error, "failed to list a pod's connections");
        }
    }
}

#[async_trait]
impl TrafficDrain for LocalPods {
    async fn endpoint_down(&self, pod: &Uid) {
        self.proxy.endpoint_down(&pod_uid(pod));
        self.routed(pod).inspect(|(routing, address)| routing.router.withdraw(*address, Withdrawal::Down));
    }

    async fn endpoint_up(&self, pod: &Uid) {
        self.proxy.endpoint_up(&pod_uid(pod));
        self.routed(pod).inspect(|(routing, address)| routing.router.restore(*address));
    }

    async fn drain(&self, pod: &Uid, deadline: Duration) {
        let drain = self.proxy.drain(&pod_uid(pod));
        let idle = async { tokio::join!(drain.idle(), self.drain_routed(pod, false)) };
        if tokio::time::timeout(deadline, idle).await.is_err() {
            tracing::debug!(%pod, connections = drain.active(), "connections were still open after the drain");
        }
    }

    async fn drain_requests(&self, pod: &Uid, deadline: Duration) {
        let drain = self.proxy.drain(&pod_uid(pod));
        let quiet = async { tokio::join!(drain.quiet(), self.drain_routed(pod, true)) };
        if tokio::time::timeout(deadline, quiet).await.is_err() {
            tracing::debug!(%pod, "requests were still in flight after the drain");
        }
    }

    fn is_routed(&self) -> bool {
        self.routing.is_ok()
    }

    fn cluster_cidr(&self) -> ClusterCidr {
        self.cluster_cidr
    }

    fn loopback_api_port(&self) -> Option<u16> {
        self.loopback_api_port
    }

    async fn attach(&self, pod: &Arc<Pod>, address: Ipv4Addr) -> std::io::Result<()> {
        self.taken_over().await;
        self.isolate(&mut self.state.lock(), pod, address)?;
        let Ok(Routing { router, .. }) = &self.routing else { return Ok(()) };
        plug(router, pod, address).await
    }

    async fn try_connections(&self, trials: Vec<Trial>) -> Vec<Outcome> {
        self.trials.run(trials).await
    }

    fn conditions(&self) -> Vec<Condition> {
        let (reason, message) = match &self.routing {
            Ok(_) => {
                ("Routed", "containers have routes to other routed nodes, and NetworkPolicies are enforced".into())
            }
            Err(Unrouted { reason, detail }) => (
                *reason,
                format!(
                    "containers can reach other hosts only through Services, and NetworkPolicies are not enforced: \
                     {detail}"
                ),
            ),
        };
        let condition = Condition::new(POD_NETWORK, self.is_routed(), reason, message, Time::default());
        // The agent sets the time of a change.
        let mut conditions = vec![
            Condition { last_transition_time: None, ..condition },
            self.route_conflicts.condition.borrow().clone(),
            self.links.borrow().clone(),
        ];
        conditions.extend(self.supervisor.conditions());
        conditions
    }
}
