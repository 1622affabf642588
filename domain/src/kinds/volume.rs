//! A pod's volumes and their sources.

use crate::entity::entity;
use crate::{
    EphemeralVolumeSource, ImageVolumeSource, NfsVolumeSource, ObjectFieldSelector, PersistentVolumeClaim,
    PersistentVolumeClaimVolumeSource, Pod, Quantity, ResourceFieldSelector, Shared, Str,
};

entity! {
    /// A directory that containers mount. The runtime rejects volume types that it does not support.
    pub struct Volume {
        name: Str = "name",
        empty_dir: Option<EmptyDirVolumeSource> = "emptyDir",
        config_map: Option<ConfigMapVolumeSource> = "configMap",
        secret: Option<SecretVolumeSource> = "secret",
        host_path: Option<HostPathVolumeSource> = "hostPath",
        persistent_volume_claim: Option<PersistentVolumeClaimVolumeSource> = "persistentVolumeClaim",
        /// A claim that is created for the pod and deleted with it.
        ephemeral: Option<EphemeralVolumeSource> = "ephemeral",
        projected: Option<Shared<ProjectedVolumeSource>> = "projected",
        downward_api: Option<Shared<DownwardApiVolumeSource>> = "downwardAPI",
    } preserved {
        image: ImageVolumeSource = "image",
        nfs: NfsVolumeSource = "nfs",
    }

    /// An empty directory that lives as long as the pod.
    pub struct EmptyDirVolumeSource {
        medium: Str = "medium",
        size_limit: Option<Quantity> = "sizeLimit",
    }

    /// Keys of a ConfigMap as files.
    pub struct ConfigMapVolumeSource {
        name: Str = "name",
        items: Vec<KeyToPath> = "items",
        default_mode: Option<i32> = "defaultMode",
        optional: Option<bool> = "optional",
    }

    /// Keys of a Secret as files.
    pub struct SecretVolumeSource {
        secret_name: Str = "secretName",
        items: Vec<KeyToPath> = "items",
        default_mode: Option<i32> = "defaultMode",
        optional: Option<bool> = "optional",
    }

    /// Maps a key to a file.
    pub struct KeyToPath {
        key: Str = "key",
        path: Str = "path",
        mode: Option<i32> = "mode",
    }

    /// Fields of the pod as files.
    pub struct DownwardApiVolumeSource {
        items: Vec<DownwardApiVolumeFile> = "items",
        default_mode: Option<i32> = "defaultMode",
    }

    /// Maps a field of the pod, or a request or limit of a container, to a file.
    pub struct DownwardApiVolumeFile {
        path: Str = "path",
        field_ref: Option<ObjectFieldSelector> = "fieldRef",
        resource_field_ref: Option<ResourceFieldSelector> = "resourceFieldRef",
        mode: Option<i32> = "mode",
    }

    /// Several sources projected as files into one directory.
    pub struct ProjectedVolumeSource {
        sources: Vec<VolumeProjection> = "sources",
        default_mode: Option<i32> = "defaultMode",
    }

    /// One source of a projected volume; exactly one field is set.
    pub struct VolumeProjection {
        config_map: Option<ObjectProjection> = "configMap",
        secret: Option<ObjectProjection> = "secret",
        downward_api: Option<DownwardApiProjection> = "downwardAPI",
    }

    /// Keys of a ConfigMap or Secret in a projected volume.
    pub struct ObjectProjection {
        name: Str = "name",
        items: Vec<KeyToPath> = "items",
        optional: Option<bool> = "optional",
    }

    /// Fields of the pod in a projected volume.
    pub struct DownwardApiProjection {
        items: Vec<DownwardApiVolumeFile> = "items",
    }

    /// A directory of the host.
    pub struct HostPathVolumeSource {
        path: Str = "path",
        kind: Str = "type",
    }
}

impl Volume {
    /// Returns the name of the volume's claim in the pod called `pod`, or `None` if the volume is not backed by a
    /// claim.
    pub fn claim_of(&self, pod: &str) -> Option<Str> {
        match (&self.persistent_volume_claim, &self.ephemeral) {
            (Some(source), _) => Some(source.claim_name.clone()),
            (None, Some(_)) => Some(smol_str::format_smolstr!("{pod}-{}", self.name)),
            (None, None) => None,
        }
    }

    /// Returns whether the pod may use `claim` for this volume. An ephemeral volume's claim must be owned by the pod.
    pub fn may_have(&self, pod: &Pod, claim: &PersistentVolumeClaim) -> bool {
        self.ephemeral.is_none() || claim.metadata.controller().is_some_and(|owner| owner.uid == pod.metadata.uid)
    }
}
