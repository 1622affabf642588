//! Table of pods, with kubectl's rules for the status of a pod.

use super::fields::{Integer, View};
use super::{AGE, Column, NAME, NONE, Printer, column, condition, or, wide};
use crate::duration::{human_duration, unix_seconds};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use steersman_domain::Str;
use steersman_domain::views::{Condition, Verbatim, decode, if_object};

type Pod = View<Spec, Status>;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    node_name: Str,
    containers: Vec<IgnoredAny>,
    init_containers: Vec<InitContainer>,
    readiness_gates: Vec<ReadinessGate>,
}

impl Spec {
    fn is_sidecar(&self, status: &ContainerStatus) -> bool {
        self.init_containers.iter().any(|container| container.name == status.name && container.is_sidecar())
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct InitContainer {
    name: Verbatim,
    restart_policy: Str,
}

impl InitContainer {
    fn is_sidecar(&self) -> bool {
        self.restart_policy == "Always"
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ReadinessGate {
    condition_type: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    phase: Str,
    reason: Str,
    conditions: Vec<Condition>,
    #[serde(rename = "podIP")]
    pod_ip: Str,
    #[serde(rename = "podIPs")]
    pod_ips: Vec<PodIp>,
    nominated_node_name: Str,
    init_container_statuses: Vec<ContainerStatus>,
    container_statuses: Vec<ContainerStatus>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodIp {
    ip: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ContainerStatus {
    name: Verbatim,
    ready: bool,
    started: bool,
    restart_count: Integer,
    state: ContainerState,
    last_state: ContainerState,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ContainerState {
    waiting: Waiting,
    #[serde(deserialize_with = "if_object")]
    running: Option<IgnoredAny>,
    #[serde(deserialize_with = "if_object")]
    terminated: Option<Terminated>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Waiting {
    reason: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Terminated {
    reason: Str,
    signal: Integer,
    exit_code: Integer,
    finished_at: Value,
}

pub(super) const PRINTER: Printer = Printer {
    columns: &[
        NAME,
        column("Ready", "Number of ready containers and of all containers."),
        column("Status", "Status of the pod in one word."),
        column("Restarts", "Number of container restarts, and time since the last one."),
        AGE,
        IP,
        wide("Node", "Node that the pod is bound to."),
        wide("Nominated Node", "Node on which pods are preempted for this pod."),
        wide("Readiness Gates", "Number of satisfied readiness gates and of all gates."),
    ],
    cells,
};

const IP: Column = wide("IP", "IP address of the pod.");

fn cells(object: &Value, now: i64) -> Vec<Value> {
    let pod: Pod = decode(object);
    let state = State::of(&pod);
    let restarts = match state.last_restart {
        Some(at) if state.restarts != 0 => {
            format!("{} ({} ago)", state.restarts, human_duration(now.saturating_sub(at)))
        }
        _ => state.restarts.to_string(),
    };
    let ip = pod.status.pod_ips.first().map_or(&pod.status.pod_ip, |first| &first.ip);
    vec![
        pod.metadata.name(),
        format!("{}/{}", state.ready, state.total).into(),
        state.reason.into(),
        restarts.into(),
        pod.metadata.age(now),
        or(ip, NONE).into(),
        or(&pod.spec.node_name, NONE).into(),
        or(&pod.status.nominated_node_name, NONE).into(),
        readiness_gates(&pod).into(),
    ]
}

fn readiness_gates(pod: &Pod) -> String {
    let gates = &pod.spec.readiness_gates;
    if gates.is_empty() {
        return NONE.to_owned();
    }
    let conditions = &pod.status.conditions;
    let satisfied = gates.iter().filter(|gate| condition(conditions, &gate.condition_type) == Some(true)).count();
    format!("{satisfied}/{}", gates.len())
}

/// Values of the columns Ready, Status and Restarts.
struct State {
    ready: usize,
    total: usize,
    reason: String,
    restarts: i64,
    /// Unix time in seconds.
    last_restart: Option<i64>,
}

impl State {
    fn of(pod: &Pod) -> Self {
        let View { metadata, spec, status } = pod;
        let sidecars = spec.init_containers.iter().filter(|container| container.is_sidecar()).count();
        let mut state = Self {
            ready: 0,
            total: spec.containers.len() + sidecars,
            reason: or(&status.reason, or(&status.phase, "Unknown")).to_owned(),
            restarts: 0,
            last_restart: None,
        };
        if status.conditions.iter().any(|it| it.kind == "PodScheduled" && it.reason() == "SchedulingGated") {
            "SchedulingGated".clone_into(&mut state.reason);
        }
        let initializing = state.scan_init_containers(pod);
        if !initializing || condition(&status.conditions, "Initialized") == Some(true) {
            state.scan_containers(pod);
        }
        if metadata.is_deleting() && status.reason == "NodeLost" {
            "Unknown".clone_into(&mut state.reason);
        } else if metadata.is_deleting() && !matches!(status.phase.as_str(), "Succeeded" | "Failed") {
            "Terminating".clone_into(&mut state.reason);
        }
        state
    }

    fn add_restarts(&mut self, container: &ContainerStatus) {
        self.restarts += container.restart_count.or_zero();
        let finished = container.last_state.terminated.as_ref().and_then(|last| unix_seconds(&last.finished_at));
        self.last_restart = self.last_restart.max(finished);
    }

    /// Returns whether an init container is still blocking the pod, and sets the reason.
    fn scan_init_containers(&mut self, pod: &Pod) -> bool {
        for (at, container) in pod.status.init_container_statuses.iter().enumerate() {
            self.add_restarts(container);
            let ContainerState { waiting, terminated, .. } = &container.state;
            if terminated.as_ref().is_some_and(|terminated| terminated.exit_code.or_zero() == 0) {
                continue;
            }
            if pod.spec.is_sidecar(container) && container.started {
                self.ready += usize::from(container.ready);
                continue;
            }
            self.reason = match (terminated, waiting.reason.as_str()) {
                (Some(terminated), _) => format!("Init:{}", termination_reason(terminated)),
                (None, "" | "PodInitializing") => format!("Init:{at}/{}", pod.spec.init_containers.len()),
                (None, reason) => format!("Init:{reason}"),
            };
            return true;
        }
        false
    }

    /// After initialization, only the restarts of regular containers and sidecars count.
    fn scan_containers(&mut self, pod: &Pod) {
        (self.restarts, self.last_restart) = (0, None);
        for container in &pod.status.init_container_statuses {
            if pod.spec.is_sidecar(container) {
                self.add_restarts(container);
            }
        }
        let mut running = false;
        for container in pod.status.container_statuses.iter().rev() {
            self.add_restarts(container);
            let state = &container.state;
            if !state.waiting.reason.is_empty() {
                state.waiting.reason.as_str().clone_into(&mut self.reason);
            } else if let Some(terminated) = &state.terminated {
                self.reason = termination_reason(terminated);
            } else if container.ready && state.running.is_some() {
                running = true;
                self.ready += 1;
            }
        }
        // A pod is not complete while a container is running.
        if self.reason == "Completed" && running {
            let ready = condition(&pod.status.conditions, "Ready") == Some(true);
            if ready { "Running" } else { "NotReady" }.clone_into(&mut self.reason);
        }
    }
}

/// Returns the reason, else the signal, else the exit code of a terminated container.
fn termination_reason(terminated: &Terminated) -> String {
    match (terminated.reason.as_str(), terminated.signal.or_zero()) {
        ("", 0) => format!("ExitCode:{}", terminated.exit_code.or_zero()),
        ("", signal) => format!("Signal:{signal}"),
        (reason, _) => reason.to_owned(),
    }
}
