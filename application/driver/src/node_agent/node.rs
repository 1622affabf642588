//! The agent's Node object and lease. Building them is pure; one task keeps them up to date.
//! Labels, taints and `unschedulable` set by operators are preserved.

use super::config::{AgentConfig, resource_list};
use super::lease_fence::Renewal;
use super::shared::Shared;
use super::usage::Sampler;
use super::{devices, parts};
use crate::supervision::within;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::authority::NODE_AUTHORITIES;
use steersman_application::backups::health::KEPT_ASIDE;
use steersman_application::client::{ApiError, Part, WriteOptions};
pub use steersman_application::controllers::nodes::node_lifecycle::LEASE_NAMESPACE;
use steersman_application::disk_health;
use steersman_domain::meta::set_condition;
use steersman_domain::usage::{NodeUsage, USAGE};
use steersman_domain::{
    Condition, Key, Kind, Lease, Map, MicroTime, Node, NodeRuntimeHandler, NodeStatus, Object, OwnerReference,
    Quantity, Resource, Revision, Time, VOLUMES_DIRECTORY,
};

/// Delay before a failed registration or renewal is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum wait for the status of a runtime. A heartbeat that waited longer could lose the node, and with it the
/// pods of the other runtimes.
const RUNTIME_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the desired Node: `existing` with the agent's labels and status.
pub(super) fn desired_node(
    config: &AgentConfig,
    handlers: &[&'static str],
    conditions: &[Condition],
    directories: Option<&Path>,
    existing: Option<&Node>,
    now: Time,
) -> Node {
    let mut node = existing.cloned().unwrap_or_default();
    if existing.is_none() {
        node.metadata.name = config.node_name.clone();
        node.spec.taints = config.taints.clone();
    }
    let info = &config.node_info;
    let fixed = [
        ("kubernetes.io/hostname", &config.node_name),
        ("kubernetes.io/os", &info.operating_system),
        ("kubernetes.io/arch", &info.architecture),
    ];
    for (key, value) in fixed.into_iter().filter(|(_, value)| !value.is_empty()) {
        node.metadata.labels.insert(key, value.clone());
    }
    for (key, value) in config.labels.iter() {
        node.metadata.labels.insert(key.clone(), value.clone());
    }
    match directories.map(|root| root.display().to_string()) {
        Some(root) => drop(node.metadata.annotations.insert(VOLUMES_DIRECTORY, root.into())),
        None => drop(node.metadata.annotations.remove(VOLUMES_DIRECTORY)),
    }
    node.status = desired_status(config, handlers, conditions, &node.status, now);
    node
}

fn desired_status(
    config: &AgentConfig,
    handlers: &[&'static str],
    conditions: &[Condition],
    existing: &NodeStatus,
    now: Time,
) -> NodeStatus {
    let mut status = existing.clone();
    status.capacity = with_extended_resources(resource_list(&config.capacity), &existing.capacity);
    status.allocatable = with_extended_resources(resource_list(&config.allocatable()), &existing.allocatable);
    status.addresses = config.addresses.clone();
    status.node_info = config.node_info.clone();
    status.daemon_endpoints.kubelet_endpoint.port = config.traffic_port.into();
    let prefix = Node::container_handler_label("");
    let aliases = config.labels.iter().filter_map(|(label, _)| label.strip_prefix(&prefix));
    let handlers = handlers.iter().copied().chain(aliases.filter(|_| handlers.contains(&"container")));
    status.runtime_handlers =
        handlers.map(|h| NodeRuntimeHandler { name: h.into(), ..NodeRuntimeHandler::default() }).collect();
    let ready = Condition::new("Ready", true, "KubeletReady", "the agent is posting ready status", now);
    let is_ready = conditions.iter().all(|condition| condition.kind != "Ready");
    for mut condition in conditions.iter().cloned().chain(is_ready.then_some(ready)) {
        condition.last_transition_time = condition.last_transition_time.or(Some(now));
        let kind = condition.kind.clone();
        set_condition(&mut status.conditions, condition);
        if let Some(set) = status.conditions.iter_mut().find(|c| c.kind == kind) {
            set.last_heartbeat_time = Some(now);
        }
    }
    status
}

/// Returns the agent's resources together with extended resources (`example.com/gpu`) that others
/// wrote into the status. As in Kubernetes, operators or device plug-ins advertise those.
fn with_extended_resources(configured: Map<Quantity>, existing: &Map<Quantity>) -> Map<Quantity> {
    let extended = existing.iter().filter(|(name, _)| name.contains('/') && !configured.contains_key(name));
    let mut list = configured.clone();
    for (name, amount) in extended {
        list.insert(name.clone(), amount.clone());
    }
    list
}

/// Returns whether two statuses differ in more than heartbeat times.
pub(super) fn differs(a: &NodeStatus, b: &NodeStatus) -> bool {
    let without_heartbeats = |s: &NodeStatus| {
        let mut s = s.clone();
        s.conditions.iter_mut().for_each(|c| c.last_heartbeat_time = None);
        s
    };
    without_heartbeats(a) != without_heartbeats(b)
}

/// Returns the renewed node lease.
pub(super) fn renewed_lease(config: &AgentConfig, existing: Option<&Lease>, node: Option<&Node>, now: Time) -> Lease {
    let mut lease = existing.cloned().unwrap_or_default();
    lease.metadata.name = config.node_name.clone();
    lease.metadata.namespace = LEASE_NAMESPACE.into();
    if let Some(node) = node.filter(|_| lease.metadata.owner_references.is_empty()) {
        lease.metadata.owner_references = vec![OwnerReference {
            api_version: Kind::Node.info().api_version.into(),
            kind: Kind::Node.info().kind.into(),
            name: node.metadata.name.clone(),
            uid: node.metadata.uid.clone(),
            ..OwnerReference::default()
        }];
    }
    lease.spec.holder_identity = config.node_name.clone();
    // The server sets the lease duration in every response, because the cluster uses it as its
    // timeout.
    lease.spec.lease_duration_seconds = None;
    lease.spec.renew_time = Some(MicroTime(now));
    lease
}

/// Default lease duration, as in Kubernetes.
const DEFAULT_LEASE_DURATION: Duration = Duration::from_secs(40);

/// Number of renewals per lease duration, as in Kubernetes.
const RENEWALS_PER_LEASE: u32 = 4;

/// Returns the lease duration from the server's last response.
fn lease_duration(lease: Option<&Lease>) -> Duration {
    let seconds = lease.and_then(|lease| lease.spec.lease_duration_seconds).and_then(|secs| u64::try_from(secs).ok());
    seconds.filter(|secs| *secs > 0).map_or(DEFAULT_LEASE_DURATION, Duration::from_secs)
}

/// State of the task between iterations.
#[derive(Default)]
struct NodeTaskState {
    lease: Option<Arc<Lease>>,
    /// Time of the last status write, by the monotonic clock.
    status_at: Option<Duration>,
    /// The input of the last check that found nothing to write.
    unchanged: Option<StatusInput>,
    sampler: Sampler,
}

/// The changing input of the node's status.
struct StatusInput {
    revision: Revision,
    conditions: Vec<Condition>,
    handlers: Vec<&'static str>,
    offered: Map<i64>,
}

/// Registers the node, then renews its lease and status. Never returns.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut state = NodeTaskState::default();
    let mut pressure = shared.pressure.subscribe();
    let mut disk_failure = shared.disk_state.subscribe();
    loop {
        let limit = lease_duration(state.lease.as_deref()) / RENEWALS_PER_LEASE;
        let result = {
            let mut work = pin!(heartbeat(&shared, &mut state));
            let in_time = tokio::select! {
                biased;
                result = &mut work => Some(result),
                () = shared.clock.sleep(limit) => None,
            };
            match in_time {
                Some(result) => result,
                None => {
                    // A connection to a hanging server can stay open for long, and the node would
                    // be marked unreachable. Switching cancels pending requests.
                    shared.client.leave_server().await;
                    work.await
                }
            }
        };
        let wait = match result {
            Ok(()) => {
                let renewal = lease_duration(state.lease.as_deref()) / RENEWALS_PER_LEASE;
                renewal.min(shared.config.lease_interval).min(shared.config.usage_interval)
            }
            Err(error) => {
                let node = &shared.config.node_name;
                match error {
                    // Controllers write a new node at the same time.
                    ApiError::Conflict { .. } => tracing::debug!(%node, %error, "the node has changed: retrying"),
                    _ => tracing::warn!(%node, %error, "updating the node status or lease failed"),
                }
                // The cached lease may be outdated and cause the error.
                state.lease = None;
                RETRY_INTERVAL.min(shared.config.lease_interval)
            }
        };
        // The taint must be in place before the replacement of an evicted pod is scheduled.
        tokio::select! {
            biased;
            _ = pressure.changed() => {}
            _ = disk_failure.changed() => {}
            () = shared.clock.sleep(wait) => {}
        }
    }
}

async fn heartbeat(shared: &Shared, state: &mut NodeTaskState) -> Result<(), ApiError> {
    let node = sync_node(shared, state).await?;
    let authorities = node.metadata.annotations.get(NODE_AUTHORITIES).cloned();
    if *shared.authorities.borrow() != authorities {
        shared.authorities.send_replace(authorities);
    }
    // The node must not be lost for want of metrics.
    let limit = lease_duration(state.lease.as_deref()) / RENEWALS_PER_LEASE / 2;
    let usage = within(&*shared.clock, limit, "MetricsSource", state.sampler.sample(shared)).await.flatten();
    let sent_at = shared.clock.monotonic();
    let lease = renew_lease(shared, state.lease.as_ref(), &node, usage).await?;
    let duration = lease_duration(Some(&lease));
    state.lease = Some(lease);
    shared.fence.record_renewal(Renewal { sent_at, duration }, &shared.registry, &shared.runtimes).await;
    Ok(())
}

fn options() -> WriteOptions {
    WriteOptions { field_manager: "node-agent".into(), ..WriteOptions::default() }
}

fn typed<T: Resource>(object: &Object) -> Result<Arc<T>, ApiError> {
    let found = T::from_object(object).cloned();
    found.ok_or_else(|| ApiError::Unavailable(format!("unexpected response from the server: not a {}", T::KIND)))
}

async fn sync_node(shared: &Shared, state: &mut NodeTaskState) -> Result<Arc<Node>, ApiError> {
    let key = Key::cluster(Kind::Node, &shared.config.node_name);
    let existing = match shared.client.get(&key).await {
        Ok(stored) => Some((typed::<Node>(&stored.object)?, stored.revision)),
        Err(ApiError::NotFound(_)) => None,
        Err(error) => return Err(error),
    };
    let (existing, revision) = existing.unzip();
    let mut conditions = Vec::from(shared.pressure.borrow().conditions());
    conditions.extend(shared.traffic.conditions());
    conditions.extend(shared.disk_state.failure().as_ref().map(disk_health::node_condition));
    let kept_aside = shared.directories.as_ref().and_then(|directories| directories.stray.condition());
    let has_kept_aside = kept_aside.is_some();
    conditions.extend(kept_aside);
    let mut handlers = Vec::new();
    let mut offered = Map::new();
    for (handler, runtime) in &shared.runtimes {
        let status = async { (runtime.conditions().await, runtime.is_available().await, runtime.devices().await) };
        // A runtime without a status gets no new pods.
        if let Some((reported, is_available, amounts)) =
            within(&*shared.clock, RUNTIME_TIMEOUT, "Runtime", status).await
        {
            conditions.extend(reported);
            handlers.extend(is_available.then_some(*handler));
            for (name, amount) in amounts {
                offered.insert(name, amount);
            }
        }
    }
    conditions.extend(shared.supervisor.conditions());
    parts::combine(&mut conditions, existing.as_deref());
    let elapsed = shared.clock.monotonic();
    let due = state.status_at.is_none_or(|at| elapsed.saturating_sub(at) >= shared.config.status_interval);
    if let (false, Some(node), Some(last)) = (due, &existing, &state.unchanged)
        && revision == Some(last.revision)
        && last.conditions == conditions
        && last.handlers == handlers
        && last.offered == offered
    {
        return Ok(Arc::clone(node));
    }
    let now = shared.clock.now();
    let directories = shared.directories.as_ref().map(|directories| directories.root());
    let mut node = desired_node(&shared.config, &handlers, &conditions, directories, existing.as_deref(), now);
    devices::publish(&mut node, &offered);
    node.status.conditions.retain(|condition| has_kept_aside || condition.kind != KEPT_ASIDE);
    let stored = match &existing {
        None => shared.client.create(Object::Node(Arc::new(node.clone())), &options()).await?.object.clone(),
        Some(old)
            if old.metadata.labels != node.metadata.labels || old.metadata.annotations != node.metadata.annotations =>
        {
            shared.client.update(Object::Node(Arc::new(node.clone())), Part::Main, &options()).await?.object.clone()
        }
        Some(old) => Object::Node(Arc::clone(old)),
    };
    let stored = typed::<Node>(&stored)?;
    if !due && !differs(&stored.status, &node.status) {
        state.unchanged = revision.map(|revision| StatusInput { revision, conditions, handlers, offered });
        return Ok(stored);
    }
    node.metadata = stored.metadata.clone();
    node.spec = stored.spec.clone();
    let written = shared.client.update(Object::Node(Arc::new(node)), Part::Status, &options()).await?;
    state.status_at = Some(elapsed);
    typed(&written.object)
}

async fn renew_lease(
    shared: &Shared,
    cached: Option<&Arc<Lease>>,
    node: &Node,
    usage: Option<NodeUsage>,
) -> Result<Arc<Lease>, ApiError> {
    let key = Key::new(Kind::Lease, LEASE_NAMESPACE, &shared.config.node_name);
    let existing = match cached {
        Some(lease) => Some(Arc::clone(lease)),
        None => match shared.client.get(&key).await {
            Ok(stored) => Some(typed::<Lease>(&stored.object)?),
            Err(ApiError::NotFound(_)) => None,
            Err(error) => return Err(error),
        },
    };
    let mut lease = renewed_lease(&shared.config, existing.as_deref(), Some(node), shared.clock.now());
    if let Some(text) = usage.and_then(|usage| serde_json::to_string(&usage).ok()) {
        lease.metadata.annotations.insert(USAGE, text.into());
    }
    shared.fence.add_receipts(&mut lease);
    let object = Object::Lease(Arc::new(lease));
    let written = match existing {
        Some(_) => shared.client.update(object, Part::Main, &options()).await?,
        None => shared.client.create(object, &options()).await?,
    };
    typed(&written.object)
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::{Map, Quantity, Str, Taint};

    #[test]
    fn operator_settings_are_preserved() {
        let mut config = AgentConfig::new("n1");
        config.capacity.cpu_milli = 4000;
        config.reserved.cpu_milli = 500;
        config.labels = [("zone", Str::from("a"))].into_iter().collect::<Map<Str>>();
        config.taints = vec![Taint { key: "first".into(), ..Taint::default() }];
        let now = Time::from_secs(100);
        let first = desired_node(&config, &["process"], &[], None, None, now);
        assert_eq!(first.status.allocatable.get("cpu").map(Quantity::as_str), Some("3500m"));
        assert_eq!(first.status.capacity.get("pods").map(Quantity::as_str), Some("110"));
        assert!(first.offers_runtime("process") && first.is_ready());
        assert_eq!(first.spec.taints.len(), 1);

        let mut changed = first.clone();
        changed.metadata.labels.insert("mine", "yes".into());
        changed.spec.taints.clear();
        changed.spec.unschedulable = true;
        let second = desired_node(&config, &["process"], &[], None, Some(&changed), now.after(Duration::from_secs(10)));
        assert_eq!(second.metadata.labels, changed.metadata.labels);
        assert_eq!(second.spec, changed.spec);
        assert!(!differs(&first.status, &second.status), "only heartbeats moved");
        assert_ne!(first.status, second.status, "heartbeats moved");
        let lacking = Condition::new("ProcessPorts", false, "Missing", "no seccomp", now);
        let third = desired_node(&config, &["process"], &[lacking], None, Some(&changed), now);
        assert!(differs(&first.status, &third.status));
    }

    #[test]
    fn leases_are_renewed_in_place() {
        let config = AgentConfig::new("n1");
        let first = renewed_lease(&config, None, Some(&Node::default()), Time::from_secs(1));
        let second = renewed_lease(&config, Some(&first), None, Time::from_secs(11));
        assert_eq!(second.spec.renew_time, Some(MicroTime(Time::from_secs(11))));
        assert_eq!((second.metadata, second.spec.lease_duration_seconds), (first.metadata, None));
    }

    #[test]
    fn lease_duration_comes_from_the_server() {
        let mut lease = Lease::default();
        let seconds = |lease: &Lease| lease_duration(Some(lease)).as_secs();
        assert_eq!((lease_duration(None), seconds(&lease)), (DEFAULT_LEASE_DURATION, 40));
        lease.spec.lease_duration_seconds = Some(3);
        assert_eq!(seconds(&lease), 3);
        lease.spec.lease_duration_seconds = Some(-3);
        assert_eq!(seconds(&lease), 40);
    }
}
