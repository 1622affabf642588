//! What happens to running jobs when their host shuts down or crashes.

use super::{MINUTE, Record, SECOND, simulate};
use steersman::functions::InCluster as _;
use steersman::jobs::{JobPhase, JobType};
use steersman::simulation::SimulatedCluster;

/// Works for a number of seconds, and returns its attempt number. It has no retries to spare.
const WORK: JobType<u32, u32> = JobType::new("work").retries(0).concurrency(2);

/// Registers [`WORK`], and returns the parameters of each run.
fn register_work(cluster: &SimulatedCluster) -> Record<u32> {
    let runs = Record::new();
    let record = runs.clone();
    let registered = cluster.functions().register_job(WORK, async move |job, seconds| {
        record.push(seconds);
        job.log("working");
        job.sleep(seconds * SECOND).await;
        Ok(job.attempt())
    });
    registered.expect("the name is free");
    runs
}

#[test]
fn a_shutdown_finishes_short_jobs_and_requeues_long_ones() {
    simulate(1, async |cluster| {
        let runs = register_work(cluster);
        let short = cluster.jobs(WORK).submit(10).await.unwrap();
        cluster.sleep(SECOND).await;
        let long = cluster.jobs(WORK).submit(100).await.unwrap();
        let queued = cluster.jobs(WORK).submit(1).await.unwrap();
        cluster.sleep(SECOND).await;

        let start = cluster.now();
        cluster.shutdown_node("node-1", 30 * SECOND).await.unwrap();
        assert_eq!((cluster.now() - start).as_secs(), 30);
        assert_eq!(short.phase().await, Ok(JobPhase::Succeeded));
        assert_eq!(runs.items(), [10, 100], "a host that is shutting down takes no new jobs");

        cluster.return_node("node-1").unwrap();
        assert_eq!((long.result().await, queued.result().await), (Ok(1), Ok(1)));
        let mut runs = runs.items();
        runs.sort_unstable();
        assert_eq!(runs, [1, 10, 100, 100]);
    });
}

#[test]
fn a_shutdown_returns_as_soon_as_the_jobs_finish() {
    simulate(1, async |cluster| {
        register_work(cluster);
        let job = cluster.jobs(WORK).submit(3).await.unwrap();
        cluster.sleep(SECOND).await;
        let start = cluster.now();
        cluster.shutdown_node("node-1", std::time::Duration::MAX).await.unwrap();
        assert_eq!((cluster.now() - start).as_secs(), 2);
        assert_eq!(job.result().await, Ok(1));
    });
}

#[test]
fn a_crash_does_not_use_up_an_attempt() {
    simulate(1, async |cluster| {
        let runs = register_work(cluster);
        let job = cluster.jobs(WORK).submit(10).await.unwrap();
        cluster.sleep(SECOND).await;
        cluster.lose_node("node-1").unwrap();
        cluster.return_node("node-1").unwrap();
        assert_eq!(job.result().await, Ok(1));
        assert_eq!(runs.items(), [10, 10]);
        let logs = job.logs().await.unwrap();
        assert_eq!(logs, "(the log of run 1 is unavailable)\nworking\n");
    });
}

#[test]
fn a_job_that_keeps_crashing_its_host_eventually_fails() {
    simulate(1, async |cluster| {
        let runs = register_work(cluster);
        let job = cluster.jobs(WORK).submit(1000).await.unwrap();
        for _ in 0..12 {
            cluster.sleep(MINUTE).await;
            cluster.lose_node("node-1").unwrap();
            cluster.return_node("node-1").unwrap();
        }
        let error = job.result().await.unwrap_err().to_string();
        assert!(error.contains("on attempt 1: the host program crashed 10 times"), "{error}");
        assert_eq!(runs.items().len(), 10);
    });
}

#[test]
fn another_host_takes_over_from_a_lost_one() {
    simulate(1, async |cluster| {
        let runs = register_work(cluster);
        let job = cluster.jobs(WORK).submit(10).await.unwrap();
        cluster.sleep(SECOND).await;
        cluster.lose_node("node-1").unwrap();
        cluster.add_node("node-2", steersman::simulation::size(4, 8));
        assert_eq!(job.result().await, Ok(1));
        assert!(cluster.now() < 30 * SECOND, "{:?}", cluster.now());
        assert_eq!(runs.items(), [10, 10]);
    });
}

#[test]
fn a_job_that_waits_for_a_child_job_finishes_during_a_shutdown() {
    const PARENT: JobType<(), u32> = JobType::new("parent").retries(0);
    simulate(1, async |cluster| {
        let runs = register_work(cluster);
        let registered = cluster.functions().register_job(PARENT, async |job, ()| {
            job.sleep(5 * SECOND).await;
            Ok(job.cluster().jobs(WORK).submit(2).await?.result().await?)
        });
        registered.unwrap();
        let parent = cluster.jobs(PARENT).submit(()).await.unwrap();
        cluster.sleep(SECOND).await;
        let start = cluster.now();
        let (stopped, _) = tokio::join!(biased; cluster.shutdown_node("node-1", MINUTE), async {
            cluster.sleep(SECOND).await;
            cluster.jobs(WORK).submit(7).await.unwrap()
        });
        stopped.unwrap();
        assert!(cluster.now() - start < 10 * SECOND, "{:?}", cluster.now() - start);
        assert_eq!((parent.result().await, runs.items()), (Ok(1), vec![2]));
    });
}
