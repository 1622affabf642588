//! Binds claims to volumes: builds the changed claim and volume objects.

use crate::claims::source::{CLONE_OF, Original, local_source};
use steersman_domain::{
    Kind, LOCAL_PROVISIONER, LabelSelectorRequirement, LocalVolumeSource, Node, NodeSelector, NodeSelectorTerm,
    ObjectReference, PROVISIONED_BY, PersistentVolume, PersistentVolumeClaim, StorageClass, Str, VOLUME_NODE,
    VOLUMES_DIRECTORY, VolumeNodeAffinity,
};

/// Marks a claim that has been bound: if its volume is missing, it is lost.
const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// Marks a `claimRef` that was set by the controller, not by a person, and may be removed.
const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";
/// Assigns a claim to a provisioner.
const PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
/// The former name of that annotation, which older provisioners read.
const BETA_PROVISIONER: &str = "volume.beta.kubernetes.io/storage-provisioner";
/// Gives a provisioner the node that needs the volume. The provisioner removes it if it fails there.
pub(crate) const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// Provisioner name of classes with manually created volumes.
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
/// The node label that volumes refer to.
const HOSTNAME: &str = "kubernetes.io/hostname";

/// Provisioning method for a claim without a matching volume.
#[derive(Clone, Debug, PartialEq)]
pub enum ProvisioningMethod {
    /// The node creates a directory, which is this volume.
    Made(Box<PersistentVolume>),
    /// An external provisioner creates one, requested by this change of the claim.
    Asked(Box<PersistentVolumeClaim>),
}

impl ProvisioningMethod {
    /// Returns how to provision a volume of the class for the claim. `node` is the node that needs
    /// it, if that matters. `None`: impossible there.
    pub fn of(claim: &PersistentVolumeClaim, class: &StorageClass, node: Option<&Node>) -> Option<Self> {
        if local_source(claim, class).is_some() {
            return None;
        }
        // A populator is asked like an external provisioner. It fills a claim of its own, and hands the volume over.
        if class.provisioner == LOCAL_PROVISIONER && claim.spec.source().is_none() {
            let node = node.filter(|node| is_possible(claim, class, node))?;
            return Some(ProvisioningMethod::Made(Box::new(local_volume(claim, class, node)?)));
        }
        if class.provisioner == NO_PROVISIONER || node.is_some_and(|node| !is_possible(claim, class, node)) {
            return None;
        }
        let mut annotated = claim.clone();
        annotated.metadata.annotations.insert(PROVISIONER, class.provisioner.clone());
        annotated.metadata.annotations.insert(BETA_PROVISIONER, class.provisioner.clone());
        if let Some(node) = node {
            annotated.metadata.annotations.insert(SELECTED_NODE, node.metadata.name.clone());
        }
        Some(ProvisioningMethod::Asked(Box::new(annotated)))
    }
}

/// Returns whether a volume of the class can be provisioned for the claim on a node.
pub fn is_possible(claim: &PersistentVolumeClaim, class: &StorageClass, node: &Node) -> bool {
    // A selector only matches existing volumes.
    claim.spec.selector.is_none()
        && class.allows(&node.metadata.labels)
        && claim.metadata.annotations.get(SELECTED_NODE).is_none_or(|selected| *selected == node.metadata.name)
        && match class.provisioner.as_str() {
            LOCAL_PROVISIONER => {
                claim.spec.volume_mode != "Block" && node.metadata.annotations.contains_key(VOLUMES_DIRECTORY)
            }
            NO_PROVISIONER => false,
            _ => true,
        }
}

/// Returns a volume for a new directory on a node. Its name is derived from the claim, so that it
/// is never created twice.
fn local_volume(claim: &PersistentVolumeClaim, class: &StorageClass, node: &Node) -> Option<PersistentVolume> {
    let mut volume = PersistentVolume::default();
    volume.metadata.name = format!("pvc-{}", claim.metadata.uid).into();
    volume.metadata.generate_name = "pvc-".into();
    volume.metadata.annotations.insert(PROVISIONED_BY, LOCAL_PROVISIONER.into());
    volume.metadata.annotations.insert(BOUND_BY_CONTROLLER, "yes".into());
    volume.spec.capacity = claim.spec.resources.requests.clone();
    volume.spec.access_modes = claim.spec.access_modes.clone();
    volume.spec.claim_ref = Some(reference(claim));
    volume.spec.reclaim_policy =
        if class.reclaim_policy.is_empty() { "Delete".into() } else { class.reclaim_policy.clone() };
    volume.spec.storage_class_name = class.metadata.name.clone();
    volume.spec.volume_mode = "Filesystem".into();
    // The node refuses to mount the volume if it cannot apply an option that restricts it.
    volume.spec.mount_options = class.mount_options.clone();
    relocated(&volume, node)
}

/// Returns a local volume with its directory on this node; `None`: the node has no directory for volumes.
pub(crate) fn relocated(volume: &PersistentVolume, node: &Node) -> Option<PersistentVolume> {
    let root = node.metadata.annotations.get(VOLUMES_DIRECTORY)?;
    let mut volume = volume.clone();
    let path = format!("{root}/{}", volume.metadata.name).into();
    volume.spec.local = Some(LocalVolumeSource { path, ..LocalVolumeSource::default() });
    volume.metadata.labels.insert(VOLUME_NODE, node.metadata.name.clone());
    let required = Some(NodeSelector { node_selector_terms: vec![node_term(node)], ..NodeSelector::default() });
    volume.spec.node_affinity = Some(VolumeNodeAffinity { required, ..VolumeNodeAffinity::default() });
    Some(volume)
}

/// Returns a volume for a copy of another one, on the same node.
pub(crate) fn cloned_volume(
    claim: &PersistentVolumeClaim,
    class: &StorageClass,
    original: Original<'_>,
) -> Option<PersistentVolume> {
    let mut volume = local_volume(claim, class, original.node)?;
    volume.metadata.annotations.insert(CLONE_OF, original.volume.metadata.name.clone());
    Some(volume)
}

/// Returns a term that only this node matches.
fn node_term(node: &Node) -> NodeSelectorTerm {
    let requirement = |key: &str, value: &Str| {
        vec![LabelSelectorRequirement {
            key: key.into(),
            operator: "In".into(),
            values: vec![value.clone()],
            ..LabelSelectorRequirement::default()
        }]
    };
    match node.metadata.labels.get(HOSTNAME) {
        Some(host) => {
            NodeSelectorTerm { match_expressions: requirement(HOSTNAME, host), ..NodeSelectorTerm::default() }
        }
        None => {
            let match_fields = requirement("metadata.name", &node.metadata.name);
            NodeSelectorTerm { match_fields, ..NodeSelectorTerm::default() }
        }
    }
}

fn reference(claim: &PersistentVolumeClaim) -> ObjectReference {
    let meta = &claim.metadata;
    ObjectReference {
        kind: "PersistentVolumeClaim".into(),
        api_version: Kind::PersistentVolumeClaim.info().api_version.into(),
        namespace: meta.namespace.clone(),
        name: meta.name.clone(),
        uid: meta.uid.clone(),
        resource_version: meta.resource_version.to_string().into(),
        ..ObjectReference::default()
    }
}

/// Returns the volume bound to the claim.
pub fn taken(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> PersistentVolume {
    let mut volume = volume.clone();
    // A `claimRef` set by a person stays theirs.
    if volume.spec.claim_ref.is_none() {
        volume.metadata.annotations.insert(BOUND_BY_CONTROLLER, "yes".into());
    }
    volume.spec.claim_ref = Some(reference(claim));
    volume
}

/// Returns the volume without the claim: available again, or pre-bound again.
pub fn release_volume(volume: &PersistentVolume) -> PersistentVolume {
    let mut volume = volume.clone();
    if volume.metadata.annotations.remove(BOUND_BY_CONTROLLER).is_some() {
        volume.spec.claim_ref = None;
    } else if let Some(claim) = &mut volume.spec.claim_ref {
        (claim.uid, claim.resource_version) = ("".into(), Str::default());
    }
    volume
}

/// Returns the claim bound to the volume of this name.
pub fn bound(claim: &PersistentVolumeClaim, volume: &Str) -> PersistentVolumeClaim {
    let mut claim = claim.clone();
    if claim.spec.volume_name.is_empty() {
        claim.metadata.annotations.insert(BOUND_BY_CONTROLLER, "yes".into());
    }
    claim.metadata.annotations.insert(BIND_COMPLETED, "yes".into());
    claim.spec.volume_name = volume.clone();
    claim
}

/// Returns whether the claim has been bound.
pub fn is_settled(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.annotations.contains_key(BIND_COMPLETED)
}
