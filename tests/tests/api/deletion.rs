//! Deletion: grace periods, namespaces, preconditions, collections.

use crate::fixture::{TestEnv, config, deployment, key};
use serde_json::json;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Part, Propagation, Selection, WriteOptions};
use steersman_domain::ports::Scope;
use steersman_domain::{Kind, Namespace, Pod, PodPhase, Uid};

#[tokio::test]
async fn a_bound_pod_waits_for_its_agent() {
    let env = TestEnv::new().await;
    env.node("n1", 1000).await;
    let p = env.pod("p", 100).await;
    let bind = |node: &str| steersman_application::client::Write::Bind {
        pod: p.clone(),
        uid: Uid::default(),
        node: node.into(),
    };
    env.write(vec![bind("n1")]).await.pop().expect("an answer").expect("bound");
    let ending = env.delete(&p).await.expect("begins");
    let meta = ending.object.meta();
    assert_eq!(meta.deletion_timestamp, Some(env.api.now().after(Duration::from_secs(30))));
    assert_eq!(meta.deletion_grace_period_seconds, Some(30));
    let at_once = DeleteOptions { grace_period_seconds: Some(0), ..DeleteOptions::default() };
    env.api.delete(&p, &at_once).await.expect("ends");
    assert!(matches!(env.api.get(&p).await, Err(ApiError::NotFound(_))));
}

#[tokio::test]
async fn pods_without_an_agent_are_deleted_immediately() {
    let env = TestEnv::new().await;
    let p = env.pod("p", 100).await;
    env.delete(&p).await.expect("goes");
    assert!(env.api.get(&p).await.is_err());
    env.node("n1", 1000).await;
    let mut bound = crate::fixture::pod("q", 100);
    bound["spec"]["nodeName"] = json!("n1");
    let q = env.create(Kind::Pod, bound).await.key.clone();
    env.update::<Pod>(&q, Part::Status, |p| p.status.phase = PodPhase::Succeeded).await.expect("ends");
    env.delete(&q).await.expect("goes");
    assert!(env.api.get(&q).await.is_err());
}

#[tokio::test]
async fn a_namespace_is_removed_after_its_finalizers() {
    let env = TestEnv::new().await;
    env.create(Kind::Namespace, json!({"metadata": {"name": "team"}})).await;
    let team = key(Kind::Namespace, "team");
    env.delete(&team).await.expect("begins");
    let main = env.update::<Namespace>(&team, Part::Main, |n| n.spec.finalizers.clear()).await.expect("ignored");
    assert_eq!(main.typed::<Namespace>().expect("a namespace").spec.finalizers, ["kubernetes"]);
    env.update::<Namespace>(&team, Part::Finalize, |n| n.spec.finalizers.clear()).await.expect("ends");
    assert!(env.api.get(&team).await.is_err());
    let error = env.delete(&key(Kind::Namespace, "default")).await.expect_err("kept").to_string();
    assert_eq!(error, "namespaces \"default\" is forbidden: this namespace may not be deleted");
}

#[tokio::test]
async fn preconditions_and_propagation_hold() {
    let env = TestEnv::new().await;
    let web = env.create(Kind::Deployment, deployment("web")).await;
    let other = DeleteOptions { uid: Some(Uid::from("other")), ..DeleteOptions::default() };
    assert!(matches!(env.api.delete(&web.key, &other).await, Err(ApiError::Conflict { .. })));
    let foreground = DeleteOptions { propagation: Some(Propagation::Foreground), ..DeleteOptions::default() };
    let ending = env.api.delete(&web.key, &foreground).await.expect("begins");
    assert_eq!(ending.object.meta().finalizers, ["foregroundDeletion"]);
    assert_eq!(ending.object.meta().generation, 2);
    let again = env.api.delete(&web.key, &DeleteOptions::default()).await.expect("is on its way");
    assert_eq!(again.revision, ending.revision);
}

#[tokio::test]
async fn a_collection_is_deleted_by_selector() {
    let env = TestEnv::new().await;
    for n in 0..5 {
        env.create(Kind::ConfigMap, config(&format!("c{n}"))).await;
    }
    let scope = Scope::namespaced(Kind::ConfigMap, "default");
    let selection = Selection { scope, ..Selection::default() };
    let deleted =
        env.api.delete_selected(&selection, &DeleteOptions::default(), &WriteOptions::default()).await.expect("all go");
    assert_eq!(deleted.len(), 5);
    assert!(env.api.list(&selection).await.expect("a list").items.is_empty());
}
