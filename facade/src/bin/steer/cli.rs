//! The command line.

use crate::config;
use crate::envtest::assets;
use crate::maintenance::{backup, image, state};
use crate::manual;
use crate::mirror;
use crate::server;
use crate::server::{agent, down, host_check, restart, test_cluster, up};
use clap::{Parser, Subcommand};
use clap_complete::Shell;
use std::ffi::OsString;
use steersman_cli::commands::{
    access, apply, authority, cluster, compose, convert, dashboard, delete, deploy, describe, environment, events,
    exec, get, kubeconfig, logs, message, node, past, port_forward, queue, releases, rollout, scale, secrets, shims,
    token, top, version, volume, why,
};
use steersman_cli::{example, mcp};
use steersman_earlier::{demo, kclone, kube9};

/// A Kubernetes-compatible orchestrator in one binary, for containers, processes and functions
#[derive(Debug, Parser)]
#[command(name = "steer", version, propagate_version = false, max_term_width = 100, subcommand_required = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Subcommands of `steer`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Check whether this host meets the requirements for a cluster
    Check(host_check::Check),
    /// Run a complete cluster in this process
    Up(Box<up::Up>),
    /// Stop a cluster or agent that is running in the background. If it has already exited, stop any pods that it
    /// left running
    Down(down::Down),
    /// Restart a background cluster or agent with the flags it was last started with
    Restart(restart::Restart),
    /// Print the kubeconfig for this machine's cluster, or merge it into your own
    Kubeconfig(kubeconfig::Kubeconfig),
    /// Run the API server and controllers, without a node
    Server(Box<server::Server>),
    /// Run a node that joins a cluster
    Agent(Box<agent::Agent>),
    /// Create join tokens for nodes
    #[command(subcommand)]
    Token(token::Token),
    /// Grant, list and revoke role-based access for people and pipelines. Each grant comes with its own kubeconfig
    #[command(subcommand)]
    Access(Box<access::Access>),
    /// Revoke node certificates
    #[command(subcommand)]
    Node(node::Node),
    /// Show, move and promote local volumes
    #[command(subcommand)]
    Volume(Box<volume::Volume>),
    /// Show and manage the queues of background jobs
    #[command(subcommand)]
    Queue(Box<queue::Queue>),
    /// Manage a cluster's servers
    #[command(subcommand)]
    Cluster(cluster::Cluster),
    /// Create or update objects from manifests or Compose files
    Apply(Box<apply::Apply>),
    /// Build and release the project in this folder. A failed release is rolled back automatically
    Deploy(Box<deploy::Deploy>),
    /// List and compare a project's releases
    Releases(Box<releases::Releases>),
    /// Roll back a whole project to an earlier release. Its data is not rolled back
    Rollback(Box<releases::Rollback>),
    /// Set up the places that a project is deployed to, such as staging and production. Select one with --environment
    #[command(subcommand, visible_alias = "env")]
    Environment(environment::EnvironmentCommand),
    /// Turn a project's maintenance page on and off
    #[command(subcommand)]
    Maintenance(Box<steersman_cli::commands::maintenance::Maintenance>),
    /// Run the Compose project in this folder, with the same commands as `docker compose`
    Compose(Box<compose::Compose>),
    /// Run the common `docker` commands on the containers and volumes of Compose projects
    Docker(Box<compose::docker::Docker>),
    /// Install or remove `docker` and `docker-compose` commands that run Steersman
    #[command(subcommand)]
    Shims(shims::Shims),
    /// Convert a Compose file to manifests and print them
    Convert(convert::Convert),
    /// Show objects
    Get(Box<get::Get>),
    /// Show an object in detail
    Describe(Box<describe::Describe>),
    /// Delete objects
    Delete(Box<delete::Delete>),
    /// Set a workload's replica count
    Scale(Box<scale::Scale>),
    /// Watch, list, pause, restart and undo rollouts
    #[command(subcommand)]
    Rollout(Box<rollout::Rollout>),
    /// Send a value to a worker by pod or service name, and print its response
    Ask(Box<message::Message>),
    /// Send a value to a worker by pod or service name, without waiting for a response
    Send(Box<message::Message>),
    /// Print container logs
    Logs(Box<logs::Logs>),
    /// Run a command in a container
    Exec(Box<exec::Exec>),
    /// Forward local ports to a pod
    PortForward(Box<port_forward::PortForward>),
    /// List events
    Events(Box<events::Events>),
    /// Print a one-time sign-in link for the dashboard. With a grant, a Kubernetes cluster or a dump, serves the
    /// dashboard locally until you press Ctrl-C
    Dashboard(dashboard::Dashboard),
    /// Record a Kubernetes cluster's changes for `history`, `diff` and `--at`. The cluster is never modified
    Mirror(Box<mirror::Mirror>),
    /// Show an object's past changes and who made them
    History(Box<past::history::History>),
    /// Show what changed between two points in time
    Diff(Box<past::diff::Diff>),
    /// Show CPU and memory usage for pods or nodes
    Top(Box<top::Top>),
    /// Explain why something is failing. Can also check whether a connection works
    Why(Box<why::Why>),
    /// Simulate manifests, jobs and failures on virtual nodes, in virtual time
    Simulate(Box<steersman_simulate::Simulate>),
    /// Give an AI agent read access to the cluster and its history. Serves the Model Context Protocol over standard
    /// input and output
    Mcp(mcp::Mcp),
    /// Run an isolated in-memory cluster for tests and print its kubeconfig
    TestCluster(test_cluster::TestCluster),
    /// Set up a directory with the etcd, kube-apiserver and kubectl that envtest runs
    EnvtestAssets(assets::EnvtestAssets),
    /// Save and compare all objects, or move them to another store
    #[command(subcommand)]
    State(Box<state::State>),
    /// Save, list, prune and restore cluster backups
    #[command(subcommand)]
    Backup(Box<backup::Backup>),
    /// Pull, list, load, save and remove container images on this machine or in a namespace
    #[command(subcommand)]
    Image(Box<image::ImageCommand>),
    /// Manage Secret encryption
    #[command(subcommand)]
    Secrets(secrets::Secrets),
    /// Show and rotate the cluster's certificate authority (CA)
    #[command(subcommand)]
    Authority(authority::Authority),
    /// Check and show the settings for `up`, `server` and `agent`
    #[command(subcommand)]
    Config(config::Config),
    /// Show the client and server versions
    Version(version::Version),
    /// Print a shell completion script
    Completion {
        /// Shell to generate completions for
        shell: Shell,
    },
    /// Write the man pages to a directory
    Man(manual::Manual),
    /// Run a small built-in workload
    #[command(subcommand)]
    Example(Box<example::Example>),
    /// Run the Kube-9 REST service, which runs nodes and pods as processes
    Kube9(Box<kube9::Kube9>),
    /// Run a demo with live output
    #[command(subcommand)]
    Demo(demo::Demo),
    /// Run kclone commands on a small cluster that is stored in a file
    Kclone(Box<kclone::Kclone>),
}

/// The commands that scripts call many times in a row.
#[derive(Debug, Parser)]
enum FrequentCommand {
    Compose(Box<compose::Compose>),
    Docker(Box<compose::docker::Docker>),
}

impl Command {
    /// Parses a frequent command by itself, because building the parser for all commands takes longer than running it.
    /// Returns nothing for any other line, including one that needs help text or an error message.
    pub(crate) fn parse_frequent(line: &[OsString]) -> Option<Self> {
        if !matches!(line.get(1)?.to_str()?, "compose" | "docker") {
            return None;
        }
        Some(match FrequentCommand::try_parse_from(line).ok()? {
            FrequentCommand::Compose(args) => Command::Compose(args),
            FrequentCommand::Docker(args) => Command::Docker(args),
        })
    }

    /// Returns whether the command reads a cluster that may be Kubernetes, and changes nothing there.
    pub(crate) fn only_reads(&self) -> bool {
        match self {
            Command::Rollout(command) => {
                matches!(**command, rollout::Rollout::Status(_) | rollout::Rollout::History(_))
            }
            Command::Dashboard(_)
            | Command::Describe(_)
            | Command::Diff(_)
            | Command::Events(_)
            | Command::Get(_)
            | Command::History(_)
            | Command::Logs(_)
            | Command::Mcp(_)
            | Command::Mirror(_)
            | Command::Simulate(_)
            | Command::Top(_)
            | Command::Version(_)
            | Command::Why(_) => true,
            _ => false,
        }
    }

    /// Returns whether the command should say which remote cluster it is about to change.
    pub(crate) fn announces_changes(&self) -> bool {
        match self {
            Command::Compose(compose) => !compose.only_reads(),
            Command::Docker(docker) => !docker.only_reads(),
            Command::Up(_) | Command::Server(_) | Command::Agent(_) | Command::Restart(_) | Command::Down(_) => false,
            // Its plan names the machines.
            Command::Environment(_) => false,
            other => !other.only_reads(),
        }
    }
}

/// Returns the completion script for a shell.
pub(crate) fn completion(shell: Shell) -> String {
    use clap::CommandFactory as _;
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "steer", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;
    use clap::ValueEnum as _;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_shell_has_its_completion() {
        for shell in Shell::value_variants() {
            let script = completion(*shell);
            assert!(script.contains("rollout"), "{shell}");
        }
    }

    #[test]
    fn common_command_lines_parse() {
        for line in [
            "up -f a.yaml --nodes 2",
            "up --leave-pods --strict",
            "up --profile debug --env-file prod.env",
            "apply -f . --profile debug --profile tools",
            "compose -f a.yaml -p shop --profile debug up -d --build --scale web=2 web",
            "compose exec -it -u 0 db psql -U shop",
            "compose run --rm -e A=1 web ls -l",
            "compose logs -f --tail 10 web",
            "compose down -v --rmi local",
            "convert",
            "convert -f compose.yaml -f compose.prod.yaml -n shop",
            "down --data-dir d --grace 0s",
            "up --detach --wait -f a.yaml",
            "server --detach --forget",
            "restart --data-dir d --grace 0s",
            "kubeconfig",
            "kubeconfig --merge --name prod --data-dir d",
            "man d",
            "get deploy,rs,pod -A -o wide -l a=b",
            "get pods -w",
            "describe pod web",
            "delete pod web --grace-period=0 --wait=false --cascade orphan",
            "delete -f a.yaml --wait",
            "scale deploy/web --replicas=3",
            "rollout undo deploy/web --to-revision=2",
            "rollout status deploy/web --timeout 30s --watch=false",
            "logs -f web --tail=-1 -c c",
            "logs -l app=web --prefix",
            "events --for pod/web",
            "why pod/web",
            "get pods --at 10m",
            "get secret a -o yaml --at 1234",
            "history deploy/web -o wide --limit 5",
            "diff --at 2006-01-02T15:04:05Z --to 1m",
            "diff deploy,svc --at 7 -n x",
            "ask service/echo {} --timeout 500ms",
            "send echo -5 -n other",
            "simulate -f a.yaml --nodes n.yaml --trace j.csv --fail n-1@10m --fail n-2@1m+30s --for 2h -o json --svg t.svg",
            "version --client",
            "dashboard --view",
            "up --dashboard off",
            "config show agent",
            "config check steersman.toml",
            "secrets rotate",
            "completion bash",
            "agent --server https://h:1 --token a.b.c",
            "token create --ttl 1h",
            "node revoke worker",
            "server --join https://h:1",
            "cluster members",
            "cluster add --ttl 5m --token-only",
            "cluster remove a:6443 --force",
            "cluster transfer-leader b",
            "example http --port 8080",
            "kube9 --listen 127.0.0.1:0 --data-dir d --recovery-interval 1s",
            "demo k4s 1 7",
            "demo k4s --example",
        ] {
            assert_parses(line);
        }
    }

    #[test]
    fn backup_command_lines_parse() {
        for line in [
            "state save -",
            "state save a.state --data-dir d --plain-secrets",
            "state diff a.state b.state",
            "state move sqlite:a.db --data-dir d",
            "backup save --name before-update",
            "backup ls --backup-dir b",
            "backup prune --backup-retention 3 --name scheduled",
            "backup restore a.state.gz --data-dir d --store sqlite:a.db",
            "backup repo init --backup-repository r --backup-key-file k",
            "backup restore -n shop --claim db --as copy --node a",
            "backup restore latest --data-dir d",
            "up --backup-repository r --backup-key-file k --backup-env-file e --backup-keep daily=3 --restore latest",
            "up --backup-schedule-cron off",
            "server --backup-schedule-cron @daily --backup-retention 9 --backup-dir b",
        ] {
            assert_parses(line);
        }
    }

    fn assert_parses(line: &str) {
        let words = std::iter::once("steer").chain(line.split_whitespace());
        if let Err(error) = Cli::try_parse_from(words) {
            panic!("{line}: {error}");
        }
    }

    #[test]
    fn invalid_command_lines_exit_with_code_2() {
        for line in [
            "",
            "get",
            "get pods -A -n x",
            "get pods --at yesterday",
            "get pods --at 5m -w",
            "diff",
            "history",
            "scale deploy/web",
            "scale deploy/web --replicas=-1",
            "apply",
            "logs",
            "delete pod a -f b",
            "demo k4s 8",
            "example crash",
            "example http --port 70000",
            "example burn-cpu --threads 0",
            "example crash --after -1",
            "simulate -f a.yaml",
            "simulate --nodes n.yaml",
            "simulate -f a.yaml --nodes n.yaml --fail n-1",
            "simulate -f a.yaml --nodes n.yaml --heartbeat 10ms",
            "state save",
            "state diff",
            "state load a.state",
            "backup restore a --store disk",
            "backup repository restore -n shop",
            "up --member a",
            "backup restore",
            "backup prune --backup-retention 0",
            "backup restore latest --claim db",
            "backup restore -n shop --data-dir d",
            "up --backup-keep last=0",
            "up --backup-schedule-cron daily",
            "completion sh",
            "kubeconfig --name prod",
            "kubeconfig --merge --name=",
            "man",
            "config show apply",
            "server --join https://h:1 --token a.b.c",
        ] {
            let words = std::iter::once("steer").chain(line.split_whitespace());
            match Cli::try_parse_from(words) {
                Ok(parsed) => panic!("{line}: {parsed:?}"),
                Err(error) => assert_eq!(error.exit_code(), 2, "{line}"),
            }
        }
    }

    #[test]
    fn a_number_below_zero_is_a_number_not_an_option() {
        for line in ["--replicas -1", "--replicas 1 --current-replicas -1"] {
            let words = ["steer", "scale", "deploy/web"].into_iter().chain(line.split_whitespace());
            let error = Cli::try_parse_from(words).expect_err("below zero").to_string();
            assert!(error.contains("-1 is not in 0.."), "{error}");
        }
    }

    /// Collects every list of containers in an object, at any depth.
    fn containers(value: &serde_json::Value, found: &mut Vec<serde_json::Value>) {
        for (name, inner) in value.as_object().into_iter().flatten() {
            if name == "containers" || name == "initContainers" {
                found.extend(inner.as_array().into_iter().flatten().cloned());
            }
            containers(inner, found);
        }
    }

    #[test]
    fn the_examples_name_known_fields_and_run_known_workloads() {
        let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/examples");
        let documents = steersman_projects::files::read(steersman_cli::host::local(), &[dir], false)
            .expect("the examples can be read");
        let mut workloads = 0;
        for document in &documents {
            let gvk = steersman_kubernetes::Gvk::of(&document.object);
            let problems = steersman_kubernetes::check_fields(gvk, &document.object);
            assert!(problems.is_empty(), "{}: {problems:?}", document.origin);
            let mut found = Vec::new();
            containers(&document.object, &mut found);
            for container in found {
                let words = |field: &str| container[field].as_array().cloned().unwrap_or_default();
                let line: Vec<_> = [words("command"), words("args")].concat();
                let line = line.iter().map(|word| word.as_str().expect("words are text"));
                // The node substitutes variables in the same way before it starts the program.
                let line: Vec<_> = line.map(|word| word.replace("$(SHOP_API_SERVICE_HOST)", "127.0.0.1")).collect();
                let line: Vec<_> = line.iter().map(|word| word.replace("$(SHOP_API_SERVICE_PORT)", "8080")).collect();
                if line.first().is_some_and(|program| program == "steer") {
                    workloads += 1;
                    let read = Cli::try_parse_from(&line);
                    assert!(read.is_ok(), "{}: {line:?}: {}", document.origin, read.expect_err("refused"));
                }
            }
        }
        assert!(workloads >= 8, "only {workloads} workloads were found");
    }
}
