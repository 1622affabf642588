//! Conformance suite for clocks.

use crate::ports::Clock;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// A wait that is long enough to measure even on a busy machine.
const SHORT_WAIT: Duration = Duration::from_millis(50);

fn is_ready(sleep: &mut Pin<Box<dyn Future<Output = ()> + Send + '_>>) -> bool {
    matches!(sleep.as_mut().poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(()))
}

/// Runs all cases. `advance` advances manual clocks and does nothing for others.
///
/// # Panics
/// Panics with an explanation if the clock does not conform.
pub async fn conformance(clock: &dyn Clock, advance: impl Fn(Duration)) {
    let mut last = clock.monotonic();
    for _ in 0..1000 {
        let now = clock.monotonic();
        assert!(now >= last, "monotonic time went back from {last:?} to {now:?}");
        last = now;
    }
    clock.sleep(Duration::ZERO).await;

    let started = clock.monotonic();
    let before = clock.now();
    let mut long = clock.sleep(SHORT_WAIT);
    let mut short = clock.sleep(SHORT_WAIT / 5);
    assert!(!is_ready(&mut long) && !is_ready(&mut short), "a sleep was over before any time had passed");
    let mut cancelled = clock.sleep(SHORT_WAIT * 1000);
    assert!(!is_ready(&mut cancelled), "a sleep was over before any time had passed");
    drop(cancelled);
    advance(SHORT_WAIT);
    long.await;
    let slept = clock.monotonic().saturating_sub(started);
    assert!(slept >= SHORT_WAIT, "a sleep of {SHORT_WAIT:?} was over after {slept:?}");
    assert!(slept < SHORT_WAIT * 500, "a sleep of {SHORT_WAIT:?} took {slept:?}: it waited for a cancelled one");
    assert!(is_ready(&mut short), "a longer sleep that began with it is over, but not the shorter one");
    let wall_elapsed = clock.now().since(before);
    assert!(wall_elapsed >= SHORT_WAIT / 2, "the wall clock moved by {wall_elapsed:?} while {slept:?} passed");
}
