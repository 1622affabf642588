//! `steer exec`: runs a command in a container.

use crate::client::{Api, ApiRequest, TargetFlags};
use crate::container_streams::{Streams, connect};
use crate::out;
use crate::pods::{default_container, pod_of};
use clap::Args;
use std::io::IsTerminal as _;
use std::process::ExitCode;
use steersman_projects::typed;

/// The arguments of `exec`.
#[derive(Debug, Args)]
pub struct Exec {
    /// POD, or TYPE/NAME to use one of that object's pods
    #[arg(value_name = "RESOURCE")]
    what: String,
    #[command(flatten)]
    target: TargetFlags,
    /// Container name. Default: the container in the pod's annotation, or else the first one
    #[arg(short, long)]
    container: Option<String>,
    /// Pass standard input to the command
    #[arg(short = 'i', long)]
    stdin: bool,
    /// Allocate a terminal for the command
    #[arg(short, long, requires = "stdin")]
    tty: bool,
    /// Command and arguments, after `--`
    #[arg(value_name = "COMMAND", last = true, required = true)]
    command: Vec<String>,
}

/// Runs `exec`, and returns the exit code of the command.
///
/// # Errors
/// When the command does not start, or the connection breaks.
pub async fn run(exec: Exec) -> anyhow::Result<ExitCode> {
    let api = Api::new(&exec.target.client)?;
    let namespace = exec.target.namespace(&api.namespace);
    let (pod, _) = pod_of(&api, &namespace, &exec.what).await?;
    let has_terminal = exec.tty && std::io::stdin().is_terminal();
    if exec.tty && !has_terminal {
        out::eprintln("Warning: standard input is not a terminal, so no TTY is allocated");
    }
    let name = typed::metadata(&pod).name;
    let call = ApiRequest::get(format!("/api/v1/namespaces/{namespace}/pods/{name}/exec"))
        .query("container", exec.container.map_or_else(|| default_container(&pod), Ok)?)
        .queries("command", exec.command);
    connect(&api, call, Streams { has_input: exec.stdin, has_terminal }).await
}
