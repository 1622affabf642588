//! Shows a plan, asks for confirmation, and runs the steps.

use crate::backups::Recovery;
use crate::install::Source;
use crate::machine::Machine;
use crate::plan::{Action, Plan, Script, Step};
use crate::ports::{Input, Tunnel, Workstation};
use crate::settings::{Role, Settings};
use crate::{cluster, network, service};
use futures_util::future::join_all;
use std::net::{Ipv4Addr, SocketAddr};
use steersman_projects::{Environment, Error, Host, Result, files, shell_quote};

/// How long the credentials from `init` are valid. Running it again issues new ones.
const CREDENTIALS_LIFETIME: &str = "365d";

/// The ports and the options that all commands share.
pub struct Provisioner<'a> {
    pub host: &'a Host,
    pub workstation: &'a dyn Workstation,
    /// A folder or URL with the packages to install, instead of the running program.
    pub packages: Option<String>,
    /// True to print the plan and stop.
    pub is_dry_run: bool,
    /// True to ask no questions.
    pub is_confirmed: bool,
    /// False to skip connecting to the machine's public ports.
    pub checks_ports: bool,
}

impl Provisioner<'_> {
    pub(crate) async fn connect(&self, destination: &str, role: Role) -> Result<Machine> {
        Machine::survey(destination, self.workstation.connect(destination).await?, role).await
    }

    /// Connects to all machines of an environment, servers first. They must all be reachable.
    pub(crate) async fn connect_all(&self, environment: &Environment) -> Result<Vec<Machine>> {
        let name = &environment.name;
        if environment.servers.is_empty() {
            return Err(Error::Refused(format!(
                "environment {name} lists no servers: run `steer environment init {name} DESTINATION` first"
            )));
        }
        let mut machines = Vec::new();
        for (destinations, role) in [(&environment.servers, Role::Server), (&environment.nodes, Role::Node)] {
            for destination in destinations {
                let machine = self.connect(destination, role).await.map_err(|error| match error {
                    Error::NotFound(cause) => Error::NotFound(format!(
                        "{cause}. This command needs every machine of environment {name}: if {destination} is gone for \
                         good, remove it from steersman-environments.toml"
                    )),
                    error => error,
                })?;
                machine.require_role()?;
                machines.push(machine);
            }
        }
        if let Some(stranger) = machines.iter().find(|machine| !machine.facts.is_in_cluster_of(&machines[0].facts)) {
            let first = &machines[0].destination;
            return Err(Error::Refused(format!("{} and {first} belong to different clusters", stranger.destination)));
        }
        Ok(machines)
    }

    pub(crate) async fn source(&self, machine: &Machine) -> Result<Source> {
        match &self.packages {
            Some(location) => Source::packages(location, self.host, machine).await,
            None => Ok(Source::Own(self.workstation.program().clone())),
        }
    }

    /// Prints a line. A closed output must not stop a machine's setup halfway.
    pub(crate) fn show(&self, line: &str) {
        let _closed = self.host.output.line(line);
    }

    /// Returns the user's answer, or `None` if there is nobody to ask or the answer is empty.
    pub(crate) fn ask(&self, question: &str) -> Option<String> {
        if self.is_confirmed || self.is_dry_run {
            return None;
        }
        self.host.output.ask(question).filter(|answer| !answer.is_empty())
    }

    /// Prints and runs a plan that leaves the project with `environment`. Returns false after a dry run.
    pub(crate) async fn carry_out(&self, plan: &Plan<'_>, environment: &Environment) -> Result<bool> {
        self.show(&format!("plan for environment {}:", environment.name));
        plan.lines().iter().for_each(|line| self.show(line));
        if self.is_dry_run {
            self.show("dry run: nothing was changed");
            return Ok(false);
        }
        if !self.is_confirmed
            && let Some(answer) = self.host.output.ask("Continue? [y/N] ")
            && !matches!(answer.to_ascii_lowercase().as_str(), "y" | "yes")
        {
            return Err(Error::Refused("cancelled: nothing was changed".to_owned()));
        }
        for (index, step) in plan.0.iter().enumerate() {
            self.show(&format!("[{}/{}] {}", index + 1, plan.0.len(), step.summary));
            self.run(step, environment).await.map_err(|error| {
                let destination = &step.machine.destination;
                error
                    .context(format!("step {} failed for {destination} (running the command again is safe)", index + 1))
            })?;
        }
        Ok(true)
    }

    async fn run(&self, step: &Step<'_>, environment: &Environment) -> Result<()> {
        let machine = step.machine;
        let api = || self.workstation.api(environment);
        match &step.action {
            Action::Scripts(scripts) => self.run_scripts(machine, scripts).await,
            Action::SaveRecoveryFile(settings) => self.save_recovery_file(machine, settings, environment).await,
            Action::SaveEnvironment => self.workstation.save_environment(environment),
            Action::SaveCredentials(tunnel) => self.save_credentials(machine, environment, tunnel).await,
            Action::Announce { node, addresses } => cluster::announce(&api()?, node, addresses).await,
            Action::CheckPublicPorts { address, ports } => self.check_public_ports(machine, *address, ports).await,
            Action::CheckLink(address) => check_link(machine, *address).await,
            Action::Join { server, settings } => self.join(machine, server, settings).await,
            Action::WaitForNode(node) => cluster::wait_for_node(&api()?, node, machine).await,
            Action::RemoveBuilders => cluster::remove_builders(&api()?).await,
            Action::WaitForPods(node) => {
                // After a repeated command, the pods may have been running for a while.
                let since = if machine.is_new() { machine.facts.now } else { Default::default() };
                cluster::wait_for_pods(&api()?, &environment.namespace, node, since).await
            }
        }
    }

    async fn run_scripts(&self, machine: &Machine, scripts: &[Script]) -> Result<()> {
        for script in scripts {
            let output = machine.run(&script.text, &script.input).await?;
            output.lines().for_each(|line| self.show(&format!("  {line}")));
        }
        Ok(())
    }

    async fn save_recovery_file(
        &self,
        machine: &Machine,
        settings: &Settings,
        environment: &Environment,
    ) -> Result<()> {
        let recovery = Recovery::fetch(machine, settings).await?;
        let path = self.workstation.recovery_path(environment)?;
        // Another key may be the only way to read an earlier cluster's backups.
        let old = files::read_file(self.host, &path).ok().and_then(|text| Recovery::parse(&text));
        let keeps_old = old.is_none_or(|old| old.key != recovery.key);
        self.workstation.save_recovery_file(environment, &recovery.to_string(), keeps_old)?;
        self.show(&format!("  keep a copy of {} somewhere safe: nothing can be restored without it", path.display()));
        Ok(())
    }

    async fn save_credentials(&self, machine: &Machine, environment: &Environment, tunnel: &Tunnel) -> Result<()> {
        if self.workstation.save_credentials(environment, None, tunnel).await.is_ok() {
            return Ok(());
        }
        // The suffix keeps apart people with the same login name, and one person's computers.
        let user = self.workstation.user().to_ascii_lowercase().replace(|char: char| !char.is_ascii_alphanumeric(), "");
        let suffix: String = self.host.workspace.random_text()?.chars().take(4).collect();
        let name = format!("{}-{suffix}", if user.is_empty() { "admin" } else { &user });
        let grant = format!(
            "steer access grant {name} --role cluster-admin --all-namespaces --ttl {CREDENTIALS_LIFETIME} --server {}",
            shell_quote(&environment.server)
        );
        let kubeconfig = machine.run(&grant, &Input::None).await?;
        self.workstation.save_credentials(environment, Some(&kubeconfig), tunnel).await?;
        self.show(&format!("  you are {name}, a cluster administrator"));
        Ok(())
    }

    /// The gateway listens only once there is a site, so a temporary server stands in on each port that is still free.
    async fn check_public_ports(&self, machine: &Machine, address: Ipv4Addr, ports: &[u16]) -> Result<()> {
        let start = format!(
            "for port in {}; do
                listens() {{ ss -Hltn \"sport = :$port\" | grep -qv ' 127\\.'; }}
                if listens; then continue; fi
                timeout 60 steer example http --port $port </dev/null >/dev/null 2>&1 & echo $!
                for _ in $(seq 200); do if listens || ! kill -0 $! 2>/dev/null; then break; fi; sleep 0.05; done
            done",
            network::list(ports, " ")
        );
        let started = machine.run(&start, &Input::None).await?;
        let probes = ports.iter().map(async |port| {
            let address = SocketAddr::from((address, *port));
            self.workstation.probe(address).await.err().map(|error| network::explain_blocked(address, &error))
        });
        let problems = Vec::from_iter(join_all(probes).await.into_iter().flatten());
        let pids = Vec::from_iter(started.lines().filter_map(|line| line.parse::<u32>().ok()));
        let stop = format!(
            "for pid in {}; do kill $pid || true; done 2>/dev/null
            for pid in {0}; do for _ in $(seq 100); do [ -e /proc/$pid/exe ] || break; sleep 0.05; done; done",
            network::list(&pids, " ")
        );
        machine.run(&stop, &Input::None).await?;
        if problems.is_empty() {
            return Ok(());
        }
        Err(Error::NotReady(format!("{}. If that is intended, add --no-port-check", problems.join(". "))))
    }

    async fn join(&self, machine: &Machine, server: &Machine, settings: &Settings) -> Result<()> {
        let create = if machine.role() == Role::Server { "cluster add" } else { "token create" };
        let token = server.run(&format!("steer {create} --ttl 1h --token-only"), &Input::None).await?;
        let mut with_token = settings.clone();
        with_token.set("token", token.trim());
        let mut joined = settings.clone();
        joined.remove("join");
        let start = service::start(machine.role());
        let scripts = [service::write_settings(&with_token, true), start, service::write_settings(&joined, false)];
        self.run_scripts(machine, &scripts).await
    }
}

async fn check_link(machine: &Machine, address: SocketAddr) -> Result<()> {
    let script = format!(
        "timeout 10 bash -c 'exec 3<>/dev/tcp/{}/{}' 2>/dev/null || echo blocked",
        address.ip(),
        address.port()
    );
    if machine.run(&script, &Input::None).await?.is_empty() {
        return Ok(());
    }
    Err(Error::NotReady(format!(
        "it cannot connect to {address}: allow TCP port {} between the cluster's machines in your provider's firewall or \
         security group, and in the machines' own",
        address.port()
    )))
}
