//! The writes for a claim that is a copy of another one. [`crate::claims::source`] describes the steps.

use crate::claims::source::{CLONE_OF, SourceError, find_original};
use crate::client::{Part, Write};
use crate::snapshot::Snapshot;
use crate::storage::cloned_volume;
use std::sync::Arc;
use steersman_domain::{DataSource, Object, PersistentVolume, PersistentVolumeClaim, StorageClass};

/// Returns the write that creates the volume of a clone.
pub(super) fn begin(
    snapshot: &Snapshot,
    claim: &PersistentVolumeClaim,
    class: &StorageClass,
    source: DataSource,
) -> Result<Write, SourceError> {
    let original = find_original(snapshot, claim, class, source)?;
    let volume = cloned_volume(claim, class, original);
    let volume = volume.ok_or_else(|| SourceError::UnfitNode(original.node.metadata.name.clone()))?;
    Ok(Write::Create(Object::PersistentVolume(Arc::new(volume))))
}

/// Returns the write that makes a complete copy an ordinary volume. No node copies into such a volume again.
pub(super) fn finish(volume: &PersistentVolume) -> Write {
    let mut volume = volume.clone();
    volume.metadata.annotations.remove(CLONE_OF);
    Write::Update(Object::PersistentVolume(Arc::new(volume)), Part::Main)
}
