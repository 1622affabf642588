//! `steer rollout history` and `undo`.

use super::{WorkloadArgs, workloads};
use crate::client::Api;
use crate::out;
use clap::Args;
use steersman_projects::workloads::{Revision, UndoOptions, find_revision};

/// The arguments of `rollout history`.
#[derive(Debug, Args)]
pub struct History {
    #[command(flatten)]
    which: WorkloadArgs,
    /// Show the pod template for this revision
    #[arg(long, value_name = "N", default_value_t = 0)]
    revision: i64,
}

/// The arguments of `rollout undo`.
#[derive(Debug, Args)]
pub struct Undo {
    #[command(flatten)]
    which: WorkloadArgs,
    /// Revision to roll back to; 0 means the previous revision
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    to_revision: i64,
    /// Give a Compose service's secret variables their old values too. By default they keep their current values
    #[arg(long)]
    restore_secrets: bool,
}

pub(super) async fn show(history: History) -> anyhow::Result<()> {
    let api = Api::new(&history.which.target.client)?;
    for workload in workloads(&history.which, &api).await? {
        let revisions = workload.revisions().await?;
        let named = workload.object_ref();
        if history.revision == 0 {
            out::print_escaped(&format!("{named} \n{}\n", table(&revisions)))?;
            continue;
        }
        let text = crate::page::tree(&find_revision(&revisions, history.revision)?.template, 2);
        out::print_escaped(&format!("{named} with revision #{}\nPod Template:\n{text}\n", history.revision))?;
    }
    Ok(())
}

fn table(revisions: &[Revision]) -> String {
    let mut text = "REVISION  CHANGE-CAUSE\n".to_owned();
    for revision in revisions {
        text.push_str(&format!("{:<10}{}\n", revision.number, revision.cause().unwrap_or("<none>")));
    }
    text
}

pub(super) async fn undo(undo: Undo) -> anyhow::Result<()> {
    let api = Api::new(&undo.which.target.client)?;
    let options = UndoOptions { revision: undo.to_revision, restores_secrets: undo.restore_secrets, dry_run: false };
    for workload in workloads(&undo.which, &api).await? {
        workload.undo(options).await?;
    }
    Ok(())
}
