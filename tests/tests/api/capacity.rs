//! Node capacity: no binding, outdated or concurrent, exceeds it.

use crate::fixture::{TestEnv, pod};
use serde_json::json;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Part, Write, WriteOptions};
use steersman_domain::{Key, Kind, NodeLedger, Pod, PodPhase, Uid};

fn bind(pod: &Key, node: &str) -> Write {
    Write::Bind { pod: pod.clone(), uid: Uid::default(), node: node.into() }
}

async fn allocated(env: &TestEnv, node: &str) -> (i64, i64) {
    let stored = env.store_get(&Key::cluster(Kind::NodeLedger, node)).await;
    let ledger = stored.and_then(|s| s.typed::<NodeLedger>().cloned()).expect("a ledger");
    (ledger.allocated.cpu_milli, ledger.allocated.pods)
}

impl TestEnv {
    async fn store_get(&self, key: &Key) -> Option<Arc<steersman_domain::Stored>> {
        use steersman_domain::ports::Store as _;
        self.store.get(key, None).await.expect("the store answers")
    }
}

#[tokio::test]
async fn bindings_in_a_batch_fail_independently() {
    let env = TestEnv::new().await;
    env.node("n1", 1000).await;
    let a = env.pod("a", 600).await;
    let b = env.pod("b", 600).await;
    let c = env.pod("c", 300).await;
    let gone = Key::new(Kind::Pod, "default", "gone");
    let results = env.write(vec![bind(&a, "n1"), bind(&gone, "n1"), bind(&b, "n1"), bind(&c, "n1")]).await;
    assert!(results[0].is_ok() && results[3].is_ok(), "{results:?}");
    assert!(matches!(results[1], Err(ApiError::NotFound(_))));
    let error = results[2].as_ref().expect_err("does not fit").to_string();
    assert!(error.contains("insufficient cpu: requested 600, free 400"), "{error}");
    assert_eq!(allocated(&env, "n1").await, (900, 2));
    let bound = env.typed::<Pod>(&a).await.expect("there");
    assert_eq!((bound.spec.node_name.as_str(), bound.status.conditions[0].kind.as_str()), ("n1", "PodScheduled"));
    let again = env.write(vec![bind(&a, "n1")]).await.pop().expect("an answer").expect_err("bound").to_string();
    assert!(again.contains("pod a is already assigned to node \"n1\""), "{again}");
}

#[tokio::test]
async fn capacity_is_released_when_a_pod_ends() {
    let env = TestEnv::new().await;
    env.node("n1", 1000).await;
    let a = env.pod("a", 600).await;
    let b = env.pod("b", 400).await;
    env.write(vec![bind(&a, "n1"), bind(&b, "n1")]).await;
    assert_eq!(allocated(&env, "n1").await, (1000, 2));
    env.update::<Pod>(&a, Part::Status, |p| p.status.phase = PodPhase::Failed).await.expect("ends");
    assert_eq!(allocated(&env, "n1").await, (400, 1));
    let at_once = DeleteOptions { grace_period_seconds: Some(0), ..DeleteOptions::default() };
    env.api.delete(&a, &at_once).await.expect("goes");
    assert_eq!(allocated(&env, "n1").await, (400, 1));
    env.delete(&Key::cluster(Kind::Node, "n1")).await.expect("goes");
    assert_eq!(allocated(&env, "n1").await, (400, 1));
    env.api.delete(&b, &at_once).await.expect("goes");
    assert!(env.store_get(&Key::cluster(Kind::NodeLedger, "n1")).await.is_none());
}

#[tokio::test]
async fn a_pod_created_with_a_node_name_is_checked_against_the_ledger() {
    let env = TestEnv::new().await;
    env.node("n1", 500).await;
    let placed = |name: &str, node: &str| {
        let mut value = pod(name, 400);
        value["spec"]["nodeName"] = json!(node);
        value
    };
    env.create(Kind::Node, json!({"metadata": {"name": "joining"}})).await;
    let cases = [("a", "n1", ""), ("b", "n1", "OutOfcpu"), ("c", "n2", "NodeNotFound"), ("d", "joining", "")];
    for (name, node, reason) in cases {
        let stored = env.create(Kind::Pod, placed(name, node)).await;
        let p = stored.typed::<Pod>().expect("a pod");
        assert_eq!(p.status.reason, reason, "{name}");
        assert_eq!(p.status.phase == PodPhase::Failed, !reason.is_empty());
    }
    assert_eq!(allocated(&env, "joining").await, (400, 1));
    assert_eq!(allocated(&env, "n1").await, (400, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn simultaneous_schedulers_never_oversubscribe() {
    let env = Arc::new(TestEnv::new().await);
    env.node("n1", 1000).await;
    let mut pods = Vec::new();
    for n in 0..64 {
        pods.push(env.pod(&format!("p{n}"), 50).await);
    }
    let tasks: Vec<_> = pods
        .into_iter()
        .map(|pod| {
            let env = env.clone();
            tokio::spawn(async move { env.write(vec![bind(&pod, "n1")]).await.pop().expect("an answer").is_ok() })
        })
        .collect();
    let mut bound = 0;
    for task in tasks {
        bound += usize::from(task.await.expect("no task panics"));
    }
    assert_eq!(bound, 20);
    assert_eq!(allocated(&env, "n1").await, (1000, 20));
}

#[tokio::test]
async fn host_ports_count_as_capacity() {
    let env = TestEnv::new().await;
    env.node("n1", 1000).await;
    let with_port = |name: &str| {
        let mut value = pod(name, 1);
        value["spec"]["containers"][0]["ports"] = json!([{"containerPort": 80, "hostPort": 8080}]);
        value
    };
    let a = env.create(Kind::Pod, with_port("a")).await.key.clone();
    let b = env.create(Kind::Pod, with_port("b")).await.key.clone();
    let results = env.api.write(vec![bind(&a, "n1"), bind(&b, "n1")], &WriteOptions::default()).await;
    assert!(results[0].is_ok());
    assert!(results[1].as_ref().is_err_and(|e| e.to_string().contains("host port TCP/0.0.0.0/8080 is in use")));
}
