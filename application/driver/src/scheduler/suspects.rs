//! Finds the pods for which a scheduler panics. A panic does not tell which pod of a batch has caused it,
//! so all of them become suspects. Each suspect is then decided alone, or with its gang. If the scheduler
//! panics again, only that pod backs off.

use super::queue::{BACKOFF, Queue};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Key, Pod, Resource as _};

/// Suspects with fewer panics go first, so that the innocent ones do not wait for the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Suspicion {
    /// Number of panics while the pod was decided alone.
    panics: u32,
    /// End of its back-off, by the monotonic clock.
    retry_at: Duration,
}

/// The suspects. They outlive the queue, which is built again after each panic.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    pods: BTreeMap<Key, Suspicion>,
    /// Suspects and other pods take turns, so that neither starve.
    had_last_turn: bool,
}

impl Suspects {
    /// Takes the next batch from the queue: one suspect, or about `limit` other pods.
    pub(super) fn take_batch(&mut self, queue: &mut Queue, limit: usize, now: Duration) -> Vec<Arc<Pod>> {
        self.pods.retain(|key, _| queue.wait_reason(key).is_some());
        let ready = queue.take(limit + self.pods.len());
        if self.pods.is_empty() {
            return ready;
        }
        let mut others = Vec::new();
        let mut due = Vec::new();
        for unit in ready.chunk_by(are_one_gang) {
            match unit.iter().filter_map(|pod| self.pods.get(&pod.key())).max() {
                None => others.extend_from_slice(unit),
                Some(suspicion) if suspicion.retry_at <= now => due.push((*suspicion, unit)),
                Some(suspicion) => postpone(queue, unit, suspicion.retry_at),
            }
        }
        due.sort_by_key(|(suspicion, _)| *suspicion);
        self.had_last_turn = !due.is_empty() && (others.is_empty() || !self.had_last_turn);
        let batch = if self.had_last_turn {
            postpone(queue, &others, now);
            due.remove(0).1.to_vec()
        } else {
            others
        };
        for (_, unit) in due {
            postpone(queue, unit, now);
        }
        batch
    }

    /// Records a panic in the decision on a batch. Returns whether the batch was a single pod or gang,
    /// which is then the cause.
    pub(super) fn record_panic(&mut self, batch: &[Arc<Pod>], now: Duration) -> bool {
        let is_cause = batch.chunk_by(are_one_gang).count() == 1;
        for pod in batch {
            let suspicion = self.pods.entry(pod.key()).or_default();
            if is_cause {
                suspicion.retry_at = now + BACKOFF.delay(suspicion.panics);
                suspicion.panics = suspicion.panics.saturating_add(1);
            }
        }
        is_cause
    }

    /// Records that a batch was decided without a panic.
    pub(super) fn acquit(&mut self, batch: &[Arc<Pod>]) {
        if self.pods.is_empty() {
            return;
        }
        for pod in batch {
            self.pods.remove(&pod.key());
        }
    }
}

pub(super) fn are_one_gang(one: &Arc<Pod>, other: &Arc<Pod>) -> bool {
    match (one.gang(), other.gang()) {
        (Some(one), Some(other)) => one.namespace == other.namespace && one.name == other.name,
        _ => false,
    }
}

fn postpone(queue: &mut Queue, pods: &[Arc<Pod>], until: Duration) {
    for pod in pods {
        queue.postpone(&pod.key(), until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::testing::pod;

    const NOW: Duration = Duration::ZERO;

    fn queue_of(names: &[&str]) -> Queue {
        let mut queue = Queue::default();
        for name in names {
            queue.put(&Arc::new(pod(name, 1)));
        }
        queue
    }

    fn next(suspects: &mut Suspects, queue: &mut Queue, now: Duration) -> Vec<Arc<Pod>> {
        queue.tick(now);
        suspects.take_batch(queue, 10, now)
    }

    fn names(batch: &[Arc<Pod>]) -> Vec<&str> {
        batch.iter().map(|pod| pod.metadata.name.as_str()).collect()
    }

    #[test]
    fn only_the_cause_of_a_panic_backs_off() {
        let mut suspects = Suspects::default();
        let both = next(&mut suspects, &mut queue_of(&["bad", "good"]), NOW);
        assert!(!suspects.record_panic(&both, NOW));
        let first = next(&mut suspects, &mut queue_of(&["bad", "good"]), NOW);
        assert_eq!(names(&first), ["bad"]);
        assert!(suspects.record_panic(&first, NOW));

        let mut queue = queue_of(&["bad", "good", "new-1", "new-2"]);
        assert_eq!(names(&next(&mut suspects, &mut queue, NOW)), ["new-1", "new-2"]);
        let second = next(&mut suspects, &mut queue, NOW);
        assert_eq!(names(&second), ["good"]);
        suspects.acquit(&second);
        assert_eq!(queue.next_tick(), Some(BACKOFF.first));
        assert_eq!(names(&next(&mut suspects, &mut queue, BACKOFF.first)), ["bad"]);
    }
}
