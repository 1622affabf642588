//! Measures the steps of a task. CPU time tells what a step costs, also when it shares the cores with others.

use std::fmt;
use std::time::{Duration, Instant};

/// The unit of times in `/proc`, on all architectures that Steersman runs on.
const TICK: Duration = Duration::from_millis(10);

/// The start of a step.
#[derive(Debug)]
pub(crate) struct Stopwatch {
    started: Instant,
    cpu: Option<Duration>,
}

/// The time that a step has taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cost {
    elapsed: Duration,
    /// Only Linux reports it.
    cpu: Option<Duration>,
}

impl Stopwatch {
    pub(crate) fn start() -> Self {
        Self { started: Instant::now(), cpu: cpu_of_children() }
    }

    /// Returns the time since the start. The CPU time is that of the child processes that have ended since, with their
    /// own children. A process that outlives its parent, as the shim of a pod may, is not counted.
    pub(crate) fn stop(self) -> Cost {
        let cpu = cpu_of_children().zip(self.cpu).map(|(now, before)| now.saturating_sub(before));
        Cost { elapsed: self.started.elapsed(), cpu }
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} s", self.elapsed.as_secs_f64())?;
        if let Some(cpu) = self.cpu {
            write!(f, ", {:.1} s of CPU", cpu.as_secs_f64())?;
        }
        Ok(())
    }
}

fn cpu_of_children() -> Option<Duration> {
    parse_cpu_of_children(&std::fs::read_to_string("/proc/self/stat").ok()?)
}

/// Adds `cutime` and `cstime`, the fields 16 and 17 in proc_pid_stat(5).
fn parse_cpu_of_children(stat: &str) -> Option<Duration> {
    // The second field is the name of the program in parentheses, and may contain spaces.
    let (_, from_third_field) = stat.rsplit_once(") ")?;
    let mut fields = from_third_field.split(' ').skip(13);
    let user: u32 = fields.next()?.parse().ok()?;
    let system: u32 = fields.next()?.parse().ok()?;
    Some(TICK * user + TICK * system)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cpu_time_of_children_is_read_after_any_program_name() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 10 20 0 0 3 4 250 50 20 0 1 0";
        assert_eq!(parse_cpu_of_children(stat), Some(Duration::from_secs(3)));
        assert_eq!(parse_cpu_of_children("7 (a) S 1"), None);
    }

    #[test]
    fn a_cost_without_cpu_time_shows_none() {
        let elapsed = Duration::from_millis(1500);
        assert_eq!(Cost { elapsed, cpu: Some(2 * elapsed) }.to_string(), "1.5 s, 3.0 s of CPU");
        assert_eq!(Cost { elapsed, cpu: None }.to_string(), "1.5 s");
    }
}
