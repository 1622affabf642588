//! The watchdog of functions: detects runs that block a thread of the executor, and runs without
//! progress. It sleeps while there are no runs. It is a task itself, so it is late if all threads
//! are blocked.

use super::super::settings::HANG_AFTER;
use super::{Inner, TaskRuntime};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use steersman_domain::ports::{Clock, RuntimeEvent, Task};
use steersman_domain::{Str, Uid};

/// Maximum time of one poll before a warning.
const MAX_POLL_TIME: Duration = Duration::from_millis(500);
/// Interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A sample of a run's state.
#[derive(Clone, Copy, Debug)]
struct Sample {
    progress: u64,
    waiting: bool,
    /// Number of the current poll, if any.
    poll: Option<u64>,
}

/// The last samples of a run, with the time of the last change.
#[derive(Clone, Copy, Debug)]
struct RunHistory {
    progress: u64,
    since: Duration,
    poll: Option<u64>,
    poll_since: Duration,
    reported: bool,
}

impl RunHistory {
    fn new(sample: Sample, now: Duration) -> Self {
        RunHistory { progress: sample.progress, since: now, poll: sample.poll, poll_since: now, reported: false }
    }

    /// Returns the minimum duration of the current poll, if it exceeds the limit and was not
    /// reported yet.
    fn blocked_time(&mut self, sample: Sample, now: Duration) -> Option<Duration> {
        if sample.poll.is_none() || sample.poll != self.poll {
            (self.poll, self.poll_since, self.reported) = (sample.poll, now, false);
            return None;
        }
        let blocked = now.saturating_sub(self.poll_since);
        let report = blocked >= MAX_POLL_TIME && !self.reported;
        self.reported |= report;
        report.then_some(blocked)
    }

    /// Returns the time without progress, excluding waits.
    fn stalled_time(&mut self, sample: Sample, now: Duration) -> Duration {
        if sample.waiting || sample.progress != self.progress {
            (self.progress, self.since) = (sample.progress, now);
        }
        now.saturating_sub(self.since)
    }
}

impl TaskRuntime {
    /// Starts the watchdog, unless it runs.
    pub(super) fn start_watchdog(&self) {
        let mut state = self.0.state.lock();
        if state.watchdog.is_none() {
            let task = watchdog_task(Arc::downgrade(&self.0), self.0.config.clock.clone());
            state.watchdog = Some(self.0.config.spawner.spawn("function-watchdog", task));
        }
    }

    /// Checks all runs once. Returns whether there are any.
    fn check_runs(&self, seen: &mut BTreeMap<(Uid, Str, u32), RunHistory>) -> bool {
        let now = self.0.config.clock.monotonic();
        let mut warned = Vec::new();
        let mut hung = Vec::new();
        let mut running = BTreeSet::new();
        {
            let state = self.0.state.lock();
            for (uid, sandbox) in &state.sandboxes {
                for container in sandbox.containers.iter().filter(|c| c.record.exit.is_none()) {
                    let key = (uid.clone(), container.record.name.clone(), container.record.attempt);
                    let sample = Sample {
                        progress: container.activity.progress_count(),
                        waiting: container.activity.is_waiting(),
                        poll: container.activity.current_poll().filter(|_| !container.blocking),
                    };
                    let history = seen.entry(key.clone()).or_insert_with(|| RunHistory::new(sample, now));
                    if let Some(blocked) = history.blocked_time(sample, now) {
                        warned.push((key.clone(), blocked));
                    }
                    if let Some(limit) = container.hang_after
                        && history.stalled_time(sample, now) >= limit
                    {
                        hung.push((key.clone(), limit));
                    }
                    running.insert(key);
                }
            }
        }
        seen.retain(|key, _| running.contains(key));
        for ((pod, container, _), blocked) in warned {
            let message = format!(
                "container {container} has blocked an executor thread for at least {} ms: use register_blocking for \
                 blocking work",
                blocked.as_millis()
            );
            let warned = RuntimeEvent::Warned { pod, container, reason: "BlocksRuntime", message };
            self.0.state.lock().publish(warned);
        }
        for ((pod, name, attempt), limit) in hung {
            let message = format!("killed: no progress for {} s ({HANG_AFTER})", limit.as_secs());
            self.kill(&pod, &name, attempt, message);
        }
        !running.is_empty()
    }

    /// Stops the watchdog if there are no runs. The next start of a function restarts it.
    fn stop_watchdog_if_idle(&self) -> bool {
        let mut state = self.0.state.lock();
        let idle = state.sandboxes.values().all(|s| s.containers.iter().all(|c| c.record.exit.is_some()));
        if idle && let Some(handle) = state.watchdog.take() {
            // The watchdog task itself calls this, and then ends.
            handle.detach();
        }
        idle
    }
}

/// Checks all runs regularly, until there are no more.
fn watchdog_task(inner: Weak<Inner>, clock: Arc<dyn Clock>) -> Task {
    Box::pin(async move {
        let mut seen = BTreeMap::new();
        loop {
            clock.sleep(CHECK_INTERVAL).await;
            let Some(inner) = inner.upgrade() else { return };
            let runtime = TaskRuntime::from_inner(inner);
            if !runtime.check_runs(&mut seen) && runtime.stop_watchdog_if_idle() {
                return;
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocked_thread_is_reported_once() {
        let at = Duration::from_millis;
        let sample = |poll| Sample { progress: 0, waiting: true, poll };
        let mut seen = RunHistory::new(sample(Some(1)), at(0));
        assert_eq!(seen.blocked_time(sample(Some(1)), at(400)), None);
        assert_eq!(seen.blocked_time(sample(Some(1)), at(600)), Some(at(600)));
        assert_eq!(seen.blocked_time(sample(Some(1)), at(900)), None, "already reported");
        assert_eq!(seen.blocked_time(sample(Some(3)), at(9000)), None, "another poll");
        assert_eq!(seen.blocked_time(sample(Some(3)), at(9600)), Some(at(600)), "once more");
        assert_eq!(seen.blocked_time(sample(None), at(9700)), None);
        assert_eq!(seen.blocked_time(sample(None), at(99_000)), None, "not in a poll");
    }

    #[test]
    fn a_run_stalls_without_waits_or_progress() {
        let at = Duration::from_secs;
        let sample = |progress, waiting| Sample { progress, waiting, poll: None };
        let mut seen = RunHistory::new(sample(0, false), at(0));
        assert_eq!(seen.stalled_time(sample(0, false), at(3)), at(3));
        assert_eq!(seen.stalled_time(sample(1, false), at(4)), at(0));
        assert_eq!(seen.stalled_time(sample(1, true), at(9)), at(0));
        assert_eq!(seen.stalled_time(sample(1, false), at(11)), at(2));
    }
}
