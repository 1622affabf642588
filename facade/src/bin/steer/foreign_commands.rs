//! Commands that users know from other tools. For these, clap would suggest a command with similar
//! letters and another purpose, such as `secrets` for `create`.

use std::ffi::OsString;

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
        "`steer why` names what fails, `steer get pods` lists what runs, and `steer cluster status` shows the servers",
    ),
    ("ps", "`steer get pods` lists what runs"),
    ("start", "`steer up` starts a cluster"),
    ("stop", "`steer down` stops a cluster that runs in the background"),
];

/// Returns the error message for arguments that begin with the command of another tool.
pub(crate) fn explain(args: &[OsString]) -> Option<String> {
    let args: Vec<&str> = args.iter().map_while(|arg| arg.to_str()).collect();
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
    use crate::cli::Cli;
    use clap::Parser as _;
    use clap::error::ErrorKind;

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
