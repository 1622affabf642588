//! Conversion of nodes and pods to responses, without I/O.

use super::record::{ConfigRecord, ContainerRecord, NodeRecord, PodRecord, ReceivedHeartbeat, VolumeRecord};
use serde_json::{Map, Value, json};
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_core::domain::{ContainerStatus, MicroTime, Node, Pod, PodPhase};
use steersman_domain::ledger::counts;
use steersman_domain::recovery::NodeLife;

/// The components of every node, and the additional ones of a master.
pub(super) const COMPONENTS: [&str; 4] = ["kubelet", "container_runtime", "kube_proxy", "node_agent"];
pub(super) const MASTER_COMPONENTS: [&str; 4] = ["api_server", "scheduler", "controller", "etcd"];

/// Placeholder for the value of a secret.
const HIDDEN: &str = "******";

/// Formats a time in ISO 8601 with a numeric offset, which every parser accepts.
fn iso(time: MicroTime) -> String {
    time.to_string().replace('Z', "+00:00")
}

/// Converts to whole cores, rounding up.
fn cores(milli: i64) -> u64 {
    u64::try_from(milli).unwrap_or(0).div_ceil(1000)
}

/// Formats an amount; integers have no fraction.
fn amount(amount: f64) -> Value {
    if amount.fract() == 0.0 { (amount as u64).into() } else { amount.into() }
}

/// Returns the state of a node. A node that waits for its restart counts as failed.
pub(super) fn state(record: &NodeRecord, node: &Node) -> &'static str {
    let Some(recovery) = node.recovery() else { return "initializing" };
    match recovery.state {
        NodeLife::Initializing => "initializing",
        NodeLife::Healthy if record.last_heartbeat.is_none() => "initializing",
        NodeLife::Healthy => "healthy",
        NodeLife::Recovering if node.instance().start == recovery.start && node.instance().ended.is_none() => {
            "recovering"
        }
        NodeLife::Failed | NodeLife::Recovering => "failed",
        NodeLife::PermanentlyFailed => "permanently_failed",
    }
}

/// A snapshot of nodes and pods.
#[derive(Debug, Default)]
pub(super) struct ClusterSnapshot {
    pub(super) nodes: Vec<(NodeRecord, Arc<Node>)>,
    pub(super) pods: Vec<(PodRecord, Arc<Pod>)>,
    pub(super) max_attempts: u32,
}

impl ClusterSnapshot {
    pub(super) fn pods_on<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = &'a (PodRecord, Arc<Pod>)> {
        self.pods.iter().filter(|(_, pod)| pod.spec.node_name == node.metadata.name)
    }

    pub(super) fn free_cores(&self, record: &NodeRecord, node: &Node) -> u64 {
        let taken = self.pods_on(node).filter(|(_, pod)| counts(pod)).map(|(_, pod)| pod.requests().cpu_milli).sum();
        u64::from(record.cores).saturating_sub(cores(taken))
    }

    fn pod_ids(&self, node: &Node) -> Vec<u32> {
        self.pods_on(node).map(|(record, _)| record.id).collect()
    }

    /// Returns the fields that lists and details of nodes share.
    fn node(&self, (record, node): &(NodeRecord, Arc<Node>)) -> Map<String, Value> {
        let container = container(record, node);
        let fields = json!({
            "id": record.id,
            "name": record.name,
            "node_type": record.node_type,
            "cpu_cores_total": record.cores,
            "cpu_cores_avail": self.free_cores(record, node),
            "health_status": state(record, node),
            "components": components(record),
            "last_heartbeat": record.last_heartbeat.as_ref().map(|received| iso(received.at)),
            "docker_container_id": container["id"],
            "container": container,
            "recovery_attempts": record.attempts,
            "max_recovery_attempts": self.max_attempts,
        });
        fields.as_object().cloned().unwrap_or_default()
    }

    pub(super) fn node_summary(&self, node: &(NodeRecord, Arc<Node>)) -> Value {
        let mut fields = self.node(node);
        fields.insert("hosted_pods".to_owned(), self.pod_ids(&node.1).into());
        fields.into()
    }

    pub(super) fn node_details(&self, node: &(NodeRecord, Arc<Node>)) -> Value {
        let mut fields = self.node(node);
        fields.insert("pod_ids".to_owned(), self.pod_ids(&node.1).into());
        let reason = node.1.recovery().map(|recovery| recovery.reason);
        fields.insert("health_reason".to_owned(), reason.map(|reason| reason.to_string()).into());
        let reported = node.0.last_heartbeat.as_ref().map(|ReceivedHeartbeat { heartbeat, .. }| {
            json!({
                "pod_ids": heartbeat.pod_ids,
                "cpu_cores_avail": heartbeat.cpu_cores_avail,
                "status": heartbeat.health_status,
            })
        });
        fields.insert("reported".to_owned(), reported.into());
        fields.into()
    }

    pub(super) fn node_health(&self, (record, node): &(NodeRecord, Arc<Node>)) -> Value {
        // The original Kube-9 service uses another name for one component here.
        let components = components(record).into_iter().map(|(name, status)| match name.as_str() {
            "controller" => ("controller_manager".to_owned(), status),
            _ => (name, status),
        });
        json!({
            "node_id": record.id,
            "node_name": record.name,
            "node_type": record.node_type,
            "health_status": state(record, node),
            "pods_count": self.pods_on(node).count(),
            "component_status": components.collect::<Map<_, _>>(),
        })
    }

    pub(super) fn node_of(&self, pod: &Pod) -> Option<&(NodeRecord, Arc<Node>)> {
        self.nodes.iter().find(|(_, node)| node.metadata.name == pod.spec.node_name)
    }

    pub(super) fn pod(&self, (record, pod): &(PodRecord, Arc<Pod>), detailed: bool) -> Value {
        let node = self.node_of(pod).map(|(node, _)| json!({"id": node.id, "name": node.name, "type": node.node_type}));
        let id = |n: usize| u64::from(record.id) * 100 + n as u64 + 1;
        let with_id = |n: usize, mut object: Value| {
            object["id"] = id(n).into();
            object
        };
        let containers = record.containers.iter().enumerate().map(|(n, container)| {
            let status = status(pod, n);
            let mut object = with_id(n, container_of(container, status));
            if detailed {
                object["docker_id"] = status.map(|status| status.container_id.as_str()).into();
                object["docker_status"] = docker_status(status).into();
            }
            object
        });
        let volumes = record.volumes.iter().enumerate().map(|(n, volume)| match detailed {
            true => with_id(n, volume_of(volume, Some(format!("{}/v{}", pod.metadata.name, n + 1)))),
            false => volume_of(volume, None),
        });
        let config = record.config.iter().enumerate().map(|(n, item)| match detailed {
            true => with_id(n, config_of(item)),
            false => config_of(item),
        });
        let mut object = json!({
            "id": record.id,
            "name": record.name,
            "cpu_cores_req": record.cores,
            "node": node,
            "health_status": pod_state(pod),
            "ip_address": ip_address(record.id),
            "address": address(record, pod),
            "type": kind(record),
            "runtime": runtime(record),
            "containers": containers.collect::<Vec<_>>(),
            "volumes": volumes.collect::<Vec<_>>(),
            "config": config.collect::<Vec<_>>(),
            "has_volumes": !record.volumes.is_empty(),
            "has_config": !record.config.is_empty(),
        });
        if detailed {
            // Docker's name for the host network: pods use addresses of the machine.
            object["docker_network_id"] = "host".into();
        }
        object
    }
}

/// Describes the process of a node as a container.
pub(super) fn container(record: &NodeRecord, node: &Node) -> Value {
    let heartbeat = record.last_heartbeat.as_ref().map(|received| &received.heartbeat);
    let recovery = node.recovery();
    let runs = recovery.is_some_and(|recovery| {
        let instance = node.instance();
        recovery.state != NodeLife::PermanentlyFailed
            && instance.start == recovery.start
            && instance.ended.is_none()
            && !instance.removed
    });
    json!({
        "id": heartbeat.and_then(|heartbeat| heartbeat.process_id).map(|id| id.to_string()),
        "status": if runs { "running" } else { "exited" },
        "ip": heartbeat.and_then(|heartbeat| heartbeat.ip.as_deref()),
        "port": heartbeat.and_then(|heartbeat| heartbeat.port),
    })
}

/// Returns the components of a node of this type.
pub(super) fn components_of(node_type: &str) -> impl Iterator<Item = &'static str> {
    let master_components = if node_type == "master" { &MASTER_COMPONENTS[..] } else { &[] };
    COMPONENTS.iter().chain(master_components).copied()
}

fn components(record: &NodeRecord) -> Map<String, Value> {
    components_of(&record.node_type).map(|name| (name.to_owned(), record.component(name).into())).collect()
}

/// Returns the address that Kube-9 assigns to a pod, from 10.244.0.0/16.
pub(super) fn ip_address(id: u32) -> String {
    let [_, _, high, low] = id.to_be_bytes();
    Ipv4Addr::new(10, 244, high, low).to_string()
}

/// Returns the address of a pod's programs on this machine; `None` if nothing runs.
pub(super) fn address(record: &PodRecord, pod: &Pod) -> Option<String> {
    let ip = Some(pod.status.pod_ip.as_str()).filter(|ip| !ip.is_empty() && !record.is_simulated());
    ip.map(ToOwned::to_owned)
}

pub(super) fn kind(record: &PodRecord) -> &'static str {
    if record.containers.len() > 1 { "multi-container" } else { "single-container" }
}

pub(super) fn runtime(record: &PodRecord) -> &'static str {
    if record.is_simulated() { "simulated" } else { "process" }
}

fn status(pod: &Pod, n: usize) -> Option<&ContainerStatus> {
    let name = format!("c{}", n + 1);
    pod.status.container_statuses.iter().find(|status| status.name == name)
}

/// Returns the reason why a container cannot start.
pub(super) fn start_error(status: &ContainerStatus) -> Option<String> {
    let waiting = status.state.waiting.as_ref();
    let ended = status.state.terminated.as_ref();
    let details = waiting.map(|w| (&w.reason, &w.message)).or(ended.map(|t| (&t.reason, &t.message)));
    let failed = |reason: &str| {
        ["CreateContainer", "RunContainer", "StartError", "ContainerCannotRun", "InvalidImage", "ErrImage"]
            .iter()
            .any(|start| reason.starts_with(start))
    };
    details.filter(|(reason, _)| failed(reason)).map(|(reason, message)| format!("{reason}: {message}"))
}

/// Returns the state of a pod. A pod that its node rejects has failed.
pub(super) fn pod_state(pod: &Pod) -> &'static str {
    match pod.status.phase {
        PodPhase::Pending if pod.status.container_statuses.iter().any(|status| start_error(status).is_some()) => {
            "failed"
        }
        PodPhase::Pending => "pending",
        PodPhase::Running => "running",
        PodPhase::Succeeded => "succeeded",
        PodPhase::Failed => "failed",
        PodPhase::Unknown => "unknown",
    }
}

/// Returns the state of a container.
fn container_state(status: Option<&ContainerStatus>) -> &'static str {
    let Some(status) = status else { return "pending" };
    match (&status.state.running, &status.state.terminated) {
        (Some(_), _) => "running",
        (_, Some(ended)) if ended.exit_code.0 == 0 => "succeeded",
        (_, Some(_)) => "failed",
        _ if start_error(status).is_some() => "failed",
        _ => "pending",
    }
}

fn exit_code(status: Option<&ContainerStatus>) -> Option<i32> {
    status.and_then(|status| status.state.terminated.as_ref()).map(|ended| ended.exit_code.0)
}

/// Formats the status like `docker ps`.
fn docker_status(status: Option<&ContainerStatus>) -> String {
    match exit_code(status) {
        Some(code) => format!("exited ({code})"),
        None if container_state(status) == "running" => "running".to_owned(),
        None => "created".to_owned(),
    }
}

fn container_of(container: &ContainerRecord, status: Option<&ContainerStatus>) -> Value {
    json!({
        "name": container.name,
        "image": container.image,
        "status": container_state(status),
        "exit_code": exit_code(status),
        "runtime": if container.command.is_null() { "simulated" } else { "process" },
        "cpu": amount(container.cpu_req),
        "memory": amount(container.memory_req),
    })
}

fn volume_of(volume: &VolumeRecord, docker_volume: Option<String>) -> Value {
    let mut object =
        json!({"name": volume.name, "type": volume.kind, "size": amount(volume.size), "path": volume.path});
    if let Some(name) = docker_volume {
        object["docker_volume"] = name.into();
    }
    object
}

fn config_of(item: &ConfigRecord) -> Value {
    let value = if item.is_secret() { HIDDEN } else { item.value.as_str() };
    json!({"name": item.name, "type": item.kind, "key": item.key, "value": value})
}

/// Returns the state of a pod's containers as reported by its node.
pub(super) fn pod_health(record: &PodRecord, pod: &Pod) -> Value {
    let containers = record.containers.iter().enumerate().map(|(n, container)| {
        let status = status(pod, n);
        let started = status.and_then(|status| {
            let running = status.state.running.as_ref().and_then(|running| running.started_at);
            running.or(status.state.terminated.as_ref().and_then(|ended| ended.started_at))
        });
        json!({
            "name": container.name,
            "image": container.image,
            "status": container_state(status),
            "start_time": started.map(|at| iso(MicroTime(at))),
            "exit_code": exit_code(status),
            "message": status.and_then(start_error),
        })
    });
    json!({"pod_id": record.id.to_string(), "status": pod_state(pod), "containers": containers.collect::<Vec<_>>()})
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_application::healing::nodes::begin;
    use steersman_core::domain::Time;
    use steersman_domain::recovery::{Instance, Recovery};

    #[test]
    fn a_node_has_failed_until_its_process_is_started_again() {
        let mut record = NodeRecord {
            id: 1,
            name: "a".into(),
            node_type: "worker".into(),
            cores: 2,
            attempts: 0,
            last_heartbeat: None,
        };
        let mut node = begin("node-00001", None, None, false, Time::from_secs(1));
        let first = node.recovery().expect("kept");
        let mut seen = |record: &NodeRecord, state, start, (instance, ended): (u32, Option<&str>)| {
            node.decide(&Recovery { state, start, ..first.clone() });
            node.report(&Instance { start: instance, ended: ended.map(Into::into), removed: false });
            super::state(record, &node)
        };
        assert_eq!(seen(&record, NodeLife::Initializing, 1, (0, None)), "initializing");
        assert_eq!(seen(&record, NodeLife::Healthy, 1, (1, None)), "initializing", "it has sent no heartbeat");
        record.last_heartbeat = Some(ReceivedHeartbeat { at: MicroTime::default(), heartbeat: Default::default() });
        assert_eq!(seen(&record, NodeLife::Healthy, 1, (1, None)), "healthy");
        assert_eq!(seen(&record, NodeLife::Recovering, 2, (1, Some("was killed"))), "failed");
        assert_eq!(seen(&record, NodeLife::Recovering, 2, (2, None)), "recovering");
        assert_eq!(seen(&record, NodeLife::PermanentlyFailed, 2, (2, None)), "permanently_failed");
    }

    #[test]
    fn amounts_and_times_use_the_kube9_formats() {
        assert_eq!((amount(128.0), amount(0.5)), (json!(128), json!(0.5)));
        assert_eq!(iso(MicroTime(Time::from_secs(0))), "1970-01-01T00:00:00.000000+00:00");
        assert_eq!((ip_address(1), ip_address(300)), ("10.244.0.1".to_owned(), "10.244.1.44".to_owned()));
    }
}
