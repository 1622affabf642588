//! `compose config`: prints the project as the loader has resolved it. It needs no cluster.

use super::target::{ProjectFlags, check_names};
use crate::out;
use anyhow::Context as _;
use clap::{Args, ValueEnum};
use std::collections::BTreeSet;
use std::path::PathBuf;
use steersman_compose::image_name;

#[derive(Debug, Args)]
pub(super) struct Config {
    /// Services to show, along with their dependencies. Default: all
    #[arg(value_name = "SERVICE")]
    names: Vec<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Yaml)]
    format: Format,
    /// File to write to. Default: standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    part: Part,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    Yaml,
    Json,
}

/// The flags that replace the whole file by a list, or by nothing.
#[derive(Debug, Args)]
#[group(multiple = false)]
struct Part {
    /// Validate the files without printing the configuration
    #[arg(short, long)]
    quiet: bool,
    /// Print the service names
    #[arg(long)]
    services: bool,
    /// Print the volume names
    #[arg(long)]
    volumes: bool,
    /// Print the network names
    #[arg(long)]
    networks: bool,
    /// Print the image names
    #[arg(long)]
    images: bool,
    /// Print the profile names
    #[arg(long)]
    profiles: bool,
}

impl Config {
    pub(super) fn run(self, flags: &ProjectFlags) -> anyhow::Result<()> {
        let (mut input, disk) = flags.input(&self.names)?;
        if self.part.profiles {
            input.profiles = vec!["*".to_owned()];
        }
        let (mut project, mut document) = steersman_compose::configuration(&input, &disk)?;
        check_names(&project, &self.names)?;
        if !self.names.is_empty()
            && let Some(services) = document["services"].as_object_mut()
        {
            let shown = project.with_dependencies(&self.names);
            services.retain(|key, _| shown.contains(key));
            project.services.retain(|key, _| shown.contains(key));
        }
        for warning in &project.warnings {
            out::eprintln(format!("Warning: {warning}"));
        }
        let text = match self.part {
            Part { quiet: true, .. } => return Ok(()),
            Part { services: true, .. } => lines(project.services.into_keys().collect()),
            Part { volumes: true, .. } => lines(project.volumes.into_keys().collect()),
            Part { networks: true, .. } => lines(project.networks.into_keys().collect()),
            Part { images: true, .. } => lines(project.services.keys().map(|key| image_name(&project, key)).collect()),
            Part { profiles: true, .. } => lines(project.services.into_values().flat_map(|it| it.profiles).collect()),
            _ if self.format == Format::Json => serde_json::to_string_pretty(&document)? + "\n",
            _ => out::yaml(&document)?,
        };
        match &self.output {
            Some(path) => std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display())),
            None => out::print_escaped(&text),
        }
    }
}

fn lines(names: BTreeSet<String>) -> String {
    names.into_iter().map(|name| name + "\n").collect()
}
