//! The typed jobs, the schedule and the workers that 0.1.5 stored before its process was killed.

use crate::sample::TIMEOUT;
use crate::v0_1_5::SAMPLE;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use steersman::Cluster;
use steersman::jobs::{JobError, JobType, WorkerType};
use steersman_tests::postgres::Postgres;
use tempfile::TempDir;
use tokio::sync::Semaphore;

const CENTURY: Duration = Duration::from_secs(100 * 365 * 86_400);
const ECHO: JobType<String, String, String> = JobType::new("echo").concurrency(2).keep_for(CENTURY);
const CONSUMER: WorkerType<String> = WorkerType::new("consumer");

fn unpack(folder: &str) -> TempDir {
    SAMPLE.extract("jobs", &["--strip-components=1", folder])
}

/// Checks that the unfinished jobs complete under their old IDs, that the finished ones keep their results without running
/// again, and that the workers and the schedule are still there.
async fn check(folder: &Path, store: &str) -> Result<(), Box<dyn Error>> {
    let builder = Cluster::builder().storage(store.parse()?).encryption_keys(folder.join("encryption.keys"));
    let cluster = builder.server_name("host-1").node_name("host-1").start().await?;
    let repeats = Arc::new(AtomicU32::new(0));
    let counter = repeats.clone();
    let echo = async move |_job, text: String| {
        if !text.starts_with("queued") {
            counter.fetch_add(1, Ordering::SeqCst);
        }
        Ok(text)
    };
    cluster.functions().register_job(ECHO, echo)?;
    let workers = Arc::new(Semaphore::new(0));
    let started = workers.clone();
    cluster.functions().register_worker(CONSUMER, async move |context, _topic| {
        started.add_permits(1);
        while context.sleep(Duration::from_secs(1)).await {}
    })?;

    let jobs = cluster.jobs(ECHO);
    let done = jobs.submit_once("done", "done".into()).await?;
    assert_eq!(done.result().await?, "done");
    let refused = jobs.submit_once("refused", "refused".into()).await?;
    assert_eq!(refused.result().await, Err(JobError::Permanent("over the limit".into())));
    assert!(done.is_duplicate() && refused.is_duplicate(), "the idempotency keys were lost");

    let ids = std::fs::read_to_string(folder.join("job-ids"))?;
    assert_eq!(ids.lines().count(), 12);
    for (index, id) in ids.lines().enumerate() {
        let job = jobs.get(id).await?.expect("the job is still there");
        assert_eq!(job.result().await?, format!("queued {index}: $$ $(HOME) é"));
    }
    assert_eq!(repeats.load(Ordering::SeqCst), 0, "a finished job ran again");
    drop(workers.acquire_many(2).await?);
    assert!(jobs.unschedule("leap-day").await?, "the schedule was lost");
    cluster.shutdown(Duration::from_secs(5)).await;
    Ok(())
}

#[tokio::test]
async fn jobs_in_sqlite_finish() {
    let folder = unpack("jobs-sqlite");
    let store = format!("sqlite:{}", folder.path().join("objects.db").display());
    tokio::time::timeout(2 * TIMEOUT, Box::pin(check(folder.path(), &store))).await.expect("the jobs finish").unwrap();
}

#[test]
fn jobs_in_postgresql_finish() {
    let folder = unpack("jobs-postgres");
    let postgres = Postgres::start();
    postgres.restore(&std::fs::read_to_string(folder.path().join("dump.sql")).unwrap());
    let store = postgres.url("public");
    let finished = async { tokio::time::timeout(2 * TIMEOUT, Box::pin(check(folder.path(), &store))).await };
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
        .block_on(finished)
        .expect("the jobs finish")
        .unwrap();
}
