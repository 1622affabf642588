//! Background jobs in a live cluster: stopping, restarting, tracing, and waits that end with the cluster.

use crate::TIMEOUT;
use futures_util::StreamExt as _;
use std::sync::Arc;
use std::time::Duration;
use steersman::domain::ports::PodRepository as _;
use steersman::domain::{ConfigMap, Job, Pod};
use steersman::functions::{Context, Registry};
use steersman::jobs::{JobError, JobPhase, JobType};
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
    let queued = handle.jobs(NAP).submit(1).await.expect("accepted");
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
