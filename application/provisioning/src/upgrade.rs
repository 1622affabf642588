//! `steer environment upgrade`: installs a version on every machine, one at a time.

use crate::facts::State;
use crate::install::Source;
use crate::machine::Machine;
use crate::plan::{Action, Plan, Script};
use crate::ports::Input;
use crate::run::Provisioner;
use crate::settings::Role;
use crate::{cluster, service};
use semver::Version;
use steersman_projects::servers::Server;
use steersman_projects::{ApiClient, Environment, Error, Result};

/// The oldest version that can run next to this one.
const OLDEST: Version = Version::new(0, 1, 5);

/// Upgrades the followers, then the leader, then the nodes. Each must be healthy again before the next one starts.
///
/// # Errors
/// When a machine is unreachable or unlisted, the cluster is not healthy, or a step fails.
pub async fn upgrade(provisioner: &Provisioner<'_>, environment: &Environment, allows_downgrade: bool) -> Result<()> {
    let mut machines = provisioner.connect_all(environment).await?;
    let source = provisioner.source(&machines[0]).await?;
    let api = provisioner.workstation.api(environment)?;
    let servers = check_cluster(&api, environment, &machines).await?;
    machines.sort_by_key(|machine| (machine.role() == Role::Node, is_leader(machine, &servers)));
    let own_checksum = match source {
        Source::Own(_) => Some(provisioner.workstation.program_checksum().await?),
        Source::Packages { .. } => None,
    };
    let mut plan = Plan::default();
    for machine in &machines {
        check_version(machine, source.version(), allows_downgrade)?;
        // Two builds can have the same version.
        let needs_install = match &own_checksum {
            Some(own) => !machine.run("sha256sum <\"$(command -v steer)\"", &Input::None).await?.starts_with(own),
            None => true,
        };
        if !needs_install && machine.facts.is(State::Active) && !machine.facts.is(State::Outdated) {
            continue;
        }
        if plan.0.is_empty() {
            let script = Script::new("steer backup save --name before-upgrade");
            plan.script(&machines[0], "back up the cluster", script);
        }
        if needs_install {
            source.install(&mut plan, machine)?;
        }
        service::ensure_running(&mut plan, machine, true)?;
        plan.add(machine, "wait until it is healthy", Action::WaitForNode(machine.node_name()));
    }
    let result = format!("every machine of environment {} runs steer {}", environment.name, source.version());
    if plan.0.is_empty() {
        provisioner.show(&result);
        return Ok(());
    }
    let before = cluster::running_pods(&api).await?;
    if provisioner.carry_out(&plan, environment).await? {
        let after = cluster::running_pods(&provisioner.workstation.api(environment)?).await?;
        let changed = Vec::from_iter(before.iter().filter(|(uid, pod)| after.get(*uid) != Some(pod)));
        for (_, (name, _)) in &changed {
            provisioner
                .host
                .output
                .note(&format!("note: pod {name} ended, restarted or became unready in the meantime"));
        }
        provisioner.show(&format!(
            "{result}, and {} of {} pods kept running",
            before.len() - changed.len(),
            before.len()
        ));
    }
    Ok(())
}

/// Fails unless the environment lists every node, and no server is missing. Returns the servers.
async fn check_cluster(api: &ApiClient, environment: &Environment, machines: &[Machine]) -> Result<Vec<Server>> {
    for node in cluster::nodes(api).await? {
        let name = &node.metadata.name;
        // `steer up --nodes` runs several nodes on one machine.
        let addresses = Vec::from_iter(node.status.addresses.iter().filter_map(|it| it.address.parse().ok()));
        let runs_it = |machine: &Machine| {
            *name == machine.node_name() || machine.cluster_address().is_some_and(|own| addresses.contains(&own))
        };
        if !machines.iter().any(runs_it) {
            let environment = &environment.name;
            return Err(Error::Refused(format!(
                "node {name} would be left behind, because environment {environment} does not list its machine: run \
                 `steer environment add-node {environment} DESTINATION` or `add-server` for it, or delete the node if it is gone"
            )));
        }
    }
    let servers = cluster::servers(api).await?;
    if let Some(problem) = servers.iter().find_map(Server::problem) {
        return Err(Error::Refused(format!("restarting a server now could stop the cluster, because of {problem}")));
    }
    if servers.len() > environment.servers.len() {
        let name = &environment.name;
        return Err(Error::Refused(format!(
            "the cluster has {} servers, but environment {name} lists only {}: run `steer environment add-server {name} \
             DESTINATION` for the others",
            servers.len(),
            environment.servers.len()
        )));
    }
    Ok(servers)
}

fn is_leader(machine: &Machine, servers: &[Server]) -> bool {
    servers.iter().any(|server| server.role == "leader" && machine.runs(server))
}

fn check_version(machine: &Machine, wanted: &str, allows_downgrade: bool) -> Result<()> {
    let destination = &machine.destination;
    let current = machine.facts.version.as_deref().and_then(|version| Version::parse(version).ok());
    let refusal = match current.zip(Version::parse(wanted).ok()) {
        None => format!("cannot tell which version of steer {destination} has: check `steer --version` there"),
        Some((current, wanted)) if current.clone().min(wanted.clone()) < OLDEST => format!(
            "{destination} has steer {current}, which cannot run next to {wanted}: stop the services on all machines, and \
             install the new version by hand"
        ),
        Some((current, wanted)) if wanted < current && !allows_downgrade => format!(
            "{destination} has steer {current}, which is newer than {wanted}: update steer here, or add --allow-downgrade"
        ),
        Some(_) => return Ok(()),
    };
    Err(Error::Refused(refusal))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{FakeWorkstation, SERVER, environment};
    use serde_json::json;

    fn machine(number: u8, role: &str) -> String {
        SERVER.replace("203.0.113.1", &format!("203.0.113.{number}")).replace("role=server", role)
    }

    async fn plan(change: impl FnOnce(&mut FakeWorkstation)) -> Result<String> {
        let [a, b, c] = [machine(1, "role=server"), machine(2, "role=server"), machine(3, "role=node")];
        let mut workstation = FakeWorkstation::new(&[("a", &a), ("b", &b), ("c", &c)]);
        workstation.servers = json!([
            {"name": "a", "role": "leader", "address": "https://203.0.113.1:6443"},
            {"name": "b", "role": "voter", "behind": 0, "heardSeconds": 0.1},
        ]);
        change(&mut workstation);
        let environment = environment(&["a", "b"], &["c"]);
        workstation.dry_run(async |provisioner| upgrade(provisioner, &environment, false).await).await
    }

    #[tokio::test]
    async fn the_leader_comes_after_the_followers_and_before_the_nodes() {
        let plan = plan(|_| {}).await.unwrap();
        assert!(["  b\n", "  a\n", "  c\n"].map(|it| plan.find(it).unwrap()).is_sorted(), "{plan}");
        assert!(plan.find("back up") < plan.find("install"), "{plan}");
        assert_eq!(plan.matches("wait until it is healthy").count(), 3);
    }

    #[tokio::test]
    async fn machines_that_run_this_program_are_left_alone() {
        let output = plan(|it| it.checksum = "installed".into()).await.unwrap();
        assert_eq!(output.trim(), "every machine of environment production runs steer 0.2.0");
    }

    #[tokio::test]
    async fn an_upgrade_that_could_cause_an_outage_is_refused() {
        type Change = fn(&mut FakeWorkstation);
        let cases: [(Change, &str); 5] = [
            (|it| it.servers[1]["heardSeconds"] = json!(60), "b: unreachable"),
            (|it| it.nodes.push("unlisted".into()), "node unlisted would be left behind"),
            (|it| _ = it.machines.remove("c"), "needs every machine"),
            (|it| it.program.version = "0.1.9".into(), "--allow-downgrade"),
            (|it| _ = it.machines.insert("b".into(), SERVER.replace("0.2.0", "0.1.4")), "cannot run next to"),
        ];
        for (change, cause) in cases {
            let error = plan(change).await.unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
