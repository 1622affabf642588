//! `compose exec`.

use super::target::ProjectFlags;
use crate::container_streams::{Streams, actions, connect, exec_request};
use crate::errors;
use clap::Args;
use std::io::IsTerminal as _;
use std::process::ExitCode;
use steersman_domain::Pod;
use steersman_domain::container_action::{Action, Command};
use steersman_projects::project::Project;

/// The flags for the standard streams of a command.
#[derive(Debug, Args)]
pub(super) struct StreamFlags {
    /// Pass standard input to the command
    #[arg(short, long, default_value_t = true, num_args = 0..=1, require_equals = true, default_missing_value = "true",
          action = clap::ArgAction::Set, value_name = "BOOL")]
    interactive: bool,
    /// Do not allocate a terminal. Default: allocate one if `steer` is running in a terminal
    #[arg(short = 'T', long, alias = "no-TTY", overrides_with = "tty")]
    no_tty: bool,
    /// Override an earlier -T
    #[arg(short, long, overrides_with = "no_tty")]
    tty: bool,
}

impl StreamFlags {
    pub(super) fn streams(&self) -> Streams {
        let is_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
        Streams { has_input: self.interactive, has_terminal: self.interactive && is_terminal && !self.no_tty }
    }
}

/// How a command's settings differ from its container's.
#[derive(Debug, Args)]
pub(super) struct CommandFlags {
    /// Run the command in the background
    #[arg(short, long)]
    pub(super) detach: bool,
    /// Set an environment variable for the command; can be repeated
    #[arg(short, long = "env", value_name = "NAME[=VALUE]")]
    pub(super) environment: Vec<String>,
    /// Run as this user. The user and the group can be names or numbers
    #[arg(short, long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Working directory for the command
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct Exec {
    #[command(flatten)]
    command: CommandFlags,
    /// Index of the container, if the service has more than one
    #[arg(long, value_name = "N")]
    index: Option<usize>,
    #[command(flatten)]
    streams: StreamFlags,
    /// Service name, followed by the command and its arguments
    #[arg(value_names = ["SERVICE", "COMMAND"], required = true, num_args = 2.., trailing_var_arg = true)]
    words: Vec<String>,
}

/// Returns `NAME=VALUE`. A name alone takes the value that it has here, and stands for nothing without one.
pub(super) fn assignment(written: &str) -> Option<String> {
    if written.contains('=') {
        return Some(written.to_owned());
    }
    std::env::var(written).ok().map(|value| format!("{written}={value}"))
}

/// Rejects `exec -e production`, which would otherwise set no variable and run the command on the wrong cluster.
pub(super) fn check_variables(verb: &str, variables: &[String]) -> anyhow::Result<()> {
    match variables.iter().find(|name| assignment(name).is_none() && crate::environments::find(name).is_ok()) {
        Some(name) => anyhow::bail!(
            "after `{verb}`, -e sets a variable: to select the environment, write `steer compose -e {name} {verb} ...`"
        ),
        None => Ok(()),
    }
}

/// Splits `SERVICE [--] COMMAND…`.
pub(super) fn service_and_command(words: &[String]) -> (&str, &[String]) {
    match words {
        [service, separator, command @ ..] if separator == "--" => (service, command),
        [service, command @ ..] => (service, command),
        [] => ("", &[]),
    }
}

impl Exec {
    pub(super) async fn run(self, flags: &ProjectFlags) -> anyhow::Result<ExitCode> {
        check_variables("exec", &self.command.environment)?;
        let (service, words) = service_and_command(&self.words);
        let found = flags.find_service(service).await?;
        let pod = found.running_pods(service, self.index)?[0];
        let result = self.command.run(&found.project, pod, words, self.streams.streams()).await;
        // Scripts written for `steer compose` expect 1.
        if flags.is_shim { self.command.with_docker_codes(result) } else { result }
    }
}

impl CommandFlags {
    /// Runs a command in a pod's container, and returns its exit code.
    pub(super) async fn run(
        &self,
        project: &Project,
        pod: &Pod,
        words: &[String],
        streams: Streams,
    ) -> anyhow::Result<ExitCode> {
        let mut command = Command::default();
        command.user = self.user.clone().filter(|user| !user.is_empty());
        command.variables = self.environment.iter().filter_map(|written| assignment(written)).collect();
        command.working_dir = self.workdir.clone().filter(|directory| !directory.is_empty());
        command.is_detached = self.detach;
        let has_settings = command != Command::default();
        command.words = words.to_vec();
        let call = if has_settings {
            actions::request(project, pod, &Action::Run(command))
        } else {
            exec_request(&project.pod_path(pod), pod).queries("command", command.words)
        };
        let streams = if self.detach { Streams::default() } else { streams };
        connect(&project.api, call, streams).await
    }

    /// Prints the error of a program that could not start, and returns Docker's exit code for it.
    pub(super) fn with_docker_codes(&self, result: anyhow::Result<ExitCode>) -> anyhow::Result<ExitCode> {
        result.or_else(|error| match failed_start_code(&error) {
            Some(code) if !self.detach => {
                errors::print_once(&error);
                Ok(ExitCode::from(code))
            }
            Some(_) | None => Err(error),
        })
    }
}

/// Returns the exit code that Docker and shells use for a program that is missing or cannot run. The protocol has no
/// code for that, only the runtime's message.
pub(super) fn failed_start_code(error: &anyhow::Error) -> Option<u8> {
    let message = error.to_string();
    message.contains("exec: \"").then(|| if message.contains("no such file or directory") { 127 } else { 126 })
}
