//! `compose exec`. The API runs a command only as the container is, so a small script provides the other flags.

use super::target::ProjectFlags;
use crate::container_streams::{Streams, connect};
use crate::local::shell_quote;
use clap::Args;
use std::io::IsTerminal as _;
use std::process::ExitCode;

/// Runs the shell command in `$1` as the user in `$0`, which may be a number.
const AS_USER: &str = r#"case $0 in "$(id -u)" | "$(id -un 2>/dev/null)") exec sh -c "$1" ;; esac
[ "$(id -u)" = 0 ] || { echo "--user needs a container that runs as root: use steer compose run --user" >&2; exit 126; }
user=
while IFS=: read -r name _ id _; do case $0 in "$name" | "$id") user=$name ;; esac; done </etc/passwd
[ "$user" ] || { echo "the image has no user $0: use steer compose run --user" >&2; exit 126; }
exec su -m -s /bin/sh -c "$1" "$user""#;

/// Starts its arguments, and does not wait for them.
const IN_BACKGROUND: &str = r#"command -v "$1" >/dev/null || { echo "$1: not found" >&2; exit 1; }
"$@" </dev/null >/dev/null 2>&1 &"#;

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

#[derive(Debug, Args)]
pub(super) struct Exec {
    /// Run the command in the background
    #[arg(short, long)]
    detach: bool,
    /// Set an environment variable for the command; can be repeated
    #[arg(short, long = "env", value_name = "NAME[=VALUE]")]
    environment: Vec<String>,
    /// Index of the container, if the service has more than one
    #[arg(long, value_name = "N")]
    index: Option<usize>,
    /// Run as this user, who must exist in the image. Switching users requires a container that runs as root and has
    /// `su`
    #[arg(short, long, value_name = "USER", value_parser = parse_user)]
    user: Option<String>,
    /// Working directory for the command
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    #[command(flatten)]
    streams: StreamFlags,
    /// Service name, followed by the command and its arguments
    #[arg(value_names = ["SERVICE", "COMMAND"], required = true, num_args = 2.., trailing_var_arg = true)]
    words: Vec<String>,
}

fn parse_user(text: &str) -> Result<String, &'static str> {
    match text.split_once(':') {
        None => Ok(text.to_owned()),
        Some((user, group)) if user == group => Ok(user.to_owned()),
        Some(_) => Err("the command runs with its user's groups: specify only the user"),
    }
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
        check_variables("exec", &self.environment)?;
        let (service, command) = service_and_command(&self.words);
        let found = flags.find_service(service).await?;
        let pod = found.running_pods(service, self.index)?[0];
        let streams = if self.detach { Streams::default() } else { self.streams.streams() };
        let call = crate::client::ApiRequest::get(format!("{}/exec", found.project.pod_path(pod)));
        let call = call.query("container", crate::container_streams::first_container(pod));
        connect(&found.project.api, call.queries("command", self.command(command)), streams).await
    }

    /// Returns a command with the programs around it that the flags need.
    fn command(&self, command: &[String]) -> Vec<String> {
        let with = |prefix: &[&str], command: Vec<String>| {
            [prefix.iter().map(|word| (*word).to_owned()).collect(), command].concat()
        };
        let mut command = command.to_vec();
        if self.detach {
            command = with(&["sh", "-c", IN_BACKGROUND, "sh"], command);
        }
        let variables: Vec<String> = self.environment.iter().filter_map(|written| assignment(written)).collect();
        if !variables.is_empty() {
            command = with(&["env", "--"], [variables, command].concat());
        }
        if let Some(directory) = &self.workdir {
            command = with(&["sh", "-c", r#"cd "$0" && exec "$@""#, directory], command);
        }
        if let Some(user) = &self.user {
            let words: Vec<String> = command.iter().map(|word| shell_quote(word)).collect();
            command = with(&["sh", "-c", AS_USER, user], vec![format!("exec {}", words.join(" "))]);
        }
        command
    }
}
