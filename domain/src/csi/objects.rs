//! The volume fields and `storage.k8s.io` kinds that Steersman acts on.

use crate::dynamic::builtin::{CSI_DRIVER, CSI_NODE, CSI_STORAGE_CAPACITY, VOLUME_ATTACHMENT};
use crate::dynamic::{Dynamic, DynamicKind};
use crate::entity::entity;
use crate::{Container, Extra, LabelSelector, Map, Object, Quantity, Str};
use serde::Serialize;
use serde::de::DeserializeOwned;

entity! {
    /// A block volume, and its path in a container.
    pub struct VolumeDevice {
        name: Str = "name",
        path: Str = "devicePath",
    }

    /// A CSIDriver's spec. The default describes a driver that has no CSIDriver object.
    pub struct DriverSpec {
        /// Defaults to true.
        attach_required: Option<bool> = "attachRequired",
        pod_info_on_mount: bool = "podInfoOnMount",
        /// Defaults to `Persistent`.
        lifecycle_modes: Vec<Str> = "volumeLifecycleModes",
        storage_capacity: bool = "storageCapacity",
        /// `File`, `None` or `ReadWriteOnceWithFSType` (the default).
        fs_group_policy: Str = "fsGroupPolicy",
        token_requests: Vec<DriverToken> = "tokenRequests",
        tokens_in_secrets: bool = "serviceAccountTokenInSecrets",
        requires_republish: bool = "requiresRepublish",
        must_be_registered: bool = "preventPodSchedulingIfMissing",
        /// How often nodes refresh their volume limit. If absent, they never do.
        limit_update_seconds: Option<u64> = "nodeAllocatableUpdatePeriodSeconds",
    }

    /// A service account token that the driver needs for each pod.
    pub struct DriverToken {
        /// Defaults to the API server's audience.
        audience: Str = "audience",
        expiration_seconds: Option<u64> = "expirationSeconds",
    }

    /// The spec of a CSINode.
    pub struct CsiNodeSpec {
        drivers: Vec<NodeDriver> = "drivers",
    }

    /// A driver that has registered on a node.
    pub struct NodeDriver {
        name: Str = "name",
        node_id: Str = "nodeID",
        topology_keys: Vec<Str> = "topologyKeys",
        allocatable: Option<VolumeLimit> = "allocatable",
    }

    /// The number of volumes that a driver can provide on a node.
    pub struct VolumeLimit {
        count: Option<i32> = "count",
    }

    /// A VolumeAttachment: a request to attach a volume to a node, and the response from the driver's attacher.
    pub struct Attachment {
        spec: AttachmentSpec = "spec",
        status: AttachmentStatus = "status",
    }

    /// The volume and the node of an attachment.
    pub struct AttachmentSpec {
        attacher: Str = "attacher",
        node_name: Str = "nodeName",
        source: AttachmentSource = "source",
    }

    /// The volume of an attachment.
    pub struct AttachmentSource {
        volume: Str = "persistentVolumeName",
    }

    /// The attacher's response.
    pub struct AttachmentStatus {
        attached: bool = "attached",
        /// Metadata to pass to the driver's calls on the node.
        metadata: Map<Str> = "attachmentMetadata",
        attach_error: Option<AttachmentError> = "attachError",
    }

    /// The attacher's most recent error.
    pub struct AttachmentError {
        message: Str = "message",
    }

    /// A CSIStorageCapacity: the capacity available for new volumes of a class on a set of nodes.
    pub struct StorageCapacity {
        /// The nodes that can use this capacity. If unset, no node can.
        node_topology: Option<LabelSelector> = "nodeTopology",
        class: Str = "storageClassName",
        capacity: Option<Quantity> = "capacity",
        maximum_volume_size: Option<Quantity> = "maximumVolumeSize",
    }
}

/// Returns a field that the struct does not model, or its type's default value.
pub fn field<T: Default + DeserializeOwned>(extra: &Extra, name: &str) -> T {
    extra.parse(name)
}

/// Sets a field that the struct does not model. Setting the type's default value removes the field.
pub fn set_field<T: Default + PartialEq + Serialize>(extra: &mut Extra, name: &str, value: &T) {
    if *value == T::default() {
        extra.remove(name);
    } else {
        extra.insert(name, serde_json::value::to_raw_value(value).expect("the fields of objects have text keys"));
    }
}

#[derive(serde::Deserialize)]
struct WithSpec<T> {
    spec: T,
}

/// Decodes an object's fields other than its metadata and status. Returns `None` if the object is of another kind.
fn content<T: DeserializeOwned>(kind: &DynamicKind, object: &Object) -> Option<T> {
    let dynamic = Dynamic::of(object)?;
    if !kind.contains(&object.key()) {
        return None;
    }
    serde_json::from_str(dynamic.content()).ok()
}

impl VolumeDevice {
    /// Returns the block volumes of a container.
    pub fn of(container: &Container) -> Vec<Self> {
        container.extra.parse("volumeDevices")
    }
}

impl DriverSpec {
    /// Returns the spec of a CSIDriver.
    pub fn of(object: &Object) -> Option<Self> {
        content::<WithSpec<Self>>(&CSI_DRIVER, object).map(|content| content.spec)
    }

    /// Returns whether volumes need a VolumeAttachment before a node can use them.
    pub fn attaches(&self) -> bool {
        self.attach_required != Some(false)
    }
}

impl CsiNodeSpec {
    /// Returns the spec of a CSINode.
    pub fn of(object: &Object) -> Option<Self> {
        content::<WithSpec<Self>>(&CSI_NODE, object).map(|content| content.spec)
    }
}

impl Attachment {
    /// Decodes a VolumeAttachment.
    pub fn of(object: &Object) -> Option<Self> {
        let attachment: Attachment = content(&VOLUME_ATTACHMENT, object)?;
        let status = Dynamic::of(object)?.status().and_then(|status| serde_json::from_str(status).ok());
        Some(Attachment { status: status.unwrap_or_default(), ..attachment })
    }
}

impl StorageCapacity {
    /// Decodes a CSIStorageCapacity.
    pub fn of(object: &Object) -> Option<Self> {
        content(&CSI_STORAGE_CAPACITY, object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::csi::CsiSource;
    use crate::{Key, Kind, Pod};
    use serde_json::json;

    #[test]
    fn an_inline_volume_reaches_no_secret_of_another_namespace() {
        let secret = json!({"name": "s", "namespace": "kube-system"});
        let csi = json!({"driver": "d", "volumeHandle": "h", "nodePublishSecretRef": secret,
            "nodeStageSecretRef": secret, "volumeAttributes": null});
        let pod = json!({"metadata": {"namespace": "shop"}, "spec": {"volumes": [{"name": "v", "csi": csi}]}});
        let pod: Pod = serde_json::from_value(pod).unwrap();
        let source = CsiSource::inline(&pod, &pod.spec.volumes[0]).unwrap();
        assert_eq!(source.handle, "");
        assert_eq!(pod.references(), [Key::new(Kind::Secret, "shop", "s")]);
    }

    #[test]
    fn objects_are_decoded_only_as_their_own_kind() {
        let attachment = json!({"metadata": {"name": "a"}, "spec": {"nodeName": "n1"}, "status": {"attached": true}});
        let attachment = VOLUME_ATTACHMENT.object(attachment).unwrap();
        let decoded = Attachment::of(&attachment).unwrap();
        assert!(decoded.status.attached && decoded.spec.node_name == "n1");
        assert_eq!(DriverSpec::of(&attachment), None);
    }
}
