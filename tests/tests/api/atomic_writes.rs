//! Atomic writes of several objects.

use crate::fixture::{TestEnv, object, pod};
use serde_json::json;
use std::sync::atomic::Ordering;
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Write, WriteOptions};
use steersman_domain::{Key, Kind, Pod, Uid};

fn atomic() -> WriteOptions {
    WriteOptions { atomic: true, ..WriteOptions::default() }
}

fn bind(pod: &Key, node: &str) -> Write {
    Write::Bind { pod: pod.clone(), uid: Uid::default(), node: node.into() }
}

fn config(name: &str) -> Write {
    Write::Create(object(Kind::ConfigMap, json!({"metadata": {"name": name, "namespace": "default"}})))
}

#[tokio::test]
async fn binds_on_several_nodes_are_one_transaction() {
    let env = TestEnv::new().await;
    env.node("n1", 1000).await;
    env.node("n2", 1000).await;
    let a = env.pod("a", 600).await;
    let b = env.pod("b", 600).await;
    let c = env.pod("c", 400).await;
    let before = env.store.commits.load(Ordering::Relaxed);
    let results = env.api.write(vec![bind(&a, "n1"), bind(&b, "n2"), bind(&c, "n1")], &atomic()).await;
    assert_eq!(env.store.commits.load(Ordering::Relaxed), before + 1);
    let nodes: Vec<String> = results
        .iter()
        .map(|a| a.as_ref().expect("bound").typed::<Pod>().expect("a pod").spec.node_name.to_string())
        .collect();
    assert_eq!(nodes, ["n1", "n2", "n1"]);
}

#[tokio::test]
async fn one_rejected_write_aborts_the_transaction_and_is_named() {
    let env = TestEnv::new().await;
    env.node("n1", 1000).await;
    env.node("n2", 1000).await;
    let a = env.pod("a", 600).await;
    let b = env.pod("b", 1200).await;
    let results = env.api.write(vec![bind(&a, "n1"), bind(&b, "n2")], &atomic()).await;
    let errors: Vec<String> = results.into_iter().map(|a| a.expect_err("refused").to_string()).collect();
    assert!(errors[1].contains("insufficient cpu: requested 1200, free 1000"), "{errors:?}");
    assert!(
        errors[0].contains("in the same transaction was rejected") && errors[0].contains("default/b"),
        "{errors:?}"
    );
    assert_eq!(env.typed::<Pod>(&a).await.expect("there").spec.node_name, "");
    // The ledger is unchanged as well.
    assert!(env.write(vec![bind(&a, "n1")]).await[0].is_ok());
}

#[tokio::test]
async fn creates_updates_and_deletes_can_be_atomic() {
    let env = TestEnv::new().await;
    env.api.write(vec![config("old")], &WriteOptions::default()).await;
    let old = Key::new(Kind::ConfigMap, "default", "old");
    let delete = Write::Delete(old.clone(), DeleteOptions::default());
    let exists = env.api.write(vec![config("new"), config("old")], &atomic()).await;
    assert!(matches!(&exists[1], Err(ApiError::AlreadyExists(key)) if *key == old), "{exists:?}");
    assert!(matches!(&exists[0], Err(ApiError::Conflict { .. })), "{exists:?}");
    let new = Key::new(Kind::ConfigMap, "default", "new");
    assert!(matches!(env.api.get(&new).await, Err(ApiError::NotFound(_))));
    let twice = env.api.write(vec![config("x"), config("x")], &atomic()).await;
    assert!(
        twice.iter().all(|a| matches!(a, Err(ApiError::BadRequest(reason)) if reason.contains("different"))),
        "{twice:?}"
    );
    let imagined =
        env.api.write(vec![config("new"), delete.clone()], &WriteOptions { dry_run: true, ..atomic() }).await;
    assert!(imagined.iter().all(Result::is_ok), "{imagined:?}");
    assert!(matches!(env.api.get(&new).await, Err(ApiError::NotFound(_))) && env.api.get(&old).await.is_ok());
    let done = env.api.write(vec![config("new"), delete], &atomic()).await;
    assert!(done.iter().all(Result::is_ok), "{done:?}");
    assert!(matches!(env.api.get(&old).await, Err(ApiError::NotFound(_))) && env.api.get(&new).await.is_ok());
}

#[tokio::test]
async fn a_gang_must_declare_its_size() {
    let env = TestEnv::new().await;
    for (annotations, expected) in [
        (json!({"scheduling.steersman.io/gang": "g"}), "gang-size]: Required value"),
        (json!({"scheduling.steersman.io/gang-size": "2"}), "[scheduling.steersman.io/gang]: Required value"),
        (
            json!({"scheduling.steersman.io/gang": "g", "scheduling.steersman.io/gang-size": "0"}),
            "Invalid value: \"0\": must be an integer from 1 to 10000",
        ),
        (
            json!({"scheduling.steersman.io/gang": "a b", "scheduling.steersman.io/gang-size": "2"}),
            "[scheduling.steersman.io/gang]: Invalid value: \"a b\"",
        ),
    ] {
        let mut value = pod("p", 1);
        value["metadata"]["annotations"] = annotations;
        let refused = env.try_create(Kind::Pod, value).await.expect_err("refused").to_string();
        assert!(refused.contains(expected), "{refused}");
    }
}
