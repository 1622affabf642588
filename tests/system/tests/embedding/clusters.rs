//! Embedded clusters: several in one process, and no leftovers after a drop.

use crate::{TIMEOUT, WEB};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use steersman::domain::ports::{ConsensusRole, MetricsSource, PodReading};
use steersman::domain::{Deployment, Lease, Node, Pod};
use steersman::functions::Context;
use steersman::{Autoscaling, Cluster, Metrics, Snapshot};
use steersman_domain::usage::NodeUsage;
use tokio::runtime::Handle;

/// Waits until the executor has at most `max` tasks.
async fn tasks_at_most(max: usize) {
    let alive = || Handle::current().metrics().num_alive_tasks();
    for _ in 0..1000 {
        if alive() <= max {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("{} tasks are alive, {max} were before", alive());
}

async fn with_pods(cluster: &Cluster) {
    cluster.apply(WEB).await.expect("applied");
    let ready = |web: Option<&Deployment>| web.is_some_and(|web| web.status.ready_replicas == 3);
    cluster.wait_for(("", "web"), TIMEOUT, ready).await.expect("in time");
}

#[tokio::test]
async fn dropping_a_cluster_stops_all_of_it() {
    let before = Handle::current().metrics().num_alive_tasks();
    let dropped = Cluster::builder().simulated_nodes(3).listen("127.0.0.1:0".parse().expect("an address"));
    let dropped = dropped.start().await.expect("starts");
    let address = dropped.address().expect("it listens");
    with_pods(&dropped).await;
    tokio::net::TcpStream::connect(address).await.expect("it listens");
    let handle = dropped.handle().clone();
    drop(dropped);
    tasks_at_most(before).await;
    tokio::net::TcpStream::connect(address).await.expect_err("the listener is closed");
    // The handle still returns data, but no controller runs.
    assert_eq!(handle.list::<Pod>(&Default::default()).await.expect("listed").len(), 3);

    let stopped = Cluster::builder().simulated_nodes(3).start().await.expect("starts");
    with_pods(&stopped).await;
    stopped.stop().await;
    tasks_at_most(before).await;
}

const SLEEPS: &str = "
apiVersion: v1
kind: Pod
metadata: {name: sleeps}
spec: {runtimeClassName: process, containers: [{name: main, command: [sleep, '1000']}]}
";

#[tokio::test]
async fn nodes_offer_and_measure_what_the_host_chooses() {
    let second = Duration::from_secs(1);
    for (offered, metrics, is_measured) in
        [(&["process", "task"][..], Metrics::Processes, true), (&["process"], Metrics::Off, false)]
    {
        let data_dir = tempfile::tempdir().expect("a directory");
        let builder =
            Cluster::builder().data_dir(data_dir.path()).shim(crate::shim()).runtimes(offered).metrics(metrics);
        let cluster = builder.autoscaling(Autoscaling::default().window(second)).start().await.expect("starts");
        cluster.apply(SLEEPS).await.expect("applied");
        let runs = |pod: Option<&Pod>| pod.is_some_and(Pod::is_ready);
        cluster.wait_for(("", "sleeps"), TIMEOUT, runs).await.expect("in time");
        let since = cluster.clock().now();
        let usage = |snapshot: &Snapshot| snapshot.all::<Lease>().find_map(|lease| NodeUsage::of(lease));
        // Two windows plus a margin, since usage appears after one.
        let measured = |snapshot: &Snapshot| usage(snapshot).is_some_and(|usage| usage.at.0 >= since.after(second * 3));
        let snapshot = cluster.until("there are measurements", TIMEOUT, measured).await.expect("in time");
        assert_eq!(usage(&snapshot).is_some_and(|usage| usage.pods.len() == 1), is_measured);
        let handlers = snapshot.all::<Node>().flat_map(|node| &node.status.runtime_handlers);
        assert_eq!(handlers.map(|handler| handler.name.as_str()).collect::<Vec<_>>(), offered);
        cluster.stop().await;
    }
}

/// A custom metrics source that panics once, which ends a task of the node's agent.
#[derive(Default)]
struct PanicsOnce(AtomicU32);

#[async_trait::async_trait]
impl MetricsSource for PanicsOnce {
    async fn usage(&self) -> Vec<PodReading> {
        let before = self.0.fetch_add(1, Ordering::Relaxed);
        assert!(before != 2, "the meter of this test falls over");
        Vec::new()
    }
}

#[tokio::test]
async fn an_agent_that_panics_is_restarted_and_adopts_its_pods() {
    let second = Duration::from_secs(1);
    let meter = Arc::new(PanicsOnce::default());
    let builder = Cluster::builder().metrics(Metrics::Source(meter.clone()));
    let cluster = builder.autoscaling(Autoscaling::default().window(second)).start().await.expect("starts");
    let lives = Arc::new(AtomicU32::new(0));
    let count = lives.clone();
    let work = move |mut ctx: Context, (): ()| {
        count.fetch_add(1, Ordering::Relaxed);
        async move {
            ctx.answer_each(|(): ()| async move { Ok::<u32, String>(7) }).await;
        }
    };
    cluster.functions().register("works/on", work).expect("free");
    let pod =
        "{apiVersion: v1, kind: Pod, metadata: {name: stays}, spec: {containers: [{name: main, image: works/on}]}}";
    cluster.apply(pod).await.expect("applied");
    cluster
        .wait_for(("", "stays"), TIMEOUT, |pod: Option<&Pod>| pod.is_some_and(Pod::is_ready))
        .await
        .expect("in time");
    let measured = |_: &Snapshot| meter.0.load(Ordering::Relaxed) > 5;
    cluster.until("the next agent measures", TIMEOUT, measured).await.expect("in time");
    assert_eq!(cluster.reach("stays", "default").expect("a name").ask::<u32>(()).await.expect("answered"), 7);
    assert_eq!(lives.load(Ordering::Relaxed), 1, "it went on");
    // Only an agent can end it.
    cluster.delete::<Pod>("", "stays").await.expect("deleted");
    cluster.wait_for::<Pod>(("", "stays"), TIMEOUT, |pod| pod.is_none()).await.expect("gone");
}

#[tokio::test]
async fn clusters_in_one_process_are_isolated() {
    let start = async |name: &'static str| {
        let cluster = Cluster::builder().start().await.expect("starts");
        let response = move |mut ctx: Context, (): ()| async move {
            ctx.answer_each(|(): ()| async move { Ok::<String, String>(name.to_owned()) }).await;
        };
        cluster.functions().register("who/am_i", response).expect("free");
        cluster
    };
    let one = start("one").await;
    let two = start("two").await;
    let pod = "{apiVersion: v1, kind: Pod, metadata: {name: who}, spec: {containers: [{name: main, image: who/am_i}]}}";
    for cluster in [&one, &two] {
        cluster.apply(pod).await.expect("applied");
        cluster
            .wait_for(("", "who"), TIMEOUT, |pod: Option<&Pod>| pod.is_some_and(Pod::is_ready))
            .await
            .expect("in time");
    }
    for (cluster, name) in [(&one, "one"), (&two, "two")] {
        let response: String = cluster.reach("who", "default").expect("a name").ask(()).await.expect("answered");
        assert_eq!(response, name);
    }
    one.delete::<Pod>("", "who").await.expect("deleted");
    one.wait_for::<Pod>(("", "who"), TIMEOUT, |pod| pod.is_none()).await.expect("gone");
    assert!(two.get::<Pod>("", "who").await.expect("there").is_ready());
}

#[tokio::test]
async fn a_cluster_in_memory_can_listen() {
    let cluster = Cluster::builder().listen("127.0.0.1:0".parse().expect("an address")).start().await.expect("starts");
    let kubeconfig = cluster.kubeconfig().expect("it listens");
    assert!(kubeconfig.contains(&cluster.url().expect("it listens")), "{kubeconfig}");
    assert_eq!((cluster.kubeconfig_path(), cluster.data_dir()), (None, None));
    let silent = Cluster::builder().start().await.expect("starts");
    assert_eq!((silent.address(), silent.kubeconfig(), silent.url()), (None, None, None));
}

#[tokio::test]
async fn two_clusters_cannot_have_one_directory() {
    let directory = tempfile::tempdir().expect("a directory");
    let builder = || Cluster::builder().data_dir(directory.path()).nodes(0);
    let first = builder().start().await.expect("starts");
    let error = builder().start().await.expect_err("in use").to_string();
    assert!(error.contains("in use") && error.contains(&std::process::id().to_string()), "{error}");
    assert_nothing_lost(&first).await;
    first.stop().await;
    let again = builder().start().await.expect("free again");
    assert!(again.find::<Deployment>("", "web").await.expect("the query succeeds").is_some());
}

async fn assert_nothing_lost(cluster: &Cluster) {
    cluster.apply(WEB).await.expect("applied");
    assert!(cluster.find::<Deployment>("", "web").await.expect("the query succeeds").is_some());
}

#[tokio::test]
async fn a_single_server_leads_and_persists_its_log() {
    let directory = tempfile::tempdir().expect("a directory");
    for start in 1..=2 {
        let cluster = Cluster::builder().data_dir(directory.path()).nodes(0).start().await.expect("starts");
        let group = cluster.consensus();
        assert_eq!(group.append(start.into()).await, Ok(start));
        let state = group.state().await;
        assert_eq!((state.role, state.term, state.commit_index), (ConsensusRole::Leader, start, start));
        assert_eq!(group.entries(0, 10).await.expect("kept").len() as u64, start);
        cluster.stop().await;
    }
}

#[tokio::test]
async fn with_a_data_directory_only_the_images_of_functions_are_functions() {
    for (default, images, runtime) in [
        (None, &["work"][..], "task"),
        (None, &["nginx"], "container"),
        (None, &["work", "nginx"], "container"),
        (Some("container"), &["work"], "container"),
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        let builder = Cluster::builder().data_dir(directory.path()).storage(steersman::Storage::Memory).nodes(0);
        let builder = default.into_iter().fold(builder, steersman::ClusterBuilder::default_runtime);
        let cluster = builder.start().await.expect("starts");
        cluster.functions().register("work", async |_: steersman::functions::Context, (): ()| {}).expect("free");
        let containers: Vec<_> = images.iter().map(|name| serde_json::json!({"name": name, "image": name})).collect();
        let pod = serde_json::json!({"metadata": {"name": "a"}, "spec": {"containers": containers}});
        let pod: steersman::domain::Pod = serde_json::from_value(pod).expect("a pod");
        assert_eq!(cluster.create(pod).await.expect("created").spec.runtime_class_name, runtime, "{images:?}");
        cluster.stop().await;
    }
}
