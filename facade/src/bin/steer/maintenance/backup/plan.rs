//! The choices and the plan that the restores of a whole cluster share.

use clap::Args;
use steersman::StateFile;
use steersman_application::backups::contents::KINDS;
use steersman_application::backups::restore::cluster::{ClusterPlan, Files};
use steersman_backup::objects_of;
use steersman_cli::commands::access::restored::describe_grants;
use steersman_cli::out;
use steersman_domain::backups::{Fill, FillStage, RepositoryBackup};
use steersman_domain::{Kind, Time};

/// The flags of such a restore.
#[derive(Debug, Default, Args)]
pub(super) struct RestoreChoices {
    /// Show the plan without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Also restore volumes that still exist on their nodes, keeping a copy of their current files. A bind mount is
    /// replaced only if you select it with --path
    #[arg(long, conflicts_with = "without_volumes")]
    pub(super) replace: bool,
    /// Restore only the objects, and leave volume data untouched
    #[arg(long)]
    without_volumes: bool,
}

impl RestoreChoices {
    /// Returns the files to write.
    pub(super) fn files(&self, default: Files) -> Files {
        match self {
            RestoreChoices { replace: true, .. } => Files::Replaced,
            RestoreChoices { without_volumes: true, .. } => Files::Untouched,
            _ => default,
        }
    }
}

/// Makes the plan for a backup, and prints it. `name` is the backup as the user knows it.
pub(super) fn show(
    name: &str,
    backup: &RepositoryBackup,
    state: &StateFile,
    files: Files,
) -> anyhow::Result<ClusterPlan> {
    let plan = ClusterPlan::of(backup, &objects_of(state, |kind| KINDS.contains(&kind))?, files);
    out::println(format!("restoring from {name}"))?;
    out::println(format!("  restore all objects as of {}, and set aside any existing ones", backup.time))?;
    for step in plan.steps.iter().chain(&grants(state)?) {
        out::println(format!("  {step}"))?;
    }
    plan.warnings.iter().for_each(out::eprintln);
    Ok(plan)
}

/// Describes the grants that a saved state makes valid again.
fn grants(state: &StateFile) -> anyhow::Result<Vec<String>> {
    let accounts = state.objects.iter().filter(|saved| saved.key.kind == Kind::ServiceAccount);
    let accounts = accounts.map(|saved| saved.value()).collect::<Result<Vec<_>, _>>()?;
    Ok(describe_grants(&accounts, Time::from_secs(out::now())))
}

/// Returns the entries for the queue of the server.
pub(super) fn entries(plan: &ClusterPlan) -> Vec<(Fill, FillStage)> {
    plan.fills.iter().map(|planned| (planned.fill.clone(), planned.stage)).collect()
}

/// Ends a dry run.
pub(super) fn end_dry_run() -> anyhow::Result<()> {
    out::println("nothing has changed, since this was a dry run")
}

/// Says what is left to the server.
pub(super) fn print_rest(plan: &ClusterPlan) -> anyhow::Result<()> {
    if plan.fills.iter().all(|planned| planned.fill.lacks_archive()) {
        return Ok(());
    }
    out::println("the files are restored after the server starts; `steer why` shows the pods that are waiting for them")
}
