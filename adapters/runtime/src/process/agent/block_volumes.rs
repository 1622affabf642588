//! Gives containers the block devices that CSI drivers have published for their pod.

use super::pod::Pod;
use super::{Inner, kubelet_mounts, volumes};
use crate::device_setting::DeviceFile;
use crate::process::wire::Launch;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use steersman_domain::Str;
use steersman_domain::ports::RuntimeError;

/// Adds the `volumeDevices` of a container to its launch.
pub(super) fn add(
    inner: &Inner,
    pod: &Pod,
    devices: &[(Str, PathBuf)],
    launch: &mut Launch,
) -> Result<(), RuntimeError> {
    for (volume, path) in devices {
        let refused = |reason: &str| RuntimeError::Refused(format!("volumeDevices {volume}: {reason}"));
        let Some(image) = &mut launch.image else {
            return Err(refused("block devices are only available to containers: set runtimeClassName to container"));
        };
        let (source, _) = volumes::find(&pod.dir, volume)?;
        // A device can be opened, unlike a mount. So a `hostPath` must lead neither to a disk of the host nor to the
        // volume of another pod.
        let is_own = source
            .canonicalize()
            .is_ok_and(|real| real.ends_with(pod.uid().as_str()) && kubelet_mounts::containing(inner, &real).is_some());
        if !is_own || !source.metadata().is_ok_and(|file| file.file_type().is_block_device()) {
            return Err(refused("the volume is not a CSI block device: use a claim with volumeMode Block"));
        }
        image.devices.push(DeviceFile { source, target: Path::new("/").join(path) });
    }
    Ok(())
}
