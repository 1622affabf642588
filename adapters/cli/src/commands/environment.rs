//! `steer environment`: sets up, adds and lists a project's named environments.

mod machines;

use crate::client::{ClientFlags, ContextId, SshTunnel};
use crate::environments::{self, FILE, credentials_path, is_same_server};
use crate::{host, out, ssh, workstation};
use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use machines::default_namespace;
use std::path::PathBuf;
use steersman_projects::Environment;
use steersman_provisioning::Role;

/// Subcommands of `environment`.
#[derive(Debug, Subcommand)]
pub enum EnvironmentCommand {
    /// Set up a server over SSH, and register it as an environment. If the machine already has a cluster, connect to that
    Init(Box<machines::Init>),
    /// Join a machine to an environment's cluster over SSH, as a node that runs pods
    AddNode(machines::Join),
    /// Join a machine to an environment's cluster over SSH, as a server that also runs pods
    AddServer(machines::Join),
    /// Install this version of steer on all of an environment's machines, one at a time and without restarting pods
    Upgrade(machines::Upgrade),
    /// Restore an environment's lost server on an empty machine, from its backup repository
    Rebuild(machines::Rebuild),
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
    /// Kubeconfig for the environment's cluster, as printed by `steer access grant`. It is copied to your
    /// configuration directory, outside the project
    #[arg(value_name = "KUBECONFIG")]
    file: PathBuf,
    /// Namespace for a new environment. Default: the kubeconfig's namespace, or else the project's name, followed by
    /// `-NAME` unless the environment is `production`
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// Reach the API through an SSH tunnel to this server, for a cluster that does not expose its API
    #[arg(long, value_name = "DESTINATION", value_parser = ssh::parse_destination)]
    ssh: Option<String>,
}

/// Runs `environment`.
///
/// # Errors
/// When a file cannot be read or written, a machine cannot be set up, or the kubeconfig does not work or belongs to
/// another cluster.
pub async fn run(command: EnvironmentCommand) -> anyhow::Result<()> {
    match command {
        EnvironmentCommand::Init(arguments) => Box::pin(arguments.run()).await,
        EnvironmentCommand::AddNode(arguments) => Box::pin(arguments.run(Role::Node)).await,
        EnvironmentCommand::AddServer(arguments) => Box::pin(arguments.run(Role::Server)).await,
        EnvironmentCommand::Upgrade(arguments) => Box::pin(arguments.run()).await,
        EnvironmentCommand::Rebuild(arguments) => Box::pin(arguments.run()).await,
        EnvironmentCommand::Add(arguments) => add(arguments).await,
        EnvironmentCommand::List => list(),
    }
}

async fn add(arguments: Add) -> anyhow::Result<()> {
    let context = ContextId::of(&ClientFlags::of_file(&arguments.file))?;
    let existing = environments::all()?;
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

    let source = arguments.file.display();
    let mut kubeconfig = host::read_text(&arguments.file)?;
    if let Some(destination) = &arguments.ssh {
        kubeconfig = SshTunnel::to_server(destination, server).add_to(&kubeconfig, server)?;
    }
    let pods = format!("/api/v1/namespaces/{namespace}/pods");
    let stored = workstation::store_credentials(&environment, kubeconfig.as_bytes(), &pods).await;
    let may_be_private = arguments.ssh.is_none() && !environment.servers.is_empty();
    let hint = if may_be_private { " (if its API is private, add --ssh USER@HOST)" } else { "" };
    let stored = stored
        .with_context(|| format!("cannot access the cluster with {source}{hint}, so no credentials were stored"))?;
    if known.is_none() {
        environments::save(&environment)?;
        out::println(format!("added environment {name} to {FILE}: namespace {namespace} on {server}"))?;
    }
    out::println(format!("stored your credentials in {}, as a copy of {source}", stored.display()))
}

fn new_environment(arguments: &Add, context: &ContextId) -> anyhow::Result<Environment> {
    let name = &arguments.name;
    let namespace = match &arguments.namespace {
        Some(namespace) => namespace.clone(),
        None if context.namespace != "default" => context.namespace.clone(),
        None => default_namespace(name)?,
    };
    let environment =
        Environment { name: name.clone(), server: context.server.clone(), namespace, ..Default::default() };
    environments::check(&environment)?;
    Ok(environment)
}

fn list() -> anyhow::Result<()> {
    let all = environments::all()?;
    if all.is_empty() {
        out::eprintln("This project has no environments: set one up with `steer environment init NAME USER@HOST`.");
        return Ok(());
    }
    let mut rows = vec![["NAME", "SERVER", "NAMESPACE", "CREDENTIALS"].map(str::to_owned).to_vec()];
    for environment in all {
        let credentials = if credentials_path(&environment)?.exists() { "stored" } else { "<none>" };
        rows.push(vec![environment.name, environment.server, environment.namespace, credentials.to_owned()]);
    }
    out::print(out::columns(&rows, out::coloured()))
}
