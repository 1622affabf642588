//! Claims without a volume, and volumes that cannot be used.

use super::{claim_usage, clones, lost_data, standbys};
use crate::finding::{Finding, named};
use crate::view::{GRACE, View};
use steersman_application::claims::source::{creator, local_source};
use steersman_domain::{Key, Kind, PersistentVolume, PersistentVolumeClaim, Resource as _, StorageClass, Time};

/// The provisioner of a class whose volumes are created by hand.
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
/// The annotation by which the scheduler tells a provisioner on which node the volume of a claim is needed.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

/// Explains a claim that names a volume, but is not bound to it.
fn volume_mismatch(claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> Option<Finding> {
    let mut remedy = "Make the claim and the volume match.";
    let obstacle = match &volume.spec.claim_ref {
        Some(other) if !volume.is_for(claim) => {
            remedy = "Change or remove the claim's volumeName. Remove the volume's claimRef only if this claim should \
                      get that data.";
            format!("is reserved for the claim {}/{}", other.namespace, other.name)
        }
        _ => volume.lacks(claim)?,
    };
    let key = claim.key();
    let finding = Finding::error(&key, "VolumeMismatch", format!("its volume {} {obstacle}", volume.metadata.name))
        .remedy(remedy);
    Some(finding.suspect(&key))
}

pub(crate) fn check_volume(view: &View<'_>, volume: &PersistentVolume) -> Option<Finding> {
    let key = volume.key();
    let finding = match volume.status.phase.as_str() {
        "Failed" => Finding::warning(
            &key,
            "VolumeFailed",
            format!("the volume could not be reclaimed: {}", volume.status.message),
        )
        .remedy("If its data is no longer needed, remove the data by hand, then delete the volume."),
        // The policy Retain keeps a volume in this phase on purpose, so only a user who asks for the volume gets a finding.
        "Released" if view.is_subject(&key) => {
            Finding::warning(&key, "VolumeReleased", "its claim was deleted, and no other claim can bind to it")
                .remedy("To reuse its data, put the new claim in spec.claimRef, without a uid. Or delete the volume.")
        }
        _ => return None,
    };
    Some(finding.since(volume.status.last_phase_transition_time))
}

pub(crate) fn check_claim(view: &View<'_>, claim: &PersistentVolumeClaim) -> Option<Finding> {
    let key = claim.key();
    let name = &claim.spec.volume_name;
    if name.is_empty() {
        let finding = missing_class(view, claim).or_else(|| without_volume(view, claim))?;
        return Some(finding.suspect(&key).since(claim.metadata.creation_timestamp));
    }
    let Some(volume) = view.get::<PersistentVolume>("", name) else {
        let need = format!("{} specifies it as its volume", named(&key));
        let finding = view.missing(&Key::cluster(Kind::PersistentVolume, name), &need)?;
        // Only a provisioner or a restore gives such a name, so that a volume made by hand would be empty.
        let remedy = "Restore that claim from a backup that has its files, or delete it.";
        return Some(if name.starts_with("pvc-") { finding.remedy(remedy) } else { finding });
    };
    if claim.status.phase != "Bound" {
        return volume_mismatch(claim, volume);
    }
    standbys::displaced(view, claim, volume)
        .or_else(|| lost_data::lost_directory(view, claim, volume))
        .or_else(|| lost_data::stranded(view, claim, volume))
        .or_else(|| claim_usage::claim_warning(view, claim))
}

fn missing_class(view: &View<'_>, claim: &PersistentVolumeClaim) -> Option<Finding> {
    let class = claim.class();
    if class.is_empty() {
        return None;
    }
    // For volumes that are created by hand, a class can be a mere name without a StorageClass.
    if view.all::<PersistentVolume>("").iter().any(|volume| volume.spec.storage_class_name == class) {
        return None;
    }
    let need = format!("{} asks for it", named(&claim.key()));
    let finding = view.missing(&Key::cluster(Kind::StorageClass, class), &need)?;
    let mut existing = Vec::new();
    for other in view.all::<StorageClass>("") {
        let mark = if other.is_default() { " (the default)" } else { "" };
        existing.push(format!("{}{mark}", other.metadata.name));
    }
    let classes = if existing.is_empty() { "no class".to_owned() } else { existing.join(", ") };
    let remedy = format!("{} The cluster has {classes}.", finding.remedy);
    Some(finding.remedy(remedy))
}

/// Explains a claim for which no volume has been created or chosen.
fn without_volume(view: &View<'_>, claim: &PersistentVolumeClaim) -> Option<Finding> {
    if !view.knows(Kind::StorageClass, "") {
        return None;
    }
    let meta = &claim.metadata;
    let class = view.get::<StorageClass>("", claim.class());
    if let Some(class) = class
        && let Some(source) = local_source(claim, class)
    {
        return clones::not_cloned(view, claim, class, source);
    }
    let mut needed_since = meta.creation_timestamp;
    if class.is_some_and(StorageClass::waits_for_consumer) {
        // Such a claim gets its volume only when a pod uses it, or a node is selected. Until then, nothing is wrong.
        view.load(Kind::Pod, &meta.namespace);
        let pods = view.scene.snapshot.pods_with(&meta.namespace, &meta.name);
        match pods.map(|pod| pod.metadata.creation_timestamp).min() {
            Some(created) => needed_since = created,
            None if meta.annotations.contains_key(SELECTED_NODE) => {}
            None => return None,
        }
    }
    match class {
        Some(class) if class.provisioner != NO_PROVISIONER => unprovisioned(view, claim, class, needed_since),
        _ => no_free_volume(view, claim),
    }
}

/// Explains a claim whose volume the provisioner of its class should have created.
fn unprovisioned(
    view: &View<'_>,
    claim: &PersistentVolumeClaim,
    class: &StorageClass,
    since: Option<Time>,
) -> Option<Finding> {
    let key = claim.key();
    let warnings = view.warnings("PersistentVolumeClaim", &claim.metadata);
    if let Some(event) = warnings.iter().find(|event| event.reason == "ProvisioningFailed") {
        let cause = format!("its volume cannot be created: {}", event.message);
        let finding = Finding::error(&key, "ProvisioningFailed", cause);
        return Some(finding.remedy("Fix the claim or its StorageClass, or check the provisioner's log."));
    }
    // Until the scheduler has chosen a node, the provisioner has nothing to do. The check of the pod finds out why.
    let waits_for_scheduler = class.waits_for_consumer() && !claim.metadata.annotations.contains_key(SELECTED_NODE);
    if waits_for_scheduler || !view.is_older(since, GRACE * 2) {
        return None;
    }
    if claim.spec.source().is_some_and(|source| source.has_populator()) {
        let cause = format!("{} has not created its volume in {}", creator(claim, class), view.age(since));
        let remedy =
            "Check that the source exists and that its controller is running. Copying a lot of data takes a while.";
        return Some(Finding::error(&key, "NoPopulator", cause).remedy(remedy));
    }
    let cause = format!("the provisioner {} has not created its volume in {}", class.provisioner, view.age(since));
    Some(Finding::error(&key, "NoProvisioner", cause).remedy("Check that this provisioner is installed and running."))
}

/// Explains a claim that has to take one of the existing volumes, if none of them fits.
fn no_free_volume(view: &View<'_>, claim: &PersistentVolumeClaim) -> Option<Finding> {
    let key = claim.key();
    let mut free = view.all::<PersistentVolume>("");
    if let Some(source) = claim.spec.source()
        && !free.iter().any(|volume| volume.is_for(claim))
    {
        let cause = format!("the claim requests the data of {source}, but has no provisioner to copy that data");
        let remedy = "Use a StorageClass with a provisioner, or set claimRef on a volume that already holds that data.";
        return Some(Finding::error(&key, "DataSource", cause).remedy(remedy));
    }
    free.retain(|volume| volume.spec.claim_ref.is_none() || volume.is_for(claim));
    if free.iter().any(|volume| volume.lacks(claim).is_none()) {
        return None;
    }
    if free.is_empty() && claim.spec.storage_class_name.is_none() {
        let cause = "the claim does not specify a StorageClass, and the cluster has no default class";
        let finding = Finding::error(&key, "NoStorageClass", cause);
        return Some(finding.remedy("Set storageClassName, or make a class the default."));
    }
    // The closest volume is the largest one of the right class, or else the largest of all.
    let closest = free.iter().max_by_key(|volume| (volume.spec.storage_class_name == claim.class(), volume.size()));
    let cause = match closest {
        Some(volume) => {
            format!("no free volume fits the claim; volume {} {}", volume.metadata.name, volume.lacks(claim)?)
        }
        None => "no free volume fits the claim".to_owned(),
    };
    let finding = Finding::error(&key, "NoVolume", cause);
    Some(finding.remedy("Create a PersistentVolume that fits, or use a class with a provisioner."))
}
