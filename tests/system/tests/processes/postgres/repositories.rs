//! Repositories in PostgreSQL: alone, shared by two programs, and below a cluster.

use super::TIMEOUT;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman::compat::{self, KubernetesOrchestrator};
use steersman::domain::ports::{NodeRepository, PodRepository, RepositoryLock};
use steersman::domain::testing::{node, pod, repository};
use steersman::repositories::PostgresRepository;
use steersman::services::{PodScheduler, ScheduleError};
use steersman::{Cluster, Settings};
use steersman_tests::postgres::Postgres;

async fn connect(postgres: &Postgres, schema: &str) -> Arc<PostgresRepository> {
    Arc::new(PostgresRepository::connect(&postgres.url(schema)).await.expect("connected"))
}

#[tokio::test]
async fn the_repositories_conform_and_two_programs_overbook_no_node() {
    let postgres = Postgres::start();
    let first = connect(&postgres, "public").await;
    repository::pods(&*first).await;
    repository::nodes(&*first).await;

    // Like two programs, they share nothing but the database.
    let programs = [first.clone(), connect(&postgres, "public").await];
    let schedulers = programs.map(|repository| PodScheduler::new(repository.clone(), repository));
    for round in 0..10 {
        NodeRepository::save(&*first, node(&format!("n{round}"), 15)).await.expect("saved");
        let both = schedulers.iter().zip(["x", "y"]);
        let results = join_all(both.map(|(it, name)| it.schedule_pod(pod(&format!("{name}{round}"), 10)))).await;
        let refused = results.iter().filter(|result| matches!(result, Err(ScheduleError::Unschedulable(_))));
        assert_eq!((results.iter().flatten().count(), refused.count()), (1, 1), "{results:?}");
    }
}

/// The orchestrator blocks the only thread of the runtime that has made the connections.
#[tokio::test]
async fn an_orchestrator_starts_with_the_saved_pods_and_restarts_with_its_own() {
    let postgres = Postgres::start();
    let large = |id: &str| compat::Pod { pod_id: id.into(), cpu_request: 10.0, ..Default::default() };
    let start = |repository: &Arc<PostgresRepository>| {
        let builder = Cluster::builder().repositories(repository.clone(), repository.clone());
        KubernetesOrchestrator::start("host", builder).expect("starts")
    };
    let repository = connect(&postgres, "public").await;
    let mut saved = steersman::domain::Pod::from(large("saved"));
    saved.spec.node_name = "node-1".into();
    PodRepository::save(&*repository, saved).await.expect("saved");

    let k8s = start(&repository);
    assert_eq!(k8s.get_pod_status("saved").expect("seen").node_id, "node-1");
    assert!(k8s.schedule_pod(large("second")));
    drop(k8s);

    let k8s = start(&connect(&postgres, "public").await);
    assert!(k8s.schedule_pod(large("third")));
    assert!(!k8s.schedule_pod(large("fourth")), "each node has one");
    assert_eq!(PodRepository::list(&*repository, None).await.expect("listed").len(), 3);
}

async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds().await {
        assert!(Instant::now() < deadline, "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn a_cluster_takes_its_lock_again_after_a_restart_of_the_database() {
    let mut postgres = Postgres::start();
    let settings: Settings = toml::from_str(&format!("repositories = '{}'", postgres.url("public"))).expect("valid");
    let cluster = Cluster::builder().nodes(0).settings(settings).start().await.expect("starts");
    cluster.create(pod("before", 1)).await.expect("created");
    postgres.crash();
    postgres.restart();
    let held = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND granted";
    eventually("the lock", async || postgres.run("public", held) == ["1"]).await;
    eventually("a write", async || cluster.create(pod("after", 1)).await.is_ok()).await;
    cluster.stop().await;
    assert_eq!(PodRepository::list(&*connect(&postgres, "public").await, None).await.expect("listed").len(), 2);
}

#[tokio::test]
async fn a_cluster_stops_writing_when_another_has_got_its_lock() {
    let postgres = Postgres::start();
    let own = connect(&postgres, "public").await;
    let cluster = Cluster::builder().nodes(0).repositories(own.clone(), own).start().await.expect("starts");
    let other = connect(&postgres, "public").await;
    let end_holder = async {
        let waiting = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted";
        eventually("the other waits", async || postgres.run("public", waiting) == ["1"]).await;
        postgres
            .run("public", "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory' AND granted");
    };
    let (lock, ()) = tokio::join!(other.acquire_lock(RepositoryLock::Cluster), end_holder);
    drop(lock.expect("taken"));

    let error = cluster.create(pod("late", 1)).await.expect_err("refused").to_string();
    assert!(error.contains("another cluster") || error.contains("dropped this cluster's lock"), "{error}");
    let is_dead =
        async || cluster.diagnose().await.findings.iter().any(|it| it.cause.contains("not live: another cluster"));
    eventually("the server is not live", is_dead).await;
    cluster.stop().await;
    assert_eq!(PodRepository::list(&*other, None).await, Ok(Vec::new()));
}
