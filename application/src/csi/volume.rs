//! A volume that a pod needs from a driver, and the requests for it.

use super::names;
use std::path::PathBuf;
use std::sync::Arc;
use steersman_domain::csi::{AccessMode, Capability, CsiSource, Driver, DriverSpec, MountRequest, Publication};
use steersman_domain::ports::VolumeContent;
use steersman_domain::{Map, PersistentVolume, PersistentVolumeClaim, Pod, Str};

/// A volume that a pod needs from a driver.
#[derive(Clone, Debug, PartialEq)]
pub struct CsiVolume {
    /// The name of the persistent volume, or of the inline volume.
    pub name: Str,
    /// The source, which is also read-only if the pod asks for that.
    pub source: CsiSource,
    /// `None` for an inline volume.
    pub bound: Option<Bound>,
}

/// A claim with its volume.
#[derive(Clone, Debug, PartialEq)]
pub struct Bound {
    /// The claim.
    pub claim: Arc<PersistentVolumeClaim>,
    /// Its volume.
    pub volume: Arc<PersistentVolume>,
}

fn fs_group(pod: &Pod) -> Option<i64> {
    pod.spec.security_context.as_ref()?.fs_group
}

impl CsiVolume {
    /// Returns whether the volume is a block device.
    pub fn is_block(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.volume.spec.volume_mode == "Block")
    }

    /// Returns the word by which a CSIDriver allows such volumes.
    pub fn lifecycle_mode(&self) -> &'static str {
        if self.bound.is_some() { "Persistent" } else { "Ephemeral" }
    }

    /// Returns whether a driver serves such volumes. Any user can write an inline volume, so those need consent.
    pub fn is_allowed_by(&self, spec: &DriverSpec) -> bool {
        if spec.lifecycle_modes.is_empty() {
            return self.bound.is_some();
        }
        spec.lifecycle_modes.iter().any(|mode| mode == self.lifecycle_mode())
    }

    /// Returns the record of the volume before the first call of its driver.
    pub fn publication(&self, pod: &Pod, driver: &Driver, spec: &DriverSpec) -> Publication {
        let uid = &pod.metadata.uid;
        let is_persistent = self.bound.is_some();
        let mut target = names::mount_target(uid, &self.name);
        let mut staging = names::mount_staging(&driver.name, &self.source.handle);
        if self.is_block() {
            target = names::block_target(uid, &self.name);
            staging = names::block_staging(&self.name);
        }
        Publication {
            pod: uid.clone(),
            name: self.name.clone(),
            driver: driver.name.clone(),
            handle: self.source.handle.clone(),
            target,
            staging: (is_persistent && driver.has(Capability::Stage)).then_some(staging),
            needs_attachment: is_persistent && spec.attaches(),
            may_be_staged: false,
            may_be_published: false,
        }
    }

    /// Returns the part that all requests for the volume have in common.
    pub fn request(&self, pod: &Pod, driver: &Driver) -> MountRequest {
        let spec = self.bound.as_ref().map(|bound| &bound.volume.spec);
        let counts_writers = driver.has(Capability::MultiWriter);
        let mode = match spec.and_then(|spec| spec.access_modes.first()).map_or("ReadWriteOnce", Str::as_str) {
            "ReadOnlyMany" => AccessMode::MultiNodeReaderOnly,
            "ReadWriteMany" => AccessMode::MultiNodeMultiWriter,
            "ReadWriteOncePod" if counts_writers => AccessMode::SingleNodeSingleWriter,
            _ if counts_writers => AccessMode::SingleNodeMultiWriter,
            _ => AccessMode::SingleNodeWriter,
        };
        MountRequest {
            is_block: self.is_block(),
            fs_type: self.source.fs_type.clone(),
            mount_flags: spec.map(|spec| spec.mount_options.as_slice().to_vec()).unwrap_or_default(),
            group: if driver.has(Capability::MountGroup) { fs_group(pod) } else { None },
            mode,
            read_only: self.source.read_only,
            publish_context: Map::new(),
            volume_context: self.source.attributes.clone(),
            secrets: Map::new(),
        }
    }

    /// Adds the attributes for a driver with `podInfoOnMount`. They replace those that a user has written.
    pub fn add_pod_information(&self, pod: &Pod, context: &mut Map<Str>) {
        let attributes = [
            ("pod.name", pod.metadata.name.as_str()),
            ("pod.namespace", pod.metadata.namespace.as_str()),
            ("pod.uid", pod.metadata.uid.as_str()),
            ("serviceAccount.name", pod.spec.service_account_name.as_str()),
            ("ephemeral", if self.bound.is_some() { "false" } else { "true" }),
        ];
        for (name, value) in attributes {
            context.insert(format!("csi.storage.k8s.io/{name}"), value.into());
        }
    }

    /// Returns the volume for the runtime, once it is published at this path of the host. The runtime gives only a
    /// persistent directory to the pod's `fsGroup`.
    pub fn content(&self, driver: &Driver, spec: &DriverSpec, path: PathBuf) -> VolumeContent {
        let is_single = |mode: &Str| mode.starts_with("ReadWriteOnce");
        let has_one_node = self.bound.as_ref().is_none_or(|bound| bound.volume.spec.access_modes.iter().any(is_single));
        let policy_allows = match spec.fs_group_policy.as_str() {
            "None" => false,
            "File" => true,
            _ => has_one_node && !self.source.fs_type.is_empty(),
        };
        if policy_allows && !self.source.read_only && !self.is_block() && !driver.has(Capability::MountGroup) {
            VolumeContent::Persistent { path }
        } else {
            VolumeContent::Host { path, create: false }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn volume(spec: Value) -> CsiVolume {
        let volume: PersistentVolume = serde_json::from_value(json!({"spec": spec})).unwrap();
        let source = CsiSource::of(&volume).unwrap();
        CsiVolume { name: "pv".into(), source, bound: Some(Bound { claim: Arc::default(), volume: Arc::new(volume) }) }
    }

    fn driver(capability: Option<Capability>) -> Driver {
        Driver { name: "d".into(), capabilities: capability.into_iter().collect(), ..Driver::default() }
    }

    #[test]
    fn the_policy_of_the_driver_decides_about_the_fs_group() {
        for (policy, mode, csi, capability, expected) in [
            ("", "ReadWriteOnce", json!({"fsType": "ext4"}), None, true),
            ("", "ReadWriteOnce", json!({}), None, false),
            ("", "ReadWriteMany", json!({"fsType": "nfs"}), None, false),
            ("File", "ReadWriteMany", json!({}), None, true),
            ("File", "ReadWriteOnce", json!({"readOnly": true}), None, false),
            ("File", "ReadWriteOnce", json!({}), Some(Capability::MountGroup), false),
            ("None", "ReadWriteOnce", json!({"fsType": "ext4"}), None, false),
        ] {
            let spec = DriverSpec { fs_group_policy: policy.into(), ..DriverSpec::default() };
            let volume = volume(json!({"accessModes": [mode], "csi": csi}));
            let content = volume.content(&driver(capability), &spec, "/v".into());
            assert_eq!(matches!(content, VolumeContent::Persistent { .. }), expected, "{policy} {mode} {csi}");
        }
    }

    #[test]
    fn only_a_driver_that_counts_writers_gets_their_number() {
        for (mode, capability, expected) in [
            ("ReadWriteOnce", None, AccessMode::SingleNodeWriter),
            ("ReadWriteOncePod", None, AccessMode::SingleNodeWriter),
            ("ReadWriteOnce", Some(Capability::MultiWriter), AccessMode::SingleNodeMultiWriter),
            ("ReadWriteOncePod", Some(Capability::MultiWriter), AccessMode::SingleNodeSingleWriter),
            ("ReadOnlyMany", Some(Capability::MultiWriter), AccessMode::MultiNodeReaderOnly),
        ] {
            let volume = volume(json!({"accessModes": [mode], "csi": {}, "mountOptions": ["noatime"]}));
            let request = volume.request(&Pod::default(), &driver(capability));
            assert_eq!(request.mode, expected, "{mode}");
            assert_eq!(request.mount_flags, ["noatime"]);
        }
    }

    #[test]
    fn a_block_device_has_the_paths_of_the_kubelet() {
        let mut pod = Pod::default();
        pod.metadata.uid = "u".into();
        let volume = volume(json!({"volumeMode": "Block", "csi": {"volumeHandle": "h"}}));
        let record = volume.publication(&pod, &driver(Some(Capability::Stage)), &DriverSpec::default());
        let devices = PathBuf::from("/var/lib/kubelet/plugins/kubernetes.io/csi/volumeDevices");
        assert_eq!(record.target, devices.join("publish/pv/u"));
        assert_eq!(record.staging, Some(devices.join("staging/pv")));
        assert!(record.needs_attachment, "a driver without a CSIDriver attaches");
    }
}
