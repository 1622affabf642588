//! `steer environment init`: turns a machine into a cluster, or connects the user to the one that it has.

use crate::backups::{self, REPOSITORY, Repository};
use crate::install::Source;
use crate::machine::{Machine, Target};
use crate::network::{self, ALLOW_KEY, Addresses, SITE_PORTS};
use crate::plan::{Action, Plan};
use crate::run::Provisioner;
use crate::service;
use crate::settings::{Role, Settings};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use steersman_projects::{Environment, Error, Result, files};

/// The value of [`InitOptions::acme_directory`] that orders no certificates.
const OFF: &str = "off";

#[derive(Clone, Debug, Default)]
pub struct InitOptions {
    pub target: Target,
    /// An ACME directory, `letsencrypt` or `off`. A new cluster defaults to Let's Encrypt.
    pub acme_directory: Option<String>,
    pub email: Option<String>,
    pub backup_repository: Option<String>,
    /// A local file with the repository's credentials.
    pub backup_env_file: Option<PathBuf>,
    /// True to open the API to all hosts.
    pub has_public_api: bool,
}

/// Sets up an environment's first server. A new `environment` has no `server` yet, and `others` are the project's other
/// environments.
///
/// # Errors
/// When the machine is not suitable, it belongs to another cluster than the environment, or a step fails.
pub async fn init(
    provisioner: &Provisioner<'_>,
    mut environment: Environment,
    others: &[Environment],
    options: &InitOptions,
) -> Result<()> {
    let machine = provisioner.connect(&options.target.destination, Role::Server).await?;
    let addresses = Addresses::find(provisioner.host, &machine, &options.target).await?;
    let is_on_this_cluster = |other: &&Environment| {
        other.servers.contains(&machine.destination) || other.addresses.contains(&addresses.public.into())
    };
    if environment.server.is_empty()
        && let Some(sibling) = others.iter().find(is_on_this_cluster)
    {
        let Environment { name, namespace, variables, .. } = environment;
        environment = Environment { name, namespace, variables, ..sibling.clone() };
    }
    check_ownership(provisioner, &machine, &addresses, &environment).await?;
    if environment.server.is_empty() {
        environment.server =
            format!("https://{}", SocketAddr::from((addresses.public, machine.settings.listen().port())));
        environment.builds_in_cluster = machine.facts.architecture != provisioner.workstation.program().architecture;
    }
    let Environment { name, server, namespace, .. } = &environment;
    if let Some(other) = others.iter().find(|other| other.server == *server && other.namespace == *namespace) {
        return Err(Error::Refused(format!(
            "environment {} already uses the namespace {namespace} on this cluster: choose another with --namespace",
            other.name
        )));
    }
    let next = format!(
        "environment {name} is ready. Point your hostnames at {}, then run: steer deploy -e {name}",
        addresses.public
    );
    if environment.servers.is_empty() {
        environment.servers.push(machine.destination.clone());
    }
    network::merge(&mut environment.addresses, addresses.for_visitors());
    let repository = choose_repository(provisioner, &machine, options)?;
    let source = provisioner.source(&machine).await?;
    let setup = Setup { machine: &machine, addresses: &addresses, options, repository: repository.as_ref() };
    let plan = setup.plan(&source, &environment, provisioner.checks_ports)?;
    if !provisioner.carry_out(&plan, &environment).await? {
        return Ok(());
    }
    if repository.is_none() && machine.settings.get(REPOSITORY).is_none() {
        provisioner.host.output.note(
            "note: the only backups are on the server itself. To keep them off-site, run this command again with \
             --backup-repository",
        );
    }
    provisioner.show(&next);
    Ok(())
}

/// Fails unless the machine can become the environment's server, or already is one.
async fn check_ownership(
    provisioner: &Provisioner<'_>,
    machine: &Machine,
    addresses: &Addresses,
    environment: &Environment,
) -> Result<()> {
    let destination = &machine.destination;
    let Environment { name, server, .. } = environment;
    if machine.facts.role == Some(Role::Node) {
        return Err(Error::Refused(format!("{destination} is a node of a cluster: use that cluster's server instead")));
    }
    if server.is_empty() {
        return Ok(());
    }
    if machine.is_new() {
        return Err(Error::Refused(format!(
            "environment {name} already has a cluster at {server}, but {destination} is empty. To restore a lost server \
             there, use `steer environment rebuild`. To extend the cluster, use `add-node` or `add-server`. To start \
             over, remove [{name}] from steersman-environments.toml"
        )));
    }
    let host = server.split_once("://").map_or("", |(_, rest)| rest.split([':', '/']).next().unwrap_or_default());
    let mut known: Vec<IpAddr> = provisioner.host.workspace.resolve(host).await.unwrap_or_default();
    known.extend(&environment.addresses);
    if environment.servers.contains(destination) || known.contains(&addresses.public.into()) {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "environment {name} uses the cluster at {server}, but {destination} is at {}: choose another name, or edit \
         steersman-environments.toml if the cluster has moved",
        addresses.public
    )))
}

fn choose_repository(
    provisioner: &Provisioner<'_>,
    machine: &Machine,
    options: &InitOptions,
) -> Result<Option<Repository>> {
    let configured = machine.settings.get(REPOSITORY);
    let mut env_file = options.backup_env_file.clone();
    let address = match (&options.backup_repository, configured) {
        (Some(address), _) => Some(address.clone()),
        (None, Some(address)) if env_file.is_some() => Some(address.to_owned()),
        (None, None) if env_file.is_some() => {
            return Err(Error::Invalid("--backup-env-file needs --backup-repository".to_owned()));
        }
        (None, None) if machine.is_new() => {
            let address =
                provisioner.ask("Off-site backup repository, such as s3:https://HOST/BUCKET (Enter to skip): ");
            if address.as_ref().is_some_and(|address| !address.starts_with('/')) {
                let question = "File with its credentials, such as AWS_ACCESS_KEY_ID=... (Enter for none): ";
                env_file = provisioner.ask(question).map(PathBuf::from);
            }
            address
        }
        (None, _) => None,
    };
    let Some(address) = address else { return Ok(None) };
    if !address.contains(':') && !Path::new(&address).is_absolute() {
        return Err(Error::Invalid(format!(
            "the backup repository {address} must be an address such as s3:https://HOST/BUCKET, or an absolute path on \
             the server"
        )));
    }
    let credentials = env_file.map(|file| files::read_file(provisioner.host, &file)).transpose()?;
    Ok(Some(Repository { address, credentials }))
}

struct Setup<'a> {
    machine: &'a Machine,
    addresses: &'a Addresses,
    options: &'a InitOptions,
    repository: Option<&'a Repository>,
}

impl<'a> Setup<'a> {
    /// Returns the server's settings. An existing cluster gets only what the options ask for.
    fn settings(&self) -> Result<Settings> {
        let Setup { machine, options, .. } = self;
        let mut settings = machine.settings.clone();
        if machine.is_new() {
            self.addresses.configure(&mut settings);
            settings.set("node-name", options.target.node_name.clone().unwrap_or_else(|| machine.node_name()));
            settings.set_default("acme-directory", "letsencrypt");
        } else if options.target.node_name.as_ref().is_some_and(|name| *name != machine.node_name()) {
            return Err(Error::Refused(format!("the server's node is already called {}", machine.node_name())));
        }
        match options.acme_directory.as_deref() {
            Some(OFF) => ["acme-directory", "acme-email"].into_iter().for_each(|key| settings.remove(key)),
            Some(directory) => settings.set("acme-directory", directory),
            None => {}
        }
        if let Some(email) = &options.email {
            if settings.get("acme-directory").is_none() {
                return Err(Error::Invalid(
                    "--email is for certificates, which are off: add --acme-directory".to_owned(),
                ));
            }
            settings.set("acme-email", email);
        }
        if options.has_public_api {
            settings.listen_on_network();
            settings.remove(ALLOW_KEY);
            settings.add("tls-san", self.addresses.public);
        }
        Ok(settings)
    }

    fn plan(&self, source: &Source, environment: &Environment, checks_ports: bool) -> Result<Plan<'a>> {
        let Setup { machine, addresses, options, .. } = *self;
        let mut plan = Plan::default();
        let mut settings = self.settings()?;
        let mut ports = SITE_PORTS.to_vec();
        ports.extend(options.has_public_api.then(|| settings.listen().port()));
        if machine.is_new() {
            source.prepare(&mut plan, machine)?;
        }
        if let Some(repository) = self.repository {
            backups::set_up(&mut plan, machine, &mut settings, repository)?;
        }
        backups::save_recovery_file(&mut plan, machine, &settings);
        let has_changed = service::configure(&mut plan, machine, &settings);
        if settings.get("acme-directory") != machine.settings.get("acme-directory")
            && settings.get("acme-directory").is_some()
        {
            plan.explain(["This accepts the certificate authority's terms of service.".to_owned()]);
        }
        // The firewall of an existing cluster is how its owner wants it, unless an option says otherwise.
        if machine.is_new() || options.has_public_api {
            network::open_ports(&mut plan, machine, &ports, &[]);
        }
        service::ensure_running(&mut plan, machine, has_changed)?;
        let mut destinations = vec![machine.destination.clone()];
        network::merge(&mut destinations, environment.servers.clone());
        let Environment { name, namespace, .. } = environment;
        plan.add(
            machine,
            format!("register environment {name}, with the namespace {namespace}"),
            Action::SaveEnvironment,
        );
        let credentials = Action::SaveCredentials(network::tunnel(destinations, &settings));
        plan.add(machine, "store your credentials here, for commands that tunnel through SSH", credentials);
        let node = settings.get("node-name").map_or_else(|| machine.node_name(), str::to_owned);
        plan.add(machine, format!("wait until node {node} is ready"), Action::WaitForNode(node.clone()));
        addresses.announce(&mut plan, machine, &node);
        if self.repository.is_some() {
            backups::test(&mut plan, machine);
        }
        if checks_ports {
            addresses.check_ports(&mut plan, machine, &ports);
        }
        Ok(plan)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{EMPTY, FakeWorkstation, SERVER, environment};

    fn options() -> InitOptions {
        InitOptions { target: FakeWorkstation::target("a"), ..InitOptions::default() }
    }

    async fn plan(facts: &str, environment: Environment, options: InitOptions) -> Result<String> {
        let workstation = FakeWorkstation::new(&[("a", facts)]);
        workstation.dry_run(async |provisioner| init(provisioner, environment, &[], &options).await).await
    }

    fn new_environment() -> Environment {
        Environment { name: "production".into(), namespace: "shop".into(), ..Environment::default() }
    }

    #[tokio::test]
    async fn a_new_server_gets_certificates_and_keeps_its_api_private() {
        let plan = plan(&format!("state=ufw\n{EMPTY}"), new_environment(), options()).await.unwrap();
        assert!(plan.contains("acme-directory = letsencrypt") && plan.contains("terms of service"), "{plan}");
        assert!(
            plan.contains("allow TCP ports 80,443 from any") && !plan.contains("6443") && !plan.contains("listen"),
            "{plan}"
        );
    }

    #[tokio::test]
    async fn an_existing_cluster_is_neither_reinstalled_nor_restarted() {
        let plan = plan(&format!("state=ufw\n{SERVER}"), new_environment(), options()).await.unwrap();
        for word in ["install", "update", "start", "ufw"] {
            assert!(!plan.contains(word), "{plan}");
        }
    }

    #[tokio::test]
    async fn a_second_environment_on_a_cluster_needs_its_own_namespace() {
        let others = [Environment { server: "https://first-server:6443".into(), ..environment(&["b", "a"], &[]) }];
        let staging =
            Environment { name: "staging".into(), namespace: others[0].namespace.clone(), ..new_environment() };
        let workstation = FakeWorkstation::new(&[("a", SERVER)]);
        let result =
            workstation.dry_run(async |provisioner| init(provisioner, staging, &others, &options()).await).await;
        assert!(result.unwrap_err().to_string().contains("choose another with --namespace"));
    }

    #[tokio::test]
    async fn an_interrupted_change_still_gets_its_restart() {
        let plan = plan(&format!("state=outdated\n{SERVER}"), environment(&["a"], &[]), options()).await.unwrap();
        assert!(plan.contains("restart the steersman service"), "{plan}");
    }

    #[tokio::test]
    async fn the_recovery_file_is_saved_before_the_first_backup() {
        let options = InitOptions { backup_repository: Some("s3:https://s3.example.com/shop".into()), ..options() };
        let plan = plan(EMPTY, new_environment(), options).await.unwrap();
        let order = ["install restic", "create the backup", "recovery file", "start the", "take a backup"];
        assert!(order.map(|step| plan.find(step).unwrap()).is_sorted(), "{plan}");
    }

    #[tokio::test]
    async fn unsuitable_machines_are_refused_before_any_change() {
        let elsewhere = Environment { addresses: Vec::new(), ..environment(&["b"], &[]) };
        for (facts, environment, cause) in [
            (EMPTY.replace("state=systemd", ""), new_environment(), "does not run systemd"),
            (format!("listener=80 nginx\n{EMPTY}"), new_environment(), "nginx is listening on port 80"),
            (EMPTY.replace("x86_64", "aarch64"), new_environment(), "add --from"),
            (SERVER.replace("role=server", "role=node"), new_environment(), "is a node of a cluster"),
            (EMPTY.to_owned(), environment(&["a"], &[]), "steer environment rebuild"),
            (SERVER.to_owned(), elsewhere, "choose another name"),
        ] {
            let error = plan(&facts, environment, options()).await.unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
