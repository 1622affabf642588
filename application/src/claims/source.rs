//! Claims that ask for the data of another object. Such a claim never gets an empty volume, since a database that
//! starts on one looks restored and is not.
//!
//! The local provisioner serves one kind of source: another local claim. It creates a volume with the annotation
//! [`CLONE_OF`] on the node of the source. That node copies the files, and then sets the finalizer of the directory. Only
//! then is the claim bound, so no pod gets the volume earlier, not even from an agent that does not know clones.

use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::{
    DIRECTORY, DataSource, Key, Kind, LOCAL_PROVISIONER, Node, PersistentVolume, PersistentVolumeClaim, StorageClass,
    Str,
};

/// On a new volume: the name of the volume to copy. It is removed before the claim is bound.
pub const CLONE_OF: &str = "steersman.io/clone-of";
/// The reason of the Event by which a node reports that it cannot copy a volume.
pub const CLONE_FAILED: &str = "CloneFailed";
/// The reason of the Event of a claim whose node copies other clones first.
pub const CLONE_WAITING: &str = "CloneWaiting";

/// The reason why the local provisioner cannot give a claim the data of its source.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SourceError {
    /// The source is of a kind that only other provisioners serve.
    #[error("a node-local volume cannot be populated from {0}")]
    Unsupported(DataSource),
    /// The source is a claim that the owner of this one may have no right to read.
    #[error("its source, the claim {0}, is in another namespace")]
    OtherNamespace(Str),
    /// The source does not exist, or not for much longer.
    #[error("its source, the claim {0}, does not exist or is being deleted")]
    Missing(Str),
    /// The source has no volume.
    #[error("its source, the claim {0}, is not bound")]
    Unbound(Str),
    /// The volume of the source belongs to another provisioner, or was created by hand.
    #[error("its source, the claim {0}, is not a node-local volume")]
    NotLocal(Str),
    /// The node is gone, the class excludes it, or the claim asks for something else than a new directory.
    #[error("node {0} holds the source data, but cannot provision a volume for this claim")]
    UnfitNode(Str),
}

impl SourceError {
    /// Returns what a user can do.
    pub fn remedy(&self) -> &'static str {
        match self {
            SourceError::Unsupported(_) | SourceError::NotLocal(_) => {
                "Recreate the claim with a StorageClass whose driver supports this source."
            }
            SourceError::OtherNamespace(_) => "Create the claim in the same namespace as its source.",
            SourceError::Missing(_) => "Create the source, or create the claim again with the right name.",
            SourceError::Unbound(_) => "Check the source. A new claim may be bound only once a pod uses it.",
            SourceError::UnfitNode(_) => {
                "Check that the node exists and that the StorageClass allows it. The claim must not have a selector \
                 or volumeMode Block."
            }
        }
    }
}

/// The volume that a clone copies.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Original<'a> {
    /// The volume of the source.
    pub volume: &'a Arc<PersistentVolume>,
    /// The node that has it, and gets the clone.
    pub node: &'a Arc<Node>,
}

/// Finds the volume that the source of a claim stands for.
///
/// # Errors
/// If the source cannot be copied, for now or for good.
pub fn find_original<'a>(
    snapshot: &'a Snapshot,
    claim: &PersistentVolumeClaim,
    class: &StorageClass,
    source: DataSource,
) -> Result<Original<'a>, SourceError> {
    if !source.is_claim() {
        return Err(SourceError::Unsupported(source));
    }
    let namespace = &claim.metadata.namespace;
    let name = source.name;
    if source.namespace.is_some_and(|other| !other.is_empty() && other != *namespace) {
        return Err(SourceError::OtherNamespace(name));
    }
    let found = snapshot.get::<PersistentVolumeClaim>(namespace, &name);
    let Some(found) = found.filter(|found| !found.metadata.is_deleting()) else {
        return Err(SourceError::Missing(name));
    };
    let volume = snapshot.get::<PersistentVolume>("", &found.spec.volume_name);
    let Some(volume) = volume.filter(|volume| volume.belongs_to(found) && found.status.phase == "Bound") else {
        return Err(SourceError::Unbound(name));
    };
    let node_name = volume.made_by().ok_or(SourceError::NotLocal(name))?;
    let is_directory = claim.spec.selector.is_none() && claim.spec.volume_mode != "Block";
    match snapshot.get::<Node>("", node_name) {
        Some(node) if is_directory && class.allows(&node.metadata.labels) => Ok(Original { volume, node }),
        _ => Err(SourceError::UnfitNode(node_name.clone())),
    }
}

/// Returns the name of the volume that a node has yet to copy into this one.
pub fn awaited_original(volume: &PersistentVolume) -> Option<&Str> {
    if volume.metadata.has_finalizer(DIRECTORY) {
        return None;
    }
    volume.metadata.annotations.get(CLONE_OF)
}

/// Returns the key of the claim that a claim asks to copy.
pub(crate) fn source_key(claim: &PersistentVolumeClaim) -> Option<Key> {
    let source = claim.spec.source().filter(DataSource::is_claim)?;
    Some(Key::new(Kind::PersistentVolumeClaim, &claim.metadata.namespace, &source.name))
}

/// Returns the unbound claims that ask to copy a claim.
pub(crate) fn waiting_for<'a>(
    snapshot: &'a Snapshot,
    source: &'a Key,
) -> impl Iterator<Item = &'a Arc<PersistentVolumeClaim>> {
    let claims = snapshot.in_namespace::<PersistentVolumeClaim>(&source.namespace);
    claims.filter(move |claim| claim.spec.volume_name.is_empty() && source_key(claim).as_ref() == Some(source))
}

/// Returns the name of a claim into which a node is copying this one.
pub fn being_copied_to(snapshot: &Snapshot, source: &Key) -> Option<Str> {
    for claim in waiting_for(snapshot, source) {
        let mut volumes = snapshot.volumes_of(&claim.metadata.namespace, &claim.metadata.name);
        if volumes.any(|volume| volume.belongs_to(claim) && awaited_original(volume).is_some()) {
            return Some(claim.metadata.name.clone());
        }
    }
    None
}

/// Returns the source of a claim if the local provisioner is the one that has to serve it. No pod has a say in the
/// node of such a claim, so it does not wait for one.
pub fn local_source(claim: &PersistentVolumeClaim, class: &StorageClass) -> Option<DataSource> {
    let source = claim.spec.source()?;
    (class.provisioner == LOCAL_PROVISIONER && !source.has_populator()).then_some(source)
}

/// Names the program that creates the volume of a claim.
pub fn creator(claim: &PersistentVolumeClaim, class: &StorageClass) -> String {
    match claim.spec.source() {
        Some(source) if source.has_populator() => format!("the populator of {source}"),
        _ => class.provisioner.to_string(),
    }
}
