//! Host programs on one database: each node has one holder, and the leader sees all heartbeats.

use crate::TIMEOUT;
use futures_util::future::join_all;
use std::sync::mpsc;
use std::time::Duration;
use steersman::compat::{self, KubernetesOrchestrator};
use steersman::domain::{ConfigMap, Lease};
use steersman::functions::{Context, Registry};
use steersman::http::User;
use steersman::{Autoscaling, Cluster, ClusterBuilder};
use steersman_store::SqlStore;
use steersman_tests::postgres::Postgres;
use tower_service::Service as _;

const POD: &str = "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: a, image: work}]}}";

fn builder(postgres: &Postgres) -> ClusterBuilder {
    Cluster::builder().storage(postgres.url("hosts").parse().expect("a URL")).encryption_keys(postgres.keys())
}

#[tokio::test]
async fn hosts_that_start_at_once_create_one_schema() {
    let postgres = Postgres::start();
    let keys = super::keys(&postgres);
    for round in 0..3 {
        let url = postgres.url(&format!("round_{round}"));
        let opened = join_all((0..3).map(|_| SqlStore::postgres(&url, keys.clone()))).await;
        assert!(opened.iter().any(Result::is_ok));
        for result in opened {
            match result {
                Ok(store) => store.close().await,
                // On a busy machine, the wait for the tables of another host can time out.
                Err(error) => {
                    let text = error.to_string();
                    assert!(!text.contains("duplicate") && !text.contains("already exists"), "{text}");
                }
            }
        }
    }
}

#[test]
fn orchestrators_have_nodes_of_their_own_and_run_a_pod_once() {
    let postgres = Postgres::start();
    let (sender, starts) = mpsc::channel();
    let functions = Registry::new();
    let work = move |ctx: Context, (): ()| {
        sender.send(ctx.pod().name.to_string()).expect("the test listens");
        async move { ctx.stopping().await }
    };
    functions.register("work", work).expect("free");
    let start = |name| KubernetesOrchestrator::start(name, builder(&postgres).functions(functions.clone()));
    let a = start("host-a").expect("starts");
    let b = start("host-b").expect("starts");
    assert_eq!(a.get_cluster_stats().total_nodes, 6);
    assert!(a.get_node_status("node-3").is_some() && a.get_node_status("host-b-node-3").is_some());
    let error = start("host-b").expect_err("its nodes are taken").to_string();
    assert!(error.contains("host-b-node-1") && error.contains("the running server host-b"), "{error}");

    // One for each node.
    let pod = compat::Pod { replicas: 6, cpu_request: 10.0, container_image: "work".into(), ..compat::Pod::default() };
    b.try_schedule_pod(compat::Pod { pod_id: "pod".into(), name: "app".into(), ..pod }).expect("scheduled");
    let mut names: Vec<String> = (0..6).map(|_| starts.recv_timeout(TIMEOUT).expect("it starts")).collect();
    a.stop();
    b.stop();
    names.extend(starts.try_iter());
    names.sort();
    assert_eq!(names, ["pod", "pod-2", "pod-3", "pod-4", "pod-5", "pod-6"]);

    // The names without a prefix are free, but the pods of this host are on the others.
    let b = start("host-b").expect("starts");
    let name = starts.recv_timeout(TIMEOUT).expect("it starts again");
    assert!(b.get_pod_status(&name).expect("there").node_id.starts_with("host-b-"));
    let renamed = start("host-c").expect("starts");
    assert_eq!(renamed.get_cluster_stats().total_nodes, 6, "it has the nodes of the stopped host");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_cluster_with_the_same_node_is_refused() {
    let postgres = Postgres::start();
    let first = builder(&postgres).start().await.expect("starts");
    let node = first.local_nodes().next().expect("one").to_owned();
    for second in [builder(&postgres), builder(&postgres).server_name("b").node_name(&node)] {
        let error = second.start().await.expect_err("the node is taken").to_string();
        assert!(error.starts_with(&format!("node {node}: the running server")), "{error}");
    }
    first.stop().await;
    let second = builder(&postgres).server_name("b").start().await.expect("the node is free");
    assert_eq!(second.local_nodes().collect::<Vec<_>>(), [node]);
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_holder_loses_its_node_and_a_holder_that_has_lost_it_ends_its_pods() {
    let postgres = Postgres::start();
    let first = builder(&postgres).node_name("one").start().await.expect("starts");
    let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
    let work = move |_: Context, (): ()| {
        // The receiver learns of the function's end from the drop of this sender.
        let (running, ended) = tokio::sync::oneshot::channel::<()>();
        sender.send(ended).expect("the test listens");
        async move {
            let _running = running;
            std::future::pending::<()>().await;
        }
    };
    first.functions().register("work", work).expect("free");
    first.apply(POD).await.expect("applied");
    let ended = tokio::time::timeout(TIMEOUT, events.recv()).await.expect("it starts").expect("open");

    // What a server leaves behind that takes the node, and then crashes.
    let entry = r#"{"server":"crashed","start":"1","isAsked":false}"#;
    let take = |record: &mut ConfigMap| drop(record.data.insert("one", entry.into()));
    first.edit("kube-system", "steersman-node-holders", take).await.expect("written");
    tokio::time::timeout(TIMEOUT, ended).await.expect("the function ends").expect_err("it sends nothing");
    let request = http::Request::get("/livez").body(axum::body::Body::empty()).expect("a request");
    let response = first.http().as_user(User::master("test")).call(request).await.expect("infallible");
    assert!(response.status().is_server_error(), "{}", response.status());

    let second = builder(&postgres).server_name("b").node_name("one").start().await.expect("nobody answers");
    second.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_listener_sees_the_heartbeats_of_other_hosts() {
    let postgres = Postgres::start();
    // Nodes report their usage with each heartbeat.
    let quick = Autoscaling::default().window(Duration::from_secs(1));
    let start = async |name: &str| {
        builder(&postgres).server_name(name).autoscaling(quick.clone()).start().await.expect("starts")
    };
    let leader = start("a").await;
    let follower = start("b").await;
    let node = follower.local_nodes().next().expect("one");
    assert!(node.starts_with("b-"), "{node}");
    let mut seen = None;
    for _ in 0..3 {
        let is_renewed = |lease: Option<&Lease>| lease.is_some_and(|lease| lease.spec.renew_time != seen);
        let lease = leader.wait_for(("kube-node-lease", node), TIMEOUT, is_renewed).await.expect("renewed");
        seen = lease.and_then(|lease| lease.spec.renew_time);
    }
    follower.stop().await;
    leader.stop().await;
}
