//! Claims whose files are gone or out of reach, and the backup that has them.

use crate::facts::node_state::{cut_off, has_failed_disk};
use crate::facts::observed::container_statuses;
use crate::finding::{Finding, argument};
use crate::view::View;
use steersman_application::claims::last_backup::{BackupPlace, LastBackup};
use steersman_domain::meta::condition;
use steersman_domain::{Kind, Node, NodeSelector, PersistentVolume, PersistentVolumeClaim, Pod, Resource as _};

/// Returns the name and the path of a volume whose directory the node of a pod does not find.
fn missing_directory(pod: &Pod) -> Option<(&str, &str)> {
    container_statuses(pod).find_map(|status| {
        let (start, rest) = status.state.waiting.as_ref()?.message.split_once(": directory ")?;
        let (_, volume) = start.rsplit_once(" volume ")?;
        let (path, _) = rest.split_once(" is missing: ")?;
        Some((volume, path))
    })
}

/// Returns the command that gives a claim its files from a backup in the repository.
fn restore_command(claim: &PersistentVolumeClaim, backup: &str) -> String {
    let meta = &claim.metadata;
    format!("steer backup restore {backup} -n {} --claim {} --replace", meta.namespace, meta.name)
}

/// Explains a pod that waits for a lost directory.
pub(crate) fn waits_for_lost_directory(view: &View<'_>, pod: &Pod) -> Option<Finding> {
    let (name, _) = missing_directory(pod)?;
    let volume = view.get::<PersistentVolume>("", name)?;
    let claim = view.get::<PersistentVolumeClaim>(&pod.metadata.namespace, &volume.spec.claim_ref.as_ref()?.name)?;
    lost_directory(view, claim, volume)
}

/// Explains a claim whose directory its node has not found for one of its pods.
pub(super) fn lost_directory(
    view: &View<'_>,
    claim: &PersistentVolumeClaim,
    volume: &PersistentVolume,
) -> Option<Finding> {
    let node = volume.made_by()?;
    let key = claim.key();
    view.load(Kind::Pod, &key.namespace);
    let mut missing = view.scene.snapshot.pods_with(&key.namespace, &key.name).filter_map(|pod| missing_directory(pod));
    let (_, path) = missing.find(|(name, _)| volume.metadata.name == *name)?;
    let delete = format!("kubectl delete {}", argument(&key));
    let remedy = match LastBackup::of(volume) {
        Some(backup) => {
            let age = view.age(Some(backup.time));
            match backup.place {
                BackupPlace::Archive(file) => {
                    format!("Its last backup is {age} old: unpack {file} next to that path, then rename it.")
                }
                BackupPlace::Repository(name) => {
                    format!("Restore its last backup, which is {age} old: `{}`.", restore_command(claim, &name))
                }
                _ => format!("Restore its last backup, which is {age} old."),
            }
        }
        None => format!(
            "The volume has no recorded backup. Check that its disk is mounted. If the files are gone for good, start \
             over with an empty volume: run `{delete}`, then delete its pod."
        ),
    };
    let cause = format!("its directory {path} is missing on node {node}");
    Some(Finding::error(&key, "VolumeLost", cause).remedy(remedy))
}

/// Explains a claim whose data is out of reach. A pod on the `lost` node keeps the claim for as long as that node
/// exists.
fn unreachable_data(
    view: &View<'_>,
    claim: &PersistentVolumeClaim,
    volume: &PersistentVolume,
    place: &str,
    lost: Option<&Node>,
) -> Finding {
    let key = claim.key();
    let node = lost.map(|node| format!("node/{} ", node.metadata.name)).unwrap_or_default();
    let bring_back = if lost.is_some_and(has_failed_disk) { "Repair that disk" } else { "Start that node" };
    let delete = format!("kubectl delete {node}{}", argument(&key));
    let mut remedy = format!(
        "{bring_back}. If the data is gone for good, start over with an empty volume: run \
         `{delete}`, then delete its pod."
    );
    if let Some(backup) = LastBackup::of(volume) {
        let age = view.age(Some(backup.time));
        match backup.place {
            BackupPlace::Archive(file) => remedy = format!("{remedy} Its last backup, {age} old, is {file}."),
            BackupPlace::Repository(name) => {
                let (gone, first) = if lost.is_some() {
                    ("all data on that node", format!("`kubectl delete {}`, and then ", node.trim_end()))
                } else {
                    ("the data", String::new())
                };
                let restore = restore_command(claim, &name);
                remedy = format!(
                    "{bring_back}. If {gone} is gone for good, restore the backup, which loses the last {age} of \
                     writes. To do so, run {first}`{restore}`."
                );
            }
            _ => {}
        }
    }
    Finding::error(&key, "VolumeUnreachable", format!("its data is only on {place}")).remedy(remedy)
}

/// Explains a claim whose data is on a lost node.
pub(super) fn stranded(view: &View<'_>, claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> Option<Finding> {
    let required = volume.spec.node_affinity.as_ref()?.required.as_ref()?;
    let mut nodes = view.all::<Node>("");
    nodes.retain(|node| volume.is_reachable_from(&node.metadata.name, &node.metadata.labels));
    if nodes.iter().any(|node| node.is_ready()) || !view.knows(Kind::Node, "") {
        return None;
    }
    if let Some(finding) = nodes.iter().find_map(|node| cut_off(view, node)) {
        return Some(finding);
    }
    let Some(node) = nodes.first() else {
        return Some(unreachable_data(view, claim, volume, &absent_nodes(required)?, None));
    };
    let since = condition(&node.status.conditions, "Ready").and_then(|ready| ready.last_transition_time);
    let state = if has_failed_disk(node) { "whose disk has been failing" } else { "which has been unreachable" };
    let place = format!("node {}, {state} for {}", node.metadata.name, view.age(since));
    Some(unreachable_data(view, claim, volume, &place, Some(*node)).since(since))
}

/// Describes the nodes that a volume requires, when none of them exists.
fn absent_nodes(required: &NodeSelector) -> Option<String> {
    let term = required.node_selector_terms.first()?;
    let requirement = term.match_fields.first().or(term.match_expressions.first())?;
    let values = requirement.values.join(", ");
    // The keys metadata.name and kubernetes.io/hostname both select a node by its name.
    if requirement.key.ends_with("name") {
        Some(format!("node {values}, which was deleted"))
    } else {
        Some(format!("nodes with {}={values}, and there are none", requirement.key))
    }
}
