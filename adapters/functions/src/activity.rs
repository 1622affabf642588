//! Observable state of a run: whether it waits for messages, makes progress or holds a thread.
//! These are plain counters that the hot path can afford; the watchdog evaluates them.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

/// The counters of one run. Those of the mailbox and the polls have a single writer each.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    /// Number of current waits that are not work, such as sleeping.
    waiting: AtomicUsize,
    /// True if the function waits for a message.
    receiving: AtomicBool,
    /// Number of completed waits for messages.
    received: AtomicU64,
    /// Number of messages taken.
    taken: AtomicU64,
    /// Number of other signs of progress.
    progress: AtomicU64,
    /// Incremented when a poll starts and when it ends: odd while the function holds a thread.
    poll_edges: AtomicU64,
    /// Total time of all polls, in nanoseconds.
    busy: AtomicU64,
    /// A thread of the function is still running although its container has ended.
    pub(crate) abandoned: AtomicBool,
    /// True if the function has seen its stop signal, so it may have returned without finishing its work.
    pub(crate) noticed_stop: AtomicBool,
}

impl Activity {
    pub(crate) fn is_waiting(&self) -> bool {
        self.receiving.load(Ordering::Relaxed) || self.waiting.load(Ordering::Relaxed) > 0
    }

    /// Starts a wait that is not work, until the guard is dropped.
    pub(crate) fn wait(&self) -> WaitGuard<'_> {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        WaitGuard(self)
    }

    /// Starts a wait for a message, until the guard is dropped. Only one at a time.
    pub(crate) fn receive(&self) -> ReceiveGuard<'_> {
        self.receiving.store(true, Ordering::Relaxed);
        ReceiveGuard(self)
    }

    pub(crate) fn progress(&self) {
        self.progress.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that the function took a message.
    pub(crate) fn record_message(&self) {
        increment(&self.taken);
    }

    /// Returns the number of messages taken.
    pub(crate) fn taken(&self) -> u64 {
        self.taken.load(Ordering::Relaxed)
    }

    pub(crate) fn progress_count(&self) -> u64 {
        self.progress.load(Ordering::Relaxed).wrapping_add(self.received.load(Ordering::Relaxed))
    }

    /// Records the start or the end of a poll. Only one thread polls at a time.
    pub(crate) fn record_poll_edge(&self) {
        increment(&self.poll_edges);
    }

    /// Adds the duration of a poll, in nanoseconds.
    pub(crate) fn add_busy(&self, nanos: u64) {
        self.busy.store(self.busy.load(Ordering::Relaxed).wrapping_add(nanos), Ordering::Relaxed);
    }

    /// Returns the total time of all polls, in nanoseconds.
    pub(crate) fn busy(&self) -> u64 {
        self.busy.load(Ordering::Relaxed)
    }

    /// Returns the number of the current poll, or `None` if the function holds no thread.
    pub(crate) fn current_poll(&self) -> Option<u64> {
        Some(self.poll_edges.load(Ordering::Relaxed)).filter(|poll_edges| poll_edges % 2 == 1)
    }
}

/// Increments a counter with a single writer: a plain load and store, cheaper than an atomic
/// addition.
fn increment(counter: &AtomicU64) {
    counter.store(counter.load(Ordering::Relaxed).wrapping_add(1), Ordering::Relaxed);
}

/// A wait for a message.
pub(crate) struct ReceiveGuard<'a>(&'a Activity);

impl Drop for ReceiveGuard<'_> {
    fn drop(&mut self) {
        increment(&self.0.received);
        self.0.receiving.store(false, Ordering::Relaxed);
    }
}

/// A wait that is not work.
pub(crate) struct WaitGuard<'a>(&'a Activity);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.progress();
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_and_polls_are_recorded() {
        let activity = Activity::default();
        let first = activity.wait();
        let second = activity.receive();
        drop(first);
        assert!(activity.is_waiting());
        drop(second);
        assert!(!activity.is_waiting());
        assert_eq!(activity.progress_count(), 2, "the ends of waits are progress");
        assert_eq!(activity.current_poll(), None);
        activity.record_poll_edge();
        let turn = activity.current_poll().expect("it holds a thread");
        activity.record_poll_edge();
        activity.record_poll_edge();
        assert_ne!(activity.current_poll(), Some(turn), "it yielded in between");
    }
}
