//! The subresource `resize` of pods.

use crate::fixture::{PODS, TestEnv, TestResponse, node, pod};
use http::Method;
use serde_json::{Value, json};

fn sized(name: &str) -> Value {
    let mut pod = pod(name);
    let resources = json!({"requests": {"cpu": "1", "memory": "1Gi"}, "limits": {"cpu": "2", "memory": "1Gi"}});
    pod["spec"]["containers"][0]["resources"] = resources.clone();
    let sidecar =
        json!({"name": "side", "image": "one", "restartPolicy": "Always", "resources": {"requests": {"cpu": "0"}}});
    pod["spec"]["initContainers"] = json!([{"name": "init", "image": "one"}, sidecar]);
    pod
}

async fn resize(env: &TestEnv, list: &str, container: Value) -> TestResponse {
    env.patch(&format!("{PODS}/a/resize"), "strategic-merge", &json!({"spec": {list: [container]}})).await
}

fn requesting(name: &str, cpu: &str) -> Value {
    json!({"name": name, "resources": {"requests": {"cpu": cpu}}})
}

#[tokio::test]
async fn only_the_subresource_changes_resources_and_nothing_else() {
    let env = TestEnv::new().await;
    env.post(PODS, &sized("a")).await.expect(201);
    let mut container = requesting("main", "2");
    container["image"] = "two".into();
    let patch = json!({"metadata": {"labels": {"new": "yes"}}, "spec": {"containers": [container]}});
    env.patch(&format!("{PODS}/a"), "strategic-merge", &patch).await.failure(422, "Invalid");
    let pod = env.patch(&format!("{PODS}/a/resize"), "strategic-merge", &patch).await.expect(200);
    let main = &pod["spec"]["containers"][0];
    assert_eq!([&main["resources"]["requests"]["cpu"], &main["image"]], ["2", "one"]);
    assert!(pod["metadata"]["labels"].is_null() && pod["metadata"]["generation"] == 2, "{pod}");

    let applied = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"},
        "spec": {"containers": [{"name": "main", "image": "two", "resources": {"limits": {"cpu": "3"}}}]}});
    let apply = env.request(Method::PATCH, &format!("{PODS}/a/resize?fieldManager=scaler&force=true"));
    let pod = apply.body("application/apply-patch+yaml", applied.to_string()).send().await.expect(200);
    assert_eq!(pod["spec"]["containers"][0]["resources"]["limits"]["cpu"], "3");
    let owners = pod["metadata"]["managedFields"].as_array().expect("a list");
    let owned = owners.iter().find(|owner| owner["manager"] == "scaler").expect("an owner").to_string();
    assert!(owned.contains("f:cpu") && !owned.contains("f:image"), "{owned}");
}

#[tokio::test]
async fn invalid_resizes_are_rejected() {
    let env = TestEnv::new().await;
    env.post(PODS, &sized("a")).await.expect(201);
    let main = |resources: Value| json!({"name": "main", "resources": resources});
    let policy = |resource: &str| json!({"name": "main", "resizePolicy": [{"resourceName": resource, "restartPolicy": "NotRequired"}]});
    for (list, container, part) in [
        ("containers", requesting("main", "3"), "must be less than or equal to cpu limit"),
        ("containers", main(json!({"limits": {"memory": null}})), "resource limits cannot be removed"),
        ("containers", main(json!({"requests": {"ephemeral-storage": "1Gi"}})), "only cpu and memory"),
        (
            "containers",
            main(json!({"requests": {"memory": "7Ei"}, "limits": {"memory": "7Ei"}})),
            "exceed what any node",
        ),
        ("containers", json!({"name": "other", "image": "one"}), "containers may not be added or removed"),
        ("containers", policy("disk"), "Unsupported value: \"disk\""),
        ("initContainers", requesting("init", "1"), "non-sidecar init containers are immutable"),
    ] {
        let message = resize(&env, list, container).await.failure(422, "Invalid");
        assert!(message.contains(part), "{message}");
    }
    let running = json!({"status": {"containerStatuses": [{"name": "main", "state": {"running": {}}}]}});
    env.patch(&format!("{PODS}/a/status"), "merge", &running).await.expect(200);
    let message = resize(&env, "containers", requesting("main", "2")).await.failure(422, "Invalid");
    assert!(message.contains("without support for resize"), "{message}");

    env.post(PODS, &pod("b")).await.expect(201);
    let patch = json!({"spec": {"containers": [requesting("main", "1")]}});
    let message = env.patch(&format!("{PODS}/b/resize"), "strategic-merge", &patch).await.failure(422, "Invalid");
    assert!(message.contains("QOS Class may not change"), "{message}");
    let mut once = pod("c");
    once["spec"]["restartPolicy"] = "Never".into();
    once["spec"]["containers"][0]["resizePolicy"] =
        json!([{"resourceName": "cpu", "restartPolicy": "RestartContainer"}]);
    assert!(env.post(PODS, &once).await.failure(422, "Invalid").contains("must be 'NotRequired'"));
}

#[tokio::test]
async fn quotas_limit_ranges_and_the_node_bound_a_resize() {
    let env = TestEnv::new().await;
    env.post("/api/v1/nodes", &node("n")).await.expect(201);
    let mut bound = sized("a");
    bound["spec"]["nodeName"] = "n".into();
    env.post(PODS, &bound).await.expect(201);
    let message = resize(&env, "initContainers", requesting("side", "4")).await.failure(403, "Forbidden");
    assert!(message.contains("insufficient cpu"), "{message}");

    let quotas = "/api/v1/namespaces/default/resourcequotas";
    env.post(quotas, &json!({"metadata": {"name": "q"}, "spec": {"hard": {"cpu": "3"}}})).await.expect(201);
    resize(&env, "initContainers", requesting("side", "1500m")).await.expect(200);
    assert_eq!(env.get(&format!("{quotas}/q")).await.expect(200)["status"]["used"]["cpu"], "2500m");
    assert!(
        resize(&env, "containers", requesting("main", "2")).await.failure(403, "Forbidden").contains("exceeded quota")
    );

    let range = json!({"metadata": {"name": "r"}, "spec": {"limits": [{"type": "Pod", "min": {"cpu": "2"}}]}});
    env.post("/api/v1/namespaces/default/limitranges", &range).await.expect(201);
    assert!(
        resize(&env, "initContainers", requesting("side", "500m")).await.failure(403, "Forbidden").contains("minimum")
    );
}
