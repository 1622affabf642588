//! A virtual clock, which advances only on request, from one timer to the next.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;
use steersman_domain::Time;
use steersman_domain::ports::Clock;

/// Start time: 2024-01-01T00:00:00Z.
const EPOCH: Time = Time::from_secs(1_704_067_200);

#[derive(Debug, Default)]
struct State {
    now: Duration,
    /// Wakers by deadline and order of registration.
    timers: BTreeMap<(Duration, u64), Waker>,
    sequence: u64,
}

/// A virtual clock that stands still while any task can run; clones share the time. It starts at
/// 2024-01-01T00:00:00Z.
#[derive(Clone, Debug, Default)]
pub struct VirtualClock(Arc<Mutex<State>>);

// This type was released with both traits, which `parking_lot`'s locks do not provide.
impl UnwindSafe for VirtualClock {}
impl RefUnwindSafe for VirtualClock {}

impl VirtualClock {
    /// Returns the deadline of the next timer, as time since the start; `None` if there are no
    /// timers.
    pub fn next(&self) -> Option<Duration> {
        self.0.lock().timers.first_key_value().map(|(&(end, _), _)| end)
    }

    /// Returns whether a timer wakes this waker.
    pub(super) fn will_wake(&self, waker: &Waker) -> bool {
        self.0.lock().timers.values().any(|other| other.will_wake(waker))
    }

    /// Advances to the next timer and wakes its waiters. Returns whether there was one. Call it
    /// only when no task can run.
    pub fn jump(&self) -> bool {
        let due = {
            let mut state = self.0.lock();
            let Some((&(first, _), _)) = state.timers.first_key_value() else { return false };
            let now = state.now.max(first);
            state.now = now;
            let later = state.timers.split_off(&(now, u64::MAX));
            std::mem::replace(&mut state.timers, later)
        };
        due.into_values().for_each(Waker::wake);
        true
    }
}

/// Removes a timer when its wait ends or is cancelled.
struct TimerGuard<'a>(&'a VirtualClock, (Duration, u64));

impl Drop for TimerGuard<'_> {
    fn drop(&mut self) {
        let waker = self.0.0.lock().timers.remove(&self.1);
        // Dropped outside the lock: the last waker of a task may drop the task.
        drop(waker);
    }
}

#[async_trait::async_trait]
impl Clock for VirtualClock {
    fn now(&self) -> Time {
        EPOCH.after(self.monotonic())
    }

    fn monotonic(&self) -> Duration {
        self.0.lock().now
    }

    async fn sleep(&self, duration: Duration) {
        let key = {
            let mut state = self.0.lock();
            state.sequence += 1;
            (state.now.saturating_add(duration), state.sequence)
        };
        let guard = TimerGuard(self, key);
        poll_fn(|context| {
            let mut state = self.0.lock();
            if state.now >= key.0 {
                return Poll::Ready(());
            }
            state.timers.insert(key, context.waker().clone());
            Poll::Pending
        })
        .await;
        drop(guard);
    }
}
