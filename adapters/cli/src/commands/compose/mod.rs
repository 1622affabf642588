//! `steer compose`: the verbs of Docker Compose, for the project of the folder (ADR 0060).
//!
//! `target` finds the project and its cluster. `up` and `run` are an apply with other choices. The other verbs read and
//! control the `Project` in the cluster, and need only its name. `docker` has the other commands of the `docker` shim.

mod config;
mod copy;
pub mod docker;
mod down;
mod exec;
mod format;
mod images;
mod lifecycle;
mod listing;
mod logs;
mod one_off;
mod other_ways;
mod processes;
mod run;
mod start_flags;
mod summary;
mod target;
mod up;

use crate::client::ClientFlags;
use crate::out;
use clap::{Args, Subcommand};
pub use other_ways::{way_for_flag, way_for_verb};
use std::process::ExitCode;
use steersman_projects::ports::NodeImages;
use steersman_projects::project::Project;
use steersman_projects::project::services::Service;
use target::ProjectFlags;

/// The arguments of `compose`.
#[derive(Debug, Args)]
// As in Docker, a flag may be repeated, and its last value counts.
#[command(args_override_self = true)]
pub struct Compose {
    #[command(flatten)]
    project: ProjectFlags,
    #[command(flatten)]
    _presentation: PresentationFlags,
    /// Show the version
    #[arg(short = 'v', long = "version")]
    shows_version: bool,
    #[command(subcommand)]
    verb: Option<Verb>,
}

/// Docker Compose flags that scripts pass, and that cannot change the result here. The output is always plain text,
/// `deploy` always applies, and Steersman decides how many operations run in parallel.
#[derive(Debug, Args)]
struct PresentationFlags {
    #[arg(long = "ansi", hide = true, value_parser = ["never", "always", "auto"])]
    _ansi: Option<String>,
    #[arg(long = "no-ansi", hide = true)]
    _no_ansi: bool,
    #[arg(long = "progress", hide = true, global = true, value_parser = ["auto", "tty", "plain", "quiet"])]
    _progress: Option<String>,
    #[arg(long = "compatibility", hide = true)]
    _compatibility: bool,
    #[arg(long = "parallel", hide = true, allow_negative_numbers = true)]
    _parallel: Option<i32>,
}

/// The Docker Compose release that `steer compose` is tested against. Scripts check for 2.0 or later.
const COMPOSE_VERSION: &str = "5.5.1";

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create or update services and start them. Starts a cluster in the background if none is running
    Up(up::Up),
    /// Create services without starting them. Images are pulled or built, and volumes are created
    Create(up::Create),
    /// Stop and remove the project's services. Volumes are kept
    Down(down::Down),
    /// Stop services. The files in their containers are kept
    Stop(lifecycle::Stop),
    /// Start services that were stopped or have exited
    Start(lifecycle::Start),
    /// Restart services, without applying changes to the Compose file
    Restart(lifecycle::Restart),
    /// Freeze all processes in the services' containers
    Pause(processes::Selected),
    /// Resume paused containers
    Unpause(processes::Selected),
    /// List the processes in the services' containers
    Top(processes::Selected),
    /// List the project's containers
    Ps(listing::Ps),
    /// List the projects in the cluster
    Ls(listing::Ls),
    /// Print service logs
    Logs(logs::Logs),
    /// Run a command in a service's container
    Exec(exec::Exec),
    /// Run a one-off command in a new container for a service
    Run(run::Run),
    /// Pull service images. They take effect on the next `up`
    Pull(images::Pull),
    /// Build service images. They take effect on the next `up`
    Build(images::Build),
    /// Print the project as a single Compose file, with variables substituted
    #[command(alias = "convert")]
    Config(config::Config),
    /// Copy files to or from a service's container
    Cp(copy::Copy),
    /// Kill service containers, or send them a different signal
    Kill(lifecycle::Kill),
    /// Remove services that were stopped or have exited
    Rm(down::Rm),
    /// Print the published address for a service's port
    Port(listing::Port),
    /// Set how many containers each service runs
    Scale(up::Scale),
    /// Start the project, and sync, restart or rebuild its services when their files change
    Watch(up::Watch),
    /// Show the version
    Version {
        /// Print only the number of the Docker Compose version that these commands match
        #[arg(long)]
        short: bool,
        /// Output format
        #[arg(short, long, default_value = "pretty", value_parser = ["pretty", "json"])]
        format: String,
    },
}

impl Compose {
    /// Returns the flags that select the cluster.
    pub fn client(&self) -> &ClientFlags {
        &self.project.client
    }

    /// Returns whether the verb changes nothing in the cluster.
    pub fn only_reads(&self) -> bool {
        matches!(
            self.verb,
            None | Some(Verb::Ps(_) | Verb::Top(_) | Verb::Ls(_) | Verb::Logs(_) | Verb::Config(_) | Verb::Port(_))
        )
    }
}

/// Runs a verb, and returns its exit code. `images` is the store of the node on this machine.
///
/// # Errors
/// When the files are not valid, the cluster refuses a request, or a service does not do what the verb asks of it.
pub async fn run(compose: Compose, images: &dyn NodeImages) -> anyhow::Result<ExitCode> {
    let flags = &compose.project;
    let verb = match compose.verb {
        _ if compose.shows_version => Verb::Version { short: false, format: String::new() },
        Some(verb) => verb,
        // Scripts detect Compose by running it without arguments.
        None => {
            let help = Compose::augment_args(clap::Command::new("steer compose")).about(None::<&str>).render_help();
            return out::print(help.to_string()).map(|()| ExitCode::SUCCESS);
        }
    };
    match verb {
        Verb::Up(up) => return Box::pin(up.run(flags, images)).await,
        Verb::Exec(exec) => return Box::pin(exec.run(flags)).await,
        Verb::Run(run) => return Box::pin(run.run(flags, images)).await,
        Verb::Down(down) => Box::pin(down.run(flags, images)).await,
        Verb::Create(create) => Box::pin(create.run(flags, images)).await,
        Verb::Pause(selected) => Box::pin(selected.set_paused(flags, true)).await,
        Verb::Unpause(selected) => Box::pin(selected.set_paused(flags, false)).await,
        Verb::Top(selected) => Box::pin(selected.top(flags)).await,
        Verb::Stop(stop) => Box::pin(stop.run(flags)).await,
        Verb::Start(start) => Box::pin(start.run(flags)).await,
        Verb::Restart(restart) => Box::pin(restart.run(flags)).await,
        Verb::Ps(ps) => Box::pin(ps.run(flags)).await,
        Verb::Ls(ls) => Box::pin(ls.run(flags)).await,
        Verb::Logs(logs) => Box::pin(logs.run(flags)).await,
        Verb::Pull(pull) => Box::pin(pull.run(flags, images)).await,
        Verb::Build(build) => Box::pin(build.run(flags, images)).await,
        Verb::Config(config) => config.run(flags),
        Verb::Cp(copy) => Box::pin(copy.run(flags)).await,
        Verb::Kill(kill) => Box::pin(kill.run(flags)).await,
        Verb::Rm(rm) => Box::pin(rm.run(flags)).await,
        Verb::Port(port) => Box::pin(port.run(flags)).await,
        Verb::Scale(scale) => Box::pin(scale.run(flags, images)).await,
        Verb::Watch(watch) => Box::pin(watch.run(flags, images)).await,
        Verb::Version { short, format } => out::println(version(short, &format, flags.is_shim)),
    }?;
    Ok(ExitCode::SUCCESS)
}

fn version(is_short: bool, format: &str, is_shim: bool) -> String {
    let own = env!("CARGO_PKG_VERSION");
    match format {
        _ if is_short => COMPOSE_VERSION.to_owned(),
        "json" => format!(r#"{{"version":"v{COMPOSE_VERSION}"}}"#),
        // Scripts take the fourth word, or the first number.
        _ if is_shim => format!("Docker Compose version v{COMPOSE_VERSION} (Steersman {own})"),
        _ => format!(
            "steer compose version {own} (Steersman, compatible with Docker Compose version v{COMPOSE_VERSION})"
        ),
    }
}

/// Reports what has happened to the containers of a service, on standard error as Docker does.
fn report(project: &Project, service: &Service, event: &str) {
    for number in 1..=service.staying_pods().count() {
        out::eprintln(format!(" Container {}  {event}", project.container_name(service, number)));
    }
}

/// Returns the exit code of a container as that of this program.
fn exit_code(code: i32) -> ExitCode {
    u8::try_from(code).map_or(ExitCode::FAILURE, ExitCode::from)
}

/// The exit code after Ctrl-C, as in shells.
const INTERRUPTED: u8 = 130;

/// Ends with the next SIGINT or SIGTERM.
async fn interrupted() -> anyhow::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}
