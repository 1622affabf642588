//! Turns a plugin's answer to `Allocate` into the edits of a container.

use super::wire::Allocation;
use crate::device_setting::DeviceFile;
use crate::kubelet_directory::KubeletDirectory;
use crate::process::devices::edits::Edits;
use crate::process::devices::error::{DeviceError, check_writable};
use crate::process::devices::{cdi, files};
use crate::process::wire::MountPoint;
use std::path::{Path, PathBuf};

/// Annotations with this prefix list CDI devices. Plugins used them before the API had a field for that.
const CDI_ANNOTATION: &str = "cdi.k8s.io/";

/// Fails if the host lacks one of the devices. Blocks.
pub(super) fn edits(allocation: Allocation, kubelet: &KubeletDirectory) -> Result<Edits, DeviceError> {
    let on_host = |path: &str| kubelet.on_host(Path::new(path)).unwrap_or_else(|| PathBuf::from(path));
    let mut wanted = Vec::new();
    let mut skipped = Vec::new();
    for device in &allocation.devices {
        let target = if device.container_path.is_empty() { &device.host_path } else { &device.container_path };
        wanted.push(DeviceFile { source: on_host(&device.host_path), target: target.into() });
        check_writable(Path::new(target), &device.permissions)?;
    }
    let mut edits = Edits::from(files::find(&wanted)?);
    edits.env.extend(allocation.envs);
    for mount in allocation.mounts {
        let point = MountPoint::new(on_host(&mount.host_path), mount.container_path.into());
        edits.mounts.push(MountPoint { read_only: mount.read_only, ..point });
    }
    let mut cdi_names: Vec<&str> = allocation.cdi_devices.iter().map(|device| device.name.as_str()).collect();
    for (name, value) in &allocation.annotations {
        if name.starts_with(CDI_ANNOTATION) {
            cdi_names.extend(value.split(',').map(str::trim));
        } else {
            skipped.push(format!("the annotation {name}"));
        }
    }
    for name in cdi_names {
        edits.merge(cdi::device_named(name, &cdi::DIRECTORIES.map(Path::new))?.edits()?);
    }
    edits.skipped.extend(skipped);
    Ok(edits)
}
