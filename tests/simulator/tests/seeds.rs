//! Tests that many seeds pass, that each produces a different run, and that injected bugs are
//! detected. `cargo xtask test --suite simulator` builds this with optimization, without which it is slow.

use std::time::{Duration, Instant};
use steersman_simulator::{Bug, Plan, Report, Workload, run_parallel, simulate};

/// Every test run tries as many seeds as fit into this time, ...
const TIME_BUDGET: Duration = Duration::from_secs(35);
/// ... but at least this many.
const MIN_SEEDS: u64 = 24;
/// Number of seeds with volumes that move.
const VOLUME_SEEDS: u64 = 4;
/// Number of seeds with backups.
const BACKUP_SEEDS: u64 = 6;

#[test]
fn clusters_survive_random_faults() {
    let mut failed = Vec::new();
    let mut all = 0;
    let mut seen = 0;
    let began = Instant::now();
    let seeds = (0..).take_while(|seed| *seed < MIN_SEEDS || began.elapsed() < TIME_BUDGET);
    run_parallel(env!("CARGO_BIN_EXE_steersman-simulator").as_ref(), seeds, Workload::General, None, |seed, report| {
        eprintln!("seed {seed}: {report}");
        all += 1;
        seen += usize::from(report.terms > 1 && report.ordered > 50 && report.watched > 500);
        if !report.violations.is_empty() {
            failed.push(format!("cargo xtask suite simulate --seed {seed} --trace shows {:?}", report.violations[0]));
        }
    });
    assert_eq!(failed, Vec::<String>::new());
    assert!(seen * 2 > all, "only {seen} of {all} seeds show anything");
}

#[test]
fn volumes_move_and_are_promoted_under_random_faults() {
    let mut failed = Vec::new();
    let mut moves = 0;
    let mut promotions = 0;
    let program = env!("CARGO_BIN_EXE_steersman-simulator").as_ref();
    run_parallel(program, 0..VOLUME_SEEDS, Workload::Volumes, None, |seed, report| {
        eprintln!("seed {seed}: {report}");
        moves += report.moves;
        promotions += report.promotions;
        if let Some(violation) = report.violations.first() {
            failed.push(format!("cargo xtask suite simulate --volumes --seed {seed} --trace shows {violation:?}"));
        }
    });
    assert_eq!(failed, Vec::<String>::new());
    assert!(moves >= 3 && promotions > 0, "the seeds have only {moves} moves and {promotions} promotions");
}

#[test]
fn no_sequence_of_backups_losses_and_restores_loses_a_write() {
    let mut failed = Vec::new();
    let mut checked = 0;
    let program = env!("CARGO_BIN_EXE_steersman-simulator").as_ref();
    run_parallel(program, 0..BACKUP_SEEDS, Workload::Backups, None, |seed, report| {
        eprintln!("seed {seed}: {report}");
        checked += report.checked_backups;
        if let Some(violation) = report.violations.first() {
            failed.push(format!("cargo xtask suite simulate --backups --seed {seed} --trace shows {violation:?}"));
        }
    });
    assert_eq!(failed, Vec::<String>::new());
    assert!(checked >= 20, "only {checked} times no finding was open");
}

#[test]
fn the_seed_determines_the_run() {
    for workload in [Workload::General, Workload::Volumes, Workload::Backups] {
        let traced =
            |seed| simulate(Plan { trace: true, fault_period: Duration::from_secs(10), ..Plan::new(seed, workload) });
        let one = traced(7);
        let again = traced(7);
        let other = traced(8);
        let differs = one.events.iter().zip(&again.events).find(|(one, again)| one != again);
        assert_eq!(differs, None, "the first event that differs");
        assert_eq!(one, again);
        assert_ne!(one.hash, other.hash);
    }
}

/// Returns the seed with which the search for a bug begins. It only saves time: if a change of the product makes this
/// seed miss the bug, the search goes on. `cargo xtask suite simulate --bug NAME` shows the seeds that detect it.
fn first_seed(bug: Bug) -> u64 {
    match bug {
        Bug::LostVotes | Bug::MissedFence | Bug::UnfencedPromotions | Bug::UnlockedStandbys => 1,
        Bug::RestoredOverFiles | Bug::SkippedTerminatingVolumes => 1,
        Bug::UncheckedBinds => 5,
        _ => 0,
    }
}

/// Runs seeds with a bug, one for each report that is taken.
fn reports(bug: Bug) -> impl Iterator<Item = Report> {
    (first_seed(bug)..).take(60).map(move |seed| simulate(Plan { bug: Some(bug), ..Plan::new(seed, bug.workload()) }))
}

/// Requires a seed in which a bug causes a violation with this text.
#[track_caller]
fn detect_as(bug: Bug, text: &str) {
    let mut violations = reports(bug).flat_map(|report| report.violations);
    assert!(violations.any(|violation| violation.contains(text)), "{bug:?} is not found as {text:?}");
}

/// Returns the report of the first seed that detects a bug.
#[track_caller]
fn detect(bug: Bug) -> Report {
    reports(bug).find(|report| !report.violations.is_empty()).unwrap_or_else(|| panic!("{bug:?} is not found"))
}

#[test]
fn an_ack_before_durability_is_detected() {
    detect(Bug::EarlyAcks);
}

#[test]
fn a_sync_before_its_write_is_detected() {
    detect(Bug::EarlySyncs);
}

#[test]
fn a_lost_vote_is_detected() {
    detect(Bug::LostVotes);
}

#[test]
fn an_unchecked_restart_with_an_older_disk_is_detected() {
    detect(Bug::UncheckedRestarts);
}

#[test]
fn a_stale_read_is_detected() {
    let report = detect(Bug::StaleReads);
    let is_stale_read = |violation: &String| {
        violation.starts_with("a client read revision") || violation.starts_with("no order explains")
    };
    assert!(report.violations.iter().any(is_stale_read), "{:?}", report.violations);
}

#[test]
fn a_binding_without_a_capacity_check_is_detected() {
    let report = detect(Bug::UncheckedBinds);
    assert!(report.violations.iter().any(|violation| violation.contains("are taken")), "{:?}", report.violations);
}

#[test]
fn an_unfenced_leader_write_is_detected() {
    let report = detect(Bug::MissedFence);
    assert!(
        report.violations.iter().any(|violation| violation.contains("the leader of term")),
        "{:?}",
        report.violations
    );
}

#[test]
fn a_drain_that_ignores_budgets_is_detected() {
    let report = detect(Bug::UncheckedBudgets);
    assert!(
        report.violations.iter().any(|violation| violation.contains("its budget was not charged")),
        "{:?}",
        report.violations
    );
}

#[test]
fn a_promotion_before_the_fence_is_detected() {
    detect_as(Bug::UnfencedPromotions, "has two writers");
}

#[test]
fn a_move_without_a_last_round_is_detected() {
    detect_as(Bug::SkippedLastRounds, "an older copy has replaced the volume");
}

#[test]
fn a_round_that_ends_after_a_later_one_is_detected() {
    detect_as(Bug::UnlockedStandbys, "an older copy has replaced the standby");
}

#[test]
fn a_restore_over_the_files_of_a_node_is_detected() {
    detect_as(Bug::RestoredOverFiles, "the acknowledged write");
}

#[test]
fn a_standby_that_nothing_compares_is_detected() {
    detect_as(Bug::UncheckedStandbys, "a damaged copy has replaced the volume");
}

#[test]
fn a_backup_without_a_terminating_volume_is_detected() {
    detect_as(Bug::SkippedTerminatingVolumes, "cannot restore");
}
