//! Restart back-off of containers: none after the first exit, then 10 s, doubled up to 5 min. Ten
//! minutes of running reset it. Source: Kubernetes "Container restarts", except that the first
//! restart is immediate.

use std::time::Duration;
use steersman_domain::{ContainerStateTerminated, Time};

const INITIAL_DELAY: Duration = Duration::from_secs(10);
/// Maximum delay.
pub(super) const MAX_DELAY: Duration = Duration::from_secs(300);

/// A container that ran this long resets its back-off.
pub(crate) const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(600);

/// Returns the delay after n consecutive exits.
pub(super) fn delay(crashes: u32) -> Duration {
    match crashes {
        0 | 1 => Duration::ZERO,
        n => INITIAL_DELAY.saturating_mul(1_u32.checked_shl(n - 2).unwrap_or(u32::MAX)).min(MAX_DELAY),
    }
}

/// Returns the number of consecutive exits, including this one.
pub(super) fn count(crashes: u32, started_at: Option<Time>, ended_at: Time) -> u32 {
    let ran = started_at.map_or(Duration::ZERO, |t| ended_at.since(t));
    // Higher counts have no effect beyond the maximum delay, and the limit keeps the shift in
    // `delay` small.
    if ran >= BACKOFF_RESET_AFTER { 1 } else { crashes.saturating_add(1).min(16) }
}

/// Returns when a terminated container may restart.
pub(super) fn due_at(end: &ContainerStateTerminated, crashes: u32) -> Time {
    end.finished_at.unwrap_or_default().after(delay(crashes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_to_five_minutes() {
        let seconds: Vec<u64> = (0..9).map(|n| delay(n).as_secs()).collect();
        assert_eq!(seconds, [0, 0, 10, 20, 40, 80, 160, 300, 300]);
        assert_eq!(delay(u32::MAX).as_secs(), 300);
    }

    #[test]
    fn ten_minutes_of_running_reset_the_backoff() {
        let at = Time::from_secs;
        assert_eq!(count(5, Some(at(0)), at(599)), 6);
        assert_eq!(count(5, Some(at(0)), at(600)), 1);
        assert_eq!(count(2, None, at(600)), 3);
    }
}
