//! A container's entry in `ps`, with the same fields as Docker's JSON output.

use crate::out;
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use steersman_compose::{HEALTHY_WITHIN, SERVICE_LABEL};
use steersman_domain::compose::is_paused;
use steersman_domain::{Condition, IntOrString, Pod, Protocol, Service, Str, Time};
use steersman_projects::project::containers::Container;
use steersman_projects::project::ports::served_port;
use steersman_projects::project::services::status_of;
use steersman_projects::project::stage::Stage;

/// The characters of a command that a table shows.
const COMMAND_CHARS: usize = 20;
/// The digits of an ID that Docker shows by default.
const SHORT_ID_DIGITS: usize = 12;
pub(super) const STATES: [&str; 5] = ["created", "running", "paused", "restarting", "exited"];

/// A published port.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Publisher {
    #[serde(rename = "URL")]
    address: IpAddr,
    pub(super) target_port: i32,
    pub(super) published_port: u16,
    pub(super) protocol: &'static str,
}

impl Publisher {
    /// `conditions` are those of the pod or the Service that publishes the port.
    fn new(address: &str, published: i32, target_port: i32, protocol: Protocol, conditions: &[Condition]) -> Self {
        let protocol = match protocol {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
            Protocol::Sctp => "sctp",
        };
        let address = address.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let published_port = served_port(conditions, u16::try_from(published).unwrap_or(0));
        Publisher { address, target_port, published_port, protocol }
    }

    /// Returns a pod's host ports, plus the ports that Services publish for it.
    pub(super) fn all_of(pod: &Pod, services: &[Service]) -> Vec<Self> {
        let mut publishers = Vec::new();
        for (port, number) in pod.host_ports() {
            publishers.push(Self::new(
                &port.host_ip,
                number,
                port.container_port,
                port.protocol,
                &pod.status.conditions,
            ));
        }
        let name = pod.metadata.labels.get(SERVICE_LABEL);
        let in_namespace = services.iter().filter(|service| service.metadata.namespace == pod.metadata.namespace);
        for service in in_namespace.filter(|service| service.metadata.labels.get(SERVICE_LABEL) == name) {
            for port in &service.spec.ports {
                let Some(IntOrString::Int(target)) = port.target_port else { continue };
                let published = match service.spec.kind.as_str() {
                    "LoadBalancer" => port.port,
                    "NodePort" => port.node_port,
                    _ => continue,
                };
                publishers.push(Self::new("", published, target, port.protocol, &service.status.conditions));
            }
        }
        publishers
    }

    pub(super) fn on_host(&self) -> SocketAddr {
        SocketAddr::new(self.address, self.published_port)
    }
}

/// A line of `ps`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Summary {
    /// The name of the pod, unless a shim has replaced it with [`Container::id`].
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) name: String,
    names: String,
    pub(super) image: String,
    pub(super) command: String,
    project: String,
    pub(super) service: String,
    /// In seconds since 1970.
    created: i64,
    created_at: String,
    pub(super) running_for: String,
    pub(super) state: &'static str,
    pub(super) status: String,
    pub(super) health: &'static str,
    pub(super) exit_code: i32,
    pub(super) ports: String,
    pub(super) publishers: Vec<Publisher>,
    pub(super) labels: Labels,
    networks: String,
    /// The volumes and bind mounts. Only `docker ps` has this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) mounts: Option<String>,
}

/// Labels, which listings show as one comma-separated text.
#[derive(Debug)]
pub(super) struct Labels(pub(super) BTreeMap<String, String>);

impl Labels {
    pub(super) fn to_object(&self) -> serde_json::Value {
        self.0.clone().into_iter().collect()
    }
}

impl Serialize for Labels {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Vec::from_iter(self.0.iter().map(|(key, value)| format!("{key}={value}"))).join(",").serialize(serializer)
    }
}

fn age(time: Option<Time>) -> i64 {
    time.map_or(0, |time| out::now() - time.secs())
}

/// Returns Docker's word for the state of a pod's container.
pub(super) fn state(pod: &Pod) -> &'static str {
    match Stage::of(pod) {
        Stage::Running { .. } if is_paused(pod) => "paused",
        Stage::Running { .. } => "running",
        Stage::Restarting(_) => "restarting",
        Stage::Exited(_) | Stage::Stopped(Some(_)) => "exited",
        Stage::Created | Stage::Unscheduled(_) | Stage::Blocked(_) | Stage::Stopped(None) => "created",
    }
}

/// Returns whether `ps` lists a container in this state without `--all`.
pub(super) fn is_listed(state: &str) -> bool {
    matches!(state, "running" | "paused" | "restarting")
}

pub(super) fn short_id(container: &Container) -> String {
    container.id().chars().take(SHORT_ID_DIGITS).collect()
}

impl Summary {
    /// `services` are the Services of the container's project.
    pub(super) fn new(container: &Container, services: &[Service]) -> Self {
        let pod = &container.pod;
        let stage = Stage::of(pod);
        let status = status_of(pod).cloned().unwrap_or_default();
        let up_for = age(status.state.running.and_then(|running| running.started_at));
        let ended = status.state.terminated.or(status.last_state.terminated).and_then(|end| end.finished_at);
        let ended = out::duration(age(ended));
        let spec = pod.spec.containers.first().cloned().unwrap_or_default();
        let limit = container.service.annotation(HEALTHY_WITHIN).and_then(|seconds| seconds.parse::<i64>().ok());
        let health = match stage {
            _ if limit.is_none() && spec.readiness_probe.is_none() => "",
            Stage::Running { is_ready: true } => "healthy",
            Stage::Running { is_ready: false } if limit.is_some_and(|limit| up_for > limit) => "unhealthy",
            Stage::Running { is_ready: false } => "starting",
            _ => "",
        };
        let (text, exit_code) = match &stage {
            Stage::Running { .. } if is_paused(pod) => (format!("Up {} (Paused)", out::duration(up_for)), 0),
            Stage::Running { .. } if health.is_empty() => (format!("Up {}", out::duration(up_for)), 0),
            Stage::Running { .. } if health == "starting" => {
                (format!("Up {} (health: starting)", out::duration(up_for)), 0)
            }
            Stage::Running { .. } => (format!("Up {} ({health})", out::duration(up_for)), 0),
            Stage::Restarting(code) => (format!("Restarting ({code}) {ended} ago"), *code),
            Stage::Exited(code) | Stage::Stopped(Some(code)) => (format!("Exited ({code}) {ended} ago"), *code),
            Stage::Blocked(_) | Stage::Unscheduled(_) => ("Created (blocked: see `steer why`)".to_owned(), 0),
            Stage::Created | Stage::Stopped(None) => ("Created".to_owned(), 0),
        };
        let publishers =
            if matches!(stage, Stage::Running { .. }) { Publisher::all_of(pod, services) } else { Vec::new() };
        let ports = publishers.iter().map(|port| format!("{}->{}/{}", port.on_host(), port.target_port, port.protocol));
        let created = pod.metadata.creation_timestamp;
        Summary {
            id: pod.metadata.name.to_string(),
            name: container.name(),
            names: container.name(),
            image: spec.image.to_string(),
            command: spec.command.iter().chain(&spec.args).map(Str::as_str).collect::<Vec<_>>().join(" "),
            project: container.project.name.clone(),
            service: container.service_key().to_owned(),
            created: created.map_or(0, Time::secs),
            created_at: timestamp(created).strftime("%Y-%m-%d %H:%M:%S +0000 UTC").to_string(),
            running_for: format!("{} ago", out::duration(age(created))),
            state: state(pod),
            status: text,
            health,
            exit_code,
            ports: ports.collect::<Vec<_>>().join(", "),
            publishers,
            labels: Labels(container.labels()),
            mounts: None,
            networks: container.networks().join(","),
        }
    }

    /// Returns the start of the command, in quotes.
    pub(super) fn short_command(&self) -> String {
        format!("{:?}", self.command.chars().take(COMMAND_CHARS).collect::<String>())
    }
}

pub(super) fn timestamp(time: Option<Time>) -> jiff::Timestamp {
    time.and_then(|time| jiff::Timestamp::from_second(time.secs()).ok()).unwrap_or_default()
}
