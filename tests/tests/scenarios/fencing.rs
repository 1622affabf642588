//! Unique pods on unreachable nodes: they end there before a replacement starts.

use crate::fixture::{Setup, TestEnv, check, node_name};
use crate::history::State;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use steersman::simulation::{SimulatedCluster, SimulatedLife};
use steersman_application::client::Propagation;
use steersman_application::controllers::cluster::api_access::ApiBoard;
use steersman_application::fencing::{ONE_SERVER, Servers};
use steersman_domain::{Event, Kind, Pod};

/// A StatefulSet with one pod, which tolerates an unreachable node for this many seconds.
fn database(toleration_s: i64) -> Value {
    let toleration = json!({
        "key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": toleration_s,
    });
    json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"},
        "spec": {
            "serviceName": "db", "replicas": 1, "selector": {"matchLabels": {"app": "db"}},
            "template": {
                "metadata": {"labels": {"app": "db"}},
                "spec": {"tolerations": [toleration], "containers": [{"name": "main", "image": "db"}]},
            },
        },
    })
}

/// Returns the number of machines that run a container of `db-0`.
async fn running(cluster: &SimulatedCluster) -> usize {
    let mut count = 0;
    for node in cluster.nodes() {
        let sandboxes = cluster.sandboxes(&node).await.expect("a known machine");
        let of_it = sandboxes.iter().filter(|sandbox| sandbox.spec.name == "db-0");
        count += usize::from(of_it.flat_map(|sandbox| &sandbox.containers).any(|container| container.exit.is_none()));
    }
    count
}

/// Checks four times per second that the pod does not run twice, and counts the checks at which it
/// ran.
fn monitor_uniqueness(env: &TestEnv) -> (steersman_driver::spawner::SpawnHandle, Arc<AtomicUsize>) {
    let cluster = env.cluster.clone();
    let seen = Arc::new(AtomicUsize::new(0));
    let checks = seen.clone();
    let watch = env.cluster.spawn("watch", async move {
        loop {
            let count = running(&cluster).await;
            assert!(count <= 1, "it runs {count} times at {:?}", cluster.now());
            checks.fetch_add(count, Ordering::Relaxed);
            cluster.sleep(Duration::from_millis(250)).await;
        }
    });
    (watch, seen)
}

fn ready(pod: Option<&Pod>, elsewhere_than: &str) -> bool {
    pod.is_some_and(|pod| pod.is_ready() && pod.spec.node_name != elsewhere_than)
}

#[test]
fn a_unique_pod_never_runs_twice_however_its_node_falls_silent() {
    for (seed, cut) in [(1, true), (2, false), (3, true), (4, false)] {
        let jitter = Duration::from_millis(200);
        check(
            Setup { seed, jitter, ..Setup::default() },
            async |env| {
                env.create(database(5)).await;
                let state = env.until("it serves", |s| ready(s.get::<Pod>("db-0"), "")).await;
                let lost = state.get::<Pod>("db-0").expect("there").spec.node_name.to_string();
                let (watch, checks) = monitor_uniqueness(env);
                // Either the agent is running but unreachable, or it has crashed and its pods keep
                // running.
                if cut {
                    env.cut(&lost, true)
                } else {
                    env.kill_agent(&lost)
                }
                let silent = env.now();
                let moved = |s: &State| ready(s.get::<Pod>("db-0"), &lost);
                env.within(Duration::from_secs(90), "it serves elsewhere", moved).await;
                let took = env.now() - silent;
                assert!(took > Duration::from_secs(40), "not before its node must have ended it: {took:?}");
                if cut {
                    env.cut(&lost, false)
                } else {
                    env.start_agent(&lost)
                }
                env.advance(Duration::from_secs(120)).await;
                assert!(ready(env.state().await.get::<Pod>("db-0"), &lost), "the one that returns late gives way");
                assert_eq!(running(&env.cluster).await, 1);
                assert!(checks.load(Ordering::Relaxed) > 400, "it was hardly ever seen to run");
                drop(watch);
            },
            |_| {},
        );
    }
}

#[test]
fn a_unique_pod_survives_a_silence_within_its_toleration() {
    for toleration_s in [60, -1] {
        check(
            Setup::default(),
            async |env| {
                let mut database = database(toleration_s);
                if toleration_s < 0 {
                    let tolerations = &mut database["spec"]["template"]["spec"]["tolerations"];
                    tolerations[0].as_object_mut().expect("an object").remove("tolerationSeconds");
                }
                env.create(database).await;
                let before = env.until("it serves", |s| ready(s.get::<Pod>("db-0"), "")).await;
                let before = before.get::<Pod>("db-0").expect("there").clone();
                env.cut(&before.spec.node_name, true);
                env.advance(Duration::from_secs(if toleration_s < 0 { 3_600 } else { 60 })).await;
                assert_eq!(running(&env.cluster).await, 1, "it runs on");
                env.cut(&before.spec.node_name, false);
                env.until("it serves", |s| ready(s.get::<Pod>("db-0"), "")).await;
                let after = env.state().await;
                let after = after.get::<Pod>("db-0").expect("there");
                assert_eq!(after.metadata.uid, before.metadata.uid);
                assert_eq!(after.status.container_statuses[0].restart_count.0, 0);
            },
            |_| {},
        );
    }
}

#[test]
fn a_fenced_pod_restarts_if_it_was_not_replaced() {
    let alone = node_name(0);
    check(
        Setup { nodes: 1, ..Setup::default() },
        async |env| {
            env.create(database(5)).await;
            let before = env.until("it serves", |s| ready(s.get::<Pod>("db-0"), "")).await;
            let uid = before.get::<Pod>("db-0").expect("there").metadata.uid.clone();
            env.cut(&alone, true);
            env.advance(Duration::from_secs(60)).await;
            assert_eq!(running(&env.cluster).await, 0, "the node cannot know that there is no other");
            env.advance(Duration::from_secs(600)).await;
            env.cut(&alone, false);
            let state = env.until("it serves again", |s| ready(s.get::<Pod>("db-0"), "")).await;
            assert_eq!(
                state.get::<Pod>("db-0").expect("there").metadata.uid,
                uid,
                "with every node lost none is given up"
            );
            let is_reported = |s: &State| s.all::<Event>().any(|event| event.reason == "Fenced");
            env.until("the node reports why it has stopped the pod", is_reported).await;
        },
        |_| {},
    );
}

/// A StatefulSet with one pod that has the default tolerations.
fn plain_database() -> Value {
    let mut database = database(0);
    database["spec"]["template"]["spec"]["tolerations"] = json!([]);
    database
}

/// A StatefulSet with one pod that asks for a quick replacement, but has a local volume.
fn database_with_volume() -> Value {
    let mut database = database(5);
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    database["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim}]);
    database
}

/// Asks the cluster to let its pods outlast its only server.
async fn keep_pods(env: &TestEnv) {
    env.edit(Kind::Namespace, "kube-system", |system| system["metadata"]["annotations"][ONE_SERVER] = "true".into())
        .await;
}

async fn serving(env: &TestEnv) -> Pod {
    let state = env.until("it serves", |s| ready(s.get::<Pod>("db-0"), "")).await;
    Pod::clone(state.get::<Pod>("db-0").expect("there"))
}

#[test]
fn a_pod_outlasts_the_only_server_or_a_partition_and_is_not_replaced() {
    for (seed, database) in [(1, plain_database()), (2, plain_database()), (3, database_with_volume())] {
        check(
            Setup { seed, jitter: Duration::from_millis(200), ..Setup::default() },
            async |env| {
                keep_pods(env).await;
                env.create(database).await;
                let before = serving(env).await;
                let (watch, _) = monitor_uniqueness(env);
                // The node cannot tell this from a server that is off. The server lives on, with two other nodes.
                env.cut(&before.spec.node_name, true);
                env.advance(Duration::from_secs(900)).await;
                assert_eq!(running(&env.cluster).await, 1, "it runs on");
                env.cut(&before.spec.node_name, false);
                let after = serving(env).await;
                assert_eq!(after.metadata.uid, before.metadata.uid);
                assert_eq!(after.status.container_statuses[0].restart_count.0, 0);
                drop(watch);
            },
            |_| {},
        );
    }
}

#[test]
fn a_pod_that_is_not_fenced_is_not_replaced_while_its_deletion_is_unconfirmed() {
    check(
        Setup::default(),
        async |env| {
            keep_pods(env).await;
            env.create(plain_database()).await;
            let before = serving(env).await;
            let (watch, _) = monitor_uniqueness(env);
            env.cut(&before.spec.node_name, true);
            env.delete(Kind::Pod, "db-0", Propagation::Background).await;
            env.advance(Duration::from_secs(900)).await;
            assert_eq!(env.state().await.get::<Pod>("db-0").expect("there").metadata.uid, before.metadata.uid);
            env.cut(&before.spec.node_name, false);
            let is_new = |pod: &Pod| pod.is_ready() && pod.metadata.uid != before.metadata.uid;
            env.until("it is replaced", |s| s.get::<Pod>("db-0").is_some_and(is_new)).await;
            drop(watch);
        },
        |_| {},
    );
}

#[test]
fn a_pod_that_is_not_fenced_restarts_without_a_server() {
    let crashes_once = |spec: &steersman_domain::ports::ContainerSpec| match spec.attempt {
        0 => SimulatedLife { exit: Some((Duration::from_secs(500), 1)), ..SimulatedLife::default() },
        _ => SimulatedLife::default(),
    };
    check(
        Setup { life: crashes_once, ..Setup::default() },
        async |env| {
            keep_pods(env).await;
            env.create(plain_database()).await;
            let node = serving(env).await.spec.node_name;
            env.cut(&node, true);
            env.advance(Duration::from_secs(600)).await;
            assert_eq!(running(&env.cluster).await, 1, "it runs again");
            env.cut(&node, false);
            assert_eq!(serving(env).await.status.container_statuses[0].restart_count.0, 1);
        },
        |_| {},
    );
}

#[test]
fn further_servers_make_a_pod_replaceable_only_once_its_node_knows() {
    let servers = |count| Servers { count, default_toleration: Duration::from_secs(300) };
    check(
        Setup::default(),
        async |env| {
            let board = Arc::<ApiBoard>::default();
            board.set_servers(servers(1));
            let controllers = env.run_controllers_with(&board);
            keep_pods(env).await;
            env.create(plain_database()).await;
            let before = serving(env).await;
            let node = before.spec.node_name.as_str();
            let (watch, _) = monitor_uniqueness(env);

            env.cut(node, true);
            board.set_servers(servers(3));
            env.advance(Duration::from_secs(900)).await;
            assert_eq!(running(&env.cluster).await, 1, "it runs on");
            env.cut(node, false);
            let is_replaceable = |s: &State| s.get::<Pod>("db-0").is_some_and(|pod| pod.patience().is_some());
            let state = env.until("it has its toleration back", is_replaceable).await;
            assert_eq!(state.get::<Pod>("db-0").expect("there").metadata.uid, before.metadata.uid);

            // The node never sees the restored toleration.
            env.cut(node, true);
            env.within(Duration::from_secs(450), "it serves elsewhere", |s| ready(s.get::<Pod>("db-0"), node)).await;
            env.cut(node, false);
            drop((watch, controllers));
            env.cluster.start_controllers();
        },
        |_| {},
    );
}

#[test]
fn an_administrator_frees_a_pod_that_is_not_fenced_by_a_taint_or_by_deleting_its_node() {
    for deletes_node in [false, true] {
        check(
            Setup::default(),
            async |env| {
                keep_pods(env).await;
                env.create(plain_database()).await;
                let node = serving(env).await.spec.node_name;
                env.cluster.lose_node(&node).expect("a node");
                env.advance(Duration::from_secs(600)).await;
                assert_eq!(running(&env.cluster).await, 0);
                if deletes_node {
                    env.delete(Kind::Node, &node, Propagation::Background).await;
                } else {
                    let taint =
                        json!({"key": "node.kubernetes.io/out-of-service", "value": "off", "effect": "NoExecute"});
                    env.edit(Kind::Node, &node, |node| node["spec"]["taints"] = json!([taint])).await;
                }
                env.within(Duration::from_secs(90), "it serves elsewhere", |s| ready(s.get::<Pod>("db-0"), &node))
                    .await;
            },
            |_| {},
        );
    }
}
