//! Port for spawning tasks. In production, tasks run on an executor's threads. In simulations, they run in an order
//! determined by the seed.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use std::fmt;
use std::future::Future;
use std::pin::Pin;

/// A task without a return value.
pub type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Spawns tasks. A task's name identifies its type in traces.
#[cfg_attr(feature = "testing", mockall::automock)]
pub trait Spawner: Send + Sync + 'static {
    /// Starts a task immediately. It runs until it finishes or the handle is dropped.
    fn spawn(&self, name: &'static str, task: Task) -> SpawnHandle;
}

/// A running task. Dropping the handle aborts it, so that no task outlives its owner by accident.
#[must_use = "dropping the handle aborts the task"]
pub struct SpawnHandle {
    abort: Option<Box<dyn FnOnce() + Send + Sync>>,
}

impl SpawnHandle {
    /// Creates a handle that calls `abort` to abort its task. Aborting a finished task must have no effect.
    pub fn new(abort: impl FnOnce() + Send + Sync + 'static) -> Self {
        SpawnHandle { abort: Some(Box::new(abort)) }
    }

    /// Detaches the task so that it keeps running without the handle.
    pub fn detach(mut self) {
        self.abort = None;
    }
}

impl Drop for SpawnHandle {
    fn drop(&mut self) {
        if let Some(abort) = self.abort.take() {
            abort();
        }
    }
}

impl fmt::Debug for SpawnHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SpawnHandle").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    #[test]
    fn dropping_aborts_and_detaching_does_not() {
        for (detach, aborted) in [(false, true), (true, false)] {
            let flag = Arc::new(AtomicBool::new(false));
            let seen = Arc::clone(&flag);
            let handle = SpawnHandle::new(move || seen.store(true, Ordering::Relaxed));
            if detach {
                handle.detach()
            } else {
                drop(handle)
            }
            assert_eq!(flag.load(Ordering::Relaxed), aborted);
        }
    }
}
