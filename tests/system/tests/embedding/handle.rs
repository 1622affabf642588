//! Create, read, watch and wait, with the same code for a live and a simulated cluster.

use crate::{TIMEOUT, WEB};
use std::time::Duration;
use steersman::domain::{ConfigMap, Deployment, Namespace, Node, ObjectMeta, Pod};
use steersman::simulation::StartError;
use steersman::{ApiError, ApplyError, Cluster, Handle, Query, WaitError, WatchEvent};

fn config(name: &str, label: &str) -> ConfigMap {
    let mut metadata = ObjectMeta { name: name.into(), ..ObjectMeta::default() };
    metadata.labels.insert("tier", label.into());
    ConfigMap { metadata, ..ConfigMap::default() }
}

async fn live() -> Cluster {
    Cluster::builder().simulated_nodes(2).start().await.expect("starts")
}

/// A sequence of operations that must behave the same in every cluster.
async fn exercise_api(cluster: &Handle) {
    let made = cluster.create(config("a", "web")).await.expect("created");
    assert_eq!((made.metadata.namespace.as_str(), made.metadata.uid.0.is_empty()), ("default", false));
    let again = cluster.create(config("a", "web")).await.expect_err("it is there");
    assert!(matches!(again, ApiError::AlreadyExists(_)), "{again}");
    cluster.create(config("b", "db")).await.expect("created");

    let named = |list: Vec<std::sync::Arc<ConfigMap>>| list.iter().map(|c| c.metadata.name.clone()).collect::<Vec<_>>();
    let query = Query::namespace("").label("tier in (web,api)");
    assert_eq!(named(cluster.list(&query).await.expect("listed")), ["a"], "no name means the default namespace");
    let query = Query::namespace("elsewhere");
    assert_eq!(named(cluster.list(&query).await.expect("listed")), Vec::<String>::new());
    let query = Query::namespace("default").label("tier in (web,db)").label("tier!=db");
    assert_eq!(named(cluster.list(&query).await.expect("listed")), ["a"]);
    let query = Query::all().field("metadata.name=b");
    assert_eq!(named(cluster.list(&query).await.expect("listed")), ["b"]);
    let torn = cluster.list::<ConfigMap>(&Query::all().label("tier in web")).await.expect_err("torn");
    assert!(torn.to_string().contains("invalid label selector \"tier in web\""), "{torn}");

    let edited = cluster.edit::<ConfigMap>("default", "a", |map| {
        map.metadata.labels.insert("tier", "api".into());
    });
    let edited = edited.await.expect("edited");
    let same = cluster.edit::<ConfigMap>("default", "a", |_| {}).await.expect("nothing to do");
    assert_eq!(same.metadata.resource_version, edited.metadata.resource_version, "nothing is written in vain");
    let now = cluster.get::<ConfigMap>("default", "a").await.expect("there");
    assert_eq!(now.metadata.labels.get("tier").expect("labelled"), "api");

    cluster.delete::<ConfigMap>("", "a").await.expect("deleted");
    assert!(cluster.find::<ConfigMap>("", "a").await.expect("the query succeeds").is_none());
    let gone = cluster.get::<ConfigMap>("", "a").await.expect_err("gone");
    assert_eq!(gone.to_string(), "configmaps \"a\" not found");
    assert!(cluster.delete::<ConfigMap>("", "a").await.is_err());
    assert_eq!(cluster.get::<Namespace>("", "default").await.expect("there").metadata.namespace, "");
}

/// Performs a rollout while watching it.
async fn roll_out(cluster: &Handle) {
    let applied = cluster.apply(WEB).await.expect("applied");
    assert_eq!(applied[0].object.kind().to_string(), "Deployment");
    let ready = |web: Option<&Deployment>| web.is_some_and(|web| web.status.ready_replicas == 3);
    let web = cluster.wait_for(("default", "web"), TIMEOUT, ready).await.expect("in time").expect("there");
    assert_eq!(web.status.available_replicas, 3);
    let snapshot =
        cluster.until("two nodes", TIMEOUT, |snapshot| snapshot.all::<Node>().count() >= 2).await.expect("in time");
    assert_eq!(snapshot.all::<Pod>().filter(|pod| pod.is_ready()).count(), 3);

    let mut pods = cluster.watch::<Pod>(&Query::namespace("default").label("app=web")).expect("watched");
    for _ in 0..3 {
        let event = pods.next().await.expect("an event");
        assert!(matches!(&event, WatchEvent::Applied(pod) if pod.is_ready()), "{event:?}");
    }
    cluster.delete::<Deployment>("", "web").await.expect("deleted");
    let mut left = 3;
    while left > 0 {
        left -= usize::from(matches!(pods.next().await.expect("an event"), WatchEvent::Deleted(_)));
    }
    cluster.wait_for::<Deployment>(("", "web"), TIMEOUT, |web| web.is_none()).await.expect("gone");
}

#[tokio::test]
async fn the_handle_works_on_a_live_cluster() {
    let cluster = live().await;
    exercise_api(&cluster).await;
    roll_out(&cluster).await;
    cluster.stop().await;
}

#[test]
fn the_handle_works_on_a_simulated_cluster() {
    let mut simulation = Cluster::builder().simulated_nodes(2).simulated_time(7).start().expect("starts");
    simulation
        .run(async |cluster| {
            exercise_api(cluster).await;
            roll_out(cluster).await;
        })
        .expect("ends");
    assert_eq!(simulation.cluster().nodes().len(), 2);
}

#[tokio::test]
async fn a_timed_out_wait_reports_the_cause() {
    let cluster = Cluster::builder().start().await.expect("starts");
    cluster.apply(&WEB.replace("{containers", "{runtimeClassName: process, containers")).await.expect("applied");
    let has_status = |snapshot: &steersman::Snapshot| {
        snapshot.all::<Pod>().filter(|pod| pod.status.conditions.iter().any(|c| c.reason == "Unschedulable")).count()
            == 3
    };
    cluster.until("the pods have a status", TIMEOUT, has_status).await.expect("in time");
    let brief = Duration::from_millis(1);
    let error = cluster.until("pods serve", brief, |_| false).await.expect_err("in vain");
    let text = error.to_string();
    assert!(matches!(error, WaitError::Timeout(_)));
    assert!(text.starts_with("timed out after 1ms waiting for: pods serve\n") && text.contains("process"), "{text}");
    let error = cluster.wait_for::<Pod>(("", "none"), brief, |pod| pod.is_some()).await.expect_err("in vain");
    assert!(error.to_string().contains("the condition on pod none"), "{error}");
}

#[tokio::test]
async fn bad_manifests_are_refused_with_a_reason() {
    let cluster = Cluster::builder().start().await.expect("starts");
    let cases = [
        ("a: [", "not YAML"),
        ("{apiVersion: v1, metadata: {name: a}}", "a document has no kind: a manifest needs"),
        ("services:\n  web:\n    image: nginx\n", "it is a Compose file"),
        ("{apiVersion: v1, kind: Pot, metadata: {name: a}}", "unknown kind \"v1\" \"Pot\""),
        ("{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {kontainers: []}}", "spec.kontainers"),
        ("{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: []}}", "spec.containers: Required"),
    ];
    for (manifest, words) in cases {
        let error: ApplyError = cluster.apply(manifest).await.expect_err("refused");
        assert!(error.to_string().contains(words), "{manifest}: {error}");
    }
    let broken = Pod { metadata: ObjectMeta { name: "B!".into(), ..ObjectMeta::default() }, ..Pod::default() };
    let error = cluster.create(broken).await.expect_err("refused").to_string();
    assert!(error.contains("metadata.name") && error.contains("spec.containers"), "{error}");
}

#[test]
fn a_simulation_rejects_features_that_need_the_host() {
    let directory = tempfile::tempdir().expect("a directory");
    let error = Cluster::builder().data_dir(directory.path()).simulated_time(1).start().expect_err("refused");
    assert!(matches!(error, StartError::NeedsMachine(_)));
    assert!(error.to_string().starts_with("a data directory is not available in virtual time"), "{error}");
    let listening = Cluster::builder().listen("127.0.0.1:0".parse().expect("an address"));
    assert!(listening.simulated_time(1).start().expect_err("refused").to_string().contains("an address to listen on"));
}
