//! Runs seeds in parallel, each in its own process, so that crashes and memory problems stay
//! isolated.

use crate::plan::{Bug, Report, Workload};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::channel;

/// The flag that requests the report of one seed as JSON.
pub const REPORT_FLAG: &str = "--report";

/// Runs seeds in parallel with the program `cargo xtask suite simulate`, one per core. The next seed is
/// only requested when a core is free. Reports are delivered in the order of the seeds.
///
/// # Panics
/// When no thread can be started.
pub fn run_parallel(
    program: &Path,
    seeds: impl Iterator<Item = u64> + Send,
    workload: Workload,
    bug: Option<Bug>,
    mut on_report: impl FnMut(u64, Report),
) {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let next = Mutex::new(seeds.enumerate());
    let next = &next;
    std::thread::scope(|scope| {
        let (sender, receiver) = channel();
        for _ in 0..cores {
            let sender = sender.clone();
            scope.spawn(move || {
                loop {
                    // Taken before the run, so that other threads can continue.
                    let taken = next.lock().next();
                    let Some((index, seed)) = taken else { return };
                    sender
                        .send((index, (seed, run_in_subprocess(program, seed, workload, bug))))
                        .expect("the receiver outlives the workers");
                }
            });
        }
        drop(sender);
        let mut buffered = BTreeMap::new();
        let mut due = 0;
        for (index, report) in receiver {
            buffered.insert(index, report);
            while let Some((seed, report)) = buffered.remove(&due) {
                on_report(seed, report);
                due += 1;
            }
        }
    });
}

/// Runs a seed in a separate process.
fn run_in_subprocess(program: &Path, seed: u64, workload: Workload, bug: Option<Bug>) -> Report {
    let failed = |reason: String| Report { violations: vec![reason], ..Report::default() };
    let mut command = Command::new(program);
    command.args([REPORT_FLAG, "--seed", &seed.to_string()]);
    command.args(workload.flag());
    if let Some((name, _)) = Bug::ALL.iter().find(|(_, known)| Some(*known) == bug) {
        command.args(["--bug", name]);
    }
    match command.output() {
        Err(error) => failed(format!("{} cannot be run: {error}", program.display())),
        Ok(output) => serde_json::from_slice(&output.stdout).unwrap_or_else(|_| {
            let stderr = String::from_utf8_lossy(&output.stderr);
            failed(format!("its process ended with {}: {}", output.status, stderr.trim()))
        }),
    }
}
