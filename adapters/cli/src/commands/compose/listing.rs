//! `compose ps`, `ls` and `port`. Their JSON has the fields of Docker's.

use super::format::{Format, print_table};
use super::summary::{Publisher, STATES, Summary, is_listed, short_id, state};
use super::target::{IfStopped, ProjectFlags};
use crate::out;
use anyhow::Context as _;
use clap::{Args, ValueEnum};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use steersman_projects::apply::project::FILES;
use steersman_projects::project::Project;
use steersman_projects::project::containers::{Container, all_projects};
use steersman_projects::project::services::Service;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ListFormat {
    Table,
    Json,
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
    /// Output format: `table`, `json` for one object per line, or a Go template such as '{{.Name}}'
    #[arg(long, default_value = "table", value_parser = Format::parse)]
    format: Format,
    /// Do not shorten commands and IDs
    #[arg(long)]
    no_trunc: bool,
    /// Print only pod names. When run as `docker compose`, print container IDs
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
                for mut container in Container::all_of(&found.project, service) {
                    container.reveal_variables().await?;
                    let mut summary = Summary::new(&container, &published);
                    if flags.is_shim {
                        summary.id = if self.quiet || self.no_trunc { container.id() } else { short_id(&container) };
                    }
                    containers.push(summary);
                }
            }
        }
        containers.retain(|container| self.shows(container));
        if self.services {
            let services: BTreeSet<String> = containers.into_iter().map(|container| container.service).collect();
            return services.iter().try_for_each(out::println);
        }
        if self.quiet {
            return containers.iter().try_for_each(|container| out::println(&container.id));
        }
        let head = ["NAME", "IMAGE", "COMMAND", "SERVICE", "CREATED", "STATUS", "PORTS"];
        self.format.print_labelled(
            &containers,
            |it| it.labels.to_object(),
            |all| print_table(&head, all.iter().map(|container| self.row(container))),
        )
    }

    fn row(&self, container: &Summary) -> Vec<String> {
        let command = if self.no_trunc { format!("{:?}", container.command) } else { container.short_command() };
        let Summary { name, image, service, running_for, status, ports, .. } = container;
        [name, image, &command, service, running_for, status, ports].map(String::clone).into()
    }

    fn shows(&self, container: &Summary) -> bool {
        let has_state = match self.status.as_slice() {
            [] => self.all || is_listed(container.state),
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
    #[arg(long, value_enum, default_value_t = ListFormat::Table)]
    format: ListFormat,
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
            projects.extend(
                all_projects(&api, true).await?.iter().filter_map(|(project, services)| self.line(project, services)),
            );
        }
        match self.format {
            _ if self.quiet => projects.iter().try_for_each(|project| out::println(&project.name)),
            ListFormat::Json => out::println(serde_json::to_string(&projects)?),
            ListFormat::Table => {
                let rows = projects.into_iter().map(|project| vec![project.name, project.status, project.config_files]);
                print_table(&["NAME", "STATUS", "CONFIG FILES"], rows)
            }
        }
    }

    fn line(&self, project: &Project, services: &[Service]) -> Option<Listed> {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for container in services.iter().flat_map(|service| Container::all_of(project, service)) {
            *counts.entry(state(&container.pod)).or_default() += 1;
        }
        counts.retain(|state, _| self.all || is_listed(state));
        let status: Vec<String> = counts.iter().map(|(state, count)| format!("{state}({count})")).collect();
        let recorded =
            services.iter().filter_map(|service| serde_json::from_str::<Vec<String>>(service.annotation(FILES)?).ok());
        let files: Vec<String> = recorded.flatten().collect::<BTreeSet<_>>().into_iter().collect();
        (self.all || !status.is_empty()).then(|| Listed {
            name: project.name.clone(),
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
