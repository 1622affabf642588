//! The races that a turn has to survive. `tests/tests/scenarios/typed_jobs` runs whole queues.

use super::leases::{Expired, LEASE_DURATION, LeaseObserver, RENEW_INTERVAL};
use super::*;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::jobs::{JobOptions, JobRecord, JobState, Lease, QueueChanges, QueueState, QueueView, RunOutcome};
use steersman_domain::{Str, Time};

fn job(state: JobState, runner: &str, runs: u32) -> JobRecord {
    let mut job = JobRecord { id: "job".into(), parameters: Some("null".into()), state, ..JobRecord::default() };
    job.details.runner = runner.into();
    job.details.runs = runs;
    job
}

fn state(leases: &[(&str, u64)]) -> QueueState {
    let lease = |(runner, renewal): &(&str, u64)| {
        (Str::from(*runner), Lease { node: (*runner).into(), renewal: *renewal, places: 1, is_leaving: false })
    };
    QueueState { leases: leases.iter().map(lease).collect(), ..QueueState::default() }
}

/// Takes a heartbeat turn for the runner `me`. With an outcome, that runner holds run 1 of the job, and reports it.
fn turn(job: JobRecord, state: QueueState, outcome: Option<RunOutcome>, expired: &[Expired]) -> QueueChanges {
    let held = BTreeMap::from_iter(outcome.iter().map(|_| (job.id.clone(), HeldRun { number: 1, progress: None })));
    let turn = Turn {
        runner: &"me".into(),
        node: &"me".into(),
        options: &JobOptions::DEFAULT,
        is_first: false,
        is_heartbeat: true,
        renewal: 9,
        submitted: &[],
        held: &held,
        reports: &Vec::from_iter(outcome.map(|outcome| Report { id: job.id.clone(), outcome })),
        expired,
        demand: Demand::Only(Vec::new()),
        takes_suspect: false,
        seed: 0,
    };
    turn.decide(QueueView { now: Time::from_secs(100), state: Some(state), jobs: vec![job], ..QueueView::default() }).0
}

fn updated_states(changes: &QueueChanges) -> Vec<JobState> {
    changes.update.iter().map(|job| job.state).collect()
}

#[test]
fn a_late_outcome_only_counts_if_no_other_run_has_started() {
    let success = RunOutcome::Succeeded("1".into());
    let failure = RunOutcome::Failed { message: "no".into(), retry_after: None };
    for (stored, outcome, expected) in [
        (job(JobState::Running, "me", 1), &success, &[JobState::Succeeded][..]),
        (job(JobState::Queued, "", 1), &success, &[JobState::Succeeded]),
        (job(JobState::Running, "other", 2), &success, &[]),
        (job(JobState::Queued, "", 2), &success, &[]),
        (job(JobState::Cancelled, "", 1), &success, &[]),
        // The failure is already recorded, and the turn is repeated because its response was lost.
        (job(JobState::Queued, "", 1), &failure, &[]),
    ] {
        let changes = turn(stored.clone(), state(&[("other", 1)]), Some(outcome.clone()), &[]);
        assert_eq!(updated_states(&changes), expected, "{stored:?}");
    }
}

#[test]
fn a_claim_whose_response_was_lost_is_given_back_without_blame() {
    let changes = turn(job(JobState::Running, "me", 1), state(&[("me", 1)]), None, &[]);
    assert_eq!((updated_states(&changes), changes.update[0].details.crashes), (vec![JobState::Queued], 0));
    assert_eq!(changes.state, Some(state(&[])));
}

#[test]
fn a_lease_that_was_renewed_in_the_meantime_is_not_taken_over() {
    let expired = [Expired { runner: "other".into(), renewal: 1 }];
    assert!(turn(job(JobState::Running, "other", 1), state(&[("other", 2)]), None, &expired).is_empty());
    let changes = turn(job(JobState::Running, "other", 1), state(&[("other", 1)]), None, &expired);
    assert_eq!((updated_states(&changes), changes.update[0].details.crashes), (vec![JobState::Queued], 1));
}

#[test]
fn time_during_an_outage_of_the_store_does_not_expire_leases() {
    let state = state(&[("other", 1)]);
    let mut observer = LeaseObserver::default();
    observer.observe(Some(&state), Duration::ZERO);
    let back = Duration::from_secs(60);
    assert_eq!(observer.expired(back), []);
    for now in (0..6).map(|step| back + RENEW_INTERVAL * step) {
        observer.observe(Some(&state), now);
        assert_eq!(observer.expired(now), []);
    }
    assert_eq!(observer.expired(back + LEASE_DURATION).len(), 1);
}

#[test]
fn ids_sort_by_time_and_never_clash_with_keys() {
    assert!(unique_id("a", 1_800_000_000_000_000, u64::MAX) < unique_id("a", 1_800_000_000_000_001, 0));
    assert_ne!(unique_id("a", 1_800_000_000_000_000, 0).len(), keyed_id("a", "order 7").len());
    assert_ne!(keyed_id("a", "order 7"), keyed_id("a", "order 8"));
}
