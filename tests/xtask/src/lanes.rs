//! Runs test programs in lanes. The programs of a lane run one after the other, and the lanes run beside each other.

use crate::stopwatch::Stopwatch;
use crate::tally::Tally;
use anyhow::{Context, Result, bail};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

/// The place of a test program in a run. It is fixed, so that the same programs meet in every run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// The first tier, and the suites that start the most processes.
    First,
    /// Suites that mostly wait for `steer` or a client.
    Second,
    /// Tests that need CPU time and have no deadlines. They get the time that the other lanes leave.
    Background,
}

impl Lane {
    /// Prepares a program of libtest with the priority and the threads of this lane, in a run that has these `lanes`.
    pub(crate) fn test_command(self, program: &Path, lanes: &BTreeSet<Lane>) -> Command {
        let mut command = Command::new(program);
        if self == Self::Background {
            command = Command::new("nice");
            command.args(["-n", "19"]).arg(program);
        }
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        command.arg(format!("--test-threads={}", self.tests_per_core(lanes) * cores));
        command
    }

    /// A core has three tests with deadlines, since they mostly wait for processes. With more, they come close to their
    /// deadlines, and their polling takes the time that the waits had left.
    fn tests_per_core(self, lanes: &BTreeSet<Lane>) -> usize {
        let is_shared = lanes.contains(&Self::First) && lanes.contains(&Self::Second);
        match self {
            Self::First | Self::Second if !is_shared => 3,
            Self::First => 2,
            Self::Second | Self::Background => 1,
        }
    }
}

/// A command that prints the results of tests.
#[derive(Debug)]
pub(crate) struct Program {
    pub(crate) name: String,
    pub(crate) lane: Lane,
    pub(crate) command: Command,
}

/// Runs the programs, shows their lines as they come, and adds their results to the tally.
///
/// # Errors
/// When a program cannot start. The other lanes still run to their ends.
pub(crate) fn run(programs: Vec<Program>, tally: &mut Tally) -> Result<()> {
    let mut lanes: BTreeMap<Lane, Vec<Program>> = BTreeMap::new();
    for program in programs {
        lanes.entry(program.lane).or_default().push(program);
    }
    let tally = &Mutex::new(tally);
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for lane in lanes.into_values() {
            threads.push(scope.spawn(move || lane.into_iter().try_for_each(|program| follow(program, tally))));
        }
        for thread in threads {
            let Ok(result) = thread.join() else { bail!("a lane of tests has panicked") };
            result?;
        }
        Ok(())
    })
}

/// Shows the output of a program and counts its tests, until it ends.
fn follow(program: Program, total: &Mutex<&mut Tally>) -> Result<()> {
    let Program { name, mut command, .. } = program;
    println!("\n-- {name}");
    let stopwatch = Stopwatch::start();
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("cannot start {name}"))?;
    let stdout = child.stdout.take().with_context(|| format!("{name} has no standard output"))?;
    let mut tally = Tally::default();
    for line in BufReader::new(stdout).split(b'\n') {
        // Tests may print invalid UTF-8, which is shown with replacement characters.
        let line = line.with_context(|| format!("cannot read what {name} prints"))?;
        let line = String::from_utf8_lossy(&line);
        println!("{line}");
        tally.read(&line);
    }

    // The kernel adds the CPU time of a child when its parent waits for it. The lock lets one lane wait at a time.
    let mut total = total.lock().unwrap_or_else(PoisonError::into_inner);
    let stopwatch = stopwatch.without_ended_children();
    let status = child.wait().with_context(|| format!("cannot wait for {name}"))?;
    total.add(&name, tally, stopwatch.stop(), status.success());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(name: &str, lane: Lane, dir: &Path, text: &str) -> Program {
        let mut command = Command::new("sh");
        command.args(["-c", text]).current_dir(dir);
        Program { name: name.to_owned(), lane, command }
    }

    #[test]
    fn lanes_run_beside_each_other_and_each_in_its_order() {
        let dir = tempfile::tempdir().unwrap();
        let wait = "for i in $(seq 600); do test -e third && exec touch first; sleep 0.1; done; exit 1";
        let programs = vec![
            script("first", Lane::First, dir.path(), wait),
            script("second", Lane::First, dir.path(), "test -e first"),
            script("third", Lane::Second, dir.path(), "touch third; exit 1"),
        ];
        let mut tally = Tally::default();
        run(programs, &mut tally).unwrap();
        assert_eq!(tally.failures, ["third: it did not build, or died (see above)"]);
        assert_eq!(tally.costs.len(), 3);
    }
}
