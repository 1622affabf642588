//! Test clusters in the background, which outlive a step of a CI job.
//!
//! They start and stop as the cluster of `steer up --detach` does. The objects are in memory, so the directory of such
//! a cluster has only its lock, PID file, log and kubeconfig.

use super::TestCluster;
use crate::server::up::background;
use anyhow::{Context as _, anyhow};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use steersman::{DataDirError, Leftovers, LeftoversError};
use steersman_cli::local::default_state_dir;
use steersman_cli::out;
use steersman_domain::names;
use steersman_serving::{notify, stop};

pub(super) const DEFAULT_NAME: &str = "default";
const KUBECONFIG_FILE: &str = "kubeconfig";

/// Checks the name of a cluster, which becomes that of a directory.
pub(super) fn name(text: &str) -> Result<String, String> {
    match names::subdomain(text) {
        Ok(()) => Ok(text.to_owned()),
        Err(_) => Err("use lower-case letters and digits, with `-` or `.` between them".to_owned()),
    }
}

/// Returns the directory of a cluster. It is beside the default data directory, so that deleting that spares it.
fn directory(name: &str) -> anyhow::Result<PathBuf> {
    Ok(default_state_dir()?.with_file_name("steersman-test").join(name))
}

fn stop_command(name: &str) -> String {
    let flag = if name == DEFAULT_NAME { String::new() } else { format!(" --name {name}") };
    format!("steer test-cluster --stop{flag}")
}

/// Starts a cluster in the background and prints its kubeconfig. In the new process, it runs that cluster.
pub(super) fn run(options: &TestCluster, name: &str) -> anyhow::Result<()> {
    let dir = directory(name)?;
    if background::detach_if_background() {
        return serve(options, &dir);
    }
    let show_log = |text: &str| {
        text.lines().for_each(out::eprintln);
        Ok(())
    };
    background::launch("test cluster", &dir, Stdio::null(), show_log).map_err(|error| match error.downcast_ref() {
        Some(LeftoversError::DataDir(DataDirError::InUse { .. })) => anyhow!(
            "the test cluster `{name}` is running, with the kubeconfig {}: choose another --name, or run `{}`",
            dir.join(KUBECONFIG_FILE).display(),
            stop_command(name)
        ),
        _ => error,
    })?;
    out::print(fs::read(dir.join(KUBECONFIG_FILE)).context("cannot read the kubeconfig")?)?;
    out::eprintln(format!("stop it with: {}", stop_command(name)));
    Ok(())
}

fn serve(options: &TestCluster, dir: &Path) -> anyhow::Result<()> {
    stop::block_on(async move |mut stop| {
        // The lock tells `--stop` that the process in the PID file is still this one.
        let _lock = Leftovers::find(dir, None).await?;
        let cluster = options.start().await?;
        let kubeconfig = cluster.kubeconfig().context("the cluster has no API listener")?;
        fs::write(dir.join(KUBECONFIG_FILE), kubeconfig).context("cannot write the kubeconfig")?;
        let _watchdog = notify::ready("the test cluster is ready");
        stop.signalled().await;
        Ok(())
    })
}

/// Stops a cluster and deletes its directory. It succeeds if there is none, as the last step of a job must.
pub(super) async fn stop(name: &str) -> anyhow::Result<()> {
    let dir = directory(name)?;
    // There are no pods to wait for.
    if !background::stop(&dir, Duration::ZERO).await? {
        return out::println(format!("the test cluster `{name}` is not running"));
    }
    fs::remove_dir_all(&dir).with_context(|| format!("cannot delete {}", dir.display()))?;
    out::println(format!("the test cluster `{name}` has stopped"))
}
