//! Overdue pods: pods that should have terminated long ago, but whose node does not confirm it.
//! They no longer count for resource quotas, because otherwise a lost node would block their
//! replacements. Source of the rule: Kubernetes `pkg/quota/v1/evaluator/core/pods.go`
//! (`QuotaV1Pod`).

use crate::client::{Part, Write};
use crate::controllers::changes::pod_versions;
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::ports::Change;
use steersman_domain::quota::RELEASED;
use steersman_domain::{Condition, Key, Kind, Object, Pod, QuotaLedger, Resource};

/// Releases overdue pods from resource quotas. Stateless.
#[derive(Clone, Copy, Debug, Default)]
pub struct Overdue;

/// Returns whether a terminating pod counts for a quota.
fn holds_quota(pod: &Pod, snapshot: &Snapshot) -> bool {
    pod.metadata.is_deleting()
        && !pod.is_terminal()
        && snapshot.get::<QuotaLedger>("", &pod.metadata.namespace).is_some()
        && condition(&pod.status.conditions, RELEASED).is_none_or(|released| !released.is_true())
}

impl Reconciler for Overdue {
    fn name(&self) -> &'static str {
        "resourcequota-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        match change {
            Change::Put { before: None, after } if after.key.kind == Kind::QuotaLedger => {
                let pods = snapshot.in_namespace::<Pod>(&after.key.name);
                pods.filter(|pod| holds_quota(pod, snapshot)).map(|pod| pod.key()).collect()
            }
            Change::Put { after, .. } if after.key.kind == Kind::Pod => {
                let pod = pod_versions(change).last().filter(|pod| holds_quota(pod, snapshot));
                pod.map(|pod| pod.key()).into_iter().collect()
            }
            Change::Put { .. } | Change::Delete { .. } => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<Pod>().filter(|pod| holds_quota(pod, snapshot)).map(|pod| pod.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(pod) = snapshot.get::<Pod>(&key.namespace, &key.name).filter(|pod| holds_quota(pod, snapshot)) else {
            return outcome;
        };
        let grace = Duration::from_secs(
            pod.metadata.deletion_grace_period_seconds.and_then(|secs| secs.try_into().ok()).unwrap_or(0),
        );
        // The end of its grace period, plus the same time again for the confirmation.
        let due = pod.metadata.deletion_timestamp.unwrap_or(now.time).after(grace);
        if now.time <= due {
            outcome.requeue_after(due.since(now.time) + Duration::from_secs(1));
            return outcome;
        }
        let message = "Termination is overdue: the pod no longer counts toward its namespace's resource quotas";
        let mut released = Pod::clone(pod);
        let condition = Condition::new(RELEASED, true, "Overdue", message, now.time.truncated());
        set_condition(&mut released.status.conditions, condition);
        outcome.why.push("termination is overdue, so the pod no longer counts toward resource quotas".into());
        outcome.writes.push(Write::Update(Object::Pod(Arc::new(released)), Part::Status));
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::{Revision, Stored, Time};

    const NOW: i64 = 1_000;

    /// Returns a pod with a termination deadline, in a namespace with or without quotas.
    fn snapshot_with(ends_by: Option<i64>, quota: bool) -> Snapshot {
        let mut snapshot = Snapshot::default();
        let mut pod = Pod::default();
        (pod.metadata.name, pod.metadata.namespace) = ("p".into(), "n".into());
        pod.metadata.deletion_timestamp = ends_by.map(Time::from_secs);
        pod.metadata.deletion_grace_period_seconds = ends_by.map(|_| 30);
        snapshot.put(&Stored::new(pod.key(), Revision(1), Pod::into_object(Arc::new(pod))));
        if quota {
            let mut ledger = QuotaLedger::default();
            ledger.metadata.name = "n".into();
            snapshot.put(&Stored::new(ledger.key(), Revision(2), QuotaLedger::into_object(Arc::new(ledger))));
        }
        snapshot
    }

    #[test]
    fn a_pod_that_does_not_end_is_released_after_twice_its_grace() {
        let now = Moment { time: Time::from_secs(NOW), monotonic: Duration::ZERO };
        let reconcile = |snapshot: &Snapshot| Overdue.reconcile(snapshot, &Key::new(Kind::Pod, "n", "p"), now);
        assert_eq!(reconcile(&snapshot_with(None, true)), Outcome::default());
        assert_eq!(reconcile(&snapshot_with(Some(NOW - 100), false)), Outcome::default(), "no quota counts it");
        let waits = reconcile(&snapshot_with(Some(NOW - 20), true));
        assert_eq!((waits.writes.len(), waits.requeue_after), (0, Some(Duration::from_secs(11))));
        let mut late = snapshot_with(Some(NOW - 31), true);
        let outcome = reconcile(&late);
        let [Write::Update(object @ Object::Pod(pod), Part::Status)] = outcome.writes.as_slice() else {
            panic!("one status: {outcome:?}")
        };
        assert!(condition(&pod.status.conditions, RELEASED).is_some_and(Condition::is_true));
        late.put(&Stored::new(pod.key(), Revision(3), object.clone()));
        assert_eq!(reconcile(&late), Outcome::default(), "once is enough");
        assert!(Overdue.all(&late).is_empty());
    }
}
