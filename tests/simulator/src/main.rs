//! `cargo xtask suite simulate`: runs seeds in parallel, one per core, and prints the violations of each.

// The output of this program goes to standard output.
#![allow(clippy::print_stdout)]

use std::ops::Range;
use std::process::ExitCode;
use steersman_simulator::{Bug, Plan, REPORT_FLAG, Report, Workload, run_parallel, simulate};

const USAGE: &str = "\
usage: cargo xtask suite simulate [--seeds N] [--seed FIRST] [--volumes | --backups] [--trace] [--bug NAME]

  --seeds N     number of seeds; default: 20, or 1 with --seed
  --seed FIRST  first seed; default: 0
  --volumes     run databases whose volumes are moved and promoted
  --backups     run databases that are saved, lost and restored
  --trace       show every event
  --bug NAME    inject a bug to check that it is detected: early-answers, early-syncs, lost-votes,
                unasked-restarts, stale-reads, unchecked-binds, missed-fence, unchecked-budgets;
                which imply --volumes: unfenced-promotions, skipped-last-rounds, unlocked-standbys;
                which imply --backups: restored-over-files, unchecked-standbys, skipped-terminating-volumes";

/// Default number of seeds.
const DEFAULT_SEEDS: u64 = 20;

/// Command-line options.
struct Options {
    seeds: Range<u64>,
    workload: Workload,
    bug: Option<Bug>,
    trace: bool,
    /// True for JSON output, used by parallel runs.
    report: bool,
}

fn parse_args() -> Option<Options> {
    let mut count = None;
    let mut first = None;
    let mut options = Options { seeds: 0..0, workload: Workload::General, bug: None, trace: false, report: false };
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--seeds" => count = Some(args.next()?.parse().ok()?),
            "--seed" => first = Some(args.next()?.parse().ok()?),
            "--volumes" => options.workload = Workload::Volumes,
            "--backups" => options.workload = Workload::Backups,
            "--trace" => options.trace = true,
            REPORT_FLAG => options.report = true,
            "--bug" => {
                let name = args.next()?;
                options.bug = Some(Bug::ALL.iter().find(|(known, _)| **known == name)?.1);
            }
            _ => return None,
        }
    }
    if let Some(workload) = options.bug.map(Bug::workload).filter(|workload| *workload != Workload::General) {
        options.workload = workload;
    }
    let count = count.unwrap_or(if first.is_some() { 1 } else { DEFAULT_SEEDS });
    let first: u64 = first.unwrap_or(0);
    options.seeds = first..first.saturating_add(count);
    Some(options)
}

/// Prints the result of a seed and returns whether it passed.
fn print_report(seed: u64, workload: Workload, report: &Report) -> bool {
    report.events.iter().for_each(|event| println!("{event}"));
    println!("seed {seed}: {report}");
    if !report.violations.is_empty() {
        // The first violations explain the others.
        report.violations.iter().take(3).for_each(|violation| println!("  VIOLATION: {violation}"));
        let flag = workload.flag().map(|flag| format!(" {flag}")).unwrap_or_default();
        println!("  reproduce with: cargo xtask suite simulate{flag} --seed {seed} --trace");
    }
    report.violations.is_empty()
}

fn main() -> ExitCode {
    let Some(Options { seeds, workload, bug, trace, report }) = parse_args() else {
        eprintln!("{USAGE}");
        return ExitCode::FAILURE;
    };
    let plan = |seed| Plan { trace, bug, ..Plan::new(seed, workload) };
    if report {
        for seed in seeds {
            println!("{}", serde_json::to_string(&simulate(plan(seed))).expect("numbers and texts are always JSON"));
        }
        return ExitCode::SUCCESS;
    }
    let count = seeds.clone().count();
    let mut failed = 0;
    let mut on_report = |seed, report| failed += usize::from(!print_report(seed, workload, &report));
    match std::env::current_exe() {
        Ok(program) if !trace => run_parallel(&program, seeds, workload, bug, on_report),
        // Events are printed as they occur.
        _ => seeds.for_each(|seed| on_report(seed, simulate(plan(seed)))),
    }
    println!("{count} seeds, {failed} failed");
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
