//! The original service's data types, with the same names, defaults and JSON representation. The cluster itself uses
//! the objects in [`domain`](crate::domain).

use crate::SystemClock;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::MicroTime;
use steersman_domain::ports::Clock;
pub use steersman_domain::ports::{ConsensusRole, LogEntry};

fn now() -> MicroTime {
    MicroTime(SystemClock::new().now())
}

/// The phase of a pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PodPhase {
    /// Not started yet.
    #[default]
    Pending,
    /// Running or restarting.
    Running,
    /// Finished successfully.
    Succeeded,
    /// Failed, and neither restarting it nor moving it to another node helped.
    Failed,
    /// The pod's node has stopped sending heartbeats.
    Unknown,
}

/// The state of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// Accepts pods.
    Ready,
    /// Reports that it cannot run pods.
    NotReady,
    /// Has stopped sending heartbeats.
    #[default]
    Unknown,
    /// Keeps its pods, but does not accept new ones.
    Cordoned,
}

/// The result of an autoscaler evaluation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScalingDirection {
    /// Pods were added.
    Up,
    /// Pods were removed.
    Down,
    /// The number of pods is unchanged.
    #[default]
    None,
}

/// A pod. Callers set its identity and requirements; the cluster sets its node and its state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pod {
    /// The pod's ID. Can be any string that is unique in the cluster.
    pub pod_id: String,
    /// The name of the pod's deployment, which can be any string. All pods with the same name belong to the same
    /// deployment.
    pub name: String,
    /// Namespace, created if it is missing. Empty means `default`.
    pub namespace: String,
    /// The node that runs the pod. Set by the cluster.
    pub node_id: String,
    /// The phase of the pod. Set by the cluster.
    pub phase: PodPhase,
    /// The image; see [`Program`](super::Program) for what it runs.
    pub container_image: String,
    /// The number of pods. Additional replicas get the IDs `POD_ID-2`, `POD_ID-3` and so on.
    pub replicas: u32,
    /// Requested CPU cores.
    pub cpu_request: f64,
    /// Requested memory in MB.
    pub memory_request: f64,
    /// CPU limit in cores. Never less than the request.
    pub cpu_limit: f64,
    /// Memory limit in MB. Never less than the request.
    pub memory_limit: f64,
    /// Number of restarts on its node. Set by the cluster.
    pub restart_count: u32,
    /// Labels, which can be any strings. Those that are valid Kubernetes labels are also set on the object.
    pub labels: BTreeMap<String, String>,
    /// Creation time. Set by the cluster.
    pub created_at: MicroTime,
    /// Time of the last restart. Set by the cluster.
    pub last_restart: Option<MicroTime>,
}

impl Default for Pod {
    fn default() -> Self {
        Pod {
            pod_id: String::new(),
            name: String::new(),
            namespace: String::new(),
            node_id: String::new(),
            phase: PodPhase::Pending,
            container_image: String::new(),
            replicas: 1,
            cpu_request: 0.5,
            memory_request: 512.0,
            cpu_limit: 1.0,
            memory_limit: 1024.0,
            restart_count: 0,
            labels: BTreeMap::new(),
            created_at: now(),
            last_restart: None,
        }
    }
}

/// A node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    /// ID, unique in the cluster.
    pub node_id: String,
    /// Host name of the machine.
    pub name: String,
    /// The state of the node.
    pub state: NodeState,
    /// Total CPU cores.
    pub cpu_capacity: f64,
    /// Total memory in MB.
    pub memory_capacity: f64,
    /// CPU cores available to pods.
    pub cpu_allocatable: f64,
    /// Memory available to pods, in MB.
    pub memory_allocatable: f64,
    /// CPU cores that its pods request.
    pub cpu_used: f64,
    /// Memory that its pods request, in MB.
    pub memory_used: f64,
    /// IDs of its pods.
    pub pods: Vec<String>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Taints, as `KEY=VALUE:EFFECT`.
    pub taints: Vec<String>,
    /// Time of the last heartbeat.
    pub last_heartbeat: MicroTime,
}

impl Default for Node {
    fn default() -> Self {
        Node {
            node_id: String::new(),
            name: String::new(),
            state: NodeState::Unknown,
            cpu_capacity: 16.0,
            memory_capacity: 64_000.0,
            cpu_allocatable: 15.0,
            memory_allocatable: 60_000.0,
            cpu_used: 0.0,
            memory_used: 0.0,
            pods: Vec::new(),
            labels: BTreeMap::new(),
            taints: Vec::new(),
            last_heartbeat: now(),
        }
    }
}

/// A server's Raft state. All values are real, so a single server has just one vote: its own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RaftState {
    /// Name of the server.
    pub node_id: String,
    /// Role of the server.
    pub role: ConsensusRole,
    /// The current term. A single server begins a new term every time it starts.
    pub term: u64,
    /// The candidate that the server voted for in this term.
    pub voted_for: Option<String>,
    /// Index of the last committed log entry, or 0.
    pub commit_index: u64,
    /// Index of the last applied log entry.
    pub last_applied: u64,
    /// The retained log entries, oldest first: the newest 10,000, up to 16 MiB.
    pub log: Vec<LogEntry>,
    /// Servers that voted for this one in the current term.
    pub votes_received: BTreeSet<String>,
    /// How many seconds the server waits without a leader before starting an election.
    pub election_timeout: f64,
    /// Time of the last heartbeat from the leader. The current time if this server is the leader.
    pub last_heartbeat_time: MicroTime,
}

impl Default for RaftState {
    fn default() -> Self {
        RaftState {
            node_id: String::new(),
            role: ConsensusRole::Follower,
            term: 0,
            voted_for: None,
            commit_index: 0,
            last_applied: 0,
            log: Vec::new(),
            votes_received: BTreeSet::new(),
            election_timeout: 5.0,
            last_heartbeat_time: now(),
        }
    }
}

/// Configuration for autoscaling a deployment based on its pods' usage.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct AutoScalingConfig {
    /// ID of the configuration.
    pub config_id: String,
    /// The deployment's name. This is either the name that its pods were scheduled under, or the name of a Kubernetes
    /// Deployment.
    pub deployment_name: String,
    /// Namespace of the deployment. Empty means `default`.
    pub namespace: String,
    /// Minimum number of pods, at least 1.
    pub min_replicas: u32,
    /// Maximum number of pods.
    pub max_replicas: u32,
    /// The target CPU usage, as a percentage of the request. One pod is added when usage is above the target, and one
    /// is removed when it is below half the target.
    pub target_cpu_utilization: f64,
    /// The target memory usage, as a percentage of the request. Ignored for functions, because their memory cannot be
    /// told apart from the host program's.
    pub target_memory_utilization: f64,
    /// Minimum time between any scaling and the next scale-up, in seconds. At most 1800.
    pub scale_up_cooldown: u32,
    /// The minimum time between any scaling and the next scale-down, in seconds, up to 1800. The lower pod count must
    /// also have been sufficient for this long.
    pub scale_down_cooldown: u32,
    /// Time of the last scaling. Set by the cluster.
    pub last_scale_time: Option<MicroTime>,
}

impl Default for AutoScalingConfig {
    fn default() -> Self {
        AutoScalingConfig {
            config_id: String::new(),
            deployment_name: String::new(),
            namespace: String::new(),
            min_replicas: 2,
            max_replicas: 10,
            target_cpu_utilization: 70.0,
            target_memory_utilization: 80.0,
            scale_up_cooldown: 60,
            scale_down_cooldown: 300,
            last_scale_time: None,
        }
    }
}

/// A healing action on a pod or a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SelfHealingEvent {
    /// Globally unique ID.
    pub event_id: String,
    /// Time of the decision.
    pub timestamp: MicroTime,
    /// Type of the action; see [`HealingKind`](crate::domain::healing::HealingKind).
    pub event_type: String,
    /// The affected pod, if any.
    pub pod_id: String,
    /// The affected node, or the node of the pod.
    pub node_id: String,
    /// The problem.
    pub description: String,
    /// The action.
    pub action_taken: String,
    /// True if the action succeeded.
    pub success: bool,
    /// Further details.
    pub metadata: BTreeMap<String, String>,
}

/// A summary of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterStats {
    /// Number of nodes.
    pub total_nodes: usize,
    /// Number of nodes that accept pods.
    pub ready_nodes: usize,
    /// Number of pods, including terminated ones.
    pub total_pods: usize,
    /// Number of running pods.
    pub running_pods: usize,
    /// Number of pods that have failed permanently.
    pub failed_pods: usize,
    /// The CPU that pods request, as a percentage of all cores.
    pub cpu_utilization: f64,
    /// The memory that pods request, as a percentage of all memory.
    pub memory_utilization: f64,
    /// Raft role of the server.
    pub raft_role: ConsensusRole,
    /// Current Raft term.
    pub raft_term: u64,
    /// Number of retained healing events.
    pub healing_events: usize,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Serializes a value without its times, which differ from run to run.
    fn to_json<T: Serialize>(value: &T) -> Value {
        let mut value = serde_json::to_value(value).expect("JSON");
        if let Value::Object(fields) = &mut value {
            for time in ["created_at", "last_heartbeat", "last_heartbeat_time"] {
                if let Some(text) = fields.remove(time) {
                    assert!(text.as_str().is_some_and(|text| text.starts_with("20")), "{text}");
                }
            }
        }
        value
    }

    #[test]
    fn fields_and_defaults_match_the_original_service() {
        let pod = json!({
            "pod_id": "", "name": "", "namespace": "", "node_id": "", "phase": "pending", "container_image": "",
            "replicas": 1, "cpu_request": 0.5, "memory_request": 512.0, "cpu_limit": 1.0, "memory_limit": 1024.0,
            "restart_count": 0, "labels": {}, "last_restart": null,
        });
        assert_eq!(to_json(&Pod::default()), pod);
        let node = json!({
            "node_id": "", "name": "", "state": "unknown", "cpu_capacity": 16.0, "memory_capacity": 64000.0,
            "cpu_allocatable": 15.0, "memory_allocatable": 60000.0, "cpu_used": 0.0, "memory_used": 0.0, "pods": [],
            "labels": {}, "taints": [],
        });
        assert_eq!(to_json(&Node::default()), node);
        let raft = json!({
            "node_id": "", "role": "follower", "term": 0, "voted_for": null, "commit_index": 0, "last_applied": 0,
            "log": [], "votes_received": [], "election_timeout": 5.0,
        });
        assert_eq!(to_json(&RaftState::default()), raft);
        let config = json!({
            "config_id": "", "deployment_name": "", "namespace": "", "min_replicas": 2, "max_replicas": 10,
            "target_cpu_utilization": 70.0, "target_memory_utilization": 80.0, "scale_up_cooldown": 60,
            "scale_down_cooldown": 300, "last_scale_time": null,
        });
        assert_eq!(to_json(&AutoScalingConfig::default()), config);
        let event = json!({
            "event_id": "", "timestamp": "1970-01-01T00:00:00.000000Z", "event_type": "", "pod_id": "", "node_id": "",
            "description": "", "action_taken": "", "success": false, "metadata": {},
        });
        assert_eq!(to_json(&SelfHealingEvent::default()), event);
        let stats = json!({
            "total_nodes": 0, "ready_nodes": 0, "total_pods": 0, "running_pods": 0, "failed_pods": 0,
            "cpu_utilization": 0.0, "memory_utilization": 0.0, "raft_role": "follower", "raft_term": 0,
            "healing_events": 0,
        });
        assert_eq!(to_json(&ClusterStats::default()), stats);
    }

    #[test]
    fn enum_values_match_the_original_service() {
        fn check<T: Serialize>(all: &[T], names: Value) {
            assert_eq!(serde_json::to_value(all).expect("JSON"), names);
        }
        use {ConsensusRole as Role, NodeState as State, PodPhase as Phase, ScalingDirection as Direction};
        check(
            &[Phase::Pending, Phase::Running, Phase::Succeeded, Phase::Failed, Phase::Unknown],
            json!(["pending", "running", "succeeded", "failed", "unknown"]),
        );
        check(
            &[State::Ready, State::NotReady, State::Unknown, State::Cordoned],
            json!(["ready", "not_ready", "unknown", "cordoned"]),
        );
        check(&[Role::Leader, Role::Follower, Role::Candidate], json!(["leader", "follower", "candidate"]));
        check(&[Direction::Up, Direction::Down, Direction::None], json!(["up", "down", "none"]));
    }
}
