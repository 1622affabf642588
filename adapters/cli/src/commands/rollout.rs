//! `steer rollout`: manages rollouts of Deployments, StatefulSets and DaemonSets, with kubectl's messages.

mod history;
mod status;

use crate::client::{self, Api, Discovery, TargetFlags};
use anyhow::bail;
use clap::{Args, Subcommand};
use steersman_projects::workloads::Workload;

/// Subcommands of `rollout`.
#[derive(Debug, Subcommand)]
pub enum Rollout {
    /// Watch a rollout until it completes
    Status(status::Status),
    /// List the revisions
    History(history::History),
    /// Roll back to an earlier revision
    Undo(history::Undo),
    /// Pause the rollout of template changes
    Pause(WorkloadArgs),
    /// Resume a paused rollout
    Resume(WorkloadArgs),
    /// Replace all pods with a rolling restart
    Restart(WorkloadArgs),
}

/// Arguments that select workloads.
#[derive(Debug, Args)]
pub struct WorkloadArgs {
    /// TYPE NAME or TYPE/NAME…
    #[arg(required = true, value_name = "RESOURCE")]
    what: Vec<String>,
    #[command(flatten)]
    target: TargetFlags,
}

/// Runs a subcommand of `rollout`.
///
/// # Errors
/// When the server rejects the request, or a rollout fails.
pub async fn run(rollout: Rollout) -> anyhow::Result<()> {
    match rollout {
        Rollout::Status(status) => status::run(status).await,
        Rollout::History(history) => history::show(history).await,
        Rollout::Undo(undo) => history::undo(undo).await,
        Rollout::Pause(args) => for_each(&args, async |workload| workload.set_paused(true).await).await,
        Rollout::Resume(args) => for_each(&args, async |workload| workload.set_paused(false).await).await,
        Rollout::Restart(args) => for_each(&args, async |workload| workload.restart(false).await).await,
    }
}

/// Returns the selected workloads.
async fn workloads<'a>(args: &WorkloadArgs, api: &'a Api) -> anyhow::Result<Vec<Workload<'a>>> {
    let namespace = args.target.namespace(&api.namespace);
    let mut found = Vec::new();
    for target in client::resolve(&args.what, &Discovery::load(api).await?)? {
        let kind = Workload::kind_of(&target.resource)?;
        if target.names.is_empty() {
            bail!("specify the {0}, as {0}/NAME", kind.info().singular);
        }
        for name in &target.names {
            found.push(Workload::load(api, &target.resource, &namespace, name).await?);
        }
    }
    Ok(found)
}

async fn for_each(
    args: &WorkloadArgs,
    change: impl AsyncFn(&Workload<'_>) -> steersman_projects::Result<()>,
) -> anyhow::Result<()> {
    let api = Api::new(&args.target.client)?;
    for workload in workloads(args, &api).await? {
        change(&workload).await?;
    }
    Ok(())
}
