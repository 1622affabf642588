//! Ranks the pods of a node for eviction.

use super::pressure::Shortage;
use super::settings::Signal;
use std::cmp::Reverse;
use std::time::Duration;
use steersman_domain::{HIGHEST_USER_PRIORITY, Pod, Quantity};

/// Start of the message of a pod that was evicted for a shortage, as in the kubelet.
const LOW_ON_RESOURCE: &str = "The node was low on resource: ";

/// Time for which a shortage spares pods within their requests. The cause may be a pod of another
/// node on the same host, which that node evicts.
const PATIENCE: Duration = Duration::from_secs(30);

/// Returns whether the message of an evicted pod names a shortage of the node, and no limit of its own.
pub(crate) fn is_pressure_message(message: &str) -> bool {
    message.starts_with(LOW_ON_RESOURCE)
}

/// Returns whether a pod has a system priority, and is therefore never evicted.
pub(super) fn is_critical(pod: &Pod) -> bool {
    pod.priority() > HIGHEST_USER_PRIORITY
}

/// Returns the pod to evict and its message, given each pod's usage of the short resource.
///
/// Pods above their request come first, then those with a lower priority, then those that exceed their
/// request by more. So BestEffort pods go before Guaranteed ones.
pub fn choose_victim<'a>(shortage: &Shortage, usage: &[(&'a Pod, u64)]) -> Option<(&'a Pod, String)> {
    // Pods that hold next to nothing stay: their end would not help if the host itself fills the disk.
    let (resource, negligible) = match shortage.signal {
        Signal::Memory => ("memory", 0),
        Signal::Pids => ("pids", 0),
        Signal::Disk => ("ephemeral-storage", 1 << 20),
        Signal::Inodes => ("inodes", 100),
    };
    let request = |pod: &Pod| match shortage.signal {
        Signal::Memory => pod.requests().memory_bytes.unsigned_abs(),
        Signal::Disk => pod.requests().storage_bytes.unsigned_abs(),
        Signal::Pids | Signal::Inodes => 0,
    };
    let (pod, used, requested) = usage
        .iter()
        .filter(|(pod, used)| *used > negligible && !is_critical(pod))
        .map(|(pod, used)| (*pod, *used, request(pod)))
        .filter(|(_, used, requested)| used > requested || shortage.age >= PATIENCE)
        .min_by_key(|(pod, used, requested)| {
            (used <= requested, pod.priority(), Reverse(i128::from(*used) - i128::from(*requested)))
        })?;
    let show = |amount: u64| match shortage.signal {
        Signal::Memory | Signal::Disk => {
            Quantity::from_bytes(i64::try_from(amount / 1024 * 1024).unwrap_or(i64::MAX)).as_str().to_owned()
        }
        Signal::Pids | Signal::Inodes => amount.to_string(),
    };
    let [threshold, available, used, requested] = [shortage.threshold, shortage.available, used, requested].map(show);
    let message = format!(
        "{LOW_ON_RESOURCE}{resource}. Threshold quantity: {threshold}, available: {available}. The pod was using \
         {used}, request is {requested}. "
    );
    Some((pod, message))
}
