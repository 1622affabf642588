//! Repositories in PostgreSQL: alone, shared by two programs, and below a cluster.

use futures_util::future::join_all;
use std::sync::Arc;
use steersman::Cluster;
use steersman::compat::{self, KubernetesOrchestrator};
use steersman::domain::ports::{NodeRepository, PodRepository};
use steersman::domain::testing::{node, pod, repository};
use steersman::repositories::PostgresRepository;
use steersman::services::{PodScheduler, ScheduleError};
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
