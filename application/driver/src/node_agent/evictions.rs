//! Evicts pods whose disk-backed volumes exceed their size limit, like a kubelet, before they fill
//! the node's disk.

use super::shared::Shared;
use steersman_application::pod::Observation;
use steersman_domain::Pod;
use steersman_domain::ports::FullVolume;

/// Evicts the pods for which the runtimes report an exceeded limit.
pub(super) async fn evict_over_limit(shared: &Shared) {
    for runtime in shared.runtimes.values() {
        for full in runtime.full_volumes().await {
            if let (Some(view), Some(inbox)) = (shared.registry.view(&full.pod), shared.registry.inbox(&full.pod)) {
                inbox.push(Observation::Evicted { message: message(&view.pod, &full).into() });
            }
        }
    }
}

/// Returns the kubelet's eviction message, including its trailing space.
fn message(pod: &Pod, full: &FullVolume) -> String {
    let volume = pod.spec.volumes.iter().find(|volume| volume.name == full.volume);
    let limit = volume.and_then(|volume| volume.empty_dir.as_ref()?.size_limit.as_ref());
    let limit = limit.map_or_else(String::new, |limit| limit.as_str().to_owned());
    format!("Usage of EmptyDir volume \"{}\" exceeds the limit \"{limit}\". ", full.volume)
}
