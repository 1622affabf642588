//! Counts container failures from pod statuses. A status only has the last termination and the
//! restart count. Earlier failures are remembered here, and after a change of leader recovered from
//! healing events.

use crate::pod::{BACKOFF_RESET_AFTER, INTERRUPTED, REPLACED, STATUS_UNKNOWN};
use crate::snapshot::Snapshot;
use std::collections::BTreeMap;
use steersman_domain::healing::{HealingEvent, HealingKind};
use steersman_domain::ports::Failure;
use steersman_domain::{ContainerStateTerminated, ContainerStatus, Event, Key, Pod, Resource, Str, Time, Uid};

/// Maximum number of failures remembered per pod; more never affect a decision.
const MAX_FAILURES: usize = 100;

/// State of a pod.
#[derive(Debug, Default)]
struct PodFailures {
    uid: Uid,
    /// Number of processed terminations by container.
    terminations: BTreeMap<Str, i32>,
    failures: Vec<Failure>,
    /// True if a decision has not taken effect yet.
    pending: bool,
}

/// Failures of all pods that had any.
#[derive(Debug, Default)]
pub(super) struct Failures {
    records: BTreeMap<Key, PodFailures>,
    /// Failures from healing events at the first use, by pod.
    recorded: Option<BTreeMap<Uid, Vec<Failure>>>,
}

/// Returns the last termination of a container and the number of terminations. A container that
/// waits for a restart has terminated as often as it was started.
fn terminations(status: &ContainerStatus) -> Option<(&ContainerStateTerminated, i32)> {
    let last = status.state.terminated.as_ref().or(status.last_state.terminated.as_ref())?;
    Some((last, status.restart_count.0 + i32::from(status.state.running.is_none())))
}

/// Returns whether a container has terminated between two states of a pod.
pub(super) fn has_new_termination(before: &Pod, after: &Pod) -> bool {
    let count = |pod: &Pod| -> i32 {
        pod.status.container_statuses.iter().filter_map(|status| terminations(status).map(|(_, count)| count)).sum()
    };
    before.metadata.uid != after.metadata.uid || count(before) != count(after)
}

/// Returns whether any container has ever terminated.
pub(super) fn has_terminations(pod: &Pod) -> bool {
    pod.is_active() && pod.status.container_statuses.iter().any(|status| terminations(status).is_some())
}

impl Failures {
    /// Processes the status of a pod. Returns the number of new failures, and whether a decision is
    /// pending.
    pub(super) fn record_status(&mut self, snapshot: &Snapshot, pod: &Pod, now: Time) -> (usize, bool) {
        let recorded = self.recorded.get_or_insert_with(|| recorded_failures(snapshot));
        let record = self.records.entry(pod.key()).or_default();
        if record.uid != pod.metadata.uid {
            let failures = recorded.remove(&pod.metadata.uid).unwrap_or_default();
            *record = PodFailures { uid: pod.metadata.uid.clone(), failures, ..PodFailures::default() };
        }
        let mut fresh = 0;
        for status in &pod.status.container_statuses {
            let Some((last, count)) = terminations(status) else { continue };
            let at = last.finished_at.unwrap_or(now);
            let known = record.terminations.insert(status.name.clone(), count);
            let recorded = record.failures.iter().rev().find(|failure| failure.container == status.name);
            let new = match (known, recorded) {
                (Some(known), _) => count - known,
                // At the first use, failures in events are known, and older ones are ignored.
                (None, Some(recorded)) => count - recorded.restart,
                (None, None) if now.since(at) > BACKOFF_RESET_AFTER => 0,
                (None, None) => count,
            };
            let is_container_exit = ![INTERRUPTED, REPLACED, STATUS_UNKNOWN].contains(&last.reason.as_str());
            if new <= 0 || !is_container_exit || !pod.spec.restart_policy.restarts(last.exit_code.0) {
                continue;
            }
            if last.started_at.is_some_and(|started| at.since(started) >= BACKOFF_RESET_AFTER) {
                record.failures.clear();
            }
            let max = i32::try_from(MAX_FAILURES).unwrap_or(i32::MAX);
            let container = &status.name;
            let exit_code = last.exit_code.0;
            // Terminations between two observations are assumed to equal the last one.
            record.failures.extend((count - new.min(max) + 1..=count).map(|restart| Failure {
                at,
                container: container.clone(),
                exit_code,
                restart,
            }));
            // The first restart is immediate, so one status can bring two. More mean a gap without a leader.
            fresh += if new == 2 { 2 } else { 1 };
        }
        let surplus = record.failures.len().saturating_sub(MAX_FAILURES);
        record.failures.drain(..surplus);
        (fresh, record.pending)
    }

    /// Returns the consecutive failures of a pod, oldest first.
    pub(super) fn of(&self, key: &Key) -> &[Failure] {
        self.records.get(key).map_or(&[], |record| &record.failures)
    }

    pub(super) fn set_pending(&mut self, key: &Key, pending: bool) {
        if let Some(record) = self.records.get_mut(key) {
            record.pending = pending;
        }
    }

    pub(super) fn forget(&mut self, key: &Key) {
        self.records.remove(key);
    }
}

/// Returns the failures recorded in healing events.
fn recorded_failures(snapshot: &Snapshot) -> BTreeMap<Uid, Vec<Failure>> {
    let mut recorded = BTreeMap::<Uid, Vec<Failure>>::new();
    for event in snapshot.all::<Event>() {
        let Some(heal) = HealingEvent::of(event).filter(|heal| heal.event_type == HealingKind::PodRestart) else {
            continue;
        };
        let Some(container) = heal.metadata.get("container") else { continue };
        let number = |name: &str| heal.metadata.get(name).and_then(|text| text.parse().ok()).unwrap_or_default();
        let failure = Failure {
            at: heal.timestamp,
            container: container.clone(),
            exit_code: number("exit_code"),
            restart: number("restart_count"),
        };
        recorded.entry(event.involved_object.uid.clone()).or_default().push(failure);
    }
    recorded.values_mut().for_each(|failures| failures.sort_by_key(|failure| failure.at));
    recorded
}
