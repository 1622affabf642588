//! The plans of restores. A plan is made and shown before anything changes.
//!
//! No plan replaces files that a node has, unless the request says so: they may be newer than the backup.
//!
//! - [`request`], [`plan`]: a claim, a bind mount or a namespace, into the running cluster.
//! - [`cluster`]: the files of a whole cluster, whose server is stopped.
//! - [`locate`]: whether one of its volumes needs those files, once the nodes can be asked.

mod claims;
pub mod cluster;
pub(super) mod copy;
pub mod locate;
pub mod objects;
pub mod plan;
pub mod request;

use super::binds;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::backups::{Bind, CopyContent, Fill, FillStage, RepositoryBackup, VolumeCopy};
use steersman_domain::{Key, Node, PersistentVolume, PersistentVolumeClaim, Str};

/// The running cluster, as far as a plan depends on it.
#[derive(Clone, Debug, Default)]
pub struct Present {
    /// The claims of the namespace that is written to, by name.
    pub claims: BTreeMap<Str, Arc<PersistentVolumeClaim>>,
    /// All volumes by name.
    pub volumes: BTreeMap<Str, Arc<PersistentVolume>>,
    /// All nodes by name.
    pub nodes: BTreeMap<Str, Arc<Node>>,
    /// The objects of the plan that exist.
    pub objects: BTreeSet<Key>,
    /// Whether a node has the files of a volume or a bind mount, by its name. Nodes that do not answer are missing.
    pub has_files: BTreeMap<Str, bool>,
    /// The names of the volumes whose standby its node does not have, whatever their record says.
    pub lost_standbys: BTreeSet<Str>,
    /// Whether the namespace lacks any of the backup's images.
    pub lacks_images: bool,
    /// Whether the Preview exists that the namespace belongs to.
    pub has_preview: bool,
}

/// Files that a plan brings to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedFill {
    /// The claim or the bind mount, for messages.
    pub title: String,
    /// The entry of the queue.
    pub fill: Fill,
    /// Its first stage.
    pub stage: FillStage,
}

/// `group` is the name of the copy's group in the backup, if it was captured together with others.
fn fill(volume: &str, copy: &VolumeCopy, bind: Option<Bind>, group: Option<&Str>) -> Fill {
    Fill {
        group: group.cloned(),
        volume: volume.into(),
        snapshot: copy.snapshot.clone(),
        backup: copy.backup.clone(),
        time: copy.time(),
        bind,
    }
}

/// Plans to hold back the pods of a bind mount that the backup lacks, unless its node has the files. Returns the step too.
fn hold(bind: Bind) -> (PlannedFill, String) {
    let title = binds::title(&bind);
    let step = format!("{title}: if its files are missing, keep its pods from starting on an empty directory");
    let fill = Fill { volume: binds::name_of(&bind.node, &bind.path), bind: Some(bind), ..Fill::default() };
    (PlannedFill { title, fill, stage: FillStage::IfMissing }, step)
}

/// Returns the warning for a copy that an earlier backup has made, or that lacks the files of an earlier one.
fn older_files(title: &str, copy: &VolumeCopy, backup: &RepositoryBackup) -> Option<String> {
    if matches!(copy.content, CopyContent::Emptied(_)) {
        return Some(format!(
            "{title} is empty in this backup, but had files in an earlier one: restore `latest` to \
            get those files"
        ));
    }
    (copy.backup != backup.name).then(|| {
        let age = if copy.time() > backup.time { "newer" } else { "older" };
        format!("the files of {title} are {age} than the objects in this backup: they are from {}", copy.backup)
    })
}
