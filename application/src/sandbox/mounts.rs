//! The volumes that a pod needs. Charts often declare a volume that nothing mounts, for an object that does not exist.
//! A kubelet ignores such a volume.

use std::collections::BTreeSet;
use steersman_domain::csi::VolumeDevice;
use steersman_domain::{Pod, Shared, Volume};

/// Returns the volumes without which a pod cannot start in a runtime. A function, or a pod in the runtime of a host
/// program, may open any volume by its name. A pod of Kubernetes itself names no runtime.
pub fn needed_volumes<'a>(pod: &'a Pod, runtime: &str) -> Vec<&'a Shared<Volume>> {
    match runtime {
        "" | "container" | "process" | "simulated" => used_volumes(pod),
        _ => pod.spec.volumes.iter().collect(),
    }
}

/// Returns the volumes that a container of the pod mounts, or uses as a device.
pub fn used_volumes(pod: &Pod) -> Vec<&Shared<Volume>> {
    let spec = &pod.spec;
    if spec.volumes.is_empty() {
        return Vec::new();
    }
    let ephemeral = spec.ephemeral_containers();
    let mut mounted = BTreeSet::new();
    for container in spec.init_containers.iter().chain(&spec.containers).chain(ephemeral) {
        mounted.extend(container.volume_mounts.iter().map(|mount| mount.name.clone()));
        mounted.extend(VolumeDevice::of(container).into_iter().map(|device| device.name));
    }
    spec.volumes.iter().filter(|volume| mounted.contains(&volume.name)).collect()
}
