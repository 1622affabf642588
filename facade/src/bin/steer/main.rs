//! The `steer` binary: the cluster and its command-line client.

// A closed standard error must not end the process: see `out::eprintln`.
#![warn(clippy::print_stderr)]

mod cli;
mod config;
mod dashboard;
mod envtest;
mod foreign_commands;
mod help;
mod maintenance;
mod manual;
mod mirror;
mod server;

use clap::CommandFactory as _;
use cli::{Cli, Command};
use maintenance::backup::repository_restore;
use maintenance::{backup, image, state};
use server::node_store::NodeStore;
use server::{agent, down, restart, test_cluster, up};
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use steersman_cli::commands::{
    access, apply, authority, cluster, compose, convert, delete, deploy, describe, environment, events, exec, get,
    kubeconfig, logs, message, node, past, port_forward, queue, releases, rollout, scale, secrets, shims, token, top,
    version, volume, why,
};
use steersman_cli::errors::{is_broken_pipe, print_once};
use steersman_cli::{client, example, mcp, out, run_client};
use steersman_earlier::{demo, kclone, kube9};

/// A cluster allocates and frees many small objects on all cores. With the system allocator the
/// whole takes a third more time. Programs that embed the library choose their own allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Must run first, while there is one thread: this program also supervises the processes of
    // pods.
    steersman::init();
    if let Err(error) = steersman::serve_as_first_process() {
        out::eprintln(format!("cannot reap zombie processes as process 1: {error}"));
    }
    match envtest::run_by_name(std::env::args_os().collect(), run_line) {
        Ok(code) => code,
        Err(error) if is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            print_once(&error);
            ExitCode::FAILURE
        }
    }
}

/// Runs a command line of `steer`.
fn run_line(line: Vec<OsString>) -> anyhow::Result<ExitCode> {
    if line.get(1).is_some_and(|first| first == steersman_data_path::NETWORK_ARGUMENT) {
        return server::network::run().map(|()| ExitCode::SUCCESS);
    }
    let mut line = compose::docker::expand_aliases(kclone::expand_alias(line));
    if line.first().is_some_and(|program| Path::new(program).ends_with("kubectl-why")) {
        // A plugin reads the cluster that kubectl reads, also on a machine with a cluster of its own.
        client::prefer_kubectl_config();
        line.splice(..1, ["kubectl".into(), "why".into()]);
    }
    if let Some(command) = Command::parse_frequent(&line) {
        return run(command, None);
    }
    if let Some(message) = foreign_commands::explain(line.get(1..).unwrap_or_default()) {
        out::eprintln(format!("error: {message}"));
        // As for every other invalid command line.
        return Ok(ExitCode::from(2));
    }
    let (cli, start) = config::command_line::<Cli>(&line, help::arrange)?;
    let names_pod = matches!(cli.command, Command::Logs(_) | Command::Exec(_));
    let result = run(cli.command, start);
    if names_pod && result.as_ref().is_err_and(|error| client::has_status(error, 404)) {
        foreign_commands::note_compose(line.get(1..).unwrap_or_default());
    }
    result
}

/// Checks a command line and its settings without running it.
fn check_line(line: &[OsString]) -> anyhow::Result<()> {
    config::command_line::<Cli>(line, help::arrange).map(drop)
}

/// Applies the process-wide settings that a command needs.
fn prepare_process(command: &Command) {
    if matches!(command, Command::Up(_) | Command::Server(_) | Command::Agent(_)) {
        steersman_runtime::process::protect_from_oom_killer();
    }
    if command.only_reads() {
        client::fall_back_to_kubectl_config();
    }
    if command.announces_changes() {
        client::announce_changes();
    }
}

fn run(command: Command, start: Option<config::Start>) -> anyhow::Result<ExitCode> {
    prepare_process(&command);
    match command {
        Command::Example(example) => return example::run(*example),
        Command::Kclone(kclone) => return kclone::run(*kclone, Cli::command()),
        Command::Check(check) => check.run(),
        Command::Up(up) => {
            let options = up.options()?;
            run_client(repository_restore::before_start(&options.serve))?;
            up::run_up(options, start)
        }
        Command::Kube9(kube9) => kube9::run(*kube9),
        Command::Server(server) => {
            let options = server.options()?;
            run_client(repository_restore::before_start(&options.serve))?;
            server::run_server(options, start)
        }
        Command::Agent(agent) => agent::run_agent(agent.options()?, start),
        Command::Down(down) => run_client(down::run(down)),
        Command::Restart(args) => run_client(restart::run(args, check_line)),
        Command::Token(token::Token::Create(create)) => run_client(token::create_token(create.options()?)),
        Command::Simulate(args) => steersman_simulate::run(*args),
        Command::TestCluster(args) => return test_cluster::run(&args),
        Command::EnvtestAssets(args) => envtest::assets::run(&args),
        Command::Config(args) => config::run(args, Cli::command()),
        Command::Access(args) => run_client(access::run(*args)),
        Command::Node(args) => run_client(node::run(args)),
        Command::Volume(args) => run_client(volume::run(*args)),
        Command::Queue(args) => run_client(queue::run(*args)),
        Command::Cluster(args) => run_client(cluster::run(args)),
        Command::State(args) => return run_client(state::run(*args)),
        Command::Backup(args) => run_client(backup::run(*args)),
        Command::Image(args) => run_client(image::run(*args)),
        Command::Authority(args) => run_client(authority::run(args)),
        Command::Secrets(args) => run_client(secrets::run(args)),
        Command::Demo(demo) => demo::run(demo),
        Command::Kubeconfig(options) => kubeconfig::run(&options),
        Command::Man(options) => manual::run(&options, help::arrange(Cli::command())),
        Command::Completion { shell } => out::print(cli::completion(shell)),
        Command::Apply(apply) => {
            let images = NodeStore::of_cluster(apply.client().clone());
            run_client(apply::run(*apply, &images))
        }
        Command::Deploy(args) => {
            let images = NodeStore::for_deploy(&args);
            run_client(deploy::run(*args, &images))
        }
        Command::Releases(args) => run_client(releases::run(*args)),
        Command::Rollback(args) => run_client(releases::roll_back(*args)),
        Command::Environment(args) => run_client(environment::run(args)),
        Command::Maintenance(args) => run_client(steersman_cli::commands::maintenance::run(*args)),
        Command::Compose(args) => {
            let images = NodeStore::of_cluster(args.client().clone());
            return run_client(compose::run(*args, &images));
        }
        Command::Docker(args) => {
            return run_client(compose::docker::run(*args, &NodeStore::of_cluster(client::ClientFlags::default())));
        }
        Command::Shims(args) => shims::run(args),
        Command::Convert(args) => convert::run(&args),
        Command::Get(get) => run_client(get::run(*get)),
        Command::Describe(describe) => run_client(describe::run(*describe)),
        Command::Delete(delete) => run_client(delete::run(*delete)),
        Command::Scale(scale) => run_client(scale::run(*scale)),
        Command::Rollout(rollout) => run_client(rollout::run(*rollout)),
        Command::Ask(message) => run_client(message::ask(*message)),
        Command::Send(message) => run_client(message::send(*message)),
        Command::Logs(logs) => run_client(logs::run(*logs)),
        Command::Exec(args) => return run_client(exec::run(*args)),
        Command::PortForward(args) => run_client(port_forward::run(*args)),
        Command::Dashboard(args) => dashboard::run(args),
        Command::Mirror(args) => args.run(),
        Command::Mcp(args) => mcp::run(args),
        Command::Events(events) => run_client(events::run(*events)),
        Command::History(history) => run_client(past::history::run(*history)),
        Command::Diff(diff) => run_client(past::diff::run(*diff)),
        Command::Top(top) => run_client(top::run(*top)),
        Command::Why(args) => run_client(why::run(*args)),
        Command::Version(version) => run_client(version::run(version)),
    }?;
    Ok(ExitCode::SUCCESS)
}
