//! The `environment` commands that manage machines over SSH.

use crate::environments::{self, FILE};
use crate::workstation::ThisComputer;
use crate::{host, ssh};
use anyhow::{Context as _, ensure};
use clap::Args;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use steersman_domain::names;
use steersman_projects::Environment;
use steersman_projects::releases::scope;
use steersman_provisioning::{InitOptions, JoinOptions, Provisioner, RebuildOptions, Role, Target};

/// The flags of all these commands.
#[derive(Debug, Args)]
struct PlanFlags {
    /// Folder or URL with Steersman's packages, to install from instead of copying this program
    #[arg(long, value_name = "DIR|URL")]
    from: Option<String>,
    /// Print the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Do not ask any questions
    #[arg(short, long)]
    yes: bool,
}

impl PlanFlags {
    fn provisioner(self, workstation: &ThisComputer, checks_ports: bool) -> Provisioner<'_> {
        let PlanFlags { from: packages, dry_run: is_dry_run, yes: is_confirmed } = self;
        Provisioner { host: host::local(), workstation, packages, is_dry_run, is_confirmed, checks_ports }
    }
}

/// The flags that describe the machine to set up.
#[derive(Debug, Args)]
struct MachineFlags {
    /// IPv4 address at which visitors reach the machine. Default: the one that SSH connects to
    #[arg(long, value_name = "IP")]
    public_address: Option<Ipv4Addr>,
    /// The machine's address in a private network, for traffic within the cluster. Default: the public address
    #[arg(long, value_name = "IP")]
    private_address: Option<Ipv4Addr>,
    /// Name of the machine's node. Default: its hostname
    #[arg(long, value_name = "NAME", value_parser = node_name)]
    node_name: Option<String>,
    /// Do not check that this computer can connect to the machine's ports 80 and 443
    #[arg(long)]
    no_port_check: bool,
}

fn node_name(text: &str) -> Result<String, &'static str> {
    names::subdomain(text).map(|()| text.to_owned()).map_err(|_| "use lower-case letters, digits and hyphens")
}

impl MachineFlags {
    fn target(&self, destination: String) -> Target {
        let MachineFlags { public_address, private_address, .. } = *self;
        Target { destination, public_address, private_address, node_name: self.node_name.clone() }
    }
}

/// Returns the namespace for a new environment of the project in this directory.
pub(super) fn default_namespace(environment: &str) -> anyhow::Result<String> {
    let project = scope::project_in_current_folder(host::local());
    let project = project.context("cannot derive a namespace from this directory: add --namespace")?;
    Ok(if environment == "production" { project } else { format!("{project}-{environment}") })
}

/// The arguments of `environment init`.
#[derive(Debug, Args)]
pub struct Init {
    /// Name of the environment, such as `staging` or `production`
    name: String,
    /// The machine, as you would pass it to `ssh`. The user must be root or have sudo. Default: the environment's first
    /// server
    #[arg(value_name = "[USER@]HOST", value_parser = ssh::parse_destination)]
    destination: Option<String>,
    /// Namespace for a new environment. Default: the project's name, followed by `-NAME` unless the environment is
    /// `production`
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// Contact email for the certificate authority
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// ACME directory to order certificates from, `letsencrypt` or `off`. Default for a new cluster: `letsencrypt`
    #[arg(long, value_name = "URL")]
    acme_directory: Option<String>,
    /// Repository for off-site backups, such as `s3:https://s3.example.com/BUCKET`
    #[arg(long, value_name = "REPOSITORY")]
    backup_repository: Option<String>,
    /// Local file with the repository's credentials, as NAME=VALUE lines
    #[arg(long, value_name = "FILE")]
    backup_env_file: Option<PathBuf>,
    /// Open the API's port to everyone, for pipelines and for `kubectl`. Requests still need credentials
    #[arg(long)]
    public_api: bool,
    #[command(flatten)]
    machine: MachineFlags,
    #[command(flatten)]
    plan: PlanFlags,
}

impl Init {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let name = self.name;
        let (mut known, others): (Vec<_>, Vec<_>) = environments::all()?.into_iter().partition(|it| it.name == name);
        let environment = match known.pop() {
            Some(known) => known,
            None => {
                let namespace = self.namespace.clone().map_or_else(|| default_namespace(&name), Ok)?;
                let new = Environment { name: name.clone(), namespace, ..Environment::default() };
                environments::check_names(&new)?;
                new
            }
        };
        let namespace = &environment.namespace;
        ensure!(
            self.namespace.is_none_or(|wanted| wanted == *namespace),
            "environment {name} already uses the namespace {namespace}: to change that, edit {FILE}"
        );
        let destination = self.destination.or_else(|| environment.servers.first().cloned());
        let destination =
            destination.with_context(|| format!("name the server: `steer environment init {name} USER@HOST`"))?;
        let options = InitOptions {
            target: self.machine.target(destination),
            acme_directory: self.acme_directory,
            email: self.email,
            backup_repository: self.backup_repository,
            backup_env_file: self.backup_env_file,
            has_public_api: self.public_api,
        };
        let workstation = ThisComputer::new()?;
        let provisioner = self.plan.provisioner(&workstation, !self.machine.no_port_check);
        Ok(steersman_provisioning::init(&provisioner, environment, &others, &options).await?)
    }
}

/// The arguments of `environment add-node` and `add-server`.
#[derive(Debug, Args)]
pub struct Join {
    /// Name of the environment
    #[arg(value_name = "NAME", value_parser = environments::find)]
    environment: Environment,
    /// The machine, as you would pass it to `ssh`. The user must be root or have sudo
    #[arg(value_name = "[USER@]HOST", value_parser = ssh::parse_destination)]
    destination: String,
    #[command(flatten)]
    machine: MachineFlags,
    #[command(flatten)]
    plan: PlanFlags,
}

impl Join {
    pub(super) async fn run(self, role: Role) -> anyhow::Result<()> {
        let options = JoinOptions { target: self.machine.target(self.destination), role };
        let workstation = ThisComputer::new()?;
        let provisioner = self.plan.provisioner(&workstation, !self.machine.no_port_check);
        Ok(steersman_provisioning::join(&provisioner, self.environment, &options).await?)
    }
}

/// The arguments of `environment upgrade`.
#[derive(Debug, Args)]
pub struct Upgrade {
    /// Name of the environment
    #[arg(value_name = "NAME", value_parser = environments::find)]
    environment: Environment,
    /// Install this version even on machines that have a newer one
    #[arg(long)]
    allow_downgrade: bool,
    #[command(flatten)]
    plan: PlanFlags,
}

impl Upgrade {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let workstation = ThisComputer::new()?;
        let provisioner = self.plan.provisioner(&workstation, false);
        Ok(steersman_provisioning::upgrade(&provisioner, &self.environment, self.allow_downgrade).await?)
    }
}

/// The arguments of `environment rebuild`.
#[derive(Debug, Args)]
pub struct Rebuild {
    /// Name of the environment
    #[arg(value_name = "NAME", value_parser = environments::find)]
    environment: Environment,
    /// The new machine, as you would pass it to `ssh`. The user must be root or have sudo
    #[arg(value_name = "[USER@]HOST", value_parser = ssh::parse_destination)]
    destination: String,
    /// The file with the backup key. Default: the one that `environment init` saved on this computer
    #[arg(long, value_name = "FILE")]
    recovery_file: Option<PathBuf>,
    /// Backup to restore
    #[arg(long, value_name = "NAME", default_value = "latest")]
    backup: String,
    #[command(flatten)]
    machine: MachineFlags,
    #[command(flatten)]
    plan: PlanFlags,
}

impl Rebuild {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let target = self.machine.target(self.destination);
        let options = RebuildOptions { target, recovery_file: self.recovery_file, backup: self.backup };
        let workstation = ThisComputer::new()?;
        let provisioner = self.plan.provisioner(&workstation, !self.machine.no_port_check);
        Ok(steersman_provisioning::rebuild(&provisioner, &self.environment, &options).await?)
    }
}
