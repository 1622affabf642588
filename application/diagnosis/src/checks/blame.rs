//! Attributes the failure of a pod to its workload, since the workload is what a user edits.

use crate::finding::{Fields, Finding};
use crate::view::View;
use steersman_domain::{Key, Kind, ObjectMeta, Pod, Resource as _};

/// Returns the key of an object's controller, unless the controller is a custom resource.
pub(super) fn controller_key(meta: &ObjectMeta) -> Option<Key> {
    meta.controller()?.key(&meta.namespace)
}

impl View<'_> {
    /// Returns the workload that a user edits to change an object. That is the object itself if nothing controls it.
    pub(super) fn workload_of(&self, key: Key, meta: &ObjectMeta) -> Key {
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

    pub(super) fn workload(&self, pod: &Pod) -> Key {
        self.workload_of(pod.key(), &pod.metadata)
    }

    /// Suspects some fields of the template from which a pod was made.
    pub(super) fn blame_template(&self, finding: Finding, pod: &Pod, fields: Fields) -> Finding {
        let workload = self.workload(pod);
        if workload == pod.key() {
            finding.suspect(&workload, fields)
        } else {
            // A later change of the template has not reached this pod.
            finding.suspect_before(&workload, fields, pod.metadata.creation_timestamp)
        }
    }

    /// Returns an error about the workload of a pod, which suspects some fields of its template.
    pub(super) fn of_pod(&self, pod: &Pod, reason: &str, cause: impl AsRef<str>, fields: Fields) -> Finding {
        let mut finding = Finding::error(&self.workload(pod), reason, cause);
        // A reference to a custom resource lacks the plural that a key needs, but it has enough for a name.
        if let Some(owner) = pod.metadata.controller()
            && controller_key(&pod.metadata).is_none()
        {
            finding.object.group = owner.api_version.rsplit_once('/').map_or("", |(group, _)| group).into();
            finding.object.kind = owner.kind.clone();
            finding.object.name = owner.name.clone();
        }
        self.blame_template(finding, pod, fields).since(pod.metadata.creation_timestamp)
    }
}
