//! The storage limits of a single pod. The messages are the kubelet's, with their trailing space.

use super::victims::is_critical;
use steersman_domain::ports::{DiskUsage, TreeSize};
use steersman_domain::{Container, Pod, Quantity, Str};

const STORAGE: &str = "ephemeral-storage";

fn containers(pod: &Pod) -> impl Iterator<Item = &Container> {
    pod.spec.init_containers.iter().chain(&pod.spec.containers).map(|container| &**container)
}

fn volume_limit<'a>(pod: &'a Pod, name: &str) -> Option<&'a Quantity> {
    pod.spec.volumes.iter().find(|volume| volume.name == name)?.empty_dir.as_ref()?.size_limit.as_ref()
}

/// Returns whether [`exceeded_limit`] can apply to a pod, so that its disk usage is worth measuring.
pub fn has_storage_limit(pod: &Pod) -> bool {
    let is_limited = containers(pod).any(|container| container.resources.limits.contains_key(STORAGE))
        || pod.spec.volumes.iter().any(|volume| volume_limit(pod, &volume.name).is_some());
    is_limited && !is_critical(pod)
}

/// Returns the message for a volume above its `sizeLimit`.
pub fn volume_message(pod: &Pod, volume: &str) -> String {
    let limit = volume_limit(pod, volume).map_or("", Quantity::as_str);
    format!("Usage of EmptyDir volume \"{volume}\" exceeds the limit \"{limit}\". ")
}

/// Returns the message for the first exceeded limit: that of a volume, of all containers together with
/// the volumes, or of one container's root and logs. A limit of 0 is none.
pub fn exceeded_limit(pod: &Pod, usage: &DiskUsage) -> Option<String> {
    let exceeds = |size: TreeSize, limit: &Quantity| (1..size.bytes).contains(&limit.value().unsigned_abs());
    let is_full = |(name, size): &&(Str, TreeSize)| volume_limit(pod, name).is_some_and(|limit| exceeds(*size, limit));
    if let Some((name, _)) = usage.volumes.iter().find(is_full) {
        return Some(volume_message(pod, name));
    }
    let total = pod.together(Container::limited).get(STORAGE).bytes();
    if exceeds(usage.total(), &total) {
        let total = total.as_str();
        return Some(format!("Pod ephemeral local storage usage exceeds the total limit of containers {total}. "));
    }
    containers(pod).find_map(|container| {
        let name = &container.name;
        let limit = container.resources.limits.get(STORAGE)?;
        let parts = usage.roots.iter().chain(&usage.logs).filter(|(owner, _)| owner == name);
        exceeds(parts.map(|(_, size)| *size).sum(), limit)
            .then(|| format!("Container {name} exceeded its local ephemeral storage limit \"{}\". ", limit.as_str()))
    })
}
