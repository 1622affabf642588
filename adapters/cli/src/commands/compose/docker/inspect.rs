//! `docker inspect`. The structs have the fields of Docker's JSON that scripts read.

use super::super::format::Format;
use super::super::summary::{Summary, timestamp};
use super::lookup::connect;
use crate::{errors, out};
use anyhow::anyhow;
use clap::Args;
use serde::Serialize;
use std::collections::BTreeMap;
use steersman_compose::PROJECT_LABEL;
use steersman_domain::{Service, Str, Time};
use steersman_projects::project::containers::{Container, list_visible};
use steersman_projects::project::services::status_of;
use steersman_projects::project::volumes::Volume;

#[derive(Debug, Args)]
pub(super) struct Inspect {
    /// Output format: `json`, or a Go template such as '{{.State.Status}}'. Default: indented JSON
    #[arg(short, long, default_value = "", hide_default_value = true, value_parser = Format::parse)]
    pub(super) format: Format,
    /// Look only for this type of object
    #[arg(long = "type", value_name = "TYPE", value_parser = ["container", "volume"])]
    pub(super) kind: Option<String>,
    /// Container names or IDs, or volume names
    #[arg(value_name = "NAME", required = true)]
    pub(super) names: Vec<String>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Details {
    Container(Box<ContainerDetails>),
    Volume(VolumeDetails),
}

impl Inspect {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let mut containers = Vec::new();
        let mut volumes = Vec::new();
        let mut services = Vec::new();
        if let Some(api) = connect().await? {
            containers = Container::all(&api).await?;
            volumes = Volume::all(&api).await?;
            services = list_visible(&api, PROJECT_LABEL).await?;
        }
        let kind = self.kind.as_deref().unwrap_or("object");
        let mut found = Vec::new();
        let mut missing = Vec::new();
        for name in &self.names {
            if kind != "volume"
                && let Some(container) = Container::find(&containers, name)?
            {
                let mut container = container.clone();
                container.reveal_variables().await?;
                found.push(Details::Container(Box::new(ContainerDetails::new(&container, &services, &volumes))));
            } else if kind != "container"
                && let Some(volume) = Volume::find(&volumes, name)?
            {
                found.push(Details::Volume(VolumeDetails::new(volume)));
            } else {
                missing.push(anyhow!("No such {kind}: {name}"));
            }
        }
        match &self.format {
            Format::Json => out::println(serde_json::to_string(&found)?)?,
            format => format.print(&found, |all| out::println(serde_json::to_string_pretty(all)?))?,
        }
        errors::combine_errors(missing)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ContainerDetails {
    id: String,
    name: String,
    created: String,
    /// The image's ID.
    image: Str,
    restart_count: i32,
    state: State,
    config: Config,
    mounts: Vec<Mount>,
    network_settings: NetworkSettings,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct State {
    status: &'static str,
    running: bool,
    paused: bool,
    restarting: bool,
    #[serde(rename = "OOMKilled")]
    oom_killed: bool,
    exit_code: i32,
    started_at: String,
    finished_at: String,
    health: Option<Health>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Health {
    status: &'static str,
}

/// What the Compose file has set. The image's own settings are not included.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Config {
    hostname: String,
    image: Str,
    entrypoint: Vec<String>,
    cmd: Vec<String>,
    env: Vec<String>,
    working_dir: Str,
    labels: BTreeMap<String, String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Mount {
    #[serde(rename = "Type")]
    kind: &'static str,
    /// Empty for a bind mount.
    pub(super) name: String,
    /// The path on the host, or empty for a volume.
    pub(super) source: Str,
    pub(super) destination: Str,
    #[serde(rename = "RW")]
    pub(super) is_writable: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct NetworkSettings {
    #[serde(rename = "IPAddress")]
    ip_address: Str,
    ports: BTreeMap<String, Vec<Binding>>,
    networks: BTreeMap<String, Endpoint>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Binding {
    host_ip: String,
    host_port: String,
}

#[derive(Serialize)]
struct Endpoint {
    #[serde(rename = "IPAddress")]
    ip_address: Str,
}

/// Formats a time. A missing one is Go's zero time.
fn time_text(time: Option<Time>) -> String {
    if time.is_some() { timestamp(time).to_string() } else { "0001-01-01T00:00:00Z".to_owned() }
}

impl ContainerDetails {
    fn new(container: &Container, services: &[Service], volumes: &[Volume]) -> Self {
        let pod = &container.pod;
        let summary = Summary::new(container, services);
        let spec = pod.spec.containers.first().cloned().unwrap_or_default();
        let status = status_of(pod).cloned().unwrap_or_default();
        let end = status.state.terminated.as_ref().or(status.last_state.terminated.as_ref());
        let started_at = status.state.running.as_ref().map_or(end.and_then(|end| end.started_at), |it| it.started_at);
        let running = matches!(summary.state, "running" | "paused" | "restarting");
        ContainerDetails {
            id: container.id(),
            name: format!("/{}", summary.name),
            created: time_text(pod.metadata.creation_timestamp),
            image: status.image_id.0.clone(),
            restart_count: status.restart_count.0,
            state: State {
                status: summary.state,
                running,
                paused: summary.state == "paused",
                restarting: summary.state == "restarting",
                oom_killed: status.state.running.is_none() && end.is_some_and(|end| end.reason == "OOMKilled"),
                exit_code: summary.exit_code,
                started_at: time_text(started_at),
                finished_at: time_text(end.and_then(|end| end.finished_at)),
                health: (!summary.health.is_empty()).then_some(Health { status: summary.health }),
            },
            config: Config {
                hostname: pod.hostname().to_string(),
                image: spec.image.clone(),
                entrypoint: spec.command.iter().map(Str::to_string).collect(),
                cmd: spec.args.iter().map(Str::to_string).collect(),
                env: spec.env.iter().map(|it| format!("{}={}", it.name, it.value)).collect(),
                working_dir: spec.working_dir.clone(),
                labels: container.labels(),
            },
            mounts: mounts(container, volumes),
            network_settings: NetworkSettings::new(container, &summary, running),
        }
    }
}

pub(super) fn mounts(container: &Container, volumes: &[Volume]) -> Vec<Mount> {
    let pod = &container.pod;
    let mut mounts = Vec::new();
    for mount in pod.spec.containers.iter().flat_map(|container| &container.volume_mounts) {
        let Some(volume) = pod.spec.volumes.iter().find(|volume| volume.name == mount.name) else { continue };
        let (kind, name, source) = if let Some(host_path) = &volume.host_path {
            ("bind", String::new(), host_path.path.clone())
        } else if let Some(claim) = volume.claim_of("") {
            let known = volumes.iter().find(|it| it.metadata.name == claim && it.is_used_by(container));
            ("volume", known.map_or_else(|| claim.to_string(), |known| known.name.clone()), Str::default())
        } else {
            continue;
        };
        mounts.push(Mount { kind, name, source, destination: mount.mount_path.clone(), is_writable: !mount.read_only });
    }
    mounts
}

impl NetworkSettings {
    fn new(container: &Container, summary: &Summary, is_running: bool) -> Self {
        let ip_address = if is_running { container.pod.status.pod_ip.clone() } else { Str::default() };
        let mut ports: BTreeMap<String, Vec<Binding>> = BTreeMap::new();
        for port in &summary.publishers {
            let binding =
                Binding { host_ip: port.on_host().ip().to_string(), host_port: port.on_host().port().to_string() };
            ports.entry(format!("{}/{}", port.target_port, port.protocol)).or_default().push(binding);
        }
        let networks = container.networks().into_iter().map(|name| (name, Endpoint { ip_address: ip_address.clone() }));
        NetworkSettings { networks: networks.collect(), ip_address, ports }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct VolumeDetails {
    name: String,
    created_at: String,
    driver: &'static str,
    scope: &'static str,
    labels: BTreeMap<String, String>,
}

impl VolumeDetails {
    fn new(volume: &Volume) -> Self {
        let created_at = time_text(volume.metadata.creation_timestamp);
        VolumeDetails {
            name: volume.name.clone(),
            created_at,
            driver: "local",
            scope: "local",
            labels: volume.labels(),
        }
    }
}
