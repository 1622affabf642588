//! The names and paths of a driver's volume.

use sha2::{Digest as _, Sha256};
use std::path::{Path, PathBuf};
use steersman_domain::csi::KUBELET_DIRECTORY;
use steersman_domain::{Str, Uid};

/// The directory of staged volumes and of block devices.
const PLUGIN: &str = "plugins/kubernetes.io/csi";

fn digest(parts: &[&str]) -> String {
    format!("{:x}", Sha256::digest(parts.concat()))
}

/// Returns the name of the VolumeAttachment of a volume on a node.
pub fn attachment(driver: &str, handle: &str, node: &str) -> Str {
    format!("csi-{}", digest(&[handle, driver, node])).into()
}

/// Returns the name of a volume in the status of a node.
pub fn unique_name(driver: &str, handle: &str) -> Str {
    format!("kubernetes.io/csi/{driver}^{handle}").into()
}

/// Returns the handle of a pod's inline volume.
pub fn inline_handle(pod: &Uid, volume: &str) -> Str {
    format!("csi-{}", digest(&[pod.as_str(), volume])).into()
}

/// Returns the path at which a file system is published for a pod.
pub(super) fn mount_target(pod: &Uid, name: &str) -> PathBuf {
    Path::new(KUBELET_DIRECTORY).join(format!("pods/{pod}/volumes/kubernetes.io~csi/{name}/mount"))
}

/// Returns the path at which a file system is staged.
pub(super) fn mount_staging(driver: &str, handle: &str) -> PathBuf {
    Path::new(KUBELET_DIRECTORY).join(format!("{PLUGIN}/{driver}/{}/globalmount", digest(&[handle])))
}

/// Returns the path at which a block device is published for a pod.
pub(super) fn block_target(pod: &Uid, name: &str) -> PathBuf {
    Path::new(KUBELET_DIRECTORY).join(format!("{PLUGIN}/volumeDevices/publish/{name}/{pod}"))
}

/// Returns the path at which a block device is staged.
pub(super) fn block_staging(name: &str) -> PathBuf {
    Path::new(KUBELET_DIRECTORY).join(format!("{PLUGIN}/volumeDevices/staging/{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attachment_is_named_by_handle_driver_and_node() {
        // The SHA-256 of "abc".
        assert_eq!(attachment("b", "a", "c"), "csi-ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    }
}
