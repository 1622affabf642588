//! Concurrency limits, idempotency keys, cancellation and cleanup.

use super::{Gauge, MINUTE, Record, SECOND, simulate};
use steersman::domain::{Event, Job, Pod};
use steersman::jobs::{JobError, JobPhase, JobType, SubmitError};
use steersman::simulation::SimulatedCluster;
use steersman::{ApiError, Query};

/// Sleeps for a number of seconds, and returns that number.
const NAP: JobType<u32, u32> = JobType::new("nap").concurrency(3);

/// Registers [`NAP`]. Returns the parameters of each run, and the number of running functions.
fn register_nap(cluster: &SimulatedCluster) -> (Record<u32>, Gauge) {
    let observed = (Record::new(), Gauge::default());
    let (runs, gauge) = observed.clone();
    let registered = cluster.functions().register_job(NAP, async move |job, seconds| {
        let _running = gauge.enter();
        runs.push(seconds);
        job.sleep(seconds * SECOND).await;
        Ok(seconds)
    });
    registered.expect("the name is free");
    observed
}

#[test]
fn a_backlog_runs_in_order_within_the_limit_and_raises_no_findings() {
    simulate(2, async |cluster| {
        let (runs, gauge) = register_nap(cluster);
        let mut jobs = Vec::new();
        for seconds in 200..220 {
            jobs.push(cluster.jobs(NAP).submit(seconds).await.unwrap());
            cluster.sleep(SECOND).await;
        }
        assert_eq!(jobs[0].phase().await, Ok(JobPhase::Active));
        cluster.sleep(11 * MINUTE).await;
        assert_eq!(jobs[19].phase().await, Ok(JobPhase::Queued));
        assert_eq!(cluster.diagnose().await.findings, []);
        cluster.start_controllers();
        for (job, seconds) in jobs.iter().zip(200..) {
            assert_eq!(job.result().await, Ok(seconds));
        }
        assert_eq!(runs.items(), Vec::from_iter(200..220));
        assert_eq!(gauge.peak(), 3);
    });
}

#[test]
fn a_job_waits_until_a_host_registers_its_function() {
    simulate(1, async |cluster| {
        let job = cluster.jobs(NAP).submit(1).await.unwrap();
        cluster.sleep(10 * MINUTE).await;
        let diagnosis = cluster.diagnose().await.to_string();
        assert!(diagnosis.contains("no host program has registered"), "{diagnosis}");
        register_nap(cluster);
        assert_eq!(job.result().await, Ok(1));
    });
}

#[test]
fn an_idempotency_key_holds_until_its_job_is_cleaned_up() {
    simulate(1, async |cluster| {
        let (runs, _) = register_nap(cluster);
        let queue = cluster.jobs(NAP.keep_last(1));
        let key = "Order #7 / ünïcode";
        let (first, second) = tokio::join!(biased; queue.submit_once(key, 1), queue.submit_once(key, 1));
        let mut duplicates = [first.unwrap().is_duplicate(), second.unwrap().is_duplicate()];
        duplicates.sort_unstable();
        assert_eq!(duplicates, [false, true]);
        for other in ["a", "b"] {
            queue.submit_once(other, 2).await.unwrap();
        }
        cluster.sleep(59 * MINUTE).await;
        assert_eq!(queue.submit_once(key, 3).await.unwrap().result().await, Ok(1));
        cluster.sleep(2 * MINUTE).await;
        assert_eq!(queue.submit_once(key, 4).await.unwrap().result().await, Ok(4));
        assert_eq!(runs.items().len(), 4);
    });
}

#[test]
fn namespaces_have_separate_keys_and_limits() {
    simulate(1, async |cluster| {
        let (_, gauge) = register_nap(cluster);
        let other = cluster.jobs(NAP).in_namespace("other");
        let error = other.submit(1).await.unwrap_err();
        assert!(matches!(error, SubmitError::Api(ApiError::NotFound(_))), "{error}");
        cluster.apply("{apiVersion: v1, kind: Namespace, metadata: {name: other}}").await.unwrap();
        for key in ["a", "b", "c", "d"] {
            assert!(!cluster.jobs(NAP).submit_once(key, 10).await.unwrap().is_duplicate());
            assert!(!other.submit_once(key, 10).await.unwrap().is_duplicate());
        }
        cluster.sleep(MINUTE).await;
        assert_eq!(gauge.peak(), 6);
    });
}

#[test]
fn cancelling_stops_a_running_job_and_skips_a_queued_one() {
    simulate(1, async |cluster| {
        let (runs, gauge) = register_nap(cluster);
        let queue = cluster.jobs(NAP.concurrency(1));
        let running = queue.submit(1000).await.unwrap();
        let queued = queue.submit(2).await.unwrap();
        let last = queue.submit(3).await.unwrap();
        cluster.sleep(5 * SECOND).await;
        for job in [&queued, &running] {
            job.cancel().await.unwrap();
            assert_eq!(job.result().await, Err(JobError::Cancelled));
        }
        assert_eq!(last.result().await, Ok(3));
        assert!(cluster.now() < MINUTE);
        last.cancel().await.unwrap();
        assert_eq!(last.phase().await, Ok(JobPhase::Succeeded));
        assert_eq!((runs.items(), gauge.peak()), (vec![1000, 3], 1));
        cluster.sleep(10 * MINUTE).await;
        assert_eq!(cluster.diagnose().await.findings, [], "a cancellation is not a failure");
    });
}

#[test]
fn deleting_a_job_ends_the_wait_and_frees_its_place() {
    simulate(1, async |cluster| {
        let (_, gauge) = register_nap(cluster);
        let queue = cluster.jobs(NAP.concurrency(1));
        let deleted = queue.submit(1000).await.unwrap();
        let next = queue.submit(1).await.unwrap();
        cluster.sleep(5 * SECOND).await;
        cluster.delete::<Job>("default", deleted.id()).await.unwrap();
        assert_eq!(deleted.result().await, Err(JobError::Deleted));
        assert_eq!(next.result().await, Ok(1));
        assert_eq!(gauge.peak(), 1);
    });
}

#[test]
fn finished_jobs_are_cleaned_up_but_their_handles_keep_the_results() {
    simulate(1, async |cluster| {
        register_nap(cluster);
        let mut jobs = Vec::new();
        for _ in 0..30 {
            jobs.push(cluster.jobs(NAP.keep_last(5)).submit(1).await.unwrap());
        }
        for (wait, kept) in [(MINUTE, 5), (60 * MINUTE, 0)] {
            cluster.sleep(wait).await;
            assert_eq!(cluster.list::<Job>(&Query::all()).await.unwrap().len(), kept);
            assert_eq!(cluster.list::<Pod>(&Query::all()).await.unwrap().len(), kept);
            let events = cluster.list::<Event>(&Query::namespace("default")).await.unwrap();
            assert!(events.iter().all(|event| !event.metadata.name.starts_with("nap-")), "{events:?}");
        }
        for job in jobs {
            assert_eq!(job.result().await, Ok(1));
        }
    });
}
