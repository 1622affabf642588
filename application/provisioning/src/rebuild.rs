//! `steer environment rebuild`: restores a lost server on a new machine, from the backup repository.

use crate::backups::{self, REPOSITORY, Recovery};
use crate::facts::State;
use crate::install::Source;
use crate::machine::{Machine, Target};
use crate::network::{self, ALLOW_KEY, Addresses, POD_PORT, SITE_PORTS};
use crate::plan::{Action, Plan, Script};
use crate::run::Provisioner;
use crate::service;
use crate::settings::{Role, Settings};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use steersman_projects::{Environment, Error, Result, files, shell_quote};

#[derive(Clone, Debug, Default)]
pub struct RebuildOptions {
    pub target: Target,
    /// The default is the file that `init` saved.
    pub recovery_file: Option<PathBuf>,
    /// A backup's name, or `latest`.
    pub backup: String,
}

/// Restores the environment's cluster on an empty machine, and points its nodes at that machine.
///
/// # Errors
/// When the machine has a cluster, one of the environment's servers is still there, a step fails, or a node is
/// unreachable.
pub async fn rebuild(provisioner: &Provisioner<'_>, old: &Environment, options: &RebuildOptions) -> Result<()> {
    let recovery = read_recovery_file(provisioner, old, options)?;
    let machine = provisioner.connect(&options.target.destination, Role::Server).await?;
    let addresses = Addresses::find(provisioner.host, &machine, &options.target).await?;
    let is_resumed =
        machine.facts.is(State::Restored) && machine.settings.get(REPOSITORY) == recovery.settings.get(REPOSITORY);
    if !machine.is_new() && !is_resumed {
        let destination = &machine.destination;
        return Err(Error::Refused(format!("{destination} belongs to a cluster, which this command never overwrites")));
    }
    check_servers_are_lost(provisioner, old, &machine).await?;
    let mut nodes = Vec::new();
    let mut unreachable = Vec::new();
    for destination in &old.nodes {
        match provisioner.connect(destination, Role::Node).await {
            Ok(node) if node.facts.role == Some(Role::Node) => nodes.push(node),
            Ok(_) | Err(_) => unreachable.push(destination.as_str()),
        }
    }
    let base = if is_resumed { &machine.settings } else { &recovery.settings };
    let settings = new_settings(base, &addresses, &nodes, &options.target);
    let mut environment = old.clone();
    environment.server = format!("https://{}", SocketAddr::from((addresses.public, settings.listen().port())));
    environment.servers = vec![machine.destination.clone()];
    // The lost machines' addresses may soon belong to someone else.
    environment.addresses = addresses.for_visitors();
    for node in &nodes {
        let resolved = provisioner.host.workspace.resolve(node.shell.hostname()).await.unwrap_or_default();
        let is_own = |address: &IpAddr| resolved.contains(address) || node.facts.addresses.contains(address);
        network::merge(&mut environment.addresses, old.addresses.iter().copied().filter(is_own));
    }
    let rebuilding = Rebuilding { machine: &machine, addresses: &addresses, nodes: &nodes, settings: &settings };
    let mut plan = rebuilding.restore(&provisioner.source(&machine).await?, &recovery, &options.backup)?;
    rebuilding.reconnect(&mut plan, &environment, provisioner.checks_ports)?;
    if !provisioner.carry_out(&plan, &environment).await? {
        return Ok(());
    }
    let name = &environment.name;
    provisioner.show(&format!("environment {name} runs on {} again", machine.destination));
    if !old.addresses.contains(&addresses.public.into()) {
        provisioner.show(&format!("its address has changed: point your DNS records at {}", addresses.public));
    }
    if unreachable.is_empty() {
        return Ok(());
    }
    Err(Error::NotReady(format!(
        "these nodes were not reconnected: {}. If they come back, run this command again. To replace one, remove it from \
         steersman-environments.toml, and run `steer delete node NODE -e {name}` and `steer environment add-node {name} \
         DESTINATION --node-name NODE`",
        unreachable.join(", ")
    )))
}

fn read_recovery_file(
    provisioner: &Provisioner<'_>,
    environment: &Environment,
    options: &RebuildOptions,
) -> Result<Recovery> {
    let path = options.recovery_file.clone().map_or_else(|| provisioner.workstation.recovery_path(environment), Ok)?;
    let text = files::read_file(provisioner.host, &path).map_err(|error| {
        error
            .context("this needs the recovery file that `init --backup-repository` saved: pass it with --recovery-file")
    })?;
    Recovery::parse(&text).ok_or_else(|| Error::Invalid(format!("{} is not a complete recovery file", path.display())))
}

/// Two copies of a cluster would run its jobs twice, and prune each other's backups.
async fn check_servers_are_lost(provisioner: &Provisioner<'_>, environment: &Environment, new: &Machine) -> Result<()> {
    for destination in environment.servers.iter().filter(|destination| **destination != new.destination) {
        match provisioner.connect(destination, Role::Server).await {
            Ok(server) if server.facts.role == Some(Role::Server) => {
                return Err(Error::Refused(format!(
                    "{destination} still has a cluster, whose data is newer than any backup. To replace one of several \
                     servers, use `steer environment add-server`. To abandon that machine, power it off first"
                )));
            }
            Ok(_) | Err(Error::NotFound(_)) => {}
            Err(error) => {
                return Err(Error::Refused(format!(
                    "cannot tell whether {destination} still runs the cluster: {error:#}. If that address now belongs to \
                     another machine, remove it from `servers` in steersman-environments.toml"
                )));
            }
        }
    }
    Ok(())
}

fn new_settings(old: &Settings, addresses: &Addresses, nodes: &[Machine], target: &Target) -> Settings {
    let mut settings = old.clone();
    let is_public = network::has_public_api(old);
    for key in ["join", "token", ALLOW_KEY] {
        settings.remove(key);
    }
    let port = old.listen().port();
    settings.set("listen", SocketAddr::from((if is_public { [0, 0, 0, 0] } else { [127, 0, 0, 1] }, port)));
    addresses.configure(&mut settings);
    target.node_name.iter().for_each(|name| settings.set("node-name", name));
    if !nodes.is_empty() {
        let clients = nodes.iter().filter_map(Machine::cluster_address).chain([addresses.cluster]);
        network::admit(&mut settings, &Vec::from_iter(clients));
    }
    settings
}

struct Rebuilding<'a> {
    machine: &'a Machine,
    addresses: &'a Addresses,
    /// The environment's nodes that are still there.
    nodes: &'a [Machine],
    settings: &'a Settings,
}

impl<'a> Rebuilding<'a> {
    fn restore(&self, source: &Source, recovery: &Recovery, backup: &str) -> Result<Plan<'a>> {
        let Rebuilding { machine, settings, .. } = *self;
        let mut plan = Plan::default();
        if machine.is_new() {
            source.prepare(&mut plan, machine)?;
            backups::install_restic(&mut plan, machine)?;
            recovery.upload(&mut plan, machine);
        }
        let has_changed = service::configure(&mut plan, machine, settings);
        if machine.is_new() {
            let script = format!("steer backup restore --data-dir /var/lib/steersman -- {} 2>&1", shell_quote(backup));
            let script = format!("report=$({script}) || {{ echo \"$report\" >&2; exit 1; }}\n{WITHOUT_HINT}");
            let repository = settings.get(REPOSITORY).unwrap_or_default();
            plan.script(machine, format!("restore the backup {backup} from {repository}"), Script::new(script));
        }
        let api_port = settings.listen().port();
        let mut public_ports = SITE_PORTS.to_vec();
        public_ports.extend(network::has_public_api(settings).then_some(api_port));
        network::open_ports(&mut plan, machine, &public_ports, &[]);
        for address in self.nodes.iter().filter_map(Machine::cluster_address) {
            network::open_ports(&mut plan, machine, &[api_port, POD_PORT], &[address]);
        }
        service::ensure_running(&mut plan, machine, has_changed)?;
        Ok(plan)
    }

    fn reconnect(&self, plan: &mut Plan<'a>, environment: &Environment, checks_ports: bool) -> Result<()> {
        let Rebuilding { machine, addresses, settings, .. } = *self;
        // The file's name depends on the server's address, and a repeated command must find it.
        backups::save_recovery_file(plan, machine, settings);
        plan.add(machine, format!("make it the server of environment {}", environment.name), Action::SaveEnvironment);
        let credentials = Action::SaveCredentials(network::tunnel(environment.servers.clone(), settings));
        plan.add(machine, "store your credentials here", credentials);
        let name = settings.get("node-name").map_or_else(|| machine.node_name(), str::to_owned);
        plan.add(machine, format!("wait until node {name} is ready"), Action::WaitForNode(name.clone()));
        addresses.announce(plan, machine, &name);
        plan.add(machine, "clear the build caches, which are not backed up", Action::RemoveBuilders);
        for node in self.nodes {
            network::open_ports(plan, node, &[POD_PORT], &[addresses.cluster]);
            let mut node_settings = node.settings.clone();
            node_settings
                .set("server", format!("https://{}", SocketAddr::new(addresses.cluster, settings.listen().port())));
            let has_changed = service::configure(plan, node, &node_settings);
            service::ensure_running(plan, node, has_changed)?;
            plan.add(node, "wait until it has reconnected", Action::WaitForNode(node.node_name()));
        }
        plan.add(machine, "wait until its volumes are restored and its pods are ready", Action::WaitForPods(name));
        if checks_ports {
            addresses.check_ports(plan, machine, &SITE_PORTS);
        }
        Ok(())
    }
}

/// Prints the restore's report without its advice to start the server, which the next steps do.
const WITHOUT_HINT: &str = "echo \"$report\" | grep -v '^start the server again'";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{EMPTY, FakeWorkstation, LOCKED, SERVER, environment};

    async fn plan(machines: &[(&str, &str)]) -> Result<String> {
        let workstation = FakeWorkstation::new(machines);
        let options =
            RebuildOptions { target: FakeWorkstation::target("b"), backup: "latest".into(), recovery_file: None };
        workstation
            .dry_run(async |provisioner| rebuild(provisioner, &environment(&["a"], &["c"]), &options).await)
            .await
    }

    #[tokio::test]
    async fn the_new_server_keeps_the_node_name_and_takes_over_the_nodes() {
        let node = SERVER.replace("role=server", "role=node") + "[agent]\nnode-ip = '203.0.113.3'\n";
        let plan = plan(&[("b", EMPTY), ("c", &node)]).await.unwrap();
        for part in
            ["node-name = lost", "api-allow-from = 203.0.113.3,203.0.113.2", "server = https://203.0.113.2:6443"]
        {
            assert!(plan.contains(part), "{part}: {plan}");
        }
        assert!(plan.find("restore the backup") < plan.find("start the steersman service"), "{plan}");
    }

    #[tokio::test]
    async fn a_repeated_rebuild_does_not_restore_again() {
        let restored = format!("state=restored\n{SERVER}backup-repository = '/backups'\n");
        assert!(!plan(&[("b", &restored)]).await.unwrap().contains("restore the backup"));
    }

    #[tokio::test]
    async fn live_data_is_never_replaced_by_a_backup() {
        let error = plan(&[("b", SERVER)]).await.unwrap_err().to_string();
        assert!(error.contains("never overwrites"), "{error}");
        let error = plan(&[("a", SERVER), ("b", EMPTY)]).await.unwrap_err().to_string();
        assert!(error.contains("a still has a cluster"), "{error}");
        let error = plan(&[("a", LOCKED), ("b", EMPTY)]).await.unwrap_err().to_string();
        assert!(error.contains("cannot tell whether a still runs the cluster: sudo"), "{error}");
    }
}
