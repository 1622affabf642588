//! The annotations for Docker's behaviour, with the controllers and nodes that act on them.

use crate::fixture::{Setup, TestEnv, check};
use crate::history::State;
use crate::{Web, set_version};
use serde_json::{Value, json};
use std::time::Duration;
use steersman_application::client::Propagation;
use steersman_domain::compose::{CONTAINER_NAMES, DEPENDS_ON, RESTART, SERVICE_LABEL};
use steersman_domain::{ContainerState, EndpointSlice, Kind, Service};

const RUN_FOR: &str = "steersman.io/simulated-run-for";

/// Returns a Deployment of one pod, whose port opens two seconds after its start.
fn deployment(name: &str, annotations: &Value) -> Value {
    let mut deployment = Web { replicas: 1, ..Web::default() }.deployment();
    deployment["metadata"]["name"] = name.into();
    deployment["spec"]["selector"]["matchLabels"]["app"] = name.into();
    deployment["spec"]["template"]["metadata"] = json!({"labels": {"app": name}, "annotations": annotations});
    deployment
}

fn container_state<'a>(state: &'a State, app: &str) -> &'a ContainerState {
    &state.pods(app)[0].status.container_statuses[0].state
}

#[test]
fn workloads_start_in_the_order_of_their_dependencies() {
    check(
        Setup::default(),
        async |env| {
            env.create(deployment("web", &json!({DEPENDS_ON: "job/migrate=completed"}))).await;
            let annotations = json!({DEPENDS_ON: "deployment/db=healthy", RUN_FOR: "4s"});
            let template = json!({
                "metadata": {"labels": {"app": "migrate"}, "annotations": annotations},
                "spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": "migrate"}]},
            });
            let metadata = json!({"name": "migrate"});
            env.create(
                json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": {"template": template}}),
            )
            .await;
            env.advance(Duration::from_secs(20)).await;
            let waiting = container_state(&env.state().await, "migrate").waiting.clone().expect("it waits");
            assert_eq!(waiting.message, "deployment/db does not exist");

            env.create(deployment("db", &json!({}))).await;
            let state = env.until("web is ready", |state| state.available("web") == 1).await;
            let [db, web] = ["db", "web"].map(|app| container_state(&state, app).running.clone().expect("it runs"));
            let migration = container_state(&state, "migrate").terminated.clone().expect("it has ended");
            let db_healthy_at = db.started_at.map(|start| start.after(Duration::from_secs(2)));
            assert!(db_healthy_at <= migration.started_at, "{db:?} {migration:?}");
            assert!(migration.finished_at <= web.started_at, "{migration:?} {web:?}");
        },
        |_| {},
    );
}

#[test]
fn a_pod_that_has_completed_is_rolled_out_but_is_no_endpoint() {
    check(
        Setup::default(),
        async |env| {
            env.create(Web::service()).await;
            env.create(deployment("web", &json!({RESTART: "on-failure", RUN_FOR: "1s"}))).await;
            env.until("the first version is rolled out", |state| state.rolled_out("web", "v1", 1)).await;
            env.edit(Kind::Deployment, "web", |deployment| set_version(deployment, "v2")).await;
            env.until("the second version is rolled out", |state| state.rolled_out("web", "v2", 1)).await;
            env.advance(Duration::from_secs(60)).await;

            let state = env.state().await;
            let container = &state.pods("web")[0].status.container_statuses[0];
            assert!(container.state.terminated.is_some() && container.restart_count.0 == 0, "{container:?}");
            let slices = state.all::<EndpointSlice>().filter(|slice| slice.metadata.name.starts_with("web-"));
            let ready: Vec<_> = slices.flat_map(|slice| &slice.endpoints).map(|it| it.conditions.ready).collect();
            assert_eq!(ready, [Some(false)]);
        },
        |_| {},
    );
}

/// Starts `db`, then `api` and then `worker`, each of which needs the one before it. Each takes ten seconds to stop.
async fn start_chain(env: &TestEnv) {
    let mut service = Web::service();
    service["metadata"] =
        json!({"name": "db", "labels": {SERVICE_LABEL: "db"}, "annotations": {CONTAINER_NAMES: "p-db"}});
    service["spec"]["selector"] = json!({"app": "db"});
    env.create(service).await;
    for (name, dependency) in [("db", None), ("api", Some("db")), ("worker", Some("api"))] {
        let mut annotations = json!({"steersman.io/simulated-stop-after": "10s"});
        if let Some(dependency) = dependency {
            annotations[DEPENDS_ON] = format!("deployment/{dependency}=healthy").into();
        }
        let mut deployment = deployment(name, &annotations);
        deployment["spec"]["template"]["metadata"]["labels"][SERVICE_LABEL] = name.into();
        env.create(deployment).await;
    }
    env.until("the worker is ready", |state| state.available("worker") == 1).await;
}

/// Returns the seconds until a service has no pod.
async fn seconds_until_gone(env: &TestEnv, app: &str) -> u64 {
    let start = env.now();
    env.until("the pod is gone", |state| state.pods(app).is_empty()).await;
    env.now().saturating_sub(start).as_secs()
}

#[test]
fn services_that_are_deleted_together_stop_in_turn_and_keep_their_names() {
    check(
        Setup::default(),
        async |env| {
            start_chain(env).await;
            env.delete(Kind::Service, "db", Propagation::Background).await;
            for name in ["db", "api", "worker"] {
                env.delete(Kind::Deployment, name, Propagation::Background).await;
                env.advance(Duration::from_millis(100)).await;
            }
            assert!((9..13).contains(&seconds_until_gone(env, "worker").await));
            assert!(env.state().await.get::<Service>("db").is_some());
            assert!((9..13).contains(&seconds_until_gone(env, "api").await));
            assert!((9..13).contains(&seconds_until_gone(env, "db").await));
            assert!(env.state().await.get::<Service>("db").is_none());
        },
        |_| {},
    );
}

#[test]
fn dependents_that_stay_do_not_hold_a_deleted_service() {
    check(
        Setup::default(),
        async |env| {
            start_chain(env).await;
            env.delete(Kind::Service, "db", Propagation::Background).await;
            env.delete(Kind::Deployment, "db", Propagation::Background).await;
            assert!((9..13).contains(&seconds_until_gone(env, "db").await));
            assert!(env.state().await.get::<Service>("db").is_none());
        },
        |_| {},
    );
}
