//! Claims, volumes and storage classes, as far as they decide about nodes.

use super::Nodes;
use crate::scheduling::index::volumes::VolumeWrites;
use std::sync::Arc;
use steersman_domain::{Key, Object, PersistentVolume, PersistentVolumeClaim, Pod, StorageClass};

impl Nodes {
    /// Adds or updates a claim. Returns whether an unschedulable pod might fit now.
    pub fn put_claim(&mut self, claim: &Arc<PersistentVolumeClaim>) -> bool {
        let is_relevant = self.volumes.put_claim(claim);
        self.storage_changed(is_relevant)
    }

    /// Adds or updates a volume. Returns whether an unschedulable pod might fit now.
    pub fn put_volume(&mut self, volume: &Arc<PersistentVolume>) -> bool {
        let is_relevant = self.volumes.put_volume(volume);
        self.storage_changed(is_relevant)
    }

    /// Adds or updates a storage class. Returns whether an unschedulable pod might fit now.
    pub fn put_storage_class(&mut self, class: &Arc<StorageClass>) -> bool {
        let is_relevant = self.volumes.put_class(class);
        self.storage_changed(is_relevant)
    }

    /// Removes a claim.
    pub fn remove_claim(&mut self, claim: &PersistentVolumeClaim) {
        self.volumes.remove_claim(claim);
        self.storage_changed(true);
    }

    /// Removes a volume.
    pub fn remove_volume(&mut self, name: &str) {
        self.volumes.remove_volume(name);
        self.storage_changed(true);
    }

    /// Removes a storage class.
    pub fn remove_storage_class(&mut self, name: &str) {
        self.volumes.remove_class(name);
        self.storage_changed(true);
    }

    /// Records a CSIDriver, a CSINode or a CSIStorageCapacity, or its deletion, and ignores other objects. Returns
    /// whether an unschedulable pod might fit now.
    #[doc(hidden)]
    pub fn apply_driver_object(&mut self, object: &Object, exists: bool) -> bool {
        let is_relevant = self.volumes.drivers.apply(object, exists);
        self.storage_changed(is_relevant)
    }

    fn storage_changed(&mut self, is_relevant: bool) -> bool {
        self.changed += u64::from(is_relevant);
        self.improved += u64::from(is_relevant);
        is_relevant
    }

    /// Returns whether claims of the pod are bound together with it.
    pub fn has_unbound_volumes(&self, pod: &Pod) -> bool {
        self.volumes.has_unbound_claims(pod)
    }

    /// Returns the writes that give a placed pod its volumes; `None`: that is impossible on its
    /// node.
    pub fn volume_writes(&self, pod: &Key) -> Option<VolumeWrites> {
        let bound = self.slot(pod).and_then(|slot| self.bound[slot as usize].as_ref())?;
        self.volumes.binding_writes(&bound.pod, &self.infos[bound.node as usize])
    }
}
