//! Conformance suite for spawners.

use super::wait_for;
use crate::ports::{Clock, Spawner};
use std::future::{pending, poll_fn};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

/// A one-time signal with its waiter.
#[derive(Clone, Default)]
struct Signal(Arc<Mutex<(bool, Option<Waker>)>>);

impl Signal {
    fn set(&self) {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.0 = true;
        if let Some(waker) = state.1.take() {
            waker.wake();
        }
    }

    fn is_set(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).0
    }

    async fn wait(&self) {
        poll_fn(|context| {
            let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            state.1 = Some(context.waker().clone());
            if state.0 { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

/// Sends a signal when dropped.
struct Guard(Signal);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.set();
    }
}

/// Runs all cases.
///
/// # Panics
/// Panics with an explanation if the spawner does not conform.
pub async fn conformance(spawner: &dyn Spawner, clock: &dyn Clock) {
    let signals = || (Signal::default(), Signal::default(), Signal::default());

    // Tasks run without being polled by the caller.
    let (runs, ends, _) = signals();
    let signal = runs.clone();
    let guard = Guard(ends.clone());
    let handle = spawner.spawn(
        "ends",
        Box::pin(async move {
            let _guard = guard;
            signal.set();
        }),
    );
    wait_for(clock, "a task that was spawned must run", runs.wait()).await;
    wait_for(clock, "a task that has ended must be dropped", ends.wait()).await;
    drop(handle);

    // Dropping the handle ends the task and drops its data.
    let (runs, ends, never) = signals();
    let signal = runs.clone();
    let guard = Guard(ends.clone());
    let resumed = never.clone();
    let handle = spawner.spawn(
        "is-aborted",
        Box::pin(async move {
            let _guard = guard;
            signal.set();
            pending::<()>().await;
            resumed.set();
        }),
    );
    wait_for(clock, "a task that was spawned must run", runs.wait()).await;
    drop(handle);
    wait_for(clock, "a task whose handle is dropped must end", ends.wait()).await;
    assert!(!never.is_set(), "an aborted task went on");

    // A detached task keeps running.
    let (go, done, _) = signals();
    let wait = go.clone();
    let signal = done.clone();
    let detached = async move {
        wait.wait().await;
        signal.set();
    };
    spawner.spawn("is-detached", Box::pin(detached)).detach();
    clock.sleep(Duration::from_millis(10)).await;
    go.set();
    wait_for(clock, "a detached task must keep running", done.wait()).await;
}
