//! The devices that a pod claims by dynamic resource allocation, which no node provides.

use steersman_domain::Pod;

/// Returns whether a pod has `resourceClaims`. It must not start without those devices.
pub fn claims_devices(pod: &Pod) -> bool {
    let Some(text) = pod.spec.extra.get("resourceClaims") else { return false };
    serde_json::from_str::<Vec<serde::de::IgnoredAny>>(text).is_ok_and(|claims| !claims.is_empty())
}
