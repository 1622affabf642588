//! Evictions and disruption budgets.

use crate::fixture::{TestEnv, pod};
use http::StatusCode;
use serde_json::{Value, json};
use steersman_application::client::{ApiError, DeleteOptions, Part};
use steersman_domain::{Condition, Key, Kind, Pod, PodDisruptionBudget, PodPhase, Time};

/// Creates a running pod with a label.
async fn running(env: &TestEnv, name: &str, ready: bool) -> Key {
    let mut value = pod(name, 1);
    value["metadata"]["labels"] = json!({"app": "a"});
    let key = env.create(Kind::Pod, value).await.key.clone();
    let bind =
        steersman_application::client::Write::Bind { pod: key.clone(), uid: Default::default(), node: "n1".into() };
    env.write(vec![bind]).await.pop().expect("an answer").expect("bound");
    let updated = env.update::<Pod>(&key, Part::Status, |pod| {
        pod.status.phase = PodPhase::Running;
        pod.status.conditions.push(Condition::new("Ready", ready, "", "", Time::from_secs(1)));
    });
    updated.await.expect("updated");
    key
}

/// Creates a budget with the given status.
async fn budget(env: &TestEnv, name: &str, more: Value, current: i32, desired: i32, allowed: i32) -> Key {
    let mut value = json!({"metadata": {"name": name, "namespace": "default"},
        "spec": {"minAvailable": desired, "selector": {"matchLabels": {"app": "a"}}}});
    for (field, field_value) in more.as_object().expect("fields") {
        value["spec"][field] = field_value.clone();
    }
    let key = env.create(Kind::PodDisruptionBudget, value).await.key.clone();
    let counted = env.update::<PodDisruptionBudget>(&key, Part::Status, |budget| {
        budget.status.observed_generation = budget.metadata.generation;
        budget.status.current_healthy.0 = current;
        budget.status.desired_healthy.0 = desired;
        budget.status.disruptions_allowed.0 = allowed;
    });
    counted.await.expect("counted");
    key
}

fn options() -> DeleteOptions {
    DeleteOptions::default()
}

#[tokio::test]
async fn an_eviction_updates_the_budget_atomically() {
    let env = TestEnv::new().await;
    env.node("n1", 1000).await;
    let a = running(&env, "a", true).await;
    let b = running(&env, "b", true).await;
    let budget = budget(&env, "two", json!({}), 2, 1, 1).await;
    let plain = options();
    let (first, second) = tokio::join!(env.api.evict(&a, &plain), env.api.evict(&b, &plain));
    let refused = [first, second].into_iter().filter_map(Result::err).collect::<Vec<_>>();
    assert_eq!(refused.len(), 1, "one allowance lets one go: {refused:?}");
    let cause = "The disruption budget two needs 1 healthy pods and has 2 currently";
    assert_eq!(refused[0], ApiError::EvictionRefused { cause: cause.into(), retry_after_secs: 0 });
    let status = env.typed::<PodDisruptionBudget>(&budget).await.expect("there").status.clone();
    assert_eq!((status.disruptions_allowed.0, status.disrupted_pods.iter().count()), (0, 1));
}

#[tokio::test]
async fn dry_runs_and_refused_deletions_cost_nothing() {
    let env = TestEnv::new().await;
    env.node("n1", 1000).await;
    let a = running(&env, "a", true).await;
    let budget = budget(&env, "one", json!({}), 1, 0, 1).await;
    env.api.evict(&a, &DeleteOptions { dry_run: true, ..options() }).await.expect("it would go");
    let other = env.api.evict(&a, &DeleteOptions { uid: Some("other".into()), ..options() }).await;
    assert!(matches!(&other, Err(ApiError::Conflict { .. })), "{other:?}");
    let status = env.typed::<PodDisruptionBudget>(&budget).await.expect("there").status.clone();
    assert_eq!((status.disruptions_allowed.0, status.disrupted_pods.iter().count()), (1, 0));
    assert!(!env.typed::<Pod>(&a).await.expect("there").metadata.is_deleting());
}

#[tokio::test]
async fn unready_pods_are_evicted_according_to_the_policy() {
    let env = TestEnv::new().await;
    env.node("n1", 1000).await;
    let sick = running(&env, "sick", false).await;
    let key = budget(&env, "strict", json!({}), 1, 2, 0).await;
    assert!(matches!(env.api.evict(&sick, &options()).await, Err(ApiError::EvictionRefused { .. })));
    let lenient = env.update::<PodDisruptionBudget>(&key, Part::Main, |budget| {
        budget.spec.unhealthy_pod_eviction_policy = "AlwaysAllow".into();
    });
    lenient.await.expect("changed");
    env.api.evict(&sick, &options()).await.expect("an unready pod can be evicted");
}

#[tokio::test]
async fn a_blocked_eviction_names_the_budget_without_retry_after() {
    let env = TestEnv::new().await;
    env.node("n1", 1000).await;
    running(&env, "a", true).await;
    budget(&env, "one", json!({}), 1, 1, 0).await;
    let eviction =
        json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "a", "namespace": "default"}});
    let answer = env.request("POST", "/api/v1/namespaces/default/pods/a/eviction", eviction.clone()).await;
    assert_eq!(answer.code, StatusCode::TOO_MANY_REQUESTS);
    let cause = "The disruption budget one needs 1 healthy pods and has 1 currently";
    assert_eq!(answer.json()["details"], json!({"causes": [{"reason": "DisruptionBudget", "message": cause}]}));
    assert!(answer.headers.get("retry-after").is_none(), "clients would repeat the eviction by themselves");
    budget(&env, "another", json!({}), 1, 0, 1).await;
    let answer = env.request("POST", "/api/v1/namespaces/default/pods/a/eviction", eviction.clone()).await;
    let message = answer.json()["message"].to_string();
    assert!(message.contains("more than one PodDisruptionBudget"), "{message}");
}
