//! Background jobs in a live cluster: stopping, restarting, tracing, and waits that end with the cluster.

use crate::TIMEOUT;
use futures_util::StreamExt as _;
use std::sync::Arc;
use std::time::Duration;
use steersman::domain::ports::{MockPodRepository, PodRepository as _};
use steersman::domain::{ConfigMap, Job, Pod};
use steersman::functions::{Context, Registry, block_on};
use steersman::jobs::{JobError, JobPhase, JobType, SubmitOptions};
use steersman::repositories::{InMemoryNodeRepository, InMemoryPodRepository};
use steersman::{ApiError, Cluster, Query, Snapshot, WaitError};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Level};

fn plain_job(name: &str) -> String {
    let template = format!("{{spec: {{restartPolicy: Never, containers: [{{name: main, image: {name}}}]}}}}");
    format!(
        "{{apiVersion: batch/v1, kind: Job, metadata: {{name: {name}}}, spec: {{backoffLimit: 0, template: {template}}}}}"
    )
}

/// Neither Job has a retry to spare. `busy` never looks at the stop signal, and `polite` gives up when it arrives.
#[tokio::test(start_paused = true)]
async fn stopping_keeps_a_finished_job_and_repeats_an_interrupted_one() {
    let (sender, mut starts) = mpsc::unbounded_channel();
    let registry = Registry::new();
    for name in ["busy", "polite"] {
        let sender = sender.clone();
        let work = move |ctx: Context, (): ()| {
            sender.send(name).expect("the test is listening");
            async move {
                match name {
                    "busy" => tokio::time::sleep(Duration::from_secs(3)).await,
                    _ => _ = ctx.sleep(Duration::from_secs(3)).await,
                }
            }
        };
        registry.register(name, work).expect("the name is free");
    }
    let store = Arc::new(steersman_store::MemoryStore::default());
    let builder = || Cluster::builder().store(store.clone()).functions(registry.clone());

    let cluster = builder().start().await.expect("it starts");
    for name in ["busy", "polite"] {
        cluster.apply(&plain_job(name)).await.expect("applied");
        assert_eq!(starts.recv().await, Some(name));
    }
    cluster.stop().await;

    let cluster = builder().start().await.expect("it restarts");
    let have_ended = |snapshot: &Snapshot| snapshot.all::<Job>().all(|job| job.finished().is_some());
    let snapshot = cluster.until("both Jobs have ended", 10 * TIMEOUT, have_ended).await.expect("in time");
    let counts: Vec<_> = snapshot.all::<Job>().map(|job| (job.status.succeeded, job.status.failed)).collect();
    assert_eq!(counts, [(1, 0), (1, 0)]);
    assert_eq!(starts.try_recv(), Ok("polite"));
    assert!(starts.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_delivers_the_last_results_and_ends_all_waits() {
    const NAP: JobType<u64, u64> = JobType::new("nap").concurrency(1);
    let cluster = Cluster::builder().start().await.expect("it starts");
    let registered = cluster.functions().register_job(NAP, async |_, seconds| {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        Ok(seconds)
    });
    registered.expect("the name is free");
    let handle = cluster.handle().clone();
    let running = handle.jobs(NAP).submit(5).await.expect("accepted");
    tokio::time::sleep(Duration::from_secs(1)).await;
    let queued = handle.jobs(NAP).submit(3600).await.expect("accepted");
    let notes = Query::all().label("kind=note");
    let mut watch = handle.watch::<ConfigMap>(&notes).expect("valid");
    let stream = tokio::spawn(handle.watch::<ConfigMap>(&notes).expect("valid").collect::<Vec<_>>());

    let wait = handle.wait_for::<Pod>(("default", "never"), Duration::MAX, |pod| pod.is_some());
    let all = async { tokio::join!(watch.next(), wait, queued.result(), cluster.shutdown(TIMEOUT)) };
    let (event, waited, queued, ()) = timeout(2 * TIMEOUT, all).await.expect("nothing hangs");
    assert!(matches!(event, Err(ApiError::Unavailable(_))), "{event:?}");
    assert!(matches!(waited, Err(WaitError::Api(_))), "{waited:?}");
    assert!(matches!(stream.await.expect("no panic")[..], [Err(_)]));
    assert_eq!((running.result().await, queued), (Ok(5), Err(JobError::Stopped)));
    assert_eq!(running.phase().await, Ok(JobPhase::Succeeded));
    let error = handle.jobs(NAP).submit(1).await.expect_err("nothing would run it");
    assert!(error.to_string().contains("the cluster has stopped"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_pod_whose_job_was_lost_with_the_store_can_be_deleted() {
    let pods = Arc::new(InMemoryPodRepository::default());
    let nodes = Arc::new(InMemoryNodeRepository::default());
    let registry = Registry::new();
    registry.register("endless", async |ctx: Context, (): ()| ctx.stopping().await).expect("the name is free");
    let builder = || Cluster::builder().repositories(pods.clone(), nodes.clone()).functions(registry.clone());
    let cluster = builder().start().await.expect("it starts");
    cluster.apply(&plain_job("endless")).await.expect("applied");
    let is_running = |snapshot: &Snapshot| snapshot.all::<Pod>().any(|pod| pod.is_ready());
    cluster.until("the pod runs", TIMEOUT, is_running).await.expect("in time");
    drop(cluster);

    let cluster = builder().start().await.expect("it restarts");
    let name = pods.list(None).await.expect("listed")[0].metadata.name.clone();
    cluster.delete::<Pod>("default", &name).await.expect("accepted");
    cluster.wait_for::<Pod>(("default", &name), 2 * TIMEOUT, |pod| pod.is_none()).await.expect("it is gone");
    assert!(pods.list(None).await.expect("listed").is_empty());
}

#[tokio::test(start_paused = true)]
async fn each_run_has_a_span_and_a_failure_is_a_warning() {
    const FRAGILE: JobType<()> = JobType::new("fragile").retries(1);
    let output = tempfile::NamedTempFile::new().expect("created");
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_max_level(Level::DEBUG);
    // With only one subscriber, tracing lets the threads of other tests decide whether an event is enabled.
    let _second = Dispatch::new(NoSubscriber::new());
    let _default = tracing::subscriber::set_default(subscriber.with_writer(output.reopen().expect("opened")).finish());

    let cluster = Cluster::builder().start().await.expect("it starts");
    let registered = cluster.functions().register_job(FRAGILE, async |job, ()| {
        tracing::info!("from tracing");
        job.log("from the log");
        panic!("out of cheese")
    });
    registered.expect("the name is free");
    let job = cluster.jobs(FRAGILE).submit(()).await.expect("accepted");
    assert_eq!(job.result().await, Err(JobError::Failed { attempts: 2, message: "panicked: out of cheese".into() }));
    assert_eq!(job.logs().await.expect("readable"), "from the log\npanicked: out of cheese\n".repeat(2));

    let output = std::fs::read_to_string(output.path()).expect("readable");
    let span = format!("job=\"{}\" attempt=2}}", job.id());
    for (level, text) in [("INFO", "from tracing"), ("DEBUG", "from the log"), ("WARN", "out of cheese")] {
        let parts = [level, "namespace=\"default\" pod=\"fragile-", &span, text];
        assert!(output.lines().any(|line| parts.iter().all(|part| line.contains(part))), "{parts:?}\n{output}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_works_through_a_queue_that_is_only_in_memory() {
    const SHORT: JobType<u32, u32> = JobType::new("short").concurrency(4);
    let cluster = Cluster::builder().start().await.expect("it starts");
    let registered = cluster.functions().register_job(SHORT, async |job, number| {
        job.sleep(Duration::from_millis(100)).await;
        if number == 99 && job.attempt() == 1 { Err("once".into()) } else { Ok(number) }
    });
    registered.expect("the name is free");
    let jobs = cluster.jobs(SHORT).submit_all(0..100).await.expect("accepted");
    let tomorrow = SubmitOptions::new().delay(Duration::from_secs(86_400));
    let too_late = cluster.jobs(SHORT).submit_with(0, &tomorrow).await.expect("accepted");
    let start = tokio::time::Instant::now();
    cluster.shutdown(Duration::from_secs(300)).await;
    assert!(start.elapsed() < Duration::from_secs(100), "it waited for a job that is not due");
    for (job, number) in jobs.iter().zip(0..) {
        assert_eq!(job.result().await, Ok(number));
    }
    assert_eq!(too_late.result().await, Err(JobError::Stopped));
}

#[tokio::test]
async fn a_blocking_job_keeps_its_place_until_its_thread_returns() {
    const SLOW: JobType<bool> = JobType::new("slow").retries(0).concurrency(1).timeout(Duration::from_millis(10));
    let cluster = Cluster::builder().start().await.expect("it starts");
    let (sender, mut events) = mpsc::unbounded_channel();
    let release = Arc::new(tokio::sync::Notify::new());
    let released = release.clone();
    let registered = cluster.functions().register_blocking_job(SLOW, move |job, is_first| {
        block_on(job.stopping());
        sender.send(is_first)?;
        if is_first {
            block_on(released.notified());
        }
        Ok(())
    });
    registered.expect("the name is free");
    let jobs = cluster.jobs(SLOW).submit_all([true, false]).await.expect("accepted");
    assert_eq!(events.recv().await, Some(true), "the timeout sends the stop signal");
    jobs[0].cancel().await.expect("available");
    assert_eq!([jobs[0].phase().await, jobs[1].phase().await], [Ok(JobPhase::Active), Ok(JobPhase::Queued)]);
    release.notify_one();
    assert_eq!(jobs[0].result().await, Err(JobError::Cancelled));
    assert_eq!(jobs[1].result().await, Err(JobError::TimedOut { attempts: 1 }));
}

#[tokio::test(start_paused = true)]
async fn a_blocking_job_that_ignores_its_timeout_is_diagnosed() {
    const STUCK: JobType<()> = JobType::new("stuck").timeout(Duration::from_secs(2)).retries(0);
    let cluster = Cluster::builder().start().await.expect("it starts");
    let release = Arc::new(tokio::sync::Notify::new());
    let released = release.clone();
    let wait = move |_, ()| {
        block_on(released.notified());
        Ok(())
    };
    cluster.functions().register_blocking_job(STUCK, wait).expect("the name is free");
    cluster.jobs(STUCK).submit(()).await.expect("accepted");
    tokio::time::sleep(Duration::from_secs(600)).await;
    let diagnosis = cluster.diagnose().await.to_string();
    release.notify_one();
    assert!(diagnosis.contains("although its timeout is 2 s"), "{diagnosis}");
}

#[tokio::test(start_paused = true)]
async fn each_queue_has_metrics() {
    const ODD: JobType<u32> = JobType::new("odd").retries(0);
    let cluster = Cluster::builder().start().await.expect("it starts");
    let check = async |_, number: u32| if number % 2 == 1 { Ok(()) } else { Err("even".into()) };
    cluster.functions().register_job(ODD, check).expect("the name is free");
    cluster.jobs(ODD).submit_all(1..=3).await.expect("accepted");
    cluster.jobs(JobType::<()>::new("nobody")).submit(()).await.expect("accepted");
    tokio::time::sleep(Duration::from_secs(600)).await;
    let metrics = cluster.metrics_text().await.expect("available");
    for series in [
        r#"steersman_job_runs_total{namespace="default",outcome="succeeded",queue="odd"} 2"#,
        r#"steersman_job_run_duration_seconds_count{namespace="default",queue="odd"} 3"#,
        r#"steersman_job_queue_jobs{namespace="default",queue="odd",state="failed"} 1"#,
        r#"steersman_job_queue_jobs{namespace="default",queue="nobody",state="waiting"} 1"#,
    ] {
        assert!(metrics.contains(series), "{series}\n{metrics}");
    }
    let age = r#"steersman_job_queue_oldest_age_seconds{namespace="default",queue="nobody"} "#;
    let age = metrics.lines().find_map(|line| line.strip_prefix(age)?.parse::<f64>().ok());
    // The real time that passed before the job was submitted counts towards the sleep.
    assert!(age.is_some_and(|seconds| seconds > 300.0), "{age:?}");
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "No matching expectation found")]
async fn a_job_that_violates_a_mock_fails_the_test_when_the_cluster_stops() {
    const LIST: JobType<()> = JobType::new("list").retries(0);
    let cluster = Cluster::builder().start().await.expect("it starts");
    let mock = Arc::new(MockPodRepository::new());
    cluster
        .functions()
        .register_job(LIST, async move |_, ()| Ok(mock.list(None).await.map(drop)?))
        .expect("the name is free");
    drop(cluster.jobs(LIST).submit(()).await.expect("accepted").result().await);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "No matching expectation found")]
async fn a_function_that_violates_a_mock_fails_the_test_when_the_cluster_is_dropped() {
    let cluster = Cluster::builder().start().await.expect("it starts");
    let mock = Arc::new(MockPodRepository::new());
    let registered = cluster.functions().register("list", move |_: Context, (): ()| {
        let mock = mock.clone();
        async move { drop(mock.list(None).await) }
    });
    registered.expect("the name is free");
    cluster.apply(&plain_job("list")).await.expect("applied");
    let has_failed = |job: Option<&Job>| job.is_some_and(|job| job.finished().is_some());
    cluster.wait_for(("default", "list"), TIMEOUT, has_failed).await.expect("in time");
}
