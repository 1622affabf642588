//! `steer rollout status`: shows what a rollout is waiting for, until it completes.

use super::{WorkloadArgs, workloads};
use crate::client::Api;
use anyhow::bail;
use clap::Args;
use std::time::Duration;
use steersman_projects::watchdog::OnStall;
use steersman_projects::workloads::StatusOptions;

/// The arguments of `rollout status`.
#[derive(Debug, Args)]
pub struct Status {
    #[command(flatten)]
    which: WorkloadArgs,
    /// Watch until the rollout completes
    #[arg(short, long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    watch: bool,
    /// How long to wait before giving up, such as `30s` or `2m`; 0 waits forever. Default: give up after 10 minutes
    /// without progress
    #[arg(long, value_parser = steersman_domain::spans::read)]
    timeout: Option<Duration>,
    /// Fail if this is not the revision being rolled out
    #[arg(long, value_name = "N", default_value_t = 0)]
    revision: i64,
}

pub(super) async fn run(status: Status) -> anyhow::Result<()> {
    let Some(limit) = status.timeout.filter(|limit| !limit.is_zero()) else { return follow_all(&status).await };
    match tokio::time::timeout(limit, follow_all(&status)).await {
        Ok(followed) => followed,
        Err(_) => bail!("timed out after {limit:?} waiting for the rollout"),
    }
}

async fn follow_all(status: &Status) -> anyhow::Result<()> {
    let api = Api::new(&status.which.target.client)?;
    let on_stall = if status.timeout.is_some() { OnStall::KeepWaiting } else { OnStall::GiveUp };
    let options = StatusOptions { watch: status.watch, revision: status.revision, on_stall };
    for workload in workloads(&status.which, &api).await? {
        workload.follow_rollout(options).await?;
    }
    Ok(())
}
