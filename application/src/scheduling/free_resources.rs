//! The three resources that every pod needs, in the form that the scheduler compares with each node.

use steersman_domain::ledger::Resources;

/// Free or requested cpu in millicores, memory in bytes, and number of pods. A request of the
/// minimum value always fits, so that a node with one overcommitted resource still takes pods that
/// do not request it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FreeResources {
    pub(crate) cpu: i64,
    pub(crate) memory: i64,
    pub(crate) pods: i32,
}

impl FreeResources {
    /// A request that always fits.
    pub(crate) const NOTHING: FreeResources = FreeResources { cpu: i64::MIN, memory: i64::MIN, pods: i32::MIN };

    /// Returns whether this request fits into the free resources.
    pub(crate) fn fits(&self, free: &FreeResources) -> bool {
        (self.cpu <= free.cpu) & (self.memory <= free.memory) & (self.pods <= free.pods)
    }
}

/// Returns free cpu, memory and pod capacity; negative if more is used than there is.
pub(crate) fn free_resources(allocatable: &Resources, taken: &Resources) -> FreeResources {
    let pods = allocatable.pods.saturating_sub(taken.pods).clamp(i64::from(i32::MIN), i64::from(i32::MAX));
    FreeResources {
        cpu: allocatable.cpu_milli.saturating_sub(taken.cpu_milli),
        memory: allocatable.memory_bytes.saturating_sub(taken.memory_bytes),
        pods: i32::try_from(pods).unwrap_or(i32::MAX),
    }
}
