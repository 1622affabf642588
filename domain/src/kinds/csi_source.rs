//! The `csi` source of a persistent volume or of a pod's inline volume.

use crate::entity::entity;
use crate::{Key, Kind, Map, PersistentVolume, Pod, Str, Volume};

entity! {
    /// A volume of a CSI driver.
    pub struct CsiSource {
        driver: Str = "driver",
        /// The driver's own ID for the volume.
        handle: Str = "volumeHandle",
        read_only: bool = "readOnly",
        fs_type: Str = "fsType",
        attributes: Map<Str> = "volumeAttributes",
        stage_secret: Option<SecretReference> = "nodeStageSecretRef",
        publish_secret: Option<SecretReference> = "nodePublishSecretRef",
        expand_secret: Option<SecretReference> = "nodeExpandSecretRef",
    }

    /// A Secret that a node passes to a driver.
    pub struct SecretReference {
        name: Str = "name",
        namespace: Str = "namespace",
    }
}

impl CsiSource {
    /// Returns the source of a persistent volume, if a driver provides it.
    pub fn of(volume: &PersistentVolume) -> Option<Self> {
        volume.spec.extra.parse("csi")
    }

    /// Returns an inline volume's source, which has no handle. Its Secret is always in the pod's namespace, regardless
    /// of what the volume specifies.
    pub fn inline(pod: &Pod, volume: &Volume) -> Option<Self> {
        let written = volume.extra.parse::<Option<CsiSource>>("csi")?;
        let namespace = pod.metadata.namespace.clone();
        let publish_secret = written.publish_secret.clone().map(|secret| SecretReference { namespace, ..secret });
        Some(CsiSource { handle: Str::default(), stage_secret: None, expand_secret: None, publish_secret, ..written })
    }

    /// Returns the Secrets that a node needs for the volume.
    pub fn secrets(&self) -> impl Iterator<Item = Key> + '_ {
        [&self.stage_secret, &self.publish_secret, &self.expand_secret].into_iter().flatten().map(SecretReference::key)
    }
}

impl SecretReference {
    /// Returns the key of the Secret.
    pub fn key(&self) -> Key {
        Key::new(Kind::Secret, &self.namespace, &self.name)
    }
}
