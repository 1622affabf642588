//! Tells a process that hangs from one that is only slow, and kills the former.
//!
//! A timeout alone would kill healthy processes on a starved machine, and so add to its load. The kernel knows more: a
//! process that waits for a CPU or a disk is slow, however long that takes. The wait is counted in checks, which do not
//! happen while the machine is suspended.

use super::record::{ProcessId, ProcessStat};
use rustix::process::Signal;
use std::pin::pin;
use std::time::Duration;

/// Interval between two looks at a process that owes a response.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The checks that may find a process stopped. A tool that stops and continues whole groups of processes takes less.
const MAX_STOPPED: u32 = 3;

/// The evidence that a process hangs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Hang {
    #[error("it was stopped by a signal")]
    Stopped,
    #[error("all of its threads are sleeping")]
    Asleep,
    #[error("it is stuck in a busy loop")]
    Spinning,
}

/// The state of a process at one check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Stopped,
    Asleep,
    /// A thread runs, waits for a CPU or a disk, or is held by a debugger.
    Busy,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    state: State,
    cpu_seconds: u64,
}

impl Sample {
    /// Returns `None` if the process has ended.
    fn of(process: &ProcessId) -> Option<Self> {
        let stat = ProcessStat::read(process.pid).ok()?;
        if !process.is_alive() {
            return None;
        }
        let state = if stat.state == b'T' {
            State::Stopped
        } else if thread_states(process.pid)?.iter().all(|state| *state == b'S') {
            State::Asleep
        } else {
            State::Busy
        };
        Some(Sample { state, cpu_seconds: stat.cpu_time / rustix::param::clock_ticks_per_second() })
    }
}

fn thread_states(pid: u32) -> Option<Vec<u8>> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten();
    let ids = threads.filter_map(|thread| thread.file_name().to_str()?.parse().ok());
    Some(ids.filter_map(|id| ProcessStat::read(id).ok()).map(|stat| stat.state).collect())
}

/// The checks of a process since it has owed a response.
#[derive(Debug, Default)]
struct Silence {
    checks: u32,
    stopped: u32,
    asleep: u32,
    first_cpu_seconds: Option<u64>,
}

impl Silence {
    fn judge(&mut self, sample: Sample, patience: u32) -> Option<Hang> {
        self.checks += 1;
        match sample.state {
            State::Stopped => self.stopped += 1,
            State::Asleep => self.asleep += 1,
            State::Busy => {}
        }
        let computed = sample.cpu_seconds.saturating_sub(*self.first_cpu_seconds.get_or_insert(sample.cpu_seconds));
        if self.stopped >= MAX_STOPPED {
            Some(Hang::Stopped)
        } else if self.asleep >= patience {
            Some(Hang::Asleep)
        } else if self.checks >= patience && computed >= u64::from(patience) {
            Some(Hang::Spinning)
        } else {
            None
        }
    }
}

/// Waits for the response of a process, and kills the process if it hangs. `response` must resolve when the process ends.
///
/// `patience` is the number of seconds for which the process may sleep, or use a CPU, before it responds.
pub async fn kill_if_hung<T>(name: &str, pid: u32, patience: u32, response: impl Future<Output = T>) -> T {
    let mut response = pin!(response);
    let Ok(process) = ProcessId::of(pid) else { return response.await };
    let mut silence = Silence::default();
    let hang = loop {
        if let Ok(result) = tokio::time::timeout(CHECK_INTERVAL, &mut response).await {
            return result;
        }
        if let Some(hang) = Sample::of(&process).and_then(|sample| silence.judge(sample, patience)) {
            break hang;
        }
    };
    tracing::error!(pid, "the process {name} is not responding ({hang}): killing it");
    process.signal(Signal::KILL);
    response.await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt as _;

    const PATIENCE: u32 = 60;

    /// Returns the first verdict in a day, with its check, for a process that gets a share of a CPU.
    fn verdict(state: State, cpu_percent: u64) -> Option<(Hang, u64)> {
        let mut silence = Silence::default();
        (1..=86_400).find_map(|check| {
            let sample = Sample { state, cpu_seconds: 1000 + check * cpu_percent / 100 };
            Some((silence.judge(sample, PATIENCE)?, check))
        })
    }

    #[test]
    fn a_process_that_waits_for_a_cpu_or_a_disk_never_hangs() {
        assert_eq!(verdict(State::Busy, 0), None);
        assert_eq!(verdict(State::Stopped, 0), Some((Hang::Stopped, 3)));
        assert_eq!(verdict(State::Asleep, 0), Some((Hang::Asleep, 60)));
        assert_eq!(verdict(State::Busy, 100), Some((Hang::Spinning, 61)));
        assert_eq!(verdict(State::Busy, 1), Some((Hang::Spinning, 6000)), "a starved process gets its CPU time");
        assert_eq!(verdict(State::Busy, 1600), Some((Hang::Spinning, 60)), "many busy threads get their minute");
    }

    #[tokio::test]
    async fn a_process_that_sleeps_is_killed() {
        let mut child = tokio::process::Command::new("sleep").arg("600").kill_on_drop(true).spawn().unwrap();
        let status = kill_if_hung("sleep", child.id().unwrap(), 1, child.wait()).await.unwrap();
        assert_eq!(status.signal(), Some(Signal::KILL.as_raw()));
    }
}
