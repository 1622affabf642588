//! The subresource `ephemeralcontainers` of pods.

use crate::fixture::{PODS, TestEnv, pod};
use http::Method;
use serde_json::{Value, json};

fn with_containers(containers: &Value) -> Value {
    json!({"spec": {"ephemeralContainers": containers}})
}

#[tokio::test]
async fn only_the_subresource_adds_ephemeral_containers_and_it_changes_nothing_else() {
    let env = TestEnv::new().await;
    let path = format!("{PODS}/a/ephemeralcontainers");
    let mut manifest = pod("a");
    manifest["spec"]["ephemeralContainers"] = json!([{"name": "d", "image": "x", "stdin": true}]);
    assert!(env.post(PODS, &manifest).await.failure(422, "Invalid").contains("cannot be set on create"));
    env.post(PODS, &pod("a")).await.expect(201);
    env.patch(&format!("{PODS}/a"), "strategic-merge", &manifest).await.failure(422, "Invalid");

    manifest["metadata"]["labels"] = json!({"a": "b"});
    manifest["spec"]["containers"][0]["image"] = json!("other");
    let patched = env.patch(&path, "strategic-merge", &manifest).await;
    let warning = "spec.ephemeralContainers[0].image is stored but has no effect in the runtime process";
    assert_eq!(patched.warnings(), [format!("299 - \"{warning}\"")]);
    manifest["spec"]["ephemeralContainers"] = json!([{"name": "e", "image": "x"}]);
    let apply = env.request(Method::PATCH, &format!("{path}?fieldManager=test&force=true"));
    let applied = apply.body("application/apply-patch+yaml", manifest.to_string()).send().await.expect(200);
    assert_eq!(applied["spec"]["ephemeralContainers"].as_array().map(Vec::len), Some(2), "{applied}");
    assert_eq!(applied["spec"]["containers"][0]["image"], "one");
    assert_eq!((&applied["metadata"]["labels"], &applied["metadata"]["generation"]), (&Value::Null, &json!(3)));

    let mut labelled = applied;
    labelled["metadata"]["labels"] = json!({"a": "b"});
    env.put(&format!("{PODS}/a"), &labelled).await.expect(200);
}

#[tokio::test]
async fn invalid_ephemeral_containers_are_rejected() {
    let env = TestEnv::new().await;
    let path = format!("{PODS}/a/ephemeralcontainers");
    env.post(PODS, &pod("a")).await.expect(201);
    env.patch(&path, "strategic-merge", &with_containers(&json!([{"name": "d", "image": "x"}]))).await.expect(200);
    for (containers, message) in [
        (json!([{"name": "d", "image": "y"}]), "existing ephemeral containers \"d\" may not be changed"),
        (Value::Null, "existing ephemeral containers \"d\" may not be removed"),
        (json!([{"name": "main", "image": "x"}]), "name: Duplicate value: \"main\""),
        (json!([{"name": "e", "image": "x", "targetContainerName": "q"}]), "targetContainerName: Not found: \"q\""),
        (json!([{"name": "e", "image": "x", "ports": [{"containerPort": 1}]}]), "ports: Forbidden: cannot be set"),
    ] {
        let refusal = env.patch(&path, "strategic-merge", &with_containers(&containers)).await.failure(422, "Invalid");
        assert!(refusal.contains(message), "{refusal}");
    }
}
