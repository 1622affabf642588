//! `docker volume`.

use super::super::format::{Format, print_table};
use super::super::summary::Labels;
use super::super::target::{IfStopped, ProjectFlags};
use super::filters::{Filter, passes};
use super::inspect::Inspect;
use super::lookup::connect;
use crate::client::ApiClient;
use crate::compose_flags::ReleasedFlag;
use crate::{errors, out};
use anyhow::{Context as _, anyhow, ensure};
use clap::Subcommand;
use serde::Serialize;
use steersman_compose::namespace_of;
use steersman_projects::project::Project;
use steersman_projects::project::containers::Container;
use steersman_projects::project::volumes::Volume;

/// The project for containers and volumes that belong to no other.
const DEFAULT_PROJECT: &str = "docker";

#[derive(Debug, Subcommand)]
pub(super) enum VolumeCommand {
    /// List the volumes of all projects
    #[command(alias = "list")]
    Ls {
        /// Show only matching volumes. The keys are name, label and dangling
        #[arg(short, long = "filter", value_name = "KEY=VALUE", value_parser = parse_filter)]
        filters: Vec<Filter>,
        /// Output format: `table`, `json` for one object per line, or a Go template such as '{{.Name}}'
        #[arg(long, default_value = "table", value_parser = Format::parse)]
        format: Format,
        /// Print only names
        #[arg(short, long)]
        quiet: bool,
    },
    /// Create a volume. If the Compose file in this directory uses it, the volume is created for that project
    Create {
        /// Name of the volume
        #[arg(required_unless_present = "flagged_name")]
        name: Option<String>,
        #[arg(long = "name", hide = true, conflicts_with = "name")]
        flagged_name: Option<String>,
    },
    /// Print the details of volumes
    Inspect {
        /// Output format: `json`, or a Go template such as '{{.Name}}'. Default: indented JSON
        #[arg(short, long, default_value = "", hide_default_value = true, value_parser = Format::parse)]
        format: Format,
        /// Volume names
        #[arg(value_name = "VOLUME", required = true)]
        names: Vec<String>,
    },
    /// Delete volumes that no container uses, along with their data
    #[command(alias = "remove")]
    Rm {
        /// Succeed even if a volume does not exist
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        released: ReleasedFlag,
        /// Volume names
        #[arg(value_name = "VOLUME", required = true)]
        names: Vec<String>,
    },
    /// Delete the anonymous volumes that no container uses, along with their data
    Prune {
        /// Also delete unused volumes that have a name
        #[arg(short, long)]
        all: bool,
        /// Delete only matching volumes. The keys are name, label and dangling
        #[arg(long = "filter", value_name = "KEY=VALUE", value_parser = parse_filter)]
        filters: Vec<Filter>,
        /// Do not ask for confirmation
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        released: ReleasedFlag,
    },
}

/// A line of `ls`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Listed {
    name: String,
    driver: &'static str,
    scope: &'static str,
    labels: Labels,
}

fn parse_filter(text: &str) -> Result<Filter, String> {
    let filter = Filter::parse(text, &["name", "label", "dangling"])?;
    let is_boolean = matches!(filter.value.as_str(), "true" | "1" | "false" | "0");
    if filter.key == "dangling" && !is_boolean { Err("dangling must be true or false".to_owned()) } else { Ok(filter) }
}

pub(super) fn default_project(api: &ApiClient) -> Project {
    // A grant's kubeconfig names the only namespace that its user may change.
    let namespace = if api.namespace == "default" { DEFAULT_PROJECT } else { &api.namespace };
    Project { api: api.clone(), name: DEFAULT_PROJECT.to_owned(), namespace: namespace.to_owned() }
}

/// The volumes in the cluster, and the containers that may use them.
#[derive(Default)]
struct Inventory {
    api: Option<ApiClient>,
    volumes: Vec<Volume>,
    containers: Vec<Container>,
}

impl Inventory {
    async fn read() -> anyhow::Result<Self> {
        let Some(api) = connect().await? else { return Ok(Self::default()) };
        Ok(Inventory { volumes: Volume::all(&api).await?, containers: Container::all(&api).await?, api: Some(api) })
    }

    fn is_unused(&self, volume: &Volume) -> bool {
        !self.containers.iter().any(|container| volume.is_used_by(container))
    }

    fn matching(&self, filters: &[Filter]) -> Vec<&Volume> {
        self.volumes.iter().filter(|volume| passes(filters, |filter| self.is_match(filter, volume))).collect()
    }

    fn is_match(&self, filter: &Filter, volume: &Volume) -> bool {
        match filter.key.as_str() {
            "name" => filter.matches_name(&volume.name),
            "label" => filter.matches_label(&volume.labels()),
            _ => self.is_unused(volume) == matches!(filter.value.as_str(), "true" | "1"),
        }
    }

    async fn remove(&self, volume: &Volume, released: ReleasedFlag) -> anyhow::Result<()> {
        let api = self.api.as_ref().context("there is no cluster")?;
        api.announce(&volume.metadata.namespace, &[]);
        let effect = format!("this command deletes the volume {} and its data", volume.name);
        released.confirm(&volume.project(api), &effect).await?;
        volume.remove(api, &self.containers).await?;
        out::println(&volume.name)
    }
}

impl VolumeCommand {
    pub(super) fn only_reads(&self) -> bool {
        matches!(self, VolumeCommand::Ls { .. } | VolumeCommand::Inspect { .. })
    }

    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            VolumeCommand::Ls { filters, format, quiet } => {
                list(&Inventory::read().await?.matching(&filters), &format, quiet)
            }
            VolumeCommand::Create { name, flagged_name } => create(&name.or(flagged_name).unwrap_or_default()).await,
            VolumeCommand::Inspect { format, names } => {
                Inspect { format, kind: Some("volume".to_owned()), names }.run().await
            }
            VolumeCommand::Rm { force, released, names } => {
                let inventory = Inventory::read().await?;
                let mut failures = Vec::new();
                for name in &names {
                    match Volume::find(&inventory.volumes, name)? {
                        Some(volume) => failures.extend(inventory.remove(volume, released).await.err()),
                        None if force => {}
                        None => failures.push(anyhow!("No such volume: {name}")),
                    }
                }
                errors::combine_errors(failures)
            }
            VolumeCommand::Prune { all, filters, force, released } => {
                let inventory = Inventory::read().await?;
                let mut unused = inventory.matching(&filters);
                unused.retain(|volume| inventory.is_unused(volume) && (all || volume.is_anonymous()));
                if !force && !unused.is_empty() {
                    confirm(&unused)?;
                }
                let mut failures = Vec::new();
                for volume in unused {
                    failures.extend(inventory.remove(volume, released).await.err());
                }
                errors::combine_errors(failures)
            }
        }
    }
}

fn confirm(volumes: &[&Volume]) -> anyhow::Result<()> {
    let names = Vec::from_iter(volumes.iter().map(|volume| volume.name.as_str())).join(", ");
    let is_confirmed = crate::prompt::confirm(&format!("Delete these volumes and their data: {names}?"))? == Some(true);
    ensure!(is_confirmed, "nothing was deleted: use --force to skip the prompt");
    Ok(())
}

fn list(volumes: &[&Volume], format: &Format, is_quiet: bool) -> anyhow::Result<()> {
    if is_quiet {
        return volumes.iter().try_for_each(|volume| out::println(&volume.name));
    }
    let mut lines = Vec::new();
    for volume in volumes {
        let labels = Labels(volume.labels());
        lines.push(Listed { name: volume.name.clone(), driver: "local", scope: "local", labels });
    }
    format.print_labelled(
        &lines,
        |line| line.labels.to_object(),
        |all| {
            print_table(
                &["DRIVER", "VOLUME NAME"],
                all.iter().map(|line| vec![line.driver.to_owned(), line.name.clone()]),
            )
        },
    )
}

async fn create(name: &str) -> anyhow::Result<()> {
    ensure!(!name.is_empty(), "the volume needs a name");
    let flags = ProjectFlags::of_shim();
    let api = flags.connect(IfStopped::Create, &[]).await?.context("there is no cluster")?;
    // A claim belongs to one namespace, so an `external` volume must be created in its project's namespace.
    let user = flags.load(&[]).ok().filter(|written| written.volumes.values().any(|it| it.external && it.name == name));
    let is_external = user.is_some();
    let project = match user {
        Some(written) => Project { api: api.clone(), namespace: namespace_of(&written.name), name: written.name },
        None => default_project(&api),
    };
    let mut existing = Volume::all(&api).await?.into_iter().filter(|volume| volume.name == name);
    if !existing.any(|volume| !is_external || volume.metadata.namespace == project.namespace) {
        api.announce(&project.namespace, &[]);
        Volume::create(&project, name).await?;
    }
    out::println(name)
}
