//! The files that follow the objects of a whole cluster.

use super::{PlannedFill, fill, hold, older_files};
use crate::backups::contents::{Contents, Extent};
use steersman_domain::Object;
use steersman_domain::backups::{FillStage, RepositoryBackup};

/// The files that the restore of a cluster writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Files {
    /// None.
    Untouched,
    /// The files that their nodes have lost.
    Missing,
    /// The files of all volumes, and the bind mounts that are lost. A bind mount may be a user's working directory.
    Replaced,
    /// Like `Replaced` for the copies that the backup made itself, and like `Missing` for copies from other backups.
    OwnReplaced,
}

/// The plan for the files of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterPlan {
    /// The work for the next start of the server.
    pub fills: Vec<PlannedFill>,
    /// Its steps, a line for each volume and bind mount.
    pub steps: Vec<String>,
    /// The data that it does not bring back.
    pub warnings: Vec<String>,
}

impl ClusterPlan {
    /// Plans the restore of a backup with these objects.
    pub fn of(backup: &RepositoryBackup, objects: &[Object], files: Files) -> Self {
        let contents =
            Contents::of(objects, Extent::VolumesAndBinds, "").with_stopped_binds(backup).with_images(backup);
        let groups = contents.group_names();
        let mut plan = ClusterPlan::default();
        for item in contents.items() {
            let title = item.title();
            let Some(copy) = backup.copy_of(&item.name) else {
                plan.warnings.push(format!("not included: {title}: its files will not be restored"));
                let is_needed = files != Files::Untouched && !contents.unused_binds.contains(&item.name);
                if is_needed && let Some(bind) = item.bind() {
                    let (fill, step) = hold(bind.clone());
                    plan.fills.push(fill);
                    plan.steps.push(step);
                }
                continue;
            };
            let is_replaced = files == Files::Replaced || (files == Files::OwnReplaced && copy.backup == backup.name);
            let (stage, step) = match files {
                Files::Untouched => {
                    plan.steps.push(format!("{title}: leave its files as they are"));
                    continue;
                }
                _ if is_replaced && item.bind().is_none() => (
                    FillStage::Staged,
                    format!("replace its files on node {}, and set the current ones aside", item.node),
                ),
                Files::Replaced | Files::OwnReplaced | Files::Missing => {
                    (FillStage::IfMissing, format!("restore its files only if they are missing on node {}", item.node))
                }
            };
            plan.steps.push(format!("{title}: {step}"));
            plan.warnings.extend(older_files(&title, copy, backup));
            plan.fills.push(PlannedFill {
                title,
                fill: fill(&item.name, copy, item.bind().cloned(), groups.get(&item.name)),
                stage,
            });
        }
        if !backup.images.is_empty() {
            plan.steps
                .push("images: restore the missing ones when the server starts with the repository's settings".into());
        }
        for claim in &contents.unsupported {
            plan.warnings.push(format!("not included: {}: its files will not be restored", claim.title));
        }
        plan.warnings.extend(contents.left_out_texts().iter().map(|text| format!("not included: {text}")));
        plan
    }
}
