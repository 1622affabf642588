//! Counts container failures from pod statuses. A status only has the last termination and the
//! restart count. Earlier failures are remembered here, and after a change of leader recovered from
//! healing events.

use crate::pod::{BACKOFF_RESET_AFTER, INTERRUPTED, REPLACED, STATUS_UNKNOWN};
use crate::snapshot::Snapshot;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::compose::STOPPED;
use steersman_domain::healing::{HealingEvent, HealingKind};
use steersman_domain::ports::Failure;
use steersman_domain::{ContainerStateTerminated, ContainerStatus, Event, Key, Pod, Resource, Str, Time, Uid};

/// Maximum number of failures remembered per pod; more never affect a decision.
const MAX_FAILURES: usize = 100;

/// What is known about the failures of one pod.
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
    /// The failures that healing events had recorded when this controller first looked, by pod.
    recorded: Option<BTreeMap<Uid, Vec<Failure>>>,
}

/// The result of processing the status of a pod.
pub(super) struct Observation {
    /// The number of new failures that should each get an event.
    pub(super) fresh: usize,
    /// True if an earlier decision has not taken effect yet.
    pub(super) pending: bool,
}

/// What the status of a container says about its terminations.
struct Terminations<'a> {
    last: &'a ContainerStateTerminated,
    count: i32,
}

impl<'a> Terminations<'a> {
    /// Returns the terminations of a container, if it has had any.
    fn of(status: &'a ContainerStatus) -> Option<Self> {
        let last = status.state.terminated.as_ref().or(status.last_state.terminated.as_ref())?;
        // Each restart follows a termination. A container that is not running has terminated once more since then.
        let restarts = status.restart_count.0;
        let count = if status.state.running.is_some() { restarts } else { restarts + 1 };
        Some(Terminations { last, count })
    }

    /// Returns whether the container itself has ended the last time, in a way after which the pod restarts it.
    fn last_is_failure(&self, pod: &Pod, container: &str) -> bool {
        let is_own_exit = ![INTERRUPTED, REPLACED, STATUS_UNKNOWN, STOPPED].contains(&self.last.reason.as_str());
        let code = self.last.exit_code.0;
        let spec = pod.spec.containers.iter().find(|spec| spec.name == container);
        let by_own_policy = spec.and_then(|spec| spec.restarts_on(code));
        is_own_exit && by_own_policy.unwrap_or_else(|| pod.spec.restart_policy.restarts(code))
    }
}

/// Returns whether a container has terminated between two states of a pod.
pub(super) fn has_new_termination(before: &Pod, after: &Pod) -> bool {
    before.metadata.uid != after.metadata.uid || count_terminations(before) != count_terminations(after)
}

fn count_terminations(pod: &Pod) -> i32 {
    pod.status.container_statuses.iter().filter_map(Terminations::of).map(|terminations| terminations.count).sum()
}

/// Returns whether any container has ever terminated.
pub(super) fn has_terminations(pod: &Pod) -> bool {
    pod.is_active() && pod.status.container_statuses.iter().any(|status| Terminations::of(status).is_some())
}

impl PodFailures {
    /// Records the new failures of a container, and returns how many of them should get an event.
    fn record_container(&mut self, pod: &Pod, status: &ContainerStatus, now: Time) -> usize {
        let Some(terminations) = Terminations::of(status) else { return 0 };
        let Terminations { last, count } = terminations;
        let finished = last.finished_at.unwrap_or(now);
        let new = self.count_unseen(&status.name, count, now.since(finished));
        self.terminations.insert(status.name.clone(), count);
        if new <= 0 || !terminations.last_is_failure(pod, &status.name) {
            return 0;
        }

        // A long run ends the series of consecutive failures.
        if last.started_at.is_some_and(|started| finished.since(started) >= BACKOFF_RESET_AFTER) {
            self.failures.clear();
        }
        // A status shows only the last termination. Those that were missed before it are assumed to equal it.
        let remembered = new.min(i32::try_from(MAX_FAILURES).unwrap_or(i32::MAX));
        for restart in count - remembered + 1..=count {
            let container = status.name.clone();
            self.failures.push(Failure { at: finished, container, exit_code: last.exit_code.0, restart });
        }
        // The first restart has no delay, so one status can show two new failures, and both get an event. More than two
        // mean that no leader was watching for a while. Then only the last failure gets an event.
        if new == 2 { 2 } else { 1 }
    }

    /// Returns how many of a container's `count` terminations are new. `age` is the time since the last of them.
    fn count_unseen(&self, container: &str, count: i32, age: Duration) -> i32 {
        if let Some(processed) = self.terminations.get(container) {
            return count - processed;
        }
        // This leader sees the container for the first time. The events of earlier leaders tell what they had counted.
        if let Some(recorded) = self.failures.iter().rfind(|failure| failure.container == container) {
            return count - recorded.restart;
        }
        // Without such events, terminations that ended long ago are ignored.
        if age > BACKOFF_RESET_AFTER { 0 } else { count }
    }
}

impl Failures {
    /// Records the new failures in the status of a pod.
    pub(super) fn record_status(&mut self, snapshot: &Snapshot, pod: &Pod, now: Time) -> Observation {
        let recorded = self.recorded.get_or_insert_with(|| recorded_failures(snapshot));
        let record = self.records.entry(pod.key()).or_default();
        if record.uid != pod.metadata.uid {
            let failures = recorded.remove(&pod.metadata.uid).unwrap_or_default();
            *record = PodFailures { uid: pod.metadata.uid.clone(), failures, ..PodFailures::default() };
        }
        let mut fresh = 0;
        for status in &pod.status.container_statuses {
            fresh += record.record_container(pod, status, now);
        }
        let surplus = record.failures.len().saturating_sub(MAX_FAILURES);
        record.failures.drain(..surplus);
        Observation { fresh, pending: record.pending }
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

/// Returns the failures recorded in healing events, by pod and oldest first.
fn recorded_failures(snapshot: &Snapshot) -> BTreeMap<Uid, Vec<Failure>> {
    let mut recorded = BTreeMap::<Uid, Vec<Failure>>::new();
    for event in snapshot.all::<Event>() {
        if let Some(failure) = failure_in(event) {
            recorded.entry(event.involved_object.uid.clone()).or_default().push(failure);
        }
    }
    for failures in recorded.values_mut() {
        failures.sort_by_key(|failure| failure.at);
    }
    recorded
}

/// Returns the failure that an event records, if it is the healing event of a container's restart.
fn failure_in(event: &Event) -> Option<Failure> {
    let heal = HealingEvent::of(event)?;
    if heal.event_type != HealingKind::PodRestart {
        return None;
    }
    Some(Failure {
        at: heal.timestamp,
        container: heal.metadata.get("container")?.clone(),
        exit_code: number_in(&heal, "exit_code"),
        restart: number_in(&heal, "restart_count"),
    })
}

/// Returns a number in the metadata of a healing event, or 0 if it is missing.
fn number_in(heal: &HealingEvent, name: &str) -> i32 {
    heal.metadata.get(name).and_then(|text| text.parse().ok()).unwrap_or_default()
}
