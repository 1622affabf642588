//! `steer down`: stops an agent or the cluster in the background, and ends the processes that a stopped server
//! or agent has left running.

use crate::server::data_removal;
use crate::server::up::background;
use anyhow::bail;
use clap::Args;
use std::path::PathBuf;
use std::time::Duration;
use steersman::{DataDirError, Leftovers, LeftoversError};
use steersman_cli::local;
use steersman_cli::out;

/// The arguments of `down`.
#[derive(Debug, Args)]
pub(crate) struct Down {
    /// Data directory of the server or agent. Default: the one `steer up` uses (set in steersman.toml, or
    /// $XDG_STATE_HOME/steersman), or the system service's (/var/lib/steersman), or the agent's if only an agent is
    /// running
    #[arg(long, value_name = "DIR", env = "STEERSMAN_DATA_DIR")]
    data_dir: Option<PathBuf>,
    /// How long to wait for processes to stop, such as `30s`; `0s` kills them immediately
    #[arg(long, value_name = "SPAN", default_value = "30s", value_parser = steersman_domain::spans::read)]
    grace: Duration,
    /// After stopping, delete the data directory, including its objects, volumes, images and backups. This cannot be
    /// undone
    #[arg(long)]
    delete_data: bool,
}

/// Runs `down`.
///
/// # Errors
/// When a service, or a server that was not started with `--detach`, uses the directory, or a pod
/// cannot be ended.
pub(crate) async fn run(down: Down) -> anyhow::Result<()> {
    let data_dir = local::node_dir(down.data_dir.clone())?;
    if down.delete_data {
        // What is deleted must not depend on which of the two happens to run.
        let of_server = local::data_dir(down.data_dir)?;
        if of_server != data_dir && of_server.join("kubeconfig").exists() {
            bail!(
                "this host has a server in {} and an agent in {}: choose one with --data-dir",
                of_server.display(),
                data_dir.display()
            );
        }
        data_removal::check(&data_dir)?;
    }
    let was_running = background::stop(&data_dir, down.grace).await?;
    if was_running {
        // Only servers write one.
        let subject = if data_dir.join("kubeconfig").exists() { "cluster" } else { "agent" };
        let objects = if down.delete_data { "" } else { "; its objects are kept" };
        out::println(format!("the {subject} in {} has stopped{objects}", data_dir.display()))?;
    }
    let leftovers = match Leftovers::find(&data_dir, None).await {
        Err(LeftoversError::DataDir(DataDirError::InUse { path, pid })) => bail!(
            "data directory {} is in use by another process{}, which was not started with --detach: stop it with \
                Ctrl-C or `systemctl stop`",
            path.display(),
            pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default()
        ),
        found => found?,
    };
    let pods = leftovers.pods().map(|pod| format!("pod {pod}"));
    let all: Vec<String> = pods.chain(leftovers.nodes().map(|node| format!("node {node} with its pods"))).collect();
    leftovers.end(down.grace).await?;
    all.iter().try_for_each(|item| out::println(format!("{item} ended")))?;
    if down.delete_data {
        data_removal::delete(&data_dir)?;
        return out::println(format!("deleted the data in {}", data_dir.display()));
    }
    if all.is_empty() && !was_running {
        return out::println(format!("nothing is running in {}", data_dir.display()));
    }
    Ok(())
}
