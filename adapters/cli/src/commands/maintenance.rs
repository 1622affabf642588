//! `steer maintenance`: turns a project's maintenance page on and off.

use crate::client::{Api, TargetFlags};
use crate::{host, out};
use anyhow::ensure;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use steersman_application::gateway::maintenance::{DEFAULT_PAGE, page_with_message};
use steersman_compose::namespace_of;
use steersman_projects::releases::scope;
use steersman_projects::{History, maintenance};

/// Subcommands of `maintenance`.
#[derive(Debug, Subcommand)]
pub enum Maintenance {
    /// Answer all requests for the project's sites with a maintenance page and status 503. The pods keep running
    On(On),
    /// Send requests to the project's pods again
    Off(ProjectFlags),
}

/// The arguments of `maintenance on`.
#[derive(Debug, Args)]
pub struct On {
    /// Text to show on the default page
    #[arg(long, value_name = "TEXT")]
    message: Option<String>,
    /// HTML file to serve instead of the default page, up to 64 KiB
    #[arg(long, value_name = "FILE", conflicts_with = "message")]
    page: Option<PathBuf>,
    #[command(flatten)]
    project: ProjectFlags,
}

/// The flags that select a project.
#[derive(Debug, Args)]
pub struct ProjectFlags {
    /// Project name. Default: the project in the current folder, or the only project in the namespace
    #[arg(short, long, value_name = "NAME")]
    project: Option<String>,
    #[command(flatten)]
    target: TargetFlags,
}

impl On {
    fn page(&self) -> anyhow::Result<String> {
        let Some(path) = &self.page else {
            return Ok(self.message.as_deref().map_or_else(|| DEFAULT_PAGE.to_owned(), page_with_message));
        };
        let page = host::read_text(path)?;
        ensure!(!page.trim().is_empty(), "{} is empty", path.display());
        Ok(page)
    }
}

/// Runs `maintenance`.
///
/// # Errors
/// When the page cannot be read, the project has no site, or the cluster rejects the change.
pub async fn run(command: Maintenance) -> anyhow::Result<()> {
    let (flags, page) = match &command {
        Maintenance::On(on) => (&on.project, Some(on.page()?)),
        Maintenance::Off(flags) => (flags, None),
    };
    let api = &Api::new(&flags.target.client)?;
    let namespace = &scope::namespace(api, flags.target.namespace.as_deref());
    // A Compose project has sites even if it was never released.
    let project = &match flags.project.as_deref().map(namespace_of).or_else(|| scope::compose_project(&api.host)) {
        Some(project) => project,
        None => scope::project(api, namespace, None).await?,
    };
    let state = if page.is_some() { "shows the maintenance page" } else { "serves visitors again" };
    for name in maintenance::set_page(History { api, namespace, project }, page.as_deref()).await? {
        out::println(format!("ingress/{name} {state}"))?;
    }
    Ok(())
}
