//! Conversion between the pods of this interface and the objects of the cluster.

use super::model::{Node, NodeState, Pod, PodPhase};
use super::{Program, RUNTIME};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::controllers::fnv64;
use steersman_domain::healing::{COMPAT, HEALING};
use steersman_domain::ledger::{Resources, counts};
use steersman_domain::meta::condition;
use steersman_domain::recovery::NodeLife;
use steersman_domain::{
    Container, GANG, GANG_SIZE, Lease, Map, MicroTime, ObjectMeta, PodSpec, Quantity, ResourceRequirements,
    RestartPolicy, Shared, Str, Taint, names,
};
pub(super) use steersman_driver::services::DEPLOYMENT;
use steersman_driver::services::REPLICAS;

/// On an object of the `KubernetesOrchestrator`: its original specification as JSON, for the fields that Kubernetes
/// does not have.
pub(super) const SPEC_ANNOTATION: &str = "steersman.io/founding";

/// Number of characters that an object name keeps of an ID that is not a valid name.
const MAX_NAME_PREFIX: usize = 40;

/// Bytes per MB.
const MEGA: f64 = 1e6;

/// Returns the object name for an ID or name, which may be any text.
pub(super) fn object_name(text: &str) -> Str {
    if names::label(text).is_ok() {
        return text.into();
    }
    let plain = text.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let plain: String = plain.trim_matches('-').chars().take(MAX_NAME_PREFIX).collect();
    let hash = fnv64(&[text]);
    let start = if plain.is_empty() { "x" } else { plain.trim_end_matches('-') };
    format!("{start}-{hash:016x}").into()
}

/// Returns the namespace, with `default` for the empty name.
pub(super) fn namespace(text: &str) -> Str {
    if text.is_empty() { "default".into() } else { text.into() }
}

fn quantities(cores: f64, megabytes: f64) -> Map<Quantity> {
    // `as` saturates for floats and converts NaN to 0.
    let cpu = Quantity::from_milli((cores * 1000.0).round() as i64);
    // Whole numbers of MB are written as people would write them.
    let written = (megabytes.fract() == 0.0).then(|| Quantity::parse(&format!("{megabytes:.0}M")).ok()).flatten();
    let memory = written.unwrap_or_else(|| Quantity::from_units((megabytes * MEGA).round() as i64));
    [("cpu", cpu), ("memory", memory)].into_iter().collect()
}

/// Returns the fields of a pod that callers set, without those that the cluster sets.
fn user_fields(pod: &Pod) -> Pod {
    Pod {
        cpu_limit: pod.cpu_limit.max(pod.cpu_request),
        memory_limit: pod.memory_limit.max(pod.memory_request),
        node_id: String::new(),
        phase: PodPhase::Pending,
        restart_count: 0,
        created_at: MicroTime::default(),
        last_restart: None,
        ..pod.clone()
    }
}

fn container(pod: &Pod, program: Option<&Program>) -> (&'static str, Container) {
    let texts = |texts: &[String]| texts.iter().map(|text| text.as_str().into()).collect();
    let (runtime, image, command) = match program {
        None => ("simulated", pod.container_image.as_str(), Vec::new()),
        Some(Program::Command(command)) => ("process", pod.container_image.as_str(), texts(command)),
        Some(Program::Function(name, parameters)) => {
            ("task", name.as_str(), parameters.iter().map(|json| json.to_string().into()).collect())
        }
    };
    let resources = ResourceRequirements {
        requests: quantities(pod.cpu_request, pod.memory_request),
        limits: quantities(pod.cpu_limit, pod.memory_limit),
        ..ResourceRequirements::default()
    };
    (runtime, Container { name: "main".into(), image: image.into(), command, resources, ..Container::default() })
}

/// Returns the objects of a pod, one per replica. They are scheduled all or none.
pub(super) fn objects(pod: &Pod, program: Option<&Program>) -> Vec<steersman_domain::Pod> {
    let pod = &user_fields(pod);
    let (runtime, container) = container(pod, program);
    let spec = PodSpec {
        containers: vec![Shared::new(container)],
        restart_policy: RestartPolicy::OnFailure,
        runtime_class_name: runtime.into(),
        ..PodSpec::default()
    };
    let labels = pod.labels.iter().filter(|(key, value)| {
        names::qualified_name(key).is_ok() && names::label_value(value).is_ok() && key.as_str() != DEPLOYMENT
    });
    let deployment = (Str::new_static(DEPLOYMENT), object_name(&pod.name));
    let labels: Map<Str> = labels.map(|(key, value)| (Str::from(key), Str::from(value))).chain([deployment]).collect();
    let gang = (pod.replicas > 1).then(|| {
        [(Str::new_static(GANG), object_name(&pod.pod_id)), (GANG_SIZE.into(), pod.replicas.to_string().into())]
    });
    let replica = |number: u32| {
        let pod_id = if number == 1 { pod.pod_id.clone() } else { format!("{}-{number}", pod.pod_id) };
        let name = object_name(&pod_id);
        let original =
            serde_json::to_string(&Pod { pod_id, ..pod.clone() }).expect("strings and numbers always serialize");
        let annotations = [(Str::new_static(SPEC_ANNOTATION), Str::from(original)), (HEALING.into(), COMPAT.into())];
        let metadata = ObjectMeta {
            name,
            namespace: namespace(&pod.namespace),
            labels: labels.clone(),
            annotations: annotations.into_iter().chain(gang.clone().into_iter().flatten()).collect(),
            ..ObjectMeta::default()
        };
        steersman_domain::Pod { metadata, spec: spec.clone(), ..steersman_domain::Pod::default() }
    };
    (1..=pod.replicas).map(replica).collect()
}

/// Converts the first replica, for the [`services`](crate::services). An annotation tells their scheduler
/// about the others.
impl From<Pod> for steersman_domain::Pod {
    fn from(pod: Pod) -> Self {
        let replicas = pod.replicas;
        let mut first = objects(&Pod { replicas: 1, ..pod }, None).remove(0);
        if replicas != 1 {
            first.metadata.annotations.insert(REPLICAS, replicas.to_string().into());
        }
        first
    }
}

/// Converts a node with room for 110 pods. What it uses follows from its pods.
impl From<Node> for steersman_domain::Node {
    fn from(node: Node) -> Self {
        let size = |cores, megabytes| {
            let mut size = quantities(cores, megabytes);
            size.insert("pods", Quantity::from_units(110));
            size
        };
        let taint = |text: &String| {
            let (pair, effect) = text.rsplit_once(':').unwrap_or((text, "NoSchedule"));
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            Taint { key: key.into(), value: value.into(), effect: effect.into(), ..Taint::default() }
        };
        let is_ready = matches!(node.state, NodeState::Ready | NodeState::Cordoned);
        let mut object = steersman_domain::Node::default();
        object.metadata.name = object_name(&node.node_id);
        object.metadata.labels = node.labels.iter().map(|(key, value)| (Str::from(key), Str::from(value))).collect();
        object.spec.unschedulable = node.state == NodeState::Cordoned;
        object.spec.taints = node.taints.iter().map(taint).collect();
        object.status.capacity = size(node.cpu_capacity, node.memory_capacity);
        object.status.allocatable = size(node.cpu_allocatable, node.memory_allocatable);
        object.status.conditions =
            vec![steersman_domain::Condition::new("Ready", is_ready, "", "", node.last_heartbeat.0)];
        object
    }
}

/// Returns the original specification of an object, if it was scheduled by this interface.
pub(super) fn original_spec(object: &steersman_domain::Pod) -> Option<Pod> {
    serde_json::from_str(object.metadata.annotations.get(SPEC_ANNOTATION)?).ok()
}

/// Returns the ID of a pod. For pods from elsewhere it is the name of the object.
pub(super) fn id_of(object: &steersman_domain::Pod) -> String {
    let original = original_spec(object).map(|pod| pod.pod_id).filter(|id| object_name(id) == object.metadata.name);
    original.unwrap_or_else(|| object.metadata.name.to_string())
}

fn texts(map: &Map<Str>) -> BTreeMap<String, String> {
    map.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
}

/// Returns a pod that was not scheduled by this interface, as far as its object describes it.
fn foreign(object: &steersman_domain::Pod) -> Pod {
    let container = object.spec.containers.first();
    let limits = container.map(|c| Resources::of_list(&c.resources.limits)).unwrap_or_default();
    let requests = object.requests();
    Pod {
        name: object.metadata.name.to_string(),
        container_image: container.map(|c| c.image.to_string()).unwrap_or_default(),
        cpu_request: cores(&requests),
        memory_request: megabytes(&requests),
        cpu_limit: cores(&limits),
        memory_limit: megabytes(&limits),
        labels: texts(&object.metadata.labels),
        ..Pod::default()
    }
}

/// Returns a pod with its current state.
pub(super) fn pod(object: &steersman_domain::Pod) -> Pod {
    let meta = &object.metadata;
    let status = &object.status;
    let mut pod = original_spec(object).unwrap_or_else(|| foreign(object));
    if object.spec.runtime_class_name == "simulated" {
        pod.labels.insert(RUNTIME.into(), "simulated".into());
    }
    let restarts = |c: &steersman_domain::ContainerStatus| u32::try_from(c.restart_count.0).unwrap_or(0);
    let restart_count = status.container_statuses.iter().map(restarts).sum();
    let started = |c: &steersman_domain::ContainerStatus| {
        let running = c.state.running.as_ref().and_then(|running| running.started_at);
        running.or(c.last_state.terminated.as_ref().and_then(|ended| ended.started_at))
    };
    let last_start = status.container_statuses.iter().filter(|c| restarts(c) > 0).filter_map(started).max();
    Pod {
        pod_id: id_of(object),
        namespace: meta.namespace.to_string(),
        node_id: object.spec.node_name.to_string(),
        phase: match status.phase {
            steersman_domain::PodPhase::Pending => PodPhase::Pending,
            steersman_domain::PodPhase::Running => PodPhase::Running,
            steersman_domain::PodPhase::Succeeded => PodPhase::Succeeded,
            steersman_domain::PodPhase::Failed => PodPhase::Failed,
            steersman_domain::PodPhase::Unknown => PodPhase::Unknown,
        },
        restart_count,
        created_at: MicroTime(meta.creation_timestamp.unwrap_or_default()),
        last_restart: last_start.map(MicroTime),
        ..pod
    }
}

pub(super) fn cores(amount: &Resources) -> f64 {
    amount.cpu_milli as f64 / 1000.0
}

pub(super) fn megabytes(amount: &Resources) -> f64 {
    amount.memory_bytes as f64 / MEGA
}

/// Returns the state of a node. One that has failed, or is being restarted, is not ready whatever
/// it reported last.
pub(super) fn state(node: &steersman_domain::Node) -> NodeState {
    let recovery_state = node.recovery().map(|recovery| recovery.state);
    if matches!(recovery_state, Some(NodeLife::Failed | NodeLife::Recovering | NodeLife::PermanentlyFailed)) {
        return NodeState::NotReady;
    }
    match condition(&node.status.conditions, "Ready").map(|ready| ready.status.as_str()) {
        Some("True") if node.spec.unschedulable => NodeState::Cordoned,
        Some("True") => NodeState::Ready,
        Some("False") => NodeState::NotReady,
        _ => NodeState::Unknown,
    }
}

fn taint(taint: &Taint) -> String {
    let value = if taint.value.is_empty() { String::new() } else { format!("={}", taint.value) };
    format!("{}{value}:{}", taint.key, taint.effect)
}

/// Returns a node with its pods and its heartbeat.
pub(super) fn node(
    object: &steersman_domain::Node,
    pods: &[Arc<steersman_domain::Pod>],
    lease: Option<&Lease>,
) -> Node {
    let id = &object.metadata.name;
    let hostname = object.status.addresses.iter().find(|address| address.kind == "Hostname");
    let capacity = Resources::of_list(&object.status.capacity);
    let allocatable = Resources::of_list(&object.status.allocatable);
    let mut used = Resources::default();
    pods.iter().filter(|pod| counts(pod)).for_each(|pod| used.add(&pod.requests()));
    let renewed = lease.and_then(|lease| lease.spec.renew_time);
    let created = || MicroTime(object.metadata.creation_timestamp.unwrap_or_default());
    Node {
        node_id: id.to_string(),
        name: hostname.map_or(id, |address| &address.address).to_string(),
        state: state(object),
        cpu_capacity: cores(&capacity),
        memory_capacity: megabytes(&capacity),
        cpu_allocatable: cores(&allocatable),
        memory_allocatable: megabytes(&allocatable),
        cpu_used: cores(&used),
        memory_used: megabytes(&used),
        pods: pods.iter().map(|pod| id_of(pod)).collect(),
        labels: texts(&object.metadata.labels),
        taints: object.spec.taints.iter().map(taint).collect(),
        last_heartbeat: renewed.unwrap_or_else(created),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_names_are_valid_and_distinct_for_any_text() {
        assert_eq!(object_name("pod-123"), "pod-123");
        let texts = ["", "Pod_1", "pod_1", "pod 1", "ü", "x".repeat(200).as_str(), "-", "a/b"].map(str::to_owned);
        let names: std::collections::BTreeSet<Str> = texts.iter().map(|text| object_name(text)).collect();
        assert_eq!(names.len(), texts.len(), "{names:?}");
        for name in &names {
            assert_eq!(names::label(name), Ok(()), "{name}");
        }
    }

    #[test]
    fn a_pod_round_trips() {
        let labels = [("app", "shop"), ("owner", "Jane Doe")].map(|(k, v)| (k.to_owned(), v.to_owned()));
        let pod = Pod {
            pod_id: "Pod 1".into(),
            name: "My App".into(),
            namespace: "shop".into(),
            container_image: "nginx:latest".into(),
            replicas: 2,
            cpu_request: 1.5,
            labels: labels.into(),
            ..Pod::default()
        };
        let objects = objects(&pod, Some(&Program::Function("web".into(), Some(1.into()))));
        let [first, second] = &objects[..] else { panic!("{objects:?}") };
        assert_eq!(
            (first.metadata.labels.get("app"), first.metadata.labels.get("owner")),
            (Some(&"shop".into()), None)
        );
        let container = &first.spec.containers[0];
        assert_eq!((container.image.as_str(), &container.command[..]), ("web", &["1".into()][..]));
        let limits = Resources::of_list(&container.resources.limits);
        assert_eq!((limits.cpu_milli, limits.memory_bytes), (1500, 1_024_000_000), "limits are requests at least");
        let back = super::pod(first);
        assert_eq!(back, Pod { created_at: back.created_at, cpu_limit: 1.5, ..pod.clone() });
        assert_eq!(super::pod(second).pod_id, "Pod 1-2");
    }
}
