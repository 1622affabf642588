//! Job queues on a real PostgreSQL: the table, other programs that write to it, several hosts, and outages.

use crate::TIMEOUT;
use sqlx::{Connection as _, PgConnection};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use steersman::domain::Node;
use steersman::domain::ports::SavedSecrets;
use steersman::jobs::{JobHandle, JobPhase, JobType, Producer, SubmitError, SubmitOptions};
use steersman::{Cluster, ClusterBuilder, Query};
use steersman_domain::testing::jobs;
use steersman_store::{PostgresJobs, SqlStore, StateFile};
use steersman_tests::postgres::Postgres;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

/// It has no retries, so it fails if an outage counts as an attempt.
pub(super) const DOUBLE: JobType<u32, u32> = JobType::new("double").retries(0).concurrency(4);

fn builder(postgres: &Postgres, name: &str) -> ClusterBuilder {
    let store = postgres.url("public").parse().expect("a URL");
    Cluster::builder().storage(store).encryption_keys(postgres.keys()).server_name(name).node_name(name)
}

pub(super) async fn doubling_host(postgres: &Postgres, name: &str) -> Cluster {
    let cluster = builder(postgres, name).start().await.expect("it starts");
    cluster.functions().register_job(DOUBLE, async |_, number| Ok(2 * number)).expect("the name is free");
    cluster
}

async fn result(job: &JobHandle<u32, String>) -> u32 {
    timeout(2 * TIMEOUT, job.result()).await.expect("the job finishes").expect("the job succeeds")
}

pub(super) async fn result_of(cluster: &Cluster, id: &str) -> u32 {
    result(&cluster.jobs(DOUBLE).get(id).await.expect("available").expect("the job exists")).await
}

#[tokio::test]
async fn the_job_store_conforms() {
    let postgres = Postgres::start();
    let url = postgres.url("public");
    let [first, second] = [(); 2].map(|()| PostgresJobs::new(&url).expect("a URL"));
    jobs::conformance(&first).await;
    jobs::shared_conformance(&first, &second).await;
}

#[tokio::test]
async fn a_job_exists_only_if_its_transaction_commits() {
    let postgres = Postgres::start();
    let mut connection = PgConnection::connect(&postgres.url("app")).await.expect("connected");
    let producer = Producer::new(DOUBLE).in_schema("public");
    assert!(matches!(producer.submit(&mut connection, 1).await, Err(SubmitError::NoTable)));
    let cluster = doubling_host(&postgres, "host").await;

    let mut transaction = connection.begin().await.expect("begun");
    let rolled_back = producer.submit(&mut transaction, 1).await.expect("inserted");
    transaction.rollback().await.expect("rolled back");
    let mut transaction = connection.begin().await.expect("begun");
    let keyed = SubmitOptions::new().key("order-7");
    let committed = producer.submit_with(&mut transaction, 2, &keyed).await.expect("inserted");
    assert_eq!(result(&cluster.jobs(DOUBLE).submit(5).await.expect("an open transaction holds up nobody")).await, 10);
    transaction.commit().await.expect("committed");

    assert_eq!(result_of(&cluster, &committed.id).await, 4);
    assert!(cluster.jobs(DOUBLE).get(&rolled_back.id).await.expect("available").is_none());
    assert!(producer.submit_with(&mut connection, 3, &keyed).await.expect("found").is_duplicate);
    assert!(cluster.jobs(DOUBLE).submit_once("order-7", 3).await.expect("found").is_duplicate());
    let short_lived = Producer::new(DOUBLE.keep_for(Duration::ZERO)).in_schema("public");
    let again = short_lived.submit_with(&mut connection, 3, &keyed).await.expect("inserted");
    assert_eq!((again.is_duplicate, result_of(&cluster, &again.id).await), (false, 6));

    let never = SubmitOptions::new().delay(Duration::MAX).priority(i8::MIN);
    producer.submit_with(&mut connection, 1, &never).await.expect("inserted");
    let plain =
        postgres.run("public", "INSERT INTO steersman_job (queue, parameters) VALUES ('double', '21') RETURNING id");
    assert_eq!(result_of(&cluster, &plain[0]).await, 42);
    assert_eq!(cluster.jobs(DOUBLE).stats().await.expect("available").delayed, 1);
    assert!(cluster.jobs(DOUBLE).get("no\0such'id").await.expect("available").is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_share_the_limit_and_lose_no_job_in_a_crash_of_the_database() {
    let mut postgres = Postgres::start();
    let gate = Arc::new(Semaphore::new(100));
    let counts = Arc::new([AtomicUsize::new(0), AtomicUsize::new(0)]);
    let mut hosts = Vec::new();
    for name in ["a", "b", "c"] {
        let cluster = builder(&postgres, name).start().await.expect("it starts");
        let state = (gate.clone(), counts.clone());
        let registered = cluster.functions().register_job(DOUBLE, async move |_, number| {
            let [running, peak] = &*state.1;
            peak.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            let _running = Decrement(running);
            state.0.acquire().await?.forget();
            Ok(2 * number)
        });
        registered.expect("the name is free");
        hosts.push(cluster);
    }
    let mut jobs = Vec::new();
    for number in 0..200 {
        jobs.push(hosts[number as usize % 3].jobs(DOUBLE).submit(number).await.expect("accepted"));
    }
    tokio::task::block_in_place(|| postgres.crash());
    gate.add_permits(10_000);
    tokio::task::block_in_place(|| postgres.restart());
    for (job, number) in jobs.iter().zip(0..) {
        assert_eq!(result(job).await, 2 * number);
    }
    assert!((1..=4).contains(&counts[1].load(Ordering::SeqCst)), "{counts:?}");
}

struct Decrement<'a>(&'a AtomicUsize);

impl Drop for Decrement<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_continue_on_a_standby_that_is_behind() {
    let mut postgres = Postgres::start();
    let cluster = doubling_host(&postgres, "host").await;
    let queue = cluster.jobs(DOUBLE);
    queue.pause().await.expect("available");
    let replicated = queue.submit(1).await.expect("accepted");
    let standby = tokio::task::block_in_place(|| postgres.copy());
    let lost = queue.submit(2).await.expect("accepted");
    tokio::task::block_in_place(|| postgres.fail_over(&standby));

    let later = queue.submit(3).await.expect("accepted");
    queue.resume().await.expect("available");
    assert_eq!((result(&replicated).await, result(&later).await), (2, 6));
    assert_eq!(timeout(TIMEOUT, lost.result()).await, Ok(Err(steersman::jobs::JobError::Deleted)));
}

/// The runtime has one thread, and the job blocks it until the lease has been renewed twice.
#[tokio::test]
async fn a_job_that_blocks_the_executor_keeps_its_lease() {
    let postgres = Arc::new(Postgres::start());
    let cluster = builder(&postgres, "host").start().await.expect("it starts");
    let database = postgres.clone();
    let registered = cluster.functions().register_job(DOUBLE, async move |_, number| {
        let mut versions = std::collections::BTreeSet::new();
        steersman_tests::wait::eventually(TIMEOUT, "the lease is renewed", || {
            versions.extend(database.run("public", "SELECT version FROM steersman_job_queue"));
            if versions.len() > 2 { Ok(()) } else { Err(format!("{versions:?}")) }
        });
        Ok(2 * number)
    });
    registered.expect("the name is free");
    assert_eq!(result(&cluster.jobs(DOUBLE).submit(1).await.expect("accepted")).await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_leaves_no_node_behind_and_does_not_wait_for_a_silent_database() {
    let postgres = Postgres::start();
    let labelled = doubling_host(&postgres, "labelled").await;
    labelled
        .edit("", "labelled", |node: &mut Node| drop(node.metadata.labels.insert("disk", "ssd".into())))
        .await
        .unwrap();
    labelled.shutdown(TIMEOUT).await;
    doubling_host(&postgres, "deploy-1").await.shutdown(TIMEOUT).await;
    let cluster = builder(&postgres, "deploy-2").start().await.expect("it starts");
    let nodes = cluster.list::<Node>(&Query::all()).await.expect("listed");
    assert_eq!(Vec::from_iter(nodes.iter().map(|node| node.metadata.name.as_str())), ["deploy-2", "labelled"]);

    let (started, mut starts) = mpsc::unbounded_channel();
    let registered = cluster.functions().register_job(DOUBLE, async move |_, _| {
        started.send(())?;
        std::future::pending().await
    });
    registered.expect("the name is free");
    cluster.jobs(DOUBLE).submit(1).await.expect("accepted");
    starts.recv().await;
    let _silent = postgres.pause();
    timeout(TIMEOUT, cluster.shutdown(Duration::from_millis(100))).await.expect("it gives up on the database");
}

#[tokio::test]
async fn jobs_are_in_backups_and_move_between_stores() {
    let postgres = Postgres::start();
    let cluster = builder(&postgres, "host").start().await.expect("it starts");
    let queue = cluster.jobs(DOUBLE);
    queue.set_concurrency(Some(7)).await.expect("available");
    let ids = Vec::from_iter(queue.submit_all(0..300).await.expect("accepted").iter().map(|job| job.id().to_owned()));
    let saved = Vec::from_iter(cluster.admin().save(SavedSecrets::Encrypted).await.expect("saved")).concat();
    cluster.stop().await;

    let directory = tempfile::tempdir().expect("a folder");
    let sqlite = format!("sqlite:{}", directory.path().join("objects.db").display());
    Box::pin(builder(&postgres, "host").move_state(sqlite.parse().expect("a store"))).await.expect("moved");
    let restored = postgres.url("restored");
    let state = StateFile::read(std::str::from_utf8(&saved).expect("text")).expect("a state");
    let initial = state.beginning(&super::keys(&postgres)).expect("the keys fit");
    SqlStore::postgres_from(&restored, super::keys(&postgres), &initial).await.expect("restored").close().await;

    for store in [sqlite, restored] {
        let cluster =
            builder(&postgres, "host").storage(store.parse().expect("a store")).start().await.expect("it starts");
        let stats = cluster.jobs(DOUBLE).stats().await.expect("available");
        assert_eq!((stats.waiting, stats.concurrency), (300, 7), "{store}");
        let queued = cluster.jobs(DOUBLE).list(JobPhase::Queued, 300).await.expect("listed");
        assert!(queued.iter().map(|job| job.id()).eq(ids.iter().map(String::as_str)), "{store}");
        cluster.functions().register_job(DOUBLE, async |_, number| Ok(2 * number)).expect("the name is free");
        assert_eq!(result_of(&cluster, &ids[299]).await, 598);
        cluster.stop().await;
    }
}
