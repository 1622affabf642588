//! Builds the agent's Node and Lease. Labels, taints and `unschedulable` set by operators are preserved.

use super::LEASE_NAMESPACE;
use crate::node_agent::config::{AgentConfig, resource_list};
use std::path::Path;
use steersman_domain::meta::set_condition;
use steersman_domain::{
    Condition, Kind, Lease, Map, MicroTime, Node, NodeRuntimeHandler, NodeStatus, OwnerReference, Quantity, Time,
    VOLUMES_DIRECTORY,
};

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
    let mut handlers: Vec<&str> = handlers.to_vec();
    if handlers.contains(&"container") {
        handlers.extend(config.labels.iter().filter_map(|(label, _)| label.strip_prefix(&prefix)));
    }
    status.runtime_handlers =
        handlers.into_iter().map(|h| NodeRuntimeHandler { name: h.into(), ..NodeRuntimeHandler::default() }).collect();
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
    without_heartbeats(a) != without_heartbeats(b)
}

/// Returns a copy of a status without its conditions' heartbeat times.
fn without_heartbeats(status: &NodeStatus) -> NodeStatus {
    let mut status = status.clone();
    status.conditions.iter_mut().for_each(|condition| condition.last_heartbeat_time = None);
    status
}

/// Returns the renewed node lease.
pub(super) fn renewed_lease(config: &AgentConfig, existing: Option<&Lease>, node: Option<&Node>, now: Time) -> Lease {
    let mut lease = existing.cloned().unwrap_or_default();
    lease.metadata.name = config.node_name.clone();
    lease.metadata.namespace = LEASE_NAMESPACE.into();
    if let Some(node) = node
        && lease.metadata.owner_references.is_empty()
    {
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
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
}
