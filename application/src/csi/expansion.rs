//! The node's part in the expansion of a claim. The driver's resizer grows the volume, and then asks through the status
//! of the claim for the file system to follow. Source of the rules: Kubernetes
//! `pkg/volume/util/operationexecutor/node_expander.go`.

use steersman_domain::csi::{DriverError, RESIZE_STATUSES, field, set_field};
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::{Condition, Map, PersistentVolume, PersistentVolumeClaim, Quantity, Str, Time};

const STORAGE: &str = "storage";
const PENDING: &str = "FileSystemResizePending";
const FAILED: &str = "NodeResizeError";
/// The conditions that end with an expansion.
const CONDITIONS: [&str; 4] = ["Resizing", PENDING, "ControllerResizeError", FAILED];
/// The annotation by which a resizer says that the nodes have no part.
const NOT_ON_NODES: &str = "volume.kubernetes.io/node-expansion-not-required";

fn resize_status(claim: &PersistentVolumeClaim) -> Option<Str> {
    field::<Map<Str>>(&claim.status.extra, RESIZE_STATUSES).remove(STORAGE)
}

fn with_resize_status(claim: &PersistentVolumeClaim, status: Option<&str>) -> PersistentVolumeClaim {
    let mut statuses: Map<Str> = field(&claim.status.extra, RESIZE_STATUSES);
    match status {
        Some(status) => statuses.insert(STORAGE, status.into()),
        None => statuses.remove(STORAGE),
    };
    let mut claim = claim.clone();
    set_field(&mut claim.status.extra, RESIZE_STATUSES, &statuses);
    claim
}

/// Returns the size that a claim reports, in bytes.
pub fn reported_size(claim: &PersistentVolumeClaim) -> i64 {
    claim.status.capacity.get(STORAGE).map_or(0, Quantity::value)
}

/// Returns whether a claim waits for a node to grow its file system. Older resizers set only the condition.
pub fn awaits_node(claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> bool {
    let is_asked = match resize_status(claim) {
        Some(status) => status == "NodeResizePending" || status == "NodeResizeInProgress",
        None => condition(&claim.status.conditions, PENDING).is_some_and(Condition::is_true),
    };
    is_asked && volume.size() > reported_size(claim)
}

/// Returns whether another node has completed an expansion that each node of a shared volume must repeat.
/// `mounted_size` is the size that the volume has on this node.
pub fn is_behind(claim: &PersistentVolumeClaim, mounted_size: i64) -> bool {
    reported_size(claim) > mounted_size
        && claim.spec.access_modes.iter().any(|mode| mode == "ReadWriteMany")
        && !claim.metadata.annotations.contains_key(NOT_ON_NODES)
}

/// Returns the claim while its node calls the driver.
pub fn in_progress(claim: &PersistentVolumeClaim) -> PersistentVolumeClaim {
    with_resize_status(claim, Some("NodeResizeInProgress"))
}

/// Returns the claim with the size of its volume.
pub fn finished(claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> PersistentVolumeClaim {
    let mut claim = with_resize_status(claim, None);
    claim.status.capacity = volume.spec.capacity.clone();
    claim.status.conditions.retain(|condition| !CONDITIONS.contains(&condition.kind.as_str()));
    claim
}

/// Returns whether the request was lowered after the resizer had taken it.
fn is_withdrawn(claim: &PersistentVolumeClaim) -> bool {
    let allocated: Map<Quantity> = field(&claim.status.extra, "allocatedResources");
    allocated.get(STORAGE).is_some_and(|allocated| claim.size() < allocated.value())
}

/// Returns the claim after a failed call. An infeasible or withdrawn size is not tried again, which lets the resizer
/// take a lower one.
pub fn failed(claim: &PersistentVolumeClaim, error: &DriverError, now: Time) -> PersistentVolumeClaim {
    let is_given_up = error.is_infeasible() || is_withdrawn(claim);
    let status = if is_given_up { "NodeResizeInfeasible" } else { "NodeResizeInProgress" };
    let mut claim = with_resize_status(claim, Some(status));
    let message = format!("failed to expand pvc with {error}");
    set_condition(&mut claim.status.conditions, Condition::new(FAILED, true, "", message, now.truncated()));
    claim
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn claim(mut status: Value) -> PersistentVolumeClaim {
        status["capacity"] = json!({"storage": "1Gi"});
        let spec = json!({"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "2Gi"}}});
        serde_json::from_value(json!({"spec": spec, "status": status})).unwrap()
    }

    fn volume(size: &str) -> PersistentVolume {
        serde_json::from_value(json!({"spec": {"capacity": {"storage": size}}})).unwrap()
    }

    #[test]
    fn a_node_waits_for_its_turn() {
        let pending = json!([{"type": PENDING, "status": "True"}]);
        for (status, size, expected) in [
            (json!({}), "2Gi", false),
            (json!({RESIZE_STATUSES: {"storage": "ControllerResizeInProgress"}, "conditions": pending}), "2Gi", false),
            (json!({RESIZE_STATUSES: {"storage": "NodeResizePending"}}), "1Gi", false),
            (json!({RESIZE_STATUSES: {"storage": "NodeResizePending"}}), "2Gi", true),
            (json!({RESIZE_STATUSES: {"storage": "NodeResizeInProgress"}}), "2Gi", true),
            (json!({"conditions": pending}), "2Gi", true),
        ] {
            assert_eq!(awaits_node(&claim(status.clone()), &volume(size)), expected, "{status} {size}");
        }
    }

    #[test]
    fn a_failure_ends_the_attempts_once_the_request_is_lowered() {
        let error = DriverError::Status { code: 7, message: "no".into() };
        for (size, is_tried_again) in [("2Gi", true), ("9Gi", false)] {
            let begun = in_progress(&claim(json!({"allocatedResources": {"storage": size}})));
            assert_eq!(awaits_node(&failed(&begun, &error, Time::from_secs(1)), &volume(size)), is_tried_again);
        }
    }

    #[test]
    fn an_infeasible_size_ends_the_attempts() {
        let begun = in_progress(&claim(json!({"conditions": [{"type": PENDING, "status": "True"}]})));
        let after = |code| failed(&begun, &DriverError::Status { code, message: "no".into() }, Time::from_secs(1));
        assert!(!awaits_node(&after(11), &volume("2Gi")), "OutOfRange");
        assert!(awaits_node(&after(13), &volume("2Gi")), "Internal");
        let done = finished(&after(13), &volume("2Gi"));
        assert_eq!(json!(done.status), json!({"capacity": {"storage": "2Gi"}}));
        assert!(is_behind(&done, 1 << 30) && !is_behind(&done, 2 << 30));
    }
}
