//! The scheduling queue: pods that are ready, in back-off after a failed bind, or unschedulable
//! until a change. Pure data; the driver supplies the time. Nothing is polled: an unschedulable pod
//! is retried after an event that might have made room, and a failed bind after its back-off.

use super::phase::WaitReason;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Backoff, Key, Pod, Resource, Str};

/// Back-off after a failed bind, as in kube-scheduler.
pub(super) const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum QueueState {
    Ready,
    BackingOff(Duration),
    /// No feasible node; woken by an event.
    Unschedulable,
}

#[derive(Clone, Debug)]
struct PendingPod {
    pod: Arc<Pod>,
    state: QueueState,
    failures: u32,
    /// Sequence number of arrival.
    arrival: u64,
}

impl PendingPod {
    fn sort_key(&self, key: &Key) -> (Reverse<i32>, u64, Key) {
        (Reverse(self.pod.priority()), self.arrival, key.clone())
    }
}

/// The scheduling queue. Ready pods leave by priority, then by arrival.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    pods: BTreeMap<Key, PendingPod>,
    /// Ordered by descending priority, then by arrival.
    ready: BTreeSet<(Reverse<i32>, u64, Key)>,
    /// Pending pods of each gang, by namespace and name. They are tried together.
    gangs: BTreeMap<(Str, Str), BTreeSet<Key>>,
    arrivals: u64,
}

/// Number of pending pods by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueLengths {
    /// Ready to be tried.
    pub ready: usize,
    /// In back-off after a failed bind.
    pub backing_off: usize,
    /// Unschedulable until a change.
    pub unschedulable: usize,
}

fn gang_key(pod: &Pod) -> Option<(Str, Str)> {
    pod.gang().map(|gang| (gang.namespace.clone(), gang.name.clone()))
}

impl Queue {
    /// Adds or updates a pending pod. A status change alone does not make it ready.
    pub fn put(&mut self, pod: &Arc<Pod>) {
        let key = pod.key();
        match self.pods.get_mut(&key) {
            Some(waiting)
                if waiting.pod.metadata.uid == pod.metadata.uid && gang_key(&waiting.pod) == gang_key(pod) =>
            {
                let same = waiting.pod.spec == pod.spec && waiting.pod.metadata.labels == pod.metadata.labels;
                waiting.pod = pod.clone();
                if !same && waiting.state == QueueState::Unschedulable {
                    waiting.state = QueueState::Ready;
                    self.ready.insert(waiting.sort_key(&key));
                }
            }
            _ => {
                self.remove(&key);
                self.arrivals += 1;
                let arrival = self.arrivals;
                let waiting = PendingPod { pod: pod.clone(), state: QueueState::Ready, failures: 0, arrival };
                self.ready.insert(waiting.sort_key(&key));
                if let Some(gang) = gang_key(pod) {
                    self.gangs.entry(gang).or_default().insert(key.clone());
                }
                self.pods.insert(key, waiting);
            }
        }
    }

    /// Removes a pod.
    pub fn remove(&mut self, key: &Key) {
        if let Some(waiting) = self.pods.remove(key) {
            self.ready.remove(&waiting.sort_key(key));
            if let Some(gang) = gang_key(&waiting.pod)
                && let Some(members) = self.gangs.get_mut(&gang)
            {
                members.remove(key);
                if members.is_empty() {
                    self.gangs.remove(&gang);
                }
            }
        }
    }

    /// Takes up to `limit` ready pods. With the first pod of a gang it also takes all others that
    /// are not in back-off, adjacent and regardless of the limit. Each must be followed by
    /// `remove`, `unschedulable` or `failed`.
    pub fn take(&mut self, limit: usize) -> Vec<Arc<Pod>> {
        let mut taken = Vec::new();
        while taken.len() < limit
            && let Some((_, _, key)) = self.ready.pop_first()
        {
            let Some(waiting) = self.pods.get(&key) else { continue };
            match gang_key(&waiting.pod).and_then(|gang| self.gangs.get(&gang)) {
                None => taken.push(waiting.pod.clone()),
                Some(members) => {
                    let gang_pods = members.iter().filter_map(|key| self.pods.get_key_value(key));
                    let mut gang_pods: Vec<(&Key, &PendingPod)> =
                        gang_pods.filter(|(_, w)| !matches!(w.state, QueueState::BackingOff(_))).collect();
                    gang_pods.sort_by_key(|(_, w)| w.arrival);
                    for (key, waiting) in gang_pods {
                        self.ready.remove(&waiting.sort_key(key));
                        taken.push(waiting.pod.clone());
                    }
                }
            }
        }
        taken
    }

    /// Marks a pod as unschedulable.
    pub fn unschedulable(&mut self, key: &Key) {
        if let Some(waiting) = self.pods.get_mut(key) {
            waiting.state = QueueState::Unschedulable;
        }
    }

    /// Puts a pod into back-off after a failed bind. `now` is monotonic.
    pub fn failed(&mut self, key: &Key, now: Duration) {
        if let Some(waiting) = self.pods.get_mut(key) {
            let backoff = BACKOFF.delay(waiting.failures);
            waiting.failures += 1;
            waiting.state = QueueState::BackingOff(now + backoff);
        }
    }

    /// Returns a pod that was taken but not tried. It is ready again at a monotonic time.
    pub(super) fn postpone(&mut self, key: &Key, until: Duration) {
        if let Some(waiting) = self.pods.get_mut(key) {
            waiting.state = QueueState::BackingOff(until);
        }
    }

    /// Returns how often a pod was put into back-off by [`Queue::failed`].
    pub(super) fn failures(&self, key: &Key) -> u32 {
        self.pods.get(key).map_or(0, |waiting| waiting.failures)
    }

    /// Makes all unschedulable pods ready after a change that may have made room. Returns their
    /// number.
    pub fn wake(&mut self) -> usize {
        self.make_ready(|state| state == QueueState::Unschedulable)
    }

    /// Makes pods ready whose back-off has ended. Returns their number.
    pub fn tick(&mut self, now: Duration) -> usize {
        self.make_ready(|state| matches!(state, QueueState::BackingOff(until) if until <= now))
    }

    fn make_ready(&mut self, predicate: impl Fn(QueueState) -> bool) -> usize {
        let mut count = 0;
        for (key, waiting) in self.pods.iter_mut().filter(|(_, w)| predicate(w.state)) {
            waiting.state = QueueState::Ready;
            self.ready.insert(waiting.sort_key(key));
            count += 1;
        }
        count
    }

    /// Returns the end of the next back-off.
    pub fn next_tick(&self) -> Option<Duration> {
        let until = |w: &PendingPod| match w.state {
            QueueState::BackingOff(until) => Some(until),
            QueueState::Ready | QueueState::Unschedulable => None,
        };
        self.pods.values().filter_map(until).min()
    }

    /// Counts the pending pods.
    pub fn lengths(&self) -> QueueLengths {
        let mut lengths = QueueLengths::default();
        for waiting in self.pods.values() {
            match waiting.state {
                QueueState::Ready => lengths.ready += 1,
                QueueState::BackingOff(_) => lengths.backing_off += 1,
                QueueState::Unschedulable => lengths.unschedulable += 1,
            }
        }
        lengths
    }

    /// Returns whether no pod is ready.
    pub fn is_idle(&self) -> bool {
        self.ready.is_empty()
    }

    /// Returns what a pending pod waits for; `None` if it is not in the queue.
    pub fn waits_for(&self, key: &Key) -> Option<&'static str> {
        self.wait_reason(key).map(WaitReason::as_str)
    }

    /// Returns what a pod waits for; `None` if it is not in the queue.
    pub fn wait_reason(&self, key: &Key) -> Option<WaitReason> {
        self.pods.get(key).map(|w| match w.state {
            QueueState::Ready => WaitReason::Turn,
            QueueState::BackingOff(_) => WaitReason::BackOff,
            QueueState::Unschedulable if w.pod.claims().next().is_some() => WaitReason::ChangeOrVolumes,
            QueueState::Unschedulable => WaitReason::Change,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(name: &str) -> Arc<Pod> {
        let mut pod = Pod::default();
        pod.metadata.name = name.into();
        Arc::new(pod)
    }

    #[test]
    fn waits_wakes_and_backs_off() {
        let mut queue = Queue::default();
        queue.put(&pod("b"));
        queue.put(&pod("a"));
        let names: Vec<_> = queue.take(9).iter().map(|p| p.metadata.name.to_string()).collect();
        assert_eq!(names, ["b", "a"], "in the order of arrival");
        queue.unschedulable(&pod("a").key());
        queue.failed(&pod("b").key(), Duration::ZERO);
        assert!(queue.is_idle());
        assert_eq!(queue.lengths(), QueueLengths { ready: 0, backing_off: 1, unschedulable: 1 });
        assert_eq!(queue.next_tick(), Some(BACKOFF.first));
        let mut status_only = Pod::clone(&pod("a"));
        status_only.status.reason = "x".into();
        queue.put(&Arc::new(status_only));
        assert!(queue.is_idle(), "a change of status wakes no pod");
        assert_eq!((queue.wake(), queue.tick(BACKOFF.first)), (1, 1));
        assert_eq!(queue.take(9).len(), 2);
        queue.failed(&pod("b").key(), Duration::ZERO);
        assert_eq!(queue.next_tick(), Some(2 * BACKOFF.first));
    }

    #[test]
    fn the_highest_priority_goes_first() {
        let mut queue = Queue::default();
        for (name, priority) in [("low", -5), ("first", 7), ("second", 7), ("none", 0)] {
            let mut pod = Pod::clone(&pod(name));
            pod.spec.priority = Some(priority);
            queue.put(&Arc::new(pod));
        }
        let names: Vec<_> = queue.take(9).iter().map(|p| p.metadata.name.to_string()).collect();
        assert_eq!(names, ["first", "second", "none", "low"]);
    }
}
