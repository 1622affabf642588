//! Fencing for unique pods, which must never run twice.
//!
//! The cluster cannot stop a pod on a partitioned node, or tell whether it has stopped. So both sides use timeouts: the
//! node stops the pod some time after its last lease renewal, and the cluster waits slightly longer before starting a
//! replacement.
//!
//! The node counts from when it *sent* its last renewal, the cluster from when it *received* it.
//! Both use monotonic clocks, so no clocks are compared.

use crate::{Pod, Str, Taint};
use std::time::Duration;

/// On a pod, with the value `true`: the pod is fenced, so it never runs at the same time as its replacement.
/// StatefulSet pods, and pods with a `ReadWriteOncePod` claim, are always unique.
pub const UNIQUE: &str = "steersman.io/unique";

/// The taint of unreachable nodes.
pub const UNREACHABLE: &str = "node.kubernetes.io/unreachable";

/// Extra time for a busy node to kill a pod. A further twentieth of the timeout is added to allow for clock drift.
const SAFETY_MARGIN: Duration = Duration::from_secs(2);

impl Pod {
    /// Returns whether the pod must never run twice.
    pub fn is_unique(&self) -> bool {
        self.metadata.annotations.get(UNIQUE).map(Str::as_str) == Some("true")
            || self.metadata.controller().is_some_and(|owner| owner.kind == "StatefulSet")
    }

    /// Returns how long the pod's tolerations let it stay on an unreachable node, or `None` if there is no limit.
    pub fn patience(&self) -> Option<Duration> {
        let taint = Taint { key: UNREACHABLE.into(), effect: "NoExecute".into(), ..Taint::default() };
        match self.spec.tolerations.iter().find(|toleration| toleration.tolerates(&taint)) {
            Some(toleration) => {
                toleration.toleration_seconds.map(|secs| Duration::from_secs(u64::try_from(secs).unwrap_or(0)))
            }
            None => Some(Duration::ZERO),
        }
    }

    /// Returns the time within which a unique pod is guaranteed to stop, counted from when its node sent its last lease
    /// renewal. `lease` is the lease duration.
    ///
    /// Returns `None` if the pod may run indefinitely, because it is not unique or is never replaced.
    pub fn ends_after(&self, lease: Duration) -> Option<Duration> {
        if self.is_unique() { Some(lease + self.patience()?) } else { None }
    }

    /// Returns how long the cluster must wait before it starts a replacement, counted from when it received the node's
    /// last heartbeat. Returns `None` if the pod is never evicted automatically.
    pub fn is_over_after(&self, lease: Duration) -> Option<Duration> {
        let deadline = self.ends_after(lease)?;
        Some(deadline + deadline / 20 + SAFETY_MARGIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{OwnerReference, Shared, Toleration};

    fn pod(tolerations: &[(&str, Option<i64>)]) -> Pod {
        let mut pod = Pod::default();
        let toleration = |(key, secs): &(&str, Option<i64>)| {
            Shared::new(Toleration {
                key: (*key).into(),
                operator: "Exists".into(),
                toleration_seconds: *secs,
                ..Toleration::default()
            })
        };
        pod.spec.tolerations = tolerations.iter().map(toleration).collect();
        pod
    }

    #[test]
    fn a_unique_pod_ends_before_another_begins() {
        let lease = Duration::from_secs(40);
        let check = |tolerations: &[(&str, Option<i64>)], expect: Option<(u64, u64)>| {
            let mut pod = pod(tolerations);
            assert_eq!((pod.ends_after(lease), pod.is_over_after(lease)), (None, None), "others are never ended");
            pod.metadata.annotations.insert(UNIQUE, "true".into());
            let secs = |duration: Option<Duration>| duration.map(|d| d.as_secs());
            let found = secs(pod.ends_after(lease)).zip(secs(pod.is_over_after(lease)));
            assert_eq!(found, expect, "{tolerations:?}");
        };
        check(&[], Some((40, 44)));
        check(&[(UNREACHABLE, Some(300))], Some((340, 359)));
        check(&[(UNREACHABLE, Some(-1))], Some((40, 44)));
        check(&[("other", None), (UNREACHABLE, Some(5))], Some((45, 49)));
        check(&[(UNREACHABLE, None)], None);
    }

    #[test]
    fn pods_of_stateful_sets_are_unique() {
        let mut pod = Pod::default();
        let owner = |kind: &str| OwnerReference { kind: kind.into(), controller: Some(true), ..Default::default() };
        for (kind, unique) in [("ReplicaSet", false), ("StatefulSet", true)] {
            pod.metadata.owner_references = vec![owner(kind)];
            assert_eq!(pod.is_unique(), unique);
        }
    }
}
