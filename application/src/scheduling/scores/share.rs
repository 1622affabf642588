//! Utilization in percent, as several scores use it.

use crate::scheduling::{Demand, NodeInfo};

/// Returns the utilization of cpu and memory in percent, with the pod placed on the node.
pub(super) fn utilization(demand: &Demand, node: &NodeInfo) -> (i64, i64) {
    let taken = &node.taken.allocated;
    let request = demand.request();
    (
        percent(taken.cpu_milli.saturating_add(request.cpu_milli), node.allocatable.cpu_milli),
        percent(taken.memory_bytes.saturating_add(request.memory_bytes), node.allocatable.memory_bytes),
    )
}

/// Returns the mean of both values of [`utilization`], with requests as scores count them.
pub(super) fn mean_utilization(demand: &Demand, node: &NodeInfo) -> i64 {
    let taken = node.weight;
    let added = demand.load.weight;
    i64::midpoint(
        percent(taken.cpu_milli.saturating_add(added.cpu_milli), node.allocatable.cpu_milli),
        percent(taken.memory_bytes.saturating_add(added.memory_bytes), node.allocatable.memory_bytes),
    )
}

/// Returns 0 to 100; a whole of 0 counts as full.
pub(super) fn percent(part: i64, whole: i64) -> i64 {
    if whole <= 0 {
        return 100;
    }
    let percent = match part.checked_mul(100) {
        Some(product) => product / whole,
        None => part / (whole / 100).max(1),
    };
    percent.clamp(0, 100)
}

/// Returns the minimum and maximum of raw values; `None` if all are equal.
pub(super) fn range(mut raw: impl Iterator<Item = i64>) -> Option<(i64, i64)> {
    let first = raw.next()?;
    let (min, max) = raw.fold((first, first), |(min, max), value| (min.min(value), max.max(value)));
    (min < max).then_some((min, max))
}
