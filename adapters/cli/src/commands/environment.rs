//! `steer environment`: adds and lists a project's named environments.

use crate::client::{Api, ApiRequest, ClientFlags, ContextId};
use crate::environments::{self, FILE, credentials_path, is_same_server};
use crate::{host, out};
use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use steersman_files::{Durability, Replacement, follow_links};
use steersman_projects::Environment;
use steersman_projects::releases::scope;

/// Subcommands of `environment`.
#[derive(Debug, Subcommand)]
pub enum EnvironmentCommand {
    /// Store your credentials for an environment, and add the environment to steersman-environments.toml if it is new
    Add(Add),
    /// List the project's environments
    #[command(visible_alias = "ls")]
    List,
}

/// The arguments of `environment add`.
#[derive(Debug, Args)]
pub struct Add {
    /// Name of the environment, such as `staging` or `production`
    name: String,
    /// Kubeconfig for the environment's cluster, as printed by `steer access grant --remote`. It is copied to your
    /// configuration directory, outside the project
    #[arg(value_name = "KUBECONFIG")]
    file: PathBuf,
    /// Namespace for a new environment. Default: the kubeconfig's namespace, or else the project's name, followed by
    /// `-NAME` unless the environment is `production`
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
}

/// Runs `environment`.
///
/// # Errors
/// When a file cannot be read or written, or the kubeconfig does not work or belongs to another cluster.
pub async fn run(command: EnvironmentCommand) -> anyhow::Result<()> {
    match command {
        EnvironmentCommand::Add(arguments) => add(arguments).await,
        EnvironmentCommand::List => list(),
    }
}

async fn add(arguments: Add) -> anyhow::Result<()> {
    let context = ContextId::of(&ClientFlags::of_file(&arguments.file))?;
    let path = environments::nearest_file()?;
    let existing = path.as_deref().map(environments::read).transpose()?.unwrap_or_default();
    let name = &arguments.name;
    let known = existing.iter().find(|environment| environment.name == *name);
    let environment = known.cloned().map_or_else(|| new_environment(&arguments, &context), Ok)?;
    let Environment { server, namespace, .. } = &environment;
    ensure!(
        is_same_server(server, &context.server),
        "environment {name} uses the cluster at {server}, but this kubeconfig is for {}: if the cluster has moved, edit \
         {FILE} first",
        context.server
    );
    ensure!(
        arguments.namespace.as_ref().is_none_or(|wanted| wanted == namespace),
        "environment {name} already uses the namespace {namespace}: to change that, edit {FILE}"
    );
    let mut others = existing.iter().filter(|other| other.name != *name);
    if let Some(other) = others.find(|other| is_same_server(&other.server, server) && other.namespace == *namespace) {
        anyhow::bail!(
            "environment {} already uses the namespace {namespace} on this cluster: add --namespace",
            other.name
        );
    }

    let stored = store_credentials(&arguments.file, &environment).await?;
    if known.is_none() {
        append(&path.unwrap_or_else(|| FILE.into()), &environment)?;
        out::println(format!("added environment {name} to {FILE}: namespace {namespace} on {server}"))?;
    }
    out::println(format!("stored your credentials in {}, as a copy of {}", stored.display(), arguments.file.display()))
}

fn new_environment(arguments: &Add, context: &ContextId) -> anyhow::Result<Environment> {
    let name = &arguments.name;
    let namespace = match &arguments.namespace {
        Some(namespace) => namespace.clone(),
        None if context.namespace != "default" => context.namespace.clone(),
        None => {
            let project = scope::project_in_current_folder(host::local());
            let project = project.context("cannot derive a namespace from this directory: add --namespace")?;
            if name == "production" { project } else { format!("{project}-{name}") }
        }
    };
    let environment =
        Environment { name: name.clone(), server: context.server.clone(), namespace, ..Default::default() };
    environments::check(&environment)?;
    Ok(environment)
}

/// Copies a kubeconfig to the user's configuration directory. Earlier credentials stay unless the copy works.
async fn store_credentials(source: &Path, environment: &Environment) -> anyhow::Result<PathBuf> {
    let path = credentials_path(environment)?;
    let trial = path.with_extension("trial");
    let content = host::local().workspace.read(source).with_context(|| format!("cannot read {}", source.display()))?;
    let directory = path.parent().unwrap_or(&path);
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
        .and_then(|()| Replacement::new(&trial, Durability::Content).write(&content))
        .with_context(|| format!("cannot write to {}", directory.display()))?;
    if let Err(error) = try_credentials(&trial, &environment.namespace).await {
        let _overwritten_by_the_next_attempt = std::fs::remove_file(&trial);
        return Err(error
            .context(format!("cannot access the cluster with {}, so no credentials were stored", source.display())));
    }
    std::fs::rename(&trial, &path).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}

async fn try_credentials(kubeconfig: &Path, namespace: &str) -> anyhow::Result<()> {
    let api = Api::new(&ClientFlags::of_file(kubeconfig))
        .context("if it refers to other files, embed them with `kubectl config view --flatten --minify`")?;
    api.json(ApiRequest::get(format!("/api/v1/namespaces/{namespace}/pods")).query("limit", "1")).await?;
    Ok(())
}

/// Adds an environment at the end of the file, which keeps the user's comments.
fn append(path: &Path, environment: &Environment) -> anyhow::Result<()> {
    let Environment { name, server, namespace, .. } = environment;
    let earlier = if path.exists() { crate::host::read_text(path)? } else { String::new() };
    let separator = if earlier.trim().is_empty() { "" } else { "\n\n" };
    let text =
        format!("{}{separator}[{name}]\nserver = \"{server}\"\nnamespace = \"{namespace}\"\n", earlier.trim_end());
    let file = Replacement::new(&follow_links(path), Durability::Content).with_default_permissions();
    file.write(text.as_bytes()).with_context(|| format!("cannot write {}", path.display()))
}

fn list() -> anyhow::Result<()> {
    let all = environments::nearest_file()?.as_deref().map(environments::read).transpose()?.unwrap_or_default();
    if all.is_empty() {
        out::eprintln("This project has no environments: add one with `steer environment add NAME KUBECONFIG`.");
        return Ok(());
    }
    let mut rows = vec![["NAME", "SERVER", "NAMESPACE", "CREDENTIALS"].map(str::to_owned).to_vec()];
    for environment in all {
        let credentials = if credentials_path(&environment)?.exists() { "stored" } else { "<none>" };
        rows.push(vec![environment.name, environment.server, environment.namespace, credentials.to_owned()]);
    }
    out::print(out::columns(&rows, out::coloured()))
}
