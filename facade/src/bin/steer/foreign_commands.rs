//! Commands that users know from other tools. For these, clap would suggest a command with similar
//! letters and another purpose, such as `secrets` for `create`.

use crate::cli::Cli;
use clap::Parser as _;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use std::ffi::OsString;
use std::path::Path;
use steersman_cli::commands::compose::{way_for_flag, way_for_verb};
use steersman_cli::local::shell_quote;
use steersman_cli::out;
use steersman_projects::sources::compose_files;

/// The commands of kubectl that `steer` lacks.
const KUBECTL_COMMANDS: [&str; 37] = [
    "annotate",
    "api-resources",
    "api-versions",
    "attach",
    "auth",
    "autoscale",
    "certificate",
    "cluster-info",
    "config current-context",
    "config delete-context",
    "config get-clusters",
    "config get-contexts",
    "config rename-context",
    "config set-cluster",
    "config set-context",
    "config set-credentials",
    "config use-context",
    "config view",
    "cordon",
    "cp",
    "create",
    "debug",
    "drain",
    "edit",
    "explain",
    "expose",
    "kustomize",
    "label",
    "patch",
    "plugin",
    "proxy",
    "replace",
    "run",
    "set",
    "taint",
    "uncordon",
    "wait",
];

/// The commands of service managers and container tools, with their counterparts.
const OTHER_COMMANDS: [(&str, &str); 4] = [
    (
        "status",
        "`steer why` explains what is failing, `steer get pods` lists what is running, and `steer cluster status` \
            shows the servers",
    ),
    ("ps", "`steer get pods` lists what is running"),
    ("start", "`steer up` starts a cluster"),
    ("stop", "`steer down` stops a cluster that runs in the background"),
];

const ENVIRONMENT_FLAGS: [&str; 2] = ["-e", "--environment"];

fn parse_error(args: &[&str]) -> Option<clap::Error> {
    Cli::try_parse_from(["steer"].iter().chain(args)).err()
}

/// Returns the line of `steer compose` that the arguments stand for, if there is one.
fn as_compose(args: &[&str]) -> Option<String> {
    let mut words = [&["compose"], args].concat();
    // Docker takes the name of the project before the verb.
    if let ["compose", "up" | "down", "-p", _, ..] = words[..] {
        words[1..4].rotate_left(1);
    }
    // After the verb, `-e` would set a variable instead of selecting the environment.
    if let Some(at) = words.windows(2).take_while(|it| it[0] != "--").position(|it| ENVIRONMENT_FLAGS.contains(&it[0]))
        && parse_error(&["releases", words[at], words[at + 1]]).is_none()
    {
        words[1..at + 2].rotate_right(2);
    }
    let quoted: Vec<String> = words.iter().map(|word| shell_quote(word)).collect();
    parse_error(&words).is_none().then(|| format!("steer {}", quoted.join(" ")))
}

/// Names `steer compose` to a user who has named a service where a pod was expected.
pub(crate) fn note_compose(args: &[OsString]) {
    let args: Vec<&str> = args.iter().map_while(|arg| arg.to_str()).collect();
    if !compose_files(steersman_cli::host::local(), Path::new(".")).is_empty()
        && let Some(line) = as_compose(&args)
    {
        out::eprintln(format!("note: if you meant a service in this folder's Compose project, run `{line}`"));
    }
}

/// Returns the nearest way for a verb or a flag that only Docker Compose has.
fn explain_compose(args: &[&str]) -> Option<String> {
    let error = parse_error(args)?;
    let unknown = |kind| match error.get(kind) {
        Some(ContextValue::String(word)) => Some(word.as_str()),
        _ => None,
    };
    let (word, way) = match error.kind() {
        ErrorKind::InvalidSubcommand => {
            unknown(ContextKind::InvalidSubcommand).map(|verb| (verb, way_for_verb(verb)))?
        }
        ErrorKind::UnknownArgument => unknown(ContextKind::InvalidArg).map(|flag| (flag, way_for_flag(flag)))?,
        _ => return None,
    };
    Some(format!("steer compose has no `{word}`: {}", way?))
}

/// Says where `-e` goes, if it is in the wrong place.
fn explain_environment_flag(args: &[&str]) -> Option<String> {
    let error = parse_error(args).filter(|error| error.kind() == ErrorKind::UnknownArgument)?;
    let ContextValue::String(flag) = error.get(ContextKind::InvalidArg)? else { return None };
    let example = match args.first().filter(|_| ENVIRONMENT_FLAGS.contains(&flag.as_str()))? {
        &"compose" => "before the verb, as in `steer compose -e production down`",
        &"maintenance" => "last, as in `steer maintenance on -e production`",
        first if first == flag => "after the command, as in `steer releases -e production`",
        _ => return None,
    };
    Some(format!("{flag} goes {example}"))
}

/// Returns the error message for arguments that begin with the command of another tool.
pub(crate) fn explain(args: &[OsString]) -> Option<String> {
    let args: Vec<&str> = args.iter().map_while(|arg| arg.to_str()).collect();
    if let Some(advice) = explain_environment_flag(&args) {
        return Some(advice);
    }
    if let ["compose", ..] = args[..] {
        return explain_compose(&args);
    }
    if !compose_files(steersman_cli::host::local(), Path::new(".")).is_empty()
        && parse_error(&args).is_some_and(|error| error.use_stderr())
        && let Some(line) = as_compose(&args)
    {
        return Some(format!("that command applies to the project in this folder: use `{line}`"));
    }
    let is_called = |command: &str| args.starts_with(&command.split(' ').collect::<Vec<_>>());
    if let Some((command, advice)) = OTHER_COMMANDS.into_iter().find(|(command, _)| is_called(command)) {
        return Some(format!("steer has no command `{command}`: {advice}"));
    }
    let command = KUBECTL_COMMANDS.into_iter().find(|command| is_called(command))?;
    // The other arguments are left out, since those of `create secret` do not belong in a log.
    Some(format!(
        "steer has no command `{command}`, but kubectl works with its clusters:\n  steer kubeconfig --merge\n  \
         kubectl --context steersman {command} ..."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_habits_of_compose_users_get_their_line() {
        for (typed, expected) in [
            ("up -d", "up -d"),
            ("up -p x", "-p x up"),
            ("run --rm web true", "run --rm web true"),
            ("exec db -- id", "exec db -- id"),
            ("down -v", "down -v"),
            ("scale web=2", "scale web=2"),
        ] {
            let args: Vec<&str> = typed.split(' ').collect();
            assert_eq!(as_compose(&args), Some(format!("steer compose {expected}")));
        }
        assert!(explain_compose(&["compose", "stats"]).unwrap().contains("`steer top pods"));
        assert!(explain_compose(&["compose", "up", "--dry-run"]).unwrap().contains("`steer apply -f . --dry-run`"));
    }

    #[test]
    fn a_misplaced_environment_flag_gets_an_example() {
        for (typed, expected) in [("compose down -e x", "before the verb"), ("-e x releases", "after the command")] {
            let args: Vec<&str> = typed.split(' ').collect();
            assert!(explain_environment_flag(&args).is_some_and(|advice| advice.contains(expected)), "{typed}");
        }
    }

    #[test]
    fn no_command_of_steer_is_hidden() {
        for command in KUBECTL_COMMANDS.into_iter().chain(OTHER_COMMANDS.map(|(command, _)| command)) {
            let error = Cli::try_parse_from(["steer"].into_iter().chain(command.split(' '))).expect_err(command);
            assert_eq!(error.kind(), ErrorKind::InvalidSubcommand, "{command}");
        }
        assert_eq!(explain(&["config".into(), "show".into()]), None);
        assert_eq!(explain(&[]), None);
    }
}
