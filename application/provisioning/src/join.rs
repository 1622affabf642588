//! `steer environment add-node` and `add-server`: joins a machine to an environment's cluster.

use crate::backups::{self, REPOSITORY};
use crate::install::Source;
use crate::machine::{Machine, Target};
use crate::network::{self, Addresses, POD_PORT, SITE_PORTS};
use crate::plan::{Action, Plan};
use crate::run::Provisioner;
use crate::settings::{Role, Settings};
use crate::{cluster, service};
use std::net::{IpAddr, SocketAddr};
use steersman_projects::{Environment, Error, Result};

#[derive(Clone, Debug)]
pub struct JoinOptions {
    pub target: Target,
    pub role: Role,
}

/// Adds a machine to an environment. If it already belongs to the cluster, it is only recorded and checked.
///
/// # Errors
/// When the machine is not suitable or belongs to another cluster, another machine is unreachable, or a step fails.
pub async fn join(provisioner: &Provisioner<'_>, mut environment: Environment, options: &JoinOptions) -> Result<()> {
    let JoinOptions { target, role } = options;
    let machine = provisioner.connect(&target.destination, *role).await?;
    let addresses = Addresses::find(provisioner.host, &machine, target).await?;
    let mut rest = environment.clone();
    rest.nodes.retain(|destination| *destination != target.destination);
    if rest.servers.len() > 1 {
        rest.servers.retain(|destination| *destination != target.destination);
    }
    let members = provisioner.connect_all(&rest).await?;
    check_newcomer(&machine, &addresses, &members)?;
    let source = provisioner.source(&machine).await?;
    let taken = cluster::nodes(&provisioner.workstation.api(&environment)?).await?;
    let name = node_name(&machine, target, &Vec::from_iter(taken.iter().map(|node| node.metadata.name.as_str())))?;
    let list = if *role == Role::Server { &mut environment.servers } else { &mut environment.nodes };
    network::merge(list, [target.destination.clone()]);
    network::merge(&mut environment.addresses, addresses.for_visitors());
    let joining = Joining { machine: &machine, addresses: &addresses, members: &members, name: &name };
    let plan = joining.plan(&source, &environment, provisioner.checks_ports)?;
    if provisioner.carry_out(&plan, &environment).await? {
        provisioner.show(&format!("{} is a {role} of environment {}, as {name}", target.destination, environment.name));
        if *role == Role::Server && environment.servers.len() == 2 {
            provisioner.host.output.note("note: it takes three servers to survive the loss of one: add another");
        }
    }
    Ok(())
}

fn check_newcomer(machine: &Machine, addresses: &Addresses, members: &[Machine]) -> Result<()> {
    let destination = &machine.destination;
    let twin = members.iter().find(|member| member.cluster_address() == Some(addresses.cluster));
    let refusal = match (machine.facts.role, twin) {
        (_, Some(twin)) => {
            format!("{destination} has the same address as {}, which the environment lists", twin.destination)
        }
        (Some(_), _) if !members.iter().any(|member| member.facts.is_in_cluster_of(&machine.facts)) => {
            format!("{destination} belongs to another cluster, which this command never overwrites")
        }
        (Some(role), _) if role != machine.role() => format!("{destination} is already a {role} of this cluster"),
        _ => return Ok(()),
    };
    Err(Error::Refused(refusal))
}

/// Returns the machine's node name. Machines from one image often have the same hostname.
fn node_name(machine: &Machine, target: &Target, taken: &[&str]) -> Result<String> {
    let own = machine.node_name();
    match &target.node_name {
        Some(name) if !machine.is_new() && *name != own => {
            Err(Error::Refused(format!("{} has already joined as {own}", machine.destination)))
        }
        Some(name) if machine.is_new() && taken.contains(&name.as_str()) => Err(Error::Refused(format!(
            "the cluster has a node called {name}. If this machine replaces it, make sure that the old one is powered \
             off, and run `steer delete node {name}` first"
        ))),
        Some(name) => Ok(name.clone()),
        None if !machine.is_new() => Ok(own),
        None => {
            let mut candidates = [own.clone()].into_iter().chain((2..).map(|number| format!("{own}-{number}")));
            Ok(candidates.find(|name| !taken.contains(&name.as_str())).unwrap_or(own))
        }
    }
}

struct Joining<'a> {
    machine: &'a Machine,
    addresses: &'a Addresses,
    /// The machines that are in the cluster already, servers first.
    members: &'a [Machine],
    name: &'a str,
}

impl<'a> Joining<'a> {
    fn member_addresses(&self) -> Vec<IpAddr> {
        self.members.iter().filter_map(Machine::cluster_address).collect()
    }

    fn plan(&self, source: &Source, environment: &Environment, checks_ports: bool) -> Result<Plan<'a>> {
        let Joining { machine, addresses, members, name } = *self;
        let first = &members[0];
        let mut plan = Plan::default();
        if machine.is_new() {
            if first.facts.version.as_deref() != Some(source.version()) {
                return Err(Error::Refused(format!(
                    "the cluster runs steer {}, but the new machine would get {}: run `steer environment upgrade {}` \
                     first, or add --from",
                    first.facts.version.as_deref().unwrap_or_default(),
                    source.version(),
                    environment.name
                )));
            }
            source.prepare(&mut plan, machine)?;
        }
        if machine.role() == Role::Server && members.iter().any(|member| member.settings.get(REPOSITORY).is_some()) {
            backups::install_restic(&mut plan, machine)?;
        }
        let api_port = first.settings.listen().port();
        self.admit(&mut plan, api_port)?;
        network::open_ports(&mut plan, machine, &SITE_PORTS, &[]);
        network::open_ports(&mut plan, machine, &[api_port, POD_PORT], &self.member_addresses());
        let server = SocketAddr::new(first.cluster_address().unwrap_or(addresses.cluster), api_port);
        if machine.is_new() {
            plan.add(machine, format!("check that it can connect to {server}"), Action::CheckLink(server));
            let settings = self.settings(server);
            let summary = format!("join the cluster as the {} {name}, now and at boot", machine.role());
            plan.add(machine, summary, Action::Join { server: first, settings });
        } else {
            service::ensure_running(&mut plan, machine, false)?;
        }
        plan.add(machine, format!("add it to environment {}", environment.name), Action::SaveEnvironment);
        if machine.role() == Role::Server {
            let tunnel = network::tunnel(environment.servers.clone(), &first.settings);
            plan.add(first, "let your commands fail over to the new server", Action::SaveCredentials(tunnel));
        }
        plan.add(machine, format!("wait until node {name} is ready"), Action::WaitForNode(name.to_owned()));
        for address in self.member_addresses() {
            let address = SocketAddr::new(address, POD_PORT);
            plan.add(machine, format!("check that its pods can reach {address}"), Action::CheckLink(address));
        }
        addresses.announce(&mut plan, machine, name);
        if checks_ports {
            addresses.check_ports(&mut plan, machine, &SITE_PORTS);
        }
        Ok(plan)
    }

    /// Adds the steps that let the new machine connect to the others. The servers restart one at a time.
    fn admit(&self, plan: &mut Plan<'a>, api_port: u16) -> Result<()> {
        let mut clients = self.member_addresses();
        clients.push(self.addresses.cluster);
        for member in self.members {
            network::open_ports(plan, member, &[api_port, POD_PORT], &[self.addresses.cluster]);
            if member.role() == Role::Node {
                continue;
            }
            let mut settings = member.settings.clone();
            network::admit(&mut settings, &clients);
            let steps = plan.0.len();
            let has_changed = service::configure(plan, member, &settings);
            service::ensure_running(plan, member, has_changed)?;
            if plan.0.len() > steps {
                plan.add(member, "wait until it is healthy", Action::WaitForNode(member.node_name()));
            }
        }
        Ok(())
    }

    fn settings(&self, server: SocketAddr) -> Settings {
        let mut settings = self.machine.settings.clone();
        self.addresses.configure(&mut settings);
        settings.set("node-name", self.name);
        settings.remove("token");
        match settings.role {
            Role::Node => settings.set("server", format!("https://{server}")),
            Role::Server => {
                let mut clients = self.member_addresses();
                clients.push(self.addresses.cluster);
                network::admit(&mut settings, &clients);
                // The default is based on the hostname, which another server may share.
                settings.set("server-name", self.name);
                settings.set("join", format!("https://{server}"));
            }
        }
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{EMPTY, FakeWorkstation, SERVER, environment};

    async fn plan(server: &str, new: &str, role: Role) -> Result<String> {
        let workstation = FakeWorkstation::new(&[("a", server), ("b", new)]);
        let options = JoinOptions { target: FakeWorkstation::target("b"), role };
        workstation.dry_run(async |provisioner| join(provisioner, environment(&["a"], &[]), &options).await).await
    }

    #[tokio::test]
    async fn the_api_opens_only_to_the_clusters_machines() {
        let plan = plan(&format!("state=ufw\n{SERVER}"), EMPTY, Role::Node).await.unwrap();
        assert!(plan.contains("api-allow-from = 203.0.113.1,203.0.113.2\n"), "{plan}");
        assert!(plan.contains("listen = 0.0.0.0:6443"), "{plan}");
        assert!(plan.contains("allow TCP ports 6443,6450 from 203.0.113.2 in ufw"), "{plan}");
        assert!(plan.contains("join the cluster as the node debian-2"), "{plan}");
    }

    #[tokio::test]
    async fn a_public_api_stays_public_and_is_not_restarted() {
        let plan = plan(&format!("{SERVER}listen = '0.0.0.0:6443'\n"), EMPTY, Role::Server).await.unwrap();
        assert!(!plan.contains("api-allow-from") && !plan.contains("restart"), "{plan}");
    }

    #[tokio::test]
    async fn unsafe_joins_are_refused() {
        let stranger = SERVER.replace("authority=ours", "authority=theirs").replace("203.0.113.1", "203.0.113.2");
        for (server, new, cause) in [
            (SERVER.to_owned(), stranger.as_str(), "belongs to another cluster"),
            (SERVER.replace("version=0.2.0", "version=0.1.5"), EMPTY, "steer environment upgrade production"),
            (SERVER.replace("state=leaves-pods", ""), EMPTY, "would stop its pods"),
        ] {
            let error = plan(&server, new, Role::Server).await.unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
