//! The workload to which an object belongs.

use super::View;
use steersman_domain::{Key, Kind, ObjectMeta, Pod, Resource as _};

/// Returns the key of an object's controller, unless the controller is a custom resource.
pub(crate) fn controller_key(meta: &ObjectMeta) -> Option<Key> {
    meta.controller()?.key(&meta.namespace)
}

impl View<'_> {
    /// Returns the workload that a user edits to change an object. That is the object itself if nothing controls it.
    pub(crate) fn workload_of(&self, key: Key, meta: &ObjectMeta) -> Key {
        let Some(owner) = controller_key(meta) else { return key };
        match owner.kind {
            // A static pod names its node as its controller, but it cannot be changed through the node.
            Kind::Node => key,
            // These belong to a Deployment or a CronJob in turn. No more steps are taken, so a cycle of owners is
            // harmless.
            Kind::ReplicaSet | Kind::Job => {
                self.object(&owner).and_then(|object| controller_key(object.meta())).unwrap_or(owner)
            }
            _ => owner,
        }
    }

    pub(crate) fn workload(&self, pod: &Pod) -> Key {
        self.workload_of(pod.key(), &pod.metadata)
    }
}
