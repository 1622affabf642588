//! Defaults that new pods get from their runtime and priority classes.

use crate::fixture::{TestEnv, key, pod};
use serde_json::{Value, json};
use steersman_domain::{Kind, Pod};

const PODS: &str = "/api/v1/namespaces/default/pods";

fn pod_with(name: &str, spec: &Value) -> Value {
    let mut pod = pod(name, 100);
    for (field, value) in spec.as_object().into_iter().flatten() {
        pod["spec"][field] = value.clone();
    }
    pod
}

/// Returns the error for a rejected pod.
async fn refused(env: &TestEnv, spec: Value) -> (u16, String) {
    let response = env.request("POST", PODS, pod_with("refused", &spec)).await;
    (response.code.as_u16(), response.json()["message"].as_str().unwrap_or_default().to_owned())
}

#[tokio::test]
async fn priorities_are_copied_from_classes() {
    let env = TestEnv::new().await;
    let made = async |name: &str, spec: Value| {
        let pod = env.create(Kind::Pod, pod_with(name, &spec)).await.typed::<Pod>().expect("a pod").clone();
        let spec = &pod.spec;
        (spec.priority, spec.priority_class_name.to_string(), spec.preemption_policy.as_deref().map(str::to_owned))
    };
    assert_eq!(made("before", json!({})).await.1, "");
    for class in [
        json!({"metadata": {"name": "usual"}, "value": 5, "globalDefault": true}),
        json!({"metadata": {"name": "modest"}, "value": 900, "preemptionPolicy": "Never"}),
    ] {
        env.create(Kind::PriorityClass, class).await;
    }
    assert_eq!(made("plain", json!({})).await.0, Some(5));
    let modest = made("modest", json!({"priorityClassName": "modest", "priority": 900})).await;
    assert_eq!(modest, (Some(900), "modest".into(), Some("Never".into())));
    // Deleting a class does not change existing pods.
    env.delete(&steersman_domain::Key::cluster(Kind::PriorityClass, "modest")).await.expect("there");
    let stored = env.typed::<Pod>(&key(Kind::Pod, "modest")).await.expect("there");
    assert_eq!(stored.spec.priority, Some(900));

    let (code, message) = refused(&env, json!({"priorityClassName": "modest"})).await;
    assert!(code == 403 && message.contains("no PriorityClass with name modest was found"), "{code} {message}");
    let (code, message) = refused(&env, json!({"priorityClassName": "usual", "priority": 6})).await;
    assert!(code == 422 && message.contains("admission computed 5"), "{code} {message}");
}

#[tokio::test]
async fn a_policy_that_contradicts_its_class_is_refused() {
    let env = TestEnv::new().await;
    let class = json!({"metadata": {"name": "modest"}, "value": 1, "preemptionPolicy": "Never"});
    env.create(Kind::PriorityClass, class).await;
    let spec = json!({"priorityClassName": "modest", "preemptionPolicy": "PreemptLowerPriority"});
    let (code, message) = refused(&env, spec).await;
    assert!(code == 422 && message.contains("spec.preemptionPolicy") && message.contains("Never"), "{code} {message}");
}

#[tokio::test]
async fn overhead_comes_from_the_runtime_class() {
    let env = TestEnv::new().await;
    let class = json!({"metadata": {"name": "heavy"}, "handler": "process", "overhead": {"podFixed": {"cpu": "250m"}}});
    env.create(Kind::RuntimeClass, class).await;
    let overhead = json!({"cpu": "250m"});
    for (name, spec) in [
        ("filled-in", json!({"runtimeClassName": "heavy"})),
        ("said-too", json!({"runtimeClassName": "heavy", "overhead": overhead})),
    ] {
        env.create(Kind::Pod, pod_with(name, &spec)).await;
        let found = env.request("GET", &format!("{PODS}/{name}"), Value::Null).await.json();
        assert_eq!(found["spec"]["overhead"], overhead, "{name}");
    }
    for spec in [json!({"runtimeClassName": "heavy", "overhead": {"cpu": "1"}}), json!({"overhead": overhead})] {
        let (code, message) = refused(&env, spec).await;
        assert!(code == 422 && message.contains("spec.overhead"), "{code} {message}");
    }
}

#[tokio::test]
async fn a_node_selector_must_not_contradict_the_runtime_class() {
    let env = TestEnv::new().await;
    let scheduling = json!({"nodeSelector": {"pool": "a"}});
    let class = json!({"metadata": {"name": "pooled"}, "handler": "process", "scheduling": scheduling});
    env.create(Kind::RuntimeClass, class).await;
    let spec = |pool: &str| json!({"runtimeClassName": "pooled", "nodeSelector": {"pool": pool, "disk": "fast"}});
    env.create(Kind::Pod, pod_with("agrees", &spec("a"))).await;
    let (code, message) = refused(&env, spec("b")).await;
    assert!(code == 403 && message.contains("pod.spec.nodeSelector[pool] = b"), "{code} {message}");
}

#[tokio::test]
async fn a_negative_grace_period_becomes_one_second() {
    let env = TestEnv::new().await;
    let spec = json!({"terminationGracePeriodSeconds": -1});
    let created = env.request("POST", PODS, pod_with("hasty", &spec)).await.json();
    assert_eq!(created["spec"]["terminationGracePeriodSeconds"], 1, "{created}");
    let mut again = created;
    again["spec"]["terminationGracePeriodSeconds"] = json!(-1);
    again["metadata"]["resourceVersion"] = json!("");
    let replaced = env.request("PUT", &format!("{PODS}/hasty"), again).await.json();
    assert_eq!(replaced["spec"]["terminationGracePeriodSeconds"], 1, "{replaced}");
}
