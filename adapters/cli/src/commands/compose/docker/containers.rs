//! `docker ps`, `exec`, `logs` and `cp`.

use super::super::copy::Transfer;
use super::super::exec::CommandFlags;
use super::super::format::{Format, print_table};
use super::super::logs::LogFlags;
use super::super::summary::{STATES, Summary, is_listed, short_id};
use super::super::target::Found;
use super::filters::{Filter, passes};
use super::inspect::mounts;
use super::lookup::{connect, find, find_running};
use crate::container_streams::Streams;
use crate::project_logs::Prefix;
use crate::{host, out};
use anyhow::{Context as _, ensure};
use clap::Args;
use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::process::ExitCode;
use steersman_compose::PROJECT_LABEL;
use steersman_domain::ImageReference;
use steersman_projects::project::containers::{Container, list_visible};
use steersman_projects::project::volumes::Volume;

#[derive(Debug, Args)]
pub(super) struct Ps {
    /// Also show containers that are not running
    #[arg(short, long)]
    all: bool,
    /// Show only matching containers. The keys are name, id, label, status, health, exited, ancestor, network, publish and volume
    #[arg(short, long = "filter", value_name = "KEY=VALUE", value_parser = parse_filter)]
    filters: Vec<Filter>,
    /// Output format: `table`, `json` for one object per line, or a Go template such as '{{.Names}}'
    #[arg(long, default_value = "table", value_parser = Format::parse)]
    format: Format,
    /// Show only the newest N containers, including those that are not running
    #[arg(short = 'n', long, value_name = "N")]
    last: Option<usize>,
    /// The same as `--last 1`
    #[arg(short, long, conflicts_with = "last")]
    latest: bool,
    /// Do not shorten commands and IDs
    #[arg(long)]
    no_trunc: bool,
    /// Print only IDs
    #[arg(short, long)]
    quiet: bool,
}

fn parse_filter(text: &str) -> Result<Filter, String> {
    let filter = Filter::parse(
        text,
        &["name", "id", "label", "status", "health", "exited", "ancestor", "network", "publish", "volume"],
    )?;
    let is_state = STATES.contains(&filter.value.as_str()) || matches!(filter.value.as_str(), "dead" | "removing");
    if filter.key == "status" && !is_state {
        Err(format!("the status must be one of {}", STATES.join(", ")))
    } else {
        Ok(filter)
    }
}

fn is_match(filter: &Filter, container: &Container, summary: &Summary, volumes: &[Volume]) -> bool {
    let value = filter.value.as_str();
    match filter.key.as_str() {
        "name" => filter.matches_name(&summary.name) || filter.matches_name(&format!("/{}", summary.name)),
        "id" => container.id().starts_with(value),
        "label" => filter.matches_label(&container.labels()),
        "status" => summary.state == value,
        "health" => summary.health == if value == "none" { "" } else { value },
        "exited" => summary.state == "exited" && summary.exit_code.to_string() == value,
        "ancestor" => is_same_image(&summary.image, value),
        "publish" => summary.publishers.iter().any(|port| {
            let number = port.published_port.to_string();
            value == number && port.protocol == "tcp" || value == format!("{number}/{}", port.protocol)
        }),
        "volume" => mounts(container, volumes).iter().any(|mount| mount.name == value || mount.destination == value),
        _ => container.networks().iter().any(|network| network == value),
    }
}

/// Compares two image names in any spelling, such as `box:1` and `docker.io/library/box:1`. A digest counts only if
/// `wanted` has one, because a release adds it to the name.
fn is_same_image(own: &str, wanted: &str) -> bool {
    let own = if wanted.contains('@') { own } else { own.split_once('@').map_or(own, |(name, _)| name) };
    own.parse::<ImageReference>().is_ok_and(|own| wanted.parse().is_ok_and(|wanted: ImageReference| own == wanted))
}

impl Ps {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let limit = if self.latest { Some(1) } else { self.last };
        let shows_all = self.all || limit.is_some() || self.filters.iter().any(|filter| filter.key == "status");
        let mut shown = Vec::new();
        if let Some(api) = connect().await? {
            let mut containers = Container::all(&api).await?;
            containers.sort_by_key(|container| std::cmp::Reverse(container.pod.metadata.creation_timestamp));
            let services = list_visible(&api, PROJECT_LABEL).await?;
            let needs_volumes =
                !matches!(self.format, Format::Table) || self.filters.iter().any(|filter| filter.key == "volume");
            let volumes = if needs_volumes { Volume::all(&api).await? } else { Vec::new() };
            for container in &mut containers {
                container.reveal_variables().await?;
                let mut summary = Summary::new(container, &services);
                summary.id = if self.no_trunc { container.id() } else { short_id(container) };
                let sources = mounts(container, &volumes).into_iter().map(|mount| mount.name + &mount.source);
                summary.mounts = Some(Vec::from_iter(sources).join(","));
                summary.command =
                    if self.no_trunc { format!("{:?}", summary.command) } else { summary.short_command() };
                if (shows_all || is_listed(summary.state))
                    && passes(&self.filters, |it| is_match(it, container, &summary, &volumes))
                {
                    shown.push(summary);
                }
            }
        }
        shown.truncate(limit.unwrap_or(usize::MAX));
        if self.quiet {
            return shown.iter().try_for_each(|summary| out::println(&summary.id));
        }
        let head = ["CONTAINER ID", "IMAGE", "COMMAND", "CREATED", "STATUS", "PORTS", "NAMES"];
        self.format.print_labelled(&shown, |it| it.labels.to_object(), |all| print_table(&head, all.iter().map(row)))
    }
}

fn row(summary: &Summary) -> Vec<String> {
    let Summary { id, image, command, running_for, status, ports, name, .. } = summary;
    [id, image, command, running_for, status, ports, name].map(String::clone).into()
}

/// Unlike Compose, Docker passes no input and allocates no terminal by default.
#[derive(Debug, Args)]
pub(super) struct TerminalFlags {
    /// Pass standard input to the command
    #[arg(short, long)]
    interactive: bool,
    /// Allocate a terminal
    #[arg(short, long)]
    tty: bool,
}

impl TerminalFlags {
    pub(super) fn streams(&self, is_detached: bool) -> anyhow::Result<Streams> {
        let needs_terminal = self.interactive && self.tty && !is_detached;
        ensure!(!needs_terminal || std::io::stdin().is_terminal(), "the input device is not a TTY: remove -t");
        Ok(Streams { has_input: self.interactive, has_terminal: self.tty })
    }
}

#[derive(Debug, Args)]
pub(super) struct Exec {
    #[command(flatten)]
    command: CommandFlags,
    #[command(flatten)]
    terminal: TerminalFlags,
    /// File with a NAME=VALUE on each line; can be repeated
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Container name or ID, followed by the command and its arguments
    #[arg(value_names = ["CONTAINER", "COMMAND"], required = true, num_args = 2.., trailing_var_arg = true)]
    words: Vec<String>,
}

impl Exec {
    pub(super) async fn run(mut self) -> anyhow::Result<ExitCode> {
        // Later variables override earlier ones, and --env overrides every file.
        for file in self.env_file.iter().rev() {
            let text = host::read_text(file)?;
            let lines = text.lines().map(str::trim_start);
            let variables = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned);
            self.command.environment.splice(..0, variables);
        }
        let streams = self.terminal.streams(self.command.detach)?;
        let (name, words) = self.words.split_first().context("specify a container")?;
        let container = find_running(name).await?;
        self.command.with_docker_codes(self.command.run(&container.project, &container.pod, words, streams).await)
    }
}

#[derive(Debug, Args)]
pub(super) struct Logs {
    #[command(flatten)]
    flags: LogFlags,
    /// Container name or ID
    container: String,
}

impl Logs {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Container { project, service, pod, .. } = find(&self.container).await?;
        let found = Found { project, services: vec![service], written: None };
        let select = |found: &Found| found.services.iter().map(|it| it.narrowed_to(&pod.metadata.uid)).collect();
        self.flags.show(found, Prefix::None, select).await
    }
}

#[derive(Debug, Args)]
pub(super) struct Copy {
    /// CONTAINER:PATH or a local path. Use `DIR/.` to copy a directory's contents
    source: String,
    /// A local path or CONTAINER:PATH. If this is an existing directory, the source is copied into it and keeps its name
    destination: String,
    /// Has no effect, because progress is never shown
    #[arg(short = 'q', long = "quiet")]
    _quiet: bool,
}

impl Copy {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let transfer = Transfer::parse(&self.source, &self.destination)?;
        let container = find_running(transfer.owner).await?;
        transfer.run(&container.project, &[&container.pod]).await
    }
}
