//! `steer docker`: the commands of the Docker CLI that projects use on their own containers and volumes (ADR 0074).
//!
//! Each one finds a project's container by its Docker name, and then does what the matching `compose` verb does.

mod build;
mod containers;
mod filters;
mod inspect;
mod lookup;
mod removal;
mod run;
mod system;
mod volumes;

use super::exec::failed_start_code;
use crate::client::kubeconfig_variable;
use crate::shim_files::{SHIM_VARIABLE, find_other_program};
use crate::{errors, out};
use anyhow::bail;
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::process::ExitCode;
use steersman_projects::ports::NodeImages;

/// The first word of a row lists the commands.
const OTHER_WAYS: [(&str, &str); 14] = [
    (
        "kill pause unpause top port",
        "use `docker compose -p PROJECT VERB SERVICE`. The containers of `docker run` are in the project `docker`",
    ),
    ("start restart", "use `docker compose -p PROJECT VERB SERVICE`. A container of `docker run` cannot start again"),
    ("create", "use `docker compose create`, or `docker run`"),
    ("attach", "use `docker logs -f CONTAINER`, or `docker exec -it CONTAINER sh`"),
    ("wait", "use `docker compose up --exit-code-from SERVICE`"),
    ("images image rmi", "use `steer image list` and `steer image remove`"),
    ("pull", "use `steer image pull`, or `docker compose pull`"),
    ("load save", "use `steer image load` and `steer image save`"),
    ("push tag login logout manifest buildx builder", "use your image builder, such as buildah or podman"),
    ("network", "a network exists as soon as a Compose file uses it, even an `external` one"),
    ("stats", "use `steer top pods --all-namespaces`"),
    ("events", "use `steer events --all-namespaces --watch`"),
    ("system container", "use `docker compose down`, `docker volume prune` or `steer image remove`"),
    ("context swarm stack service node secret config", "use `steer deploy` to run a project on other machines"),
];

/// The arguments of `docker`.
#[derive(Debug, Args)]
#[command(after_help = "There is also `docker compose`, which has the same commands as `steer compose`.")]
// As in Docker, a flag may be repeated, and its last value counts.
#[command(args_override_self = true)]
pub struct Docker {
    /// Show the version
    #[arg(short = 'v', long = "version")]
    shows_version: bool,
    #[command(subcommand)]
    verb: Option<Verb>,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List the containers of all projects
    Ps(containers::Ps),
    /// Run a command in a container
    Exec(containers::Exec),
    /// Print a container's logs
    Logs(containers::Logs),
    /// Copy files to or from a running container
    Cp(containers::Copy),
    /// Print the details of containers or volumes
    Inspect(inspect::Inspect),
    /// Run a command in a new container
    Run(Box<run::Run>),
    /// Stop containers
    Stop(removal::Stop),
    /// Remove containers
    Rm(removal::Rm),
    /// List, create and remove volumes
    #[command(subcommand)]
    Volume(volumes::VolumeCommand),
    /// Build an image with docker, podman, buildah or the built-in builder, and load it onto the node
    Build(build::Build),
    /// Describe this machine and count its containers
    Info(system::Formatted),
    /// Show the version
    Version(system::Formatted),
    /// Describes the Compose plugin to the Docker CLI
    #[command(hide = true)]
    DockerCliPluginMetadata,
    #[command(external_subcommand)]
    Other(Vec<String>),
}

impl Docker {
    /// Returns whether the command changes nothing in the cluster.
    pub fn only_reads(&self) -> bool {
        match &self.verb {
            Some(Verb::Run(_) | Verb::Exec(_) | Verb::Cp(_) | Verb::Stop(_) | Verb::Rm(_)) => false,
            Some(Verb::Volume(command)) => command.only_reads(),
            Some(_) | None => true,
        }
    }
}

/// Replaces Docker's longer spellings in a command line of `steer`, such as `docker container ls`. If a shim has run
/// that line, this also makes the process ignore `KUBECONFIG`.
pub fn expand_aliases(mut line: Vec<OsString>) -> Vec<OsString> {
    if line.get(1).is_none_or(|command| command != "docker") {
        return line;
    }
    if let Ok(name) = std::env::var(SHIM_VARIABLE) {
        kubeconfig_variable::use_that_of_shims();
        warn_of_hidden_docker(&name);
    }
    // The Docker CLI passes its own flags on to a plugin. These only affect its debug output.
    loop {
        match line.get(2).and_then(|word| word.to_str()) {
            Some("-l" | "--log-level") if line.len() > 3 => drop(line.drain(2..4)),
            Some(flag) if matches!(flag, "-D" | "--debug") || flag.starts_with("--log-level=") => drop(line.remove(2)),
            Some(_) | None => break,
        }
    }
    let words: Vec<&str> = line.iter().skip(1).take(3).map_while(|word| word.to_str()).collect();
    let (replaced, replacement): (usize, &[&str]) = match words[..] {
        ["docker", "compose", ..] => (2, &["compose", "--as-docker"]),
        ["docker", "container", "ls" | "list"] => (3, &["docker", "ps"]),
        ["docker", "container", "inspect"] => (3, &["docker", "inspect", "--type=container"]),
        ["docker", "container", _]
        | ["docker", "image" | "buildx" | "builder", "build"]
        | ["docker", "system", "info"] => (2, &["docker"]),
        _ => return line,
    };
    line.splice(1..=replaced, replacement.iter().map(OsString::from));
    line
}

/// Docker may have been installed after the shims, in a later directory of `PATH`.
fn warn_of_hidden_docker(name: &str) {
    if name.starts_with("docker")
        && let Some(other) = find_other_program(&std::env::var_os("PATH").unwrap_or_default(), name)
    {
        let other = other.display();
        out::eprintln(format!(
            "Warning: Steersman's shim is running instead of {other}: to remove it, run `steer shims uninstall`"
        ));
    }
}

/// Runs a command, and returns its exit code. `images` is the store of the node on this machine.
///
/// # Errors
/// When the command fails, or Steersman does not have it.
pub async fn run(docker: Docker, images: &dyn NodeImages) -> anyhow::Result<ExitCode> {
    match docker.verb {
        _ if docker.shows_version => system::print_short_version(),
        Some(Verb::Exec(exec)) => return Box::pin(exec.run()).await,
        Some(Verb::Run(run)) => {
            return Ok(Box::pin(run.run(images)).await.unwrap_or_else(|error| report_failed_run(&error)));
        }
        Some(Verb::Build(build)) => return Box::pin(build.run(images)).await,
        Some(Verb::Ps(ps)) => Box::pin(ps.run()).await,
        Some(Verb::Logs(logs)) => Box::pin(logs.run()).await,
        Some(Verb::Cp(copy)) => Box::pin(copy.run()).await,
        Some(Verb::Stop(stop)) => Box::pin(stop.run()).await,
        Some(Verb::Rm(rm)) => Box::pin(rm.run()).await,
        Some(Verb::Inspect(inspect)) => Box::pin(inspect.run()).await,
        Some(Verb::Volume(command)) => Box::pin(command.run()).await,
        Some(Verb::Info(info)) => Box::pin(info.print_info()).await,
        Some(Verb::Version(version)) => version.print_version(),
        Some(Verb::DockerCliPluginMetadata) => system::print_plugin_metadata(),
        Some(Verb::Other(words)) => bail!(explain(words.first().map_or("", String::as_str))),
        None => {
            let command = Docker::augment_args(clap::Command::new("docker"));
            out::print(command.about(None::<&str>).render_help().to_string())
        }
    }?;
    Ok(ExitCode::SUCCESS)
}

/// Prints why `run` failed, and returns Docker's exit code, which tells that apart from a failure of the command.
fn report_failed_run(error: &anyhow::Error) -> ExitCode {
    errors::print_once(error);
    ExitCode::from(failed_start_code(error).unwrap_or(125))
}

/// Returns the message for a command that only Docker has.
fn explain(verb: &str) -> String {
    let way = OTHER_WAYS.iter().find(|(verbs, _)| verbs.split(' ').any(|known| known == verb));
    let way = way.map_or("run `docker --help` to see the commands that it has", |(_, way)| way);
    format!("this is Steersman's `docker` command, which has no `{verb}`: {}", way.replace("VERB", verb))
}
