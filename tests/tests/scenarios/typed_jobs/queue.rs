//! Concurrency limits, idempotency keys, cancellation and cleanup.

use super::{Gauge, MINUTE, Record, SECOND, simulate};
use steersman::domain::{Job, Pod};
use steersman::jobs::{JobError, JobPhase, JobType, MAX_BATCH_JOBS, SubmitError, SubmitOptions};
use steersman::simulation::SimulatedCluster;
use steersman::{ApiError, Query};
use steersman_application::jobs::queue_object::{JOB_QUEUE, QueueStatus};

/// Sleeps for a number of seconds, and returns that number.
pub(super) const NAP: JobType<u32, u32> = JobType::new("nap").concurrency(3);

/// Registers a variant of [`NAP`]. Returns the parameters of each run, and the number of running functions.
pub(super) fn register_nap(cluster: &SimulatedCluster, nap: JobType<u32, u32>) -> (Record<u32>, Gauge) {
    let observed = (Record::new(), Gauge::default());
    let (runs, gauge) = observed.clone();
    let registered = cluster.functions().register_job(nap, async move |job, seconds| {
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
        let (runs, gauge) = register_nap(cluster, NAP);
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
        let job = cluster.jobs(NAP).submit_all([1; 20]).await.unwrap().remove(0);
        cluster.sleep(15 * SECOND).await;
        assert_eq!(job.phase().await, Ok(JobPhase::Queued));
        let findings = cluster.diagnose().await.findings;
        assert!(matches!(&findings[..], [one] if one.cause.starts_with("20 jobs cannot start")), "{findings:?}");
        register_nap(cluster, NAP);
        assert_eq!(job.result().await, Ok(1));
    });
}

#[test]
fn an_idempotency_key_holds_until_its_job_is_cleaned_up() {
    simulate(1, async |cluster| {
        let (runs, _) = register_nap(cluster, NAP.keep_last(1));
        let queue = cluster.jobs(NAP);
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
        let (_, gauge) = register_nap(cluster, NAP);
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
        let (runs, gauge) = register_nap(cluster, NAP.concurrency(1));
        let queue = cluster.jobs(NAP);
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
        let (_, gauge) = register_nap(cluster, NAP.concurrency(1));
        let queue = cluster.jobs(NAP);
        let deleted = queue.submit(1000).await.unwrap();
        let next = queue.submit(1).await.unwrap();
        cluster.sleep(5 * SECOND).await;
        assert_eq!(queue.delete(deleted.id()).await, Ok(true));
        assert_eq!(deleted.result().await, Err(JobError::Deleted));
        assert_eq!(next.result().await, Ok(1));
        assert_eq!(gauge.peak(), 1);
    });
}

#[test]
fn finished_jobs_are_cleaned_up_but_their_handles_keep_the_results() {
    simulate(1, async |cluster| {
        register_nap(cluster, NAP.keep_last(5));
        let mut jobs = Vec::new();
        for _ in 0..30 {
            jobs.push(cluster.jobs(NAP).submit(1).await.unwrap());
        }
        for (wait, kept) in [(MINUTE, 5), (60 * MINUTE, 0)] {
            cluster.sleep(wait).await;
            assert_eq!(cluster.jobs(NAP).list(JobPhase::Succeeded, 100).await.unwrap().len(), kept);
            assert_eq!(cluster.list::<Job>(&Query::all()).await.unwrap().len(), 0);
            assert_eq!(cluster.list::<Pod>(&Query::all()).await.unwrap().len(), 0);
        }
        for job in jobs {
            assert_eq!(job.result().await, Ok(1));
        }
    });
}

#[test]
fn delayed_jobs_hold_no_place_and_urgent_jobs_go_first() {
    simulate(1, async |cluster| {
        let (runs, _) = register_nap(cluster, NAP.concurrency(1));
        let queue = cluster.jobs(NAP);
        let later = SubmitOptions::new().delay(60 * MINUTE).priority(100);
        let delayed = queue.submit_with(9, &later).await.unwrap();
        let never = queue.submit_with(8, &SubmitOptions::new().delay(std::time::Duration::MAX)).await.unwrap();
        queue.submit_all([10, 11, 12]).await.unwrap();
        cluster.sleep(SECOND).await;
        for (seconds, priority) in [(1, -1), (2, 5), (3, 127)] {
            queue.submit_with(seconds, &SubmitOptions::new().priority(priority)).await.unwrap();
        }
        let long_ago = SubmitOptions::new().at(std::time::UNIX_EPOCH);
        queue.submit_with(4, &long_ago).await.unwrap();
        assert_eq!(delayed.result().await, Ok(9));
        assert_eq!(runs.items(), [10, 3, 2, 11, 12, 4, 1, 9]);
        assert!((60 * MINUTE..61 * MINUTE).contains(&cluster.now()), "{:?}", cluster.now());
        assert_eq!(never.phase().await, Ok(JobPhase::Queued));
    });
}

#[test]
fn a_batch_is_accepted_whole_or_not_at_all() {
    simulate(1, async |cluster| {
        let queue = cluster.jobs(NAP);
        assert!(queue.submit_all([]).await.unwrap().is_empty());
        let error = queue.submit_all(std::iter::repeat(1)).await.unwrap_err();
        assert!(matches!(error, SubmitError::BatchTooLarge), "{error}");
        let floats = cluster.jobs(JobType::<f64>::new("floats"));
        assert!(matches!(floats.submit_all([1.0, f64::NAN]).await, Err(SubmitError::Json(_))));
        assert_eq!((queue.stats().await.unwrap().waiting, floats.stats().await.unwrap().waiting), (0, 0));
        assert_eq!(queue.submit_all(vec![1; MAX_BATCH_JOBS]).await.unwrap().len(), MAX_BATCH_JOBS);
        assert_eq!(queue.stats().await.unwrap().waiting, MAX_BATCH_JOBS as u64);
    });
}

#[test]
fn a_long_backlog_spreads_over_all_hosts() {
    simulate(3, async |cluster| {
        let (_, gauge) = register_nap(cluster, NAP.concurrency(6));
        cluster.jobs(NAP).submit_all([10; 100]).await.unwrap();
        cluster.sleep(25 * SECOND).await;
        let listed = cluster.client().get(&JOB_QUEUE.key("default", "nap")).await.unwrap();
        let status = QueueStatus::of(&listed.object);
        let mut nodes = Vec::from_iter(status.running_jobs.iter().map(|job| job.node.as_str()));
        nodes.sort_unstable();
        assert_eq!(nodes, ["node-1", "node-1", "node-2", "node-2", "node-3", "node-3"]);
        assert_eq!((status.running, status.waiting, gauge.peak()), (6, 82, 6));
    });
}
