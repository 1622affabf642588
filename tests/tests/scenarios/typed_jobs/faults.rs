//! Generated sequences of submissions, shutdowns, crashes, partitions and leader changes on three Raft servers.

use super::{Gauge, MINUTE, Record, SECOND};
use crate::seeds::each_seed;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman::Cluster;
use steersman::domain::ports::Entropy as _;
use steersman::functions::{InCluster as _, Registry};
use steersman::jobs::{JobContext, JobPhase, JobType};
use steersman::simulation::{SeededRng, SimulatedServers};

const SERVERS: usize = 3;
const LIMIT: u32 = 4;
const FAULTS: usize = 5;

/// Works for a number of milliseconds, and returns a number that identifies the run. It has no retries, so it fails if an
/// interruption ever counts as an attempt.
const WORK: JobType<u64, usize> = JobType::new("work").retries(0).concurrency(LIMIT).keep_for(Duration::MAX);

/// Fails the test if the store already has a result for this job.
async fn assert_not_recorded(job: &JobContext) {
    if let Ok(Some(stored)) = job.cluster().jobs(WORK).get(job.id()).await {
        assert_ne!(stored.phase().await, Ok(JobPhase::Succeeded), "{} ran again after it succeeded", job.id());
    }
}

/// Returns the registry. `runs` receives the job ID of each run.
fn registry(runs: Record<String>, gauge: Gauge) -> Registry {
    let registry = Registry::new();
    let registered = registry.register_job(WORK, async move |job, millis| {
        let _running = gauge.enter();
        let run = runs.push(job.id().into()) - 1;
        assert_not_recorded(&job).await;
        job.sleep(Duration::from_millis(millis)).await;
        Ok(run)
    });
    registered.expect("the name is free");
    registry
}

/// Submits a few jobs through one server, and returns the IDs of the accepted ones.
async fn submit(servers: &SimulatedServers, server: usize, rng: &SeededRng) -> Vec<String> {
    let queue = servers.server(server).jobs(WORK);
    let mut accepted = Vec::new();
    for _ in 0..4 {
        // Some jobs finish around the next fault, and some outlast the detection of a lost node.
        let millis = rng.random() % [100, 3_000, 3_000, 100_000][rng.random() as usize % 4];
        accepted.extend(queue.submit(millis).await.map(|job| job.id().to_owned()));
    }
    accepted
}

/// Injects one fault, and repairs it later. Another server accepts jobs in the meantime.
async fn inject_fault(servers: &SimulatedServers, rng: &SeededRng) -> Vec<String> {
    let leader = servers.wait_for_leader().await;
    let victim = if rng.random().is_multiple_of(2) { leader } else { rng.random() as usize % SERVERS };
    let mut accepted = submit(servers, victim, rng).await;
    servers.sleep(rng.duration(3 * SECOND)).await;
    match rng.random() % 3 {
        0 => servers.shutdown(victim, rng.duration(5 * SECOND)).await,
        1 => servers.crash(victim),
        _ => servers.cut_off(&[victim]),
    }
    accepted.extend(submit(servers, (victim + 1) % SERVERS, rng).await);
    servers.sleep(rng.duration(if rng.random().is_multiple_of(2) { 5 * SECOND } else { 2 * MINUTE })).await;
    servers.repair_network();
    servers.start(victim).await.expect("the server restarts");
    accepted
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn no_job_is_lost_or_repeated_and_the_limit_holds() {
    let mut interrupted = 0;
    each_seed("no_job_is_lost", |seed| {
        let runs = Record::new();
        let gauge = Gauge::default();
        let builder = Cluster::builder().functions(registry(runs.clone(), gauge.clone()));
        let mut simulation = builder.servers(SERVERS as u16).simulated_time(seed).unwrap();
        simulation.set_wait_limit(60 * MINUTE);
        let test = simulation.run(async |servers| {
            let rng = SeededRng::of(seed, 1);
            let mut accepted = Vec::new();
            for _ in 0..FAULTS {
                accepted.extend(inject_fault(servers, &rng).await);
            }
            assert!(accepted.len() > 4 * FAULTS, "only {} jobs were accepted", accepted.len());
            servers.sleep(10 * SECOND).await;
            let queue = servers.server(servers.wait_for_leader().await).jobs(WORK);
            for id in accepted {
                let job = queue.get(&id).await.unwrap().unwrap_or_else(|| panic!("{id} was lost"));
                let run = job.result().await.unwrap_or_else(|error| panic!("{id}: {error}"));
                assert_eq!(runs.items()[run], id);
            }
        });
        test.unwrap();
        assert_eq!(gauge.peak(), LIMIT as usize);
        interrupted += runs.items().len() - BTreeSet::from_iter(runs.items()).len();
    });
    assert!(interrupted > 0, "the faults never hit a running job");
}
