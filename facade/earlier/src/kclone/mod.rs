//! `steer kclone`: the command line of kclone, on Steersman.
//!
//! A command reads the `state` from a `database`, changes it, lets the core decide
//! the consequences, and writes it back, all under the database lock. For example, `steer kclone
//! pod-create web --image nginx` adds a pending pod to the state. The core's scheduler places it,
//! and the command prints `Created pod pod-1 -> Running`. While `control-loop` runs, pods with a
//! command run as processes: see `live`.
//!
//! A program that is called `kclone`, for example by a link, needs no `steer kclone` before its
//! arguments: see [`expand_alias`].
//!
//! To add a command, add a variant to `Command`, a match arm to `commands`, and a method with
//! the change to `state::State`.

mod banner;
mod codec;
mod commands;
mod control;
mod database;
mod decisions;
pub(crate) mod demo;
mod files;
mod json;
mod labels;
mod live;
mod row;
mod score;
mod state;
mod table;
#[cfg(test)]
mod tests;

use clap::{Args, Subcommand};
use json::Json;
use labels::Labels;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Maximum replicas of a deployment.
const MAX_REPLICAS: u32 = 10_000;

/// The arguments of `kclone`.
#[derive(Debug, Args)]
pub struct Kclone {
    /// SQLite database that stores the state between commands
    #[arg(long, global = true, value_name = "PATH", default_value = DEFAULT_DATABASE)]
    db: PathBuf,
    /// Show the banner
    #[arg(long)]
    up: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

/// The default database of the Go program.
const DEFAULT_DATABASE: &str = "golang_cluster.db";
/// The database that the launcher of the Python program gives to `control-loop`.
const LOOP_DATABASE: &str = "python_cluster.db";

/// The commands.
#[derive(Debug, Subcommand)]
enum Command {
    /// Add a node with simulated capacity
    #[command(visible_aliases = ["node", "n"])]
    NodeAdd {
        name: String,
        /// Number of CPU cores
        #[arg(short, long, default_value_t = 4, allow_negative_numbers = true)]
        cpu: u32,
        /// Memory in MB
        #[arg(short, long, default_value_t = 4096, allow_negative_numbers = true)]
        mem: u32,
        /// Labels as KEY=VALUE,KEY=VALUE
        #[arg(short, long, default_value = "", hide_default_value = true)]
        labels: Labels,
    },
    /// List nodes with their resource usage
    Nodes,
    /// Remove a node; its pods become pending
    #[command(visible_aliases = ["node-delete", "node-rm", "rm-node"])]
    RemoveNode { name: String },
    /// Create a pod
    #[command(visible_aliases = ["pod", "pod-add", "p"])]
    PodCreate {
        name: String,
        /// Image to run in the pod
        #[arg(short, long)]
        image: String,
        #[arg(short, long, default_value_t = 1, allow_negative_numbers = true, help = CPU)]
        cpu: u32,
        #[arg(short, long, default_value_t = 128, allow_negative_numbers = true, help = MEM)]
        mem: u32,
        /// Labels as KEY=VALUE,KEY=VALUE
        #[arg(short, long, default_value = "", hide_default_value = true)]
        labels: Labels,
        #[arg(last = true, value_name = "COMMAND", help = COMMAND)]
        command: Vec<String>,
    },
    /// List pods with their phases and nodes
    Pods {
        /// Also show how each pod runs, its restart count and any error
        #[arg(long)]
        wide: bool,
    },
    /// Delete a pod
    PodDelete {
        /// UID of the pod, such as pod-1
        uid: String,
    },
    /// Create a deployment
    DeployCreate {
        name: String,
        /// Image to run in the pods
        #[arg(long)]
        image: String,
        /// Number of pods
        #[arg(long, default_value_t = 1, allow_negative_numbers = true, value_parser = replicas())]
        replicas: u32,
        /// Label selector for the pods [default: app=NAME]
        #[arg(long)]
        selector: Option<Labels>,
        /// Pod labels [default: app=NAME]
        #[arg(long)]
        labels: Option<Labels>,
        #[arg(long, default_value_t = 1, allow_negative_numbers = true, help = CPU)]
        cpu: u32,
        #[arg(long, default_value_t = 128, allow_negative_numbers = true, help = MEM)]
        mem: u32,
        #[arg(last = true, value_name = "COMMAND", help = COMMAND)]
        command: Vec<String>,
    },
    /// Change the number of pods in a deployment
    DeployScale {
        name: String,
        /// Number of pods
        #[arg(long, allow_negative_numbers = true, value_parser = replicas())]
        replicas: u32,
    },
    /// Create a service with a virtual IP address
    ServiceCreate {
        name: String,
        /// Label selector for the pods behind the service [default: app=NAME]
        #[arg(long)]
        selector: Option<Labels>,
        /// Service port
        #[arg(long, default_value_t = 80, allow_negative_numbers = true, value_parser = clap::value_parser!(u16).range(1..))]
        port: u16,
        /// Target port on the pods
        #[arg(long, default_value_t = 80, allow_negative_numbers = true, value_parser = clap::value_parser!(u16).range(1..))]
        target_port: u16,
    },
    /// List services with their addresses and pods
    Services,
    /// Route a request to a service and print the pod that receives it
    ServiceRoute { name: String },
    /// Show the total usage and capacity of all nodes
    Status,
    /// Save the state as JSON, or as a database if the path ends in .db
    StateSave { path: PathBuf },
    /// Replace the state with a saved one
    StateLoad { path: PathBuf },
    /// Reconcile deployments, schedule pods and run the pods that have a command, until you press Ctrl-C
    ControlLoop {
        /// Database file [default: python_cluster.db, or golang_cluster.db if only that exists]
        db_path: Option<PathBuf>,
        /// Seconds between passes
        #[arg(long, default_value_t = 1, allow_negative_numbers = true, value_parser = clap::value_parser!(u64).range(1..=86400))]
        interval: u64,
    },
    /// Show the banner
    Up,
}

const CPU: &str = "CPU cores that each pod requests";
const MEM: &str = "Memory in MB that each pod requests";
const COMMAND: &str =
    "Command and arguments that each pod runs while `control-loop` is active. Default: the pod is simulated";

fn replicas() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(0..=i64::from(MAX_REPLICAS))
}

/// Replaces `kclone` with `steer kclone` in the arguments if the program was called by that name.
pub fn expand_alias(args: Vec<OsString>) -> Vec<OsString> {
    let called = args.first().and_then(|name| Path::new(name).file_stem()).is_some_and(|name| name == "kclone");
    if !called {
        return args;
    }
    ["steer", "kclone"].map(OsString::from).into_iter().chain(args.into_iter().skip(1)).collect()
}

/// Returns the time in the format of the Python program: seconds since 1970.
fn now() -> Json {
    u64::try_from(steersman_cli::out::now()).map_or(Json::Null, Json::from)
}

/// Runs `kclone`, a subcommand of `program`.
///
/// # Errors
/// When a state cannot be read or written, or when an object is missing, already exists or has no
/// ready pods.
pub fn run(kclone: Kclone, program: clap::Command) -> anyhow::Result<ExitCode> {
    let Kclone { db, up, command } = kclone;
    if up {
        banner::show()?;
    }
    match command {
        None if up => Ok(ExitCode::SUCCESS),
        None => help(program),
        Some(Command::Up) => banner::show().map(|()| ExitCode::SUCCESS),
        Some(Command::ControlLoop { db_path, interval }) => {
            let path = db_path.unwrap_or_else(|| loop_database(db));
            control::run(path, std::time::Duration::from_secs(interval)).map(|()| ExitCode::SUCCESS)
        }
        Some(command) => steersman_cli::run_client(commands::run(command, &db)),
    }
}

/// Returns the default database of a control loop.
fn loop_database(db: PathBuf) -> PathBuf {
    let is_default = db == Path::new(DEFAULT_DATABASE);
    if is_default && (Path::new(LOOP_DATABASE).exists() || !db.exists()) { LOOP_DATABASE.into() } else { db }
}

fn help(mut program: clap::Command) -> anyhow::Result<ExitCode> {
    program.build();
    let kclone = program.find_subcommand_mut("kclone").expect("the subcommand is kclone");
    steersman_cli::out::print(kclone.render_help().to_string())?;
    Ok(ExitCode::SUCCESS)
}
