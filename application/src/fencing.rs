//! The annotations by which the fencing of a unique pod is suspended and resumed.
//!
//! A pod that tolerates an unreachable node without a limit is neither stopped by its node nor replaced by the cluster,
//! in every release. The fencing controller therefore suspends fencing by removing the `tolerationSeconds`, and keeps
//! them in [`SUSPENDED`].
//!
//! The way back takes three steps, because a node that is cut off would not notice it, and would run the pod beside its
//! replacement:
//!
//! 1. The controller asks for it with [`RESUMING`]. The toleration stays without a limit.
//! 2. The agent gives the pod a deadline again, and then lists a receipt in [`RECEIPTS`] of its lease.
//! 3. The controller finds the receipt, and restores the `tolerationSeconds`.
//!
//! Lowering the `tolerationSeconds` for a fast failover takes the same steps, with [`SHORTENED`] as the request. The pod
//! stays replaceable in the meantime, on the slower timing.

use std::time::Duration;
use steersman_domain::{Lease, Pod};

/// On the `kube-system` namespace: set it to `true` to suspend fencing while the cluster has only one server.
pub const ONE_SERVER: &str = "steersman.io/keep-pods-without-server";

/// On a pod whose fencing is suspended: its previous `tolerationSeconds`.
pub const SUSPENDED: &str = "steersman.io/fencing-suspended";

/// On a pod: asks its node to resume fencing it. The value is a revision, so that each acknowledgement applies to only
/// one request.
pub const RESUMING: &str = "steersman.io/fencing-resuming";

/// On a pod whose standby is promoted automatically: asks its node to fence it as soon as the node's lease expires. The
/// value is a revision. Once the node has acknowledged it, the pod's `tolerationSeconds` become 0.
pub const SHORTENED: &str = "steersman.io/fencing-shortened";

/// On a node's lease: comma-separated acknowledgements of [`RESUMING`] and [`SHORTENED`] requests.
pub const RECEIPTS: &str = "steersman.io/fencing-resumed";

/// The servers of a cluster, as far as fencing depends on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Servers {
    /// Number of servers. With PostgreSQL, only those that respond count.
    pub count: usize,
    /// Time for which they let a pod tolerate an unreachable node, unless it has its own toleration.
    pub default_toleration: Duration,
}

/// Returns the `tolerationSeconds` that a pod had before its fencing was suspended.
pub fn suspended_seconds(pod: &Pod) -> Option<u32> {
    pod.metadata.annotations.get(SUSPENDED)?.parse().ok()
}

/// Returns the text by which a node confirms a pod's new deadline, if the pod has a request for one.
pub fn receipt(pod: &Pod) -> Option<String> {
    let annotation = if suspended_seconds(pod).is_some() { RESUMING } else { SHORTENED };
    // The owner of a pod can write any text there, and a long one would keep the node from renewing its lease.
    let request: u64 = pod.metadata.annotations.get(annotation)?.parse().ok()?;
    let is_open = annotation == RESUMING || pod.patience().is_some_and(|patience| !patience.is_zero());
    is_open.then(|| format!("{}/{request}", pod.metadata.uid))
}

/// Returns whether the lease of a node confirms a pod's new deadline.
pub fn has_receipt(lease: &Lease, pod: &Pod) -> bool {
    let (Some(receipts), Some(receipt)) = (lease.metadata.annotations.get(RECEIPTS), receipt(pod)) else {
        return false;
    };
    receipts.split(',').any(|listed| listed == receipt)
}

/// Returns how long a node lets a pod run after it has sent a renewal of a lease with this duration. `None` means
/// without a limit.
pub fn lifetime(pod: &Pod, lease: Duration) -> Option<Duration> {
    if let Some(lifetime) = pod.ends_after(lease) {
        return Some(if pod.metadata.annotations.contains_key(SHORTENED) { lease } else { lifetime });
    }
    if !pod.is_unique() || !pod.metadata.annotations.contains_key(RESUMING) {
        return None;
    }
    Some(lease + Duration::from_secs(suspended_seconds(pod)?.into()))
}

/// Returns whether a node stops a pod when it cannot renew its lease.
pub fn is_fenced(pod: &Pod) -> bool {
    lifetime(pod, Duration::ZERO).is_some()
}
