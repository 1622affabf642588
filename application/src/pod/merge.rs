//! Merges the agent's pod status with that of other writers, by field ownership and by which
//! value is newer.

use steersman_domain::compose::VOLUMES_KEPT;
use steersman_domain::{Condition, PodStatus, Time, meta};

/// Conditions that only the agent writes.
pub(super) const OWNED_CONDITIONS: [&str; 4] = ["PodReadyToStartContainers", "Initialized", "ContainersReady", "Ready"];

/// Reason of the condition `DisruptionTarget` if the agent sets it.
pub(super) const OWN_DISRUPTION: &str = "TerminationByKubelet";

/// Merges our status into a newer one. Fields of other writers come from the newer status, and
/// phases never go back.
pub fn merge(fresh: &PodStatus, ours: &PodStatus) -> PodStatus {
    if fresh.phase.is_terminal() {
        return fresh.clone();
    }
    let mut merged = ours.clone();
    merged.conditions = fresh.conditions.clone();
    let is_ours = |c: &&Condition| {
        OWNED_CONDITIONS.contains(&c.kind.as_str()) || c.kind == VOLUMES_KEPT || c.reason == OWN_DISRUPTION
    };
    for condition in ours.conditions.iter().filter(is_ours) {
        match merged.conditions.iter_mut().find(|c| c.kind == condition.kind) {
            Some(old) => *old = condition.clone(),
            None => merged.conditions.push(condition.clone()),
        }
    }
    super::resize::merge_conditions(&mut merged.conditions, &ours.conditions);
    merged.nominated_node_name = fresh.nominated_node_name.clone();
    merged.extra = fresh.extra.clone();
    // Keeps the stored JSON if the statuses are equal, so that a different notation does not cause a write.
    merged.ephemeral_container_statuses = fresh.ephemeral_container_statuses.clone();
    merged.set_ephemeral_container_statuses(ours.ephemeral_container_statuses());
    // A non-terminal phase may advance to any later one, never back.
    merged.phase = fresh.phase.on(ours.phase).unwrap_or(fresh.phase);
    merged
}

/// Returns whether another writer set a condition that only the agent writes, contrary to the
/// agent's value (`ours`). `seen` is the status known before `fresh`. A condition in `fresh` that
/// is older than ours does not count: our write is still pending.
pub fn was_overwritten(seen: &PodStatus, fresh: &PodStatus, ours: &PodStatus) -> bool {
    let content = |c: &Condition| (c.status.clone(), c.reason.clone(), c.message.clone());
    OWNED_CONDITIONS.into_iter().any(|kind| {
        let find = |status: &PodStatus| meta::condition(&status.conditions, kind).cloned();
        let (Some(ours), Some(fresh)) = (find(ours), find(fresh)) else { return false };
        let was_written = find(seen).is_some_and(|seen| content(&seen) == content(&ours));
        content(&fresh) != content(&ours) && (was_written || fresh.last_transition_time > ours.last_transition_time)
    })
}

/// Updates the transition times of owned conditions that another writer has changed.
pub fn update_transition_times(written: &PodStatus, ours: &mut PodStatus, now: Time) {
    for condition in ours.conditions.iter_mut().filter(|c| OWNED_CONDITIONS.contains(&c.kind.as_str())) {
        let before = meta::condition(&written.conditions, &condition.kind);
        if before.is_some_and(|before| before.status != condition.status) {
            condition.last_transition_time = Some(now);
        }
    }
}
