//! Claims of a local class that wait for the data of their source.

use super::lost_data;
use crate::finding::Finding;
use crate::view::{GRACE, View};
use steersman_application::claims::source::{CLONE_FAILED, CLONE_WAITING, awaited_original, find_original};
use steersman_domain::{DataSource, Kind, PersistentVolume, PersistentVolumeClaim, Resource as _, StorageClass};

pub(super) fn not_cloned(
    view: &View<'_>,
    claim: &PersistentVolumeClaim,
    class: &StorageClass,
    source: DataSource,
) -> Option<Finding> {
    let key = claim.key();
    // The source may be the next object of the same manifest, and a small one is copied at once.
    if !view.is_older(claim.metadata.creation_timestamp, GRACE) && !view.is_subject(&key) {
        return None;
    }
    let is_known = [
        view.knows(Kind::PersistentVolumeClaim, &key.namespace),
        view.knows(Kind::PersistentVolume, ""),
        view.knows(Kind::Node, ""),
    ];
    if is_known.contains(&false) {
        return None;
    }
    if let Some(volume) = view.all::<PersistentVolume>("").into_iter().find(|volume| volume.belongs_to(claim)) {
        return lost_data::stranded(view, claim, volume).or_else(|| unfinished_copy(view, claim, volume));
    }
    let error = find_original(&view.scene.snapshot, claim, class, source).err()?;
    let cause = format!("its volume cannot be created: {error}");
    Some(Finding::error(&key, "DataSource", cause).remedy(error.remedy()))
}

fn unfinished_copy(view: &View<'_>, claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> Option<Finding> {
    let key = claim.key();
    let original = awaited_original(volume)?;
    let warnings = view.warnings("PersistentVolumeClaim", &claim.metadata);
    if let Some(failure) = warnings.iter().find(|event| event.reason == CLONE_FAILED) {
        let finding = Finding::error(&key, CLONE_FAILED, &failure.message);
        return Some(finding.remedy("Fix that problem. The node retries within five minutes."));
    }
    let node = volume.made_by()?;
    let age = view.age(volume.metadata.creation_timestamp);
    let cause = format!("the claim has waited {age} for node {node} to copy volume {original}");
    let remedy = "Copying a large volume takes a while.";
    let events = view.events_about("PersistentVolumeClaim", &claim.metadata);
    let queue = events.iter().find(|event| event.reason == CLONE_WAITING).map_or("", |event| &event.message);
    Some(Finding::warning(&key, "Cloning", cause).evidence(queue).remedy(remedy))
}
