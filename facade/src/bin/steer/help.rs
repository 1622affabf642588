//! The order of `--help`: commands and options by task, and an example for each command.

use clap::Command;
use std::fmt::Write as _;

/// Each command, as the example of its use.
const COMMANDS: [(&str, &[&str]); 7] = [
    ("Run a cluster", &["check", "up -f app.yaml", "down", "restart", "kubeconfig --merge", "dashboard"]),
    (
        "Deploy",
        &[
            "apply -f app.yaml --wait",
            "deploy",
            "releases",
            "rollback 3",
            "environment init production root@203.0.113.7",
            "maintenance on --message Upgrading",
            "compose up -d",
            "docker exec -it shop-db-1 psql",
            "shims install",
            "convert -f compose.yaml",
            "get pods -o wide",
            "describe deploy/web",
            "scale deploy/web --replicas 3",
            "rollout undo deploy/web",
            "delete -f app.yaml",
            "image pull nginx:1.27",
        ],
    ),
    (
        "Inspect and troubleshoot",
        &[
            "why deploy/web",
            "logs deploy/web --follow",
            "exec web-0 -- ls /",
            "port-forward service/web 8080:80",
            "events --for deploy/web",
            "top pods",
            "history deploy/web",
            "diff --at 10m",
            "mirror --kubeconfig ~/.kube/config",
            "simulate --from-cluster --drain node-1@1m",
            "mcp --context staging",
        ],
    ),
    (
        "Operate",
        &[
            "token create",
            "agent --server https://10.0.0.1:6443",
            "node revoke worker-1",
            "volume move data-db-0 --to worker-2",
            "queue retry send-mail --failed",
            "server --listen 0.0.0.0:6443",
            "cluster status",
            "access grant ann --role edit --namespace shop",
            "backup save --name before-update",
            "state save cluster.state",
            "secrets rotate",
            "authority status",
            "config show",
        ],
    ),
    ("Test operators", &["test-cluster -- go test ./...", "envtest-assets bin"]),
    ("Other", &["version", "completion bash", "man ~/.local/share/man/man1", "example http --port 8080"]),
    ("Earlier systems", &["ask service/echo '\"hello\"'", "send service/echo 5", "demo k4s", "kclone nodes", "kube9"]),
];

/// The options of `up`, `server` and `agent`, by the beginnings of their names. The others come first.
const OPTIONS: [(&str, &str); 11] = [
    ("Compose", "profile env-file no-compose auto-apply watch with-registry-auth"),
    ("Cluster", "join token server advertise tls-san listen api-allow dashboard node-ip"),
    ("Nodes", "nodes node-name node-runtimes provisioner simulated runtimes default-runtime max-pods pod-max machine"),
    ("Resources", "eviction pod-log system-reserved devices metrics usage horizontal rebalance"),
    ("Network", "pod-network cluster-cidr reserved host-services gateway tunnel acme"),
    ("Images", "image registry insecure builder"),
    ("Storage", "store encryption history event continue backup restore"),
    ("Sign-in", "token-auth authentication oidc service-account"),
    ("Admission and audit", "admission allowed-unsafe no-host audit max-requests"),
    ("Findings", "findings"),
    ("Node failures", "node-restarts node-monitor default-not-ready default-unreachable"),
];

fn name(example: &str) -> &str {
    example.split(' ').next().unwrap_or_default()
}

/// Returns the heading with the longest beginning of an option's name.
fn heading(option: &str) -> Option<&'static str> {
    let starts = OPTIONS.iter().flat_map(|(heading, starts)| starts.split(' ').map(move |start| (*heading, start)));
    starts
        .filter(|(_, start)| option.starts_with(start))
        .max_by_key(|(_, start)| start.len())
        .map(|(heading, _)| heading)
}

/// Groups the commands and options of the program, and adds the examples.
pub(crate) fn arrange(mut program: Command) -> Command {
    let bold = *program.get_styles().get_header();
    let mut list = String::new();
    for (group, examples) in COMMANDS {
        // Writing into a string cannot fail.
        let _ = writeln!(list, "{bold}{group}:{bold:#}");
        for example in examples {
            program = program.mut_subcommand(name(example), |command| {
                let about = command.get_about().map(ToString::to_string).unwrap_or_default();
                let _ = writeln!(list, "  {:<15} {}", name(example), about.split(". ").next().unwrap_or_default());
                let command = match name(example) {
                    "up" | "server" | "agent" => command.mut_args(|arg| {
                        let heading = arg.get_long().and_then(heading);
                        arg.help_heading(heading)
                    }),
                    _ => command,
                };
                let rest = command.get_after_help().map(|text| format!("\n\n{text}")).unwrap_or_default();
                command.after_help(format!("{bold}Example:{bold:#}\n  steer {example}{rest}"))
            });
        }
        list.push('\n');
    }
    let end = "Run `steer help COMMAND` to see a command's options and an example.";
    program.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{list}{bold}Options:{bold:#}\n{{options}}\n\n{end}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::{CommandFactory as _, Parser as _};
    use std::collections::BTreeSet;

    #[test]
    fn every_command_has_an_example_that_parses() {
        let examples = || COMMANDS.iter().flat_map(|(_, examples)| *examples);
        let program = Cli::command();
        let commands: BTreeSet<&str> = program.get_subcommands().map(Command::get_name).collect();
        assert_eq!(commands, examples().map(|example| name(example)).collect());
        for example in examples() {
            if let Err(error) = Cli::try_parse_from(["steer"].into_iter().chain(example.split(' '))) {
                panic!("{example}: {error}");
            }
        }
    }

    #[test]
    fn only_the_everyday_options_of_servers_have_no_heading() {
        let program = arrange(Cli::command());
        let servers = ["up", "server", "agent"].into_iter().filter_map(|name| program.find_subcommand(name));
        let plain = servers.flat_map(Command::get_arguments).filter(|arg| arg.get_help_heading().is_none());
        let plain: BTreeSet<&str> = plain.filter(|arg| !arg.is_hide_set()).filter_map(|arg| arg.get_long()).collect();
        assert_eq!(
            plain,
            ["config", "data-dir", "detach", "filename", "forget", "leave-pods", "strict", "wait"].into()
        );
    }
}
