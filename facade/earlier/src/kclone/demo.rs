//! `steer demo kclone`: the commands in turn, on a temporary database.

use super::{Command, commands};
use clap::Parser;
use steersman_cli::out;

/// Titles with their commands. `STATE` is a temporary file.
const STEPS: &[(&str, &[&str])] = &[
    (
        "Nodes offer cores and memory",
        &["node-add node-a --cpu 4 --mem 4096", "node-add node-b --cpu 2 --mem 2048", "nodes"],
    ),
    (
        "A pod goes to the node with the most free capacity, or waits",
        &["pod-create nginx --image nginx", "pod-create huge --image postgres --cpu 16", "pods", "pod-delete pod-2"],
    ),
    (
        "A deployment maintains its replica count",
        &["deploy-create web --image nginx --replicas 2", "deploy-scale web --replicas 3", "pods"],
    ),
    (
        "A service routes to its pods in turn",
        &["service-create web", "services", "service-route web", "service-route web"],
    ),
    ("Pods move off a failed node", &["state-save STATE", "remove-node node-a", "node-add node-c --cpu 8", "pods"]),
    ("Loading a saved state restores everything", &["state-load STATE", "nodes", "status"]),
];

#[derive(Parser)]
#[command(no_binary_name = true)]
struct Line {
    #[command(subcommand)]
    command: Command,
}

/// Prints each command with its output.
pub(crate) async fn run() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let state = folder.path().join("state.json");
    for (title, lines) in STEPS {
        out::println(format!("== {title}"))?;
        for line in *lines {
            out::println(format!("$ kclone {}", line.replace("STATE", &state.to_string_lossy())))?;
            let words = line.split(' ').map(|word| if word == "STATE" { state.as_os_str() } else { word.as_ref() });
            commands::execute(Line::try_parse_from(words)?.command, &folder.path().join("demo.db")).await?;
        }
        out::println("")?;
    }
    Ok(())
}
