//! The back-off of a controller whose pods a node refuses, for example for a sysctl. Such a pod fails at once, and so
//! would each replacement. The back-off follows from the failed pods alone, so deleting them ends it.
//!
//! The same holds for pods that soon end under the restart policies of their containers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Backoff, Pod, PodPhase, Time};

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));
/// The time after which refusals no longer count. It is longer than every delay.
const FORGET_AFTER: Duration = Duration::from_secs(600);
/// Minimum age of a pod that is deleted to make room for its replacement. The delay cannot grow as in a ReplicaSet,
/// since the earlier pods are gone.
const MIN_AGE: Duration = Duration::from_secs(10);

/// Returns the time until a pod may be deleted for a replacement that would probably end in the same way.
pub(super) fn wait_before_deletion(pod: &Pod, now: Time) -> Duration {
    let created = pod.metadata.creation_timestamp;
    created.map_or(Duration::ZERO, |time| time.after(MIN_AGE).since(now).min(MIN_AGE))
}

/// Returns whether a node has refused a pod before it started anything.
pub(super) fn is_refused(pod: &Pod) -> bool {
    let status = &pod.status;
    status.phase == PodPhase::Failed
        && (status.message.starts_with("Pod was rejected") || status.reason.starts_with("OutOf"))
}

/// Returns whether a pod has ended because a container's own policy does not restart it. Evictions have a reason.
pub(super) fn has_ended_by_own_policy(pod: &Pod) -> bool {
    let mut containers = pod.spec.init_containers.iter().chain(&pod.spec.containers);
    pod.is_terminal()
        && pod.status.reason.is_empty()
        && !pod.metadata.is_deleting()
        && containers.any(|container| container.restart_policy.as_deref().is_some_and(|policy| policy != "Always"))
}

/// Returns the time until a controller may replace recent pods that have ended under their own policy. They stay in the
/// store, so a program that exits at once would fill it.
pub(super) fn wait_after_ends<'a>(pods: impl Iterator<Item = &'a Arc<Pod>>, now: Time) -> Duration {
    let mut newest = Time::default();
    let mut attempts = BTreeSet::new();
    for pod in pods {
        let created = pod.metadata.creation_timestamp.unwrap_or_default();
        newest = newest.max(created);
        if now.since(created) <= FORGET_AFTER && has_ended_by_own_policy(pod) {
            attempts.insert(created.secs());
        }
    }
    let Some(earlier) = attempts.len().checked_sub(1) else { return Duration::ZERO };
    let delay = BACKOFF.delay(earlier);
    newest.after(delay).since(now).min(delay)
}

fn is_admitted(pod: &Pod) -> bool {
    pod.status.phase == PodPhase::Running || !pod.status.pod_ip.is_empty()
}

/// The refusals since a node last admitted a pod of a controller.
#[derive(Debug)]
pub(super) struct Refusals<'a> {
    /// The attempts that were refused. Pods that were created in the same second count as one.
    pub(super) attempts: usize,
    pub(super) last: &'a Pod,
    /// The time until the next pod may be created.
    pub(super) wait: Duration,
}

impl<'a> Refusals<'a> {
    /// Looks at all pods of a controller, also at those that have ended. Returns `None` if nothing holds it back.
    pub(super) fn among(pods: impl Iterator<Item = &'a Arc<Pod>>, now: Time) -> Option<Self> {
        let mut newest: Option<Time> = None;
        let mut newest_admitted: Option<Time> = None;
        let mut refused = Vec::new();
        for pod in pods {
            let created = pod.metadata.creation_timestamp;
            newest = newest.max(created);
            if is_refused(pod) {
                refused.push(&**pod);
            } else if is_admitted(pod) {
                newest_admitted = newest_admitted.max(created);
            }
        }
        refused.retain(|pod| pod.metadata.creation_timestamp >= newest_admitted);
        let last = *refused.iter().max_by_key(|pod| pod.metadata.creation_timestamp)?;
        if now.since(last.metadata.creation_timestamp?) > FORGET_AFTER {
            return None;
        }
        let times: BTreeSet<i64> =
            refused.iter().filter_map(|pod| pod.metadata.creation_timestamp).map(Time::secs).collect();
        let delay = BACKOFF.delay(times.len() - 1);
        // The wait begins with the newest pod, since its node may not have decided yet.
        let wait = newest?.after(delay).since(now).min(delay);
        Some(Refusals { attempts: times.len(), last, wait })
    }
}
