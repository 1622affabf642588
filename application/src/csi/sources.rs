//! Finds the volumes of a pod that CSI drivers provide. Pure.

use super::names;
use super::volume::{Bound, CsiVolume};
use crate::pod::config::{ConfigError, Sources, bound_volume, secret_values};
use std::sync::Arc;
use steersman_domain::csi::{CsiSource, VolumeDevice};
use steersman_domain::{Map, Node, PersistentVolumeClaim, Pod, Secret, Str, Volume};

/// Returns a volume that a driver has to provide on a node. `None` also stands for a claim that is not bound or not
/// reachable, which the content of the volume explains.
pub fn csi_volume(pod: &Pod, volume: &Volume, sources: &Sources, node: &Str) -> Option<CsiVolume> {
    if let Some(source) = CsiSource::inline(pod, volume) {
        let handle = names::inline_handle(&pod.metadata.uid, &volume.name);
        return Some(CsiVolume { name: volume.name.clone(), source: CsiSource { handle, ..source }, bound: None });
    }
    let claim_name = volume.claim_of(&pod.metadata.name)?;
    let persistent = bound_volume(pod, volume, sources).ok()?;
    let mut source = CsiSource::of(persistent)?;
    if sources.get::<Node>("", node).is_some_and(|own| !persistent.is_reachable_from(node, &own.metadata.labels)) {
        return None;
    }
    // The volume is published once, however many volumes of the pod name its claim.
    let mut uses = pod.claims().filter(|(_, name)| *name == claim_name);
    source.read_only |= uses.all(|(used, _)| used.persistent_volume_claim.as_ref().is_some_and(|it| it.read_only));
    let claim = sources.get::<PersistentVolumeClaim>(&pod.metadata.namespace, &claim_name)?;
    let bound = Bound { claim: Arc::clone(claim), volume: Arc::clone(persistent) };
    Some(CsiVolume { name: persistent.metadata.name.clone(), source, bound: Some(bound) })
}

/// Checks that the containers of a pod use a block volume only as a device, and any other volume only as a mount.
pub fn check_volume_mode(pod: &Pod, volume: &Str, is_block: bool) -> Result<(), ConfigError> {
    let ephemeral = pod.spec.ephemeral_containers();
    for container in pod.spec.init_containers.iter().chain(&pod.spec.containers).chain(ephemeral) {
        let name = &container.name;
        if is_block && container.volume_mounts.iter().any(|mount| mount.name == *volume) {
            return Err(ConfigError(format!(
                "container {name} has this block device in volumeMounts: move it to volumeDevices"
            )));
        }
        if !is_block && VolumeDevice::of(container).iter().any(|device| device.name == *volume) {
            return Err(ConfigError(format!(
                "container {name} lists this volume in volumeDevices, which requires a CSI volume with volumeMode Block"
            )));
        }
    }
    Ok(())
}

/// Returns the content of a Secret as drivers get it.
pub fn driver_secrets(secret: &Arc<Secret>) -> Result<Map<Str>, ConfigError> {
    let mut texts = Map::new();
    for (key, value) in secret_values(secret)? {
        let Ok(text) = String::from_utf8(value) else {
            let name = &secret.metadata.name;
            return Err(ConfigError(format!(
                "key {key} of Secret {name} is not UTF-8, and CSI passes only text to drivers"
            )));
        };
        texts.insert(key, Str::from(text));
    }
    Ok(texts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_device_is_no_mount_and_a_mount_is_no_device() {
        let container = json!({"name": "c", "volumeMounts": [{"name": "files", "mountPath": "/f"}],
            "volumeDevices": [{"name": "disk", "devicePath": "/dev/d"}]});
        let pod: Pod = serde_json::from_value(json!({"spec": {"containers": [container]}})).unwrap();
        let check = |volume: &str, is_block| check_volume_mode(&pod, &volume.into(), is_block);
        assert_eq!((check("files", false), check("disk", true)), (Ok(()), Ok(())));
        assert!(check("files", true).unwrap_err().0.contains("move it to volumeDevices"));
        assert!(check("disk", false).unwrap_err().0.contains("volumeMode Block"));
    }
}
