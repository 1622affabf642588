//! Progress messages of long simulations.

use super::stats::Stats;
use parking_lot::Mutex;
use std::time::{Duration, Instant};
use steersman_cli::out;

/// Time until the first message.
const INITIAL_DELAY: Duration = Duration::from_secs(2);
/// Maximum time between messages; the interval doubles each time.
const MAX_INTERVAL: Duration = Duration::from_secs(60);

/// Prints the progress of a simulation.
#[derive(Debug)]
pub(crate) struct Progress {
    started: Instant,
    next: Mutex<Duration>,
}

impl Progress {
    pub(crate) fn new() -> Self {
        Progress { started: Instant::now(), next: Mutex::new(INITIAL_DELAY) }
    }

    /// Prints a message if one is due; `at` is the simulated time since the start.
    pub(crate) fn print_if_due(&self, at: Duration, stats: &Stats) {
        let elapsed = self.started.elapsed();
        if let Some(line) = self.line(elapsed, at, stats) {
            out::eprintln(line);
        }
    }

    fn line(&self, elapsed: Duration, at: Duration, stats: &Stats) -> Option<String> {
        let mut next = self.next.lock();
        if elapsed < *next {
            return None;
        }
        *next = elapsed + elapsed.clamp(INITIAL_DELAY, MAX_INTERVAL);
        let counts = stats.counts();
        let simulated = out::duration(i64::try_from(at.as_secs()).unwrap_or(i64::MAX));
        let ready = counts.ready_nodes();
        let placed = counts.placed();
        let waiting = counts.waiting();
        Some(format!("simulated {simulated}: {ready} nodes ready, {placed} pods scheduled, {waiting} pending"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_interval_doubles_up_to_a_limit() {
        let progress = Progress::new();
        let stats = Stats::default();
        let secs = Duration::from_secs;
        let printed: Vec<u64> =
            (0..200).filter(|at| progress.line(secs(*at), secs(3600 * at), &stats).is_some()).collect();
        assert_eq!(printed, [2, 4, 8, 16, 32, 64, 124, 184]);
        let line = progress.line(secs(1000), secs(5400), &stats).expect("it is time");
        assert_eq!(line, "simulated 90m: 0 nodes ready, 0 pods scheduled, 0 pending");
    }
}
