//! A host's memory and throughput while a long backlog is queued in PostgreSQL.

use crate::{CONCURRENCY, steersman, usage};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use steersman_core::jobs::{JobType, MAX_BATCH_JOBS};

const COUNT: JobType<usize> = JobType::new("count").concurrency(CONCURRENCY);

/// How many jobs each measurement runs.
const MEASURED_JOBS: u32 = 50_000;

pub(crate) async fn run(url: &str) {
    let cluster = steersman::host(Some(url), "host").await;
    let done = Arc::new(AtomicU32::new(0));
    let counter = done.clone();
    let count = async move |_, _| {
        counter.fetch_add(1, Ordering::Relaxed);
        Ok(())
    };
    cluster.functions().register_job(COUNT, count).expect("the name is free");
    let queue = cluster.jobs(COUNT);
    for backlog in [MEASURED_JOBS as usize, 1_000_000] {
        queue.pause().await.expect("the store is available");
        let start = Instant::now();
        for _ in 0..backlog / MAX_BATCH_JOBS {
            queue.submit_all(0..MAX_BATCH_JOBS).await.expect("the jobs are accepted");
        }
        let submitted_per_second = backlog as f64 / start.elapsed().as_secs_f64();
        done.store(0, Ordering::Relaxed);
        let start = Instant::now();
        queue.resume().await.expect("the store is available");
        while done.load(Ordering::Relaxed) < MEASURED_JOBS {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        println!(
            "{backlog} jobs queued at {submitted_per_second:.0}/s: {:.0} jobs/s, {} MiB resident",
            f64::from(MEASURED_JOBS) / start.elapsed().as_secs_f64(),
            usage::resident_bytes() >> 20
        );
    }
    cluster.stop().await;
}
