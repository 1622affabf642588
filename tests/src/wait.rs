//! Waits for conditions instead of sleeping for a fixed time.

use std::time::{Duration, Instant};

/// Bounds of the pause between probes. It is a tenth of the time waited so far, and at least as long as the last probe:
/// most probes start a kubectl, which would take the CPU from the cluster that they wait for.
const MIN_INTERVAL: Duration = Duration::from_millis(20);
const MAX_INTERVAL: Duration = Duration::from_millis(500);

/// Polls until `probe` succeeds and returns its result.
///
/// # Panics
/// After `deadline`, with the expected condition and the last error.
#[track_caller]
pub fn eventually<T>(deadline: Duration, description: &str, probe: impl FnMut() -> Result<T, String>) -> T {
    poll(deadline, description, probe)
}

#[track_caller]
fn poll<T, E: std::fmt::Display>(deadline: Duration, description: &str, mut probe: impl FnMut() -> Result<T, E>) -> T {
    let start = Instant::now();
    loop {
        let probe_start = Instant::now();
        match probe() {
            Ok(found) => return found,
            Err(last) if start.elapsed() >= deadline => {
                panic!("not within {:.1} s: {description}\nlast seen: {last}", deadline.as_secs_f64())
            }
            Err(_) => {
                let pause = (start.elapsed() / 10).max(probe_start.elapsed());
                std::thread::sleep(pause.clamp(MIN_INTERVAL, MAX_INTERVAL));
            }
        }
    }
}

/// Like [`eventually`], for a boolean condition; `state` is only called for the message.
///
/// # Panics
/// As [`eventually`].
#[track_caller]
pub fn until(deadline: Duration, description: &str, mut holds: impl FnMut() -> bool, state: impl Fn() -> String) {
    poll(deadline, description, || if holds() { Ok(()) } else { Err(std::fmt::from_fn(|to| to.write_str(&state()))) });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eventually_returns_the_first_success() {
        let mut looks = 0;
        let found = eventually(Duration::from_secs(5), "three looks", || {
            looks += 1;
            if looks == 3 { Ok(looks) } else { Err(format!("{looks} looks")) }
        });
        assert_eq!(found, 3);
    }

    #[test]
    #[should_panic(expected = "the moon\nlast seen: still 7")]
    fn eventually_panics_with_the_last_state_on_timeout() {
        eventually(Duration::from_millis(30), "the moon", || Err::<(), _>("still 7".to_owned()));
    }

    #[test]
    #[should_panic(expected = "last seen: x is 1")]
    fn a_condition_that_stays_false_panics_with_its_state() {
        until(Duration::ZERO, "two", || false, || "x is 1".to_owned());
    }
}
