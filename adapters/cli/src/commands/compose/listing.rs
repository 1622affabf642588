//! `compose ps`, `ls` and `port`. Their JSON has the fields of Docker's.

use super::target::{IfStopped, ProjectFlags};
use crate::client::has_status;
use crate::out;
use anyhow::Context as _;
use clap::{Args, ValueEnum};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use steersman_compose::{HEALTHY_WITHIN, PROJECT_LABEL, SERVICE_LABEL};
use steersman_domain::{IntOrString, Pod, Protocol, Str, Time};
use steersman_projects::apply::project::FILES;
use steersman_projects::project::services::{Service, Workloads, status_of};
use steersman_projects::project::stage::Stage;
use steersman_projects::project::{Project, list};

/// The characters of a command that the table shows.
const COMMAND_CHARS: usize = 20;
const STATES: [&str; 4] = ["created", "running", "restarting", "exited"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    Table,
    Json,
}

/// A published port.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Publisher {
    #[serde(rename = "URL")]
    address: IpAddr,
    target_port: i32,
    published_port: u16,
    protocol: &'static str,
}

impl Publisher {
    fn new(address: &str, published: i32, target_port: i32, protocol: Protocol) -> Self {
        let protocol = match protocol {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
            Protocol::Sctp => "sctp",
        };
        let address = address.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        Publisher { address, target_port, published_port: u16::try_from(published).unwrap_or(0), protocol }
    }

    /// Returns the ports of a pod: its own, and those of the Services that publish its service.
    fn all_of(pod: &Pod, services: &[steersman_domain::Service]) -> Vec<Self> {
        let own =
            pod.host_ports().map(|(port, number)| Self::new(&port.host_ip, number, port.container_port, port.protocol));
        let mut publishers: Vec<Self> = own.collect();
        let name = pod.metadata.labels.get(SERVICE_LABEL);
        for service in services.iter().filter(|service| service.metadata.labels.get(SERVICE_LABEL) == name) {
            for port in &service.spec.ports {
                let Some(IntOrString::Int(target)) = port.target_port else { continue };
                match service.spec.kind.as_str() {
                    "LoadBalancer" => publishers.push(Self::new("", port.port, target, port.protocol)),
                    "NodePort" => publishers.push(Self::new("", port.node_port, target, port.protocol)),
                    _ => {}
                }
            }
        }
        publishers
    }

    fn on_host(&self) -> SocketAddr {
        SocketAddr::new(self.address, self.published_port)
    }
}

/// A line of `ps`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Container {
    /// The name of the pod.
    #[serde(rename = "ID")]
    id: String,
    name: String,
    image: String,
    command: String,
    project: String,
    service: String,
    /// In seconds since 1970.
    created: i64,
    state: &'static str,
    status: String,
    health: &'static str,
    exit_code: i32,
    ports: String,
    publishers: Vec<Publisher>,
}

fn age(time: Option<Time>) -> i64 {
    time.map_or(0, |time| out::now() - time.secs())
}

/// Returns Docker's word for the state of a container.
fn state(stage: &Stage) -> &'static str {
    match stage {
        Stage::Running { .. } => "running",
        Stage::Restarting(_) => "restarting",
        Stage::Exited(_) | Stage::Stopped(Some(_)) => "exited",
        Stage::Created | Stage::Unscheduled(_) | Stage::Blocked(_) | Stage::Stopped(None) => "created",
    }
}

impl Container {
    fn new(project: &Project, service: &Service, pod: &Pod, number: usize, publishers: Vec<Publisher>) -> Self {
        let stage = Stage::of(pod);
        let status = status_of(pod).cloned().unwrap_or_default();
        let up_for = age(status.state.running.and_then(|running| running.started_at));
        let ended = status.state.terminated.or(status.last_state.terminated).and_then(|end| end.finished_at);
        let ended = out::duration(age(ended));
        let spec = pod.spec.containers.first().cloned().unwrap_or_default();
        let limit = service.annotation(HEALTHY_WITHIN).and_then(|seconds| seconds.parse::<i64>().ok());
        let health = match stage {
            _ if limit.is_none() && spec.readiness_probe.is_none() => "",
            Stage::Running { is_ready: true } => "healthy",
            Stage::Running { is_ready: false } if limit.is_some_and(|limit| up_for > limit) => "unhealthy",
            Stage::Running { is_ready: false } => "starting",
            _ => "",
        };
        let (text, exit_code) = match &stage {
            Stage::Running { .. } if health.is_empty() => (format!("Up {}", out::duration(up_for)), 0),
            Stage::Running { .. } => (format!("Up {} ({health})", out::duration(up_for)), 0),
            Stage::Restarting(code) => (format!("Restarting ({code}) {ended} ago"), *code),
            Stage::Exited(code) | Stage::Stopped(Some(code)) => (format!("Exited ({code}) {ended} ago"), *code),
            Stage::Blocked(_) | Stage::Unscheduled(_) => ("Created (blocked: see `steer why`)".to_owned(), 0),
            Stage::Created | Stage::Stopped(None) => ("Created".to_owned(), 0),
        };
        let publishers = if matches!(stage, Stage::Running { .. }) { publishers } else { Vec::new() };
        let ports = publishers.iter().map(|port| format!("{}->{}/{}", port.on_host(), port.target_port, port.protocol));
        Container {
            id: pod.metadata.name.to_string(),
            name: project.container_name(service, number),
            image: spec.image.to_string(),
            command: spec.command.iter().chain(&spec.args).map(Str::as_str).collect::<Vec<_>>().join(" "),
            project: project.name.clone(),
            service: service.one_off_of().unwrap_or(&service.key).to_owned(),
            created: pod.metadata.creation_timestamp.map_or(0, Time::secs),
            state: state(&stage),
            status: text,
            health,
            exit_code,
            ports: ports.collect::<Vec<_>>().join(", "),
            publishers,
        }
    }

    fn row(self) -> Vec<String> {
        let command = format!("{:?}", self.command.chars().take(COMMAND_CHARS).collect::<String>());
        let created = format!("{} ago", out::duration(out::now() - self.created));
        vec![self.name, self.image, command, self.service, created, self.status, self.ports]
    }
}

fn print_table(head: &[&str], rows: impl Iterator<Item = Vec<String>>) -> anyhow::Result<()> {
    let head = head.iter().map(|title| (*title).to_owned()).collect();
    out::print(out::columns(&[head].into_iter().chain(rows).collect::<Vec<_>>(), false))
}

#[derive(Debug, Args)]
pub(super) struct Ps {
    /// Services to list. Default: all
    #[arg(value_name = "SERVICE")]
    names: Vec<String>,
    /// Also show containers that are not running, and containers created by `run`
    #[arg(short, long)]
    all: bool,
    /// Show only containers in this state; can be repeated
    #[arg(long, value_name = "STATE", value_parser = STATES)]
    status: Vec<String>,
    /// The same as --status, written as `status=STATE`
    #[arg(long, value_name = "FILTER", value_parser = parse_filter)]
    filter: Vec<String>,
    /// Output format. JSON output is one object per line
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
    /// Print only pod names
    #[arg(short, long, conflicts_with = "services")]
    quiet: bool,
    /// Print only service names
    #[arg(long)]
    services: bool,
}

fn parse_filter(text: &str) -> Result<String, String> {
    let state = text.strip_prefix("status=").filter(|state| STATES.contains(state));
    state.map(str::to_owned).ok_or_else(|| format!("write status=STATE, with one of {}", STATES.join(", ")))
}

impl Ps {
    pub(super) async fn run(mut self, flags: &ProjectFlags) -> anyhow::Result<()> {
        self.status.append(&mut self.filter);
        let mut containers = Vec::new();
        if let Some(found) = flags.find(&self.names, IfStopped::Fail).await? {
            let published = found.project.list().await?;
            for service in found.services.iter().filter(|service| self.all || service.one_off_of().is_none()) {
                for (pod, number) in service.staying_pods().zip(1..) {
                    containers.push(Container::new(
                        &found.project,
                        service,
                        pod,
                        number,
                        Publisher::all_of(pod, &published),
                    ));
                }
            }
        }
        containers.retain(|container| self.shows(container));
        if self.services {
            let services: BTreeSet<String> = containers.into_iter().map(|container| container.service).collect();
            return services.iter().try_for_each(out::println);
        }
        match self.format {
            _ if self.quiet => containers.iter().try_for_each(|container| out::println(&container.id)),
            Format::Json => containers.iter().try_for_each(|container| out::println(serde_json::to_string(container)?)),
            Format::Table => {
                let head = ["NAME", "IMAGE", "COMMAND", "SERVICE", "CREATED", "STATUS", "PORTS"];
                print_table(&head, containers.into_iter().map(Container::row))
            }
        }
    }

    fn shows(&self, container: &Container) -> bool {
        let has_state = match self.status.as_slice() {
            [] => self.all || matches!(container.state, "running" | "restarting"),
            states => states.iter().any(|state| state == container.state),
        };
        has_state && (self.names.is_empty() || self.names.contains(&container.service))
    }
}

#[derive(Debug, Args)]
pub(super) struct Ls {
    /// Also show projects with no running containers
    #[arg(short, long)]
    all: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
    /// Print only project names
    #[arg(short, long)]
    quiet: bool,
}

/// A line of `ls`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Listed {
    name: String,
    status: String,
    config_files: String,
}

impl Ls {
    pub(super) async fn run(self, flags: &ProjectFlags) -> anyhow::Result<()> {
        let mut projects = Vec::new();
        if let Some(api) = flags.connect(IfStopped::Fail, &[]).await? {
            let mut namespace = None;
            let workloads = match Workloads::list(&api, namespace, PROJECT_LABEL).await {
                Err(error) if has_status(&error, 403) => {
                    let own = api.namespace.as_str();
                    out::eprintln(format!("note: you may not list all projects, so only the namespace {own} is shown"));
                    namespace = Some(own);
                    Workloads::list(&api, namespace, PROJECT_LABEL).await?
                }
                listed => listed?,
            };
            let mut by_project: BTreeMap<(Str, Str), Vec<Service>> = BTreeMap::new();
            for service in workloads.into_services(list(&api, namespace, PROJECT_LABEL).await?) {
                let name = service.metadata.labels.get(PROJECT_LABEL).cloned().unwrap_or_default();
                by_project.entry((name, service.metadata.namespace.clone())).or_default().push(service);
            }
            projects.extend(by_project.iter().filter_map(|((name, _), services)| self.line(name, services)));
        }
        match self.format {
            _ if self.quiet => projects.iter().try_for_each(|project| out::println(&project.name)),
            Format::Json => out::println(serde_json::to_string(&projects)?),
            Format::Table => {
                let rows = projects.into_iter().map(|project| vec![project.name, project.status, project.config_files]);
                print_table(&["NAME", "STATUS", "CONFIG FILES"], rows)
            }
        }
    }

    fn line(&self, name: &str, services: &[Service]) -> Option<Listed> {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for pod in services.iter().flat_map(Service::staying_pods) {
            *counts.entry(state(&Stage::of(pod))).or_default() += 1;
        }
        counts.retain(|state, _| self.all || matches!(*state, "running" | "restarting"));
        let status: Vec<String> = counts.iter().map(|(state, count)| format!("{state}({count})")).collect();
        let recorded =
            services.iter().filter_map(|service| serde_json::from_str::<Vec<String>>(service.annotation(FILES)?).ok());
        let files: Vec<String> = recorded.flatten().collect::<BTreeSet<_>>().into_iter().collect();
        (self.all || !status.is_empty()).then(|| Listed {
            name: name.to_owned(),
            status: status.join(", "),
            config_files: files.join(","),
        })
    }
}

#[derive(Debug, Args)]
pub(super) struct Port {
    service: String,
    /// Container port
    port: u16,
    #[arg(long, default_value = "tcp", value_parser = ["tcp", "udp"], help = "Port protocol")]
    protocol: String,
    /// Index of the container, if the service has more than one
    #[arg(long, value_name = "N")]
    index: Option<usize>,
}

impl Port {
    pub(super) async fn run(self, flags: &ProjectFlags) -> anyhow::Result<()> {
        let found = flags.find_service(&self.service).await?;
        let pod = found.running_pods(&self.service, self.index)?[0];
        let publishers = Publisher::all_of(pod, &found.project.list().await?);
        let wanted =
            publishers.iter().find(|port| port.target_port == i32::from(self.port) && port.protocol == self.protocol);
        let wanted = wanted
            .with_context(|| format!("{} does not publish port {}/{}", self.service, self.port, self.protocol))?;
        out::println(wanted.on_host().to_string())
    }
}
