//! Subresources of pods.

use crate::fixture::{PODS, TestEnv, node, pod};
use serde_json::json;

async fn bound() -> TestEnv {
    let env = TestEnv::new().await;
    env.post("/api/v1/nodes", &node("n")).await.expect(201);
    env.post(PODS, &pod("a")).await.expect(201);
    let binding = json!({"metadata": {"name": "a"}, "target": {"kind": "Node", "name": "n"}});
    let response = env.post(&format!("{PODS}/a/binding"), &binding).await.expect(201);
    assert_eq!((&response["kind"], &response["status"]), (&json!("Status"), &json!("Success")));
    env
}

#[tokio::test]
async fn a_pod_is_bound_once() {
    let env = bound().await;
    assert_eq!(env.get(&format!("{PODS}/a")).await.expect(200)["spec"]["nodeName"], "n");
    let again = json!({"metadata": {"name": "a"}, "target": {"kind": "Node", "name": "n"}});
    let message = env.post("/api/v1/namespaces/default/bindings", &again).await.failure(409, "Conflict");
    assert!(message.contains("already assigned"), "{message}");
    env.post(&format!("{PODS}/a/binding"), &json!({"target": {}})).await.failure(422, "Invalid");
}

#[tokio::test]
async fn evictions_of_both_versions_delete() {
    for version in ["policy/v1", "policy/v1beta1"] {
        let env = bound().await;
        let eviction = |name: &str| {
            json!({"apiVersion": version, "kind": "Eviction", "metadata": {"name": name, "namespace": "default"},
                "deleteOptions": {"gracePeriodSeconds": 5}})
        };
        let path = format!("{PODS}/a/eviction");
        env.post(&path, &eviction("b")).await.failure(400, "BadRequest");
        env.post(&format!("{path}?dryRun=All"), &eviction("a")).await.expect(201);
        assert!(env.get(&format!("{PODS}/a")).await.expect(200)["metadata"].get("deletionTimestamp").is_none());
        assert_eq!(env.post(&path, &eviction("a")).await.expect(201)["status"], "Success");
        let meta = env.get(&format!("{PODS}/a")).await.expect(200)["metadata"].clone();
        assert_eq!(meta["deletionGracePeriodSeconds"], 5);
    }
}

#[tokio::test]
async fn a_bound_pod_ends_with_grace_and_an_unbound_one_at_once() {
    let env = bound().await;
    let going = env.delete(&format!("{PODS}/a?gracePeriodSeconds=7")).await.expect(200);
    assert_eq!((&going["kind"], &going["metadata"]["deletionGracePeriodSeconds"]), (&json!("Pod"), &json!(7)));
    env.delete(&format!("{PODS}/a?gracePeriodSeconds=0")).await.expect(200);
    env.get(&format!("{PODS}/a")).await.failure(404, "NotFound");
}

#[tokio::test]
async fn log_options_are_passed_through() {
    let env = bound().await;
    let path = format!("{PODS}/a/log");
    let waiting = env.get(&path).await.failure(400, "BadRequest");
    assert!(waiting.contains("is waiting to start"), "{waiting}");
    let status = json!({"status": {"containerStatuses": [
        {"name": "main", "image": "one", "imageID": "", "ready": true, "restartCount": 0,
            "state": {"running": {"startedAt": "2024-01-01T00:00:00Z"}}},
    ]}});
    env.patch(&format!("{PODS}/a/status"), "strategic-merge", &status).await.expect(200);
    let query = "tailLines=2&sinceSeconds=60&timestamps=true&limitBytes=100&container=main";
    let response = env.get(&format!("{path}?{query}")).await;
    response.expect(200);
    assert!(response.headers["content-type"].to_str().is_ok_and(|t| t.starts_with("text/plain")));
    assert_eq!(
        std::str::from_utf8(&response.bytes).expect("text"),
        "n main tail=Some(2) since=Some(\"2023-12-31T23:59:00Z\") timestamps=true limit=Some(100)\nsecond\n"
    );
    for (query, code) in [
        ("tailLines=-1", 422),
        ("sinceSeconds=0", 422),
        ("limitBytes=0", 422),
        ("sinceSeconds=1&sinceTime=2024-01-01T00:00:00Z", 422),
        ("sinceTime=yesterday", 400),
        ("container=none", 400),
        ("previous=true", 400),
    ] {
        assert_eq!(env.get(&format!("{path}?{query}")).await.code, code, "{query}");
    }
}

#[tokio::test]
async fn the_proxy_of_a_node_asks_its_agent() {
    let env = bound().await;
    let response = env.get("/api/v1/nodes/n/proxy/metrics").await;
    assert!(response.failure(501, "NotImplemented").contains("node n does not serve metrics"));
    env.get("/api/v1/nodes/none/proxy/metrics").await.failure(404, "NotFound");
}

#[tokio::test]
async fn the_placement_of_a_pod_can_be_queried() {
    let env = bound().await;
    let explanation = env.get(&format!("{PODS}/a/explain")).await.expect(200);
    assert!(explanation["summary"].as_str().is_some_and(|s| !s.is_empty()), "{explanation}");
    env.get(&format!("{PODS}/none/explain")).await.failure(404, "NotFound");
}

#[tokio::test]
async fn the_address_of_a_pod_is_the_first_of_its_addresses() {
    let env = bound().await;
    let path = format!("{PODS}/a/status");
    for (status, ip) in
        [(json!({"podIPs": [{"ip": "10.0.0.1"}]}), "10.0.0.1"), (json!({"podIP": "10.0.0.2"}), "10.0.0.2")]
    {
        let status = env.patch(&path, "merge", &json!({"status": status})).await.expect(200)["status"].take();
        assert_eq!((&status["podIP"], &status["podIPs"]), (&json!(ip), &json!([{"ip": ip}])));
    }
}

#[tokio::test]
async fn mount_propagation_must_be_known_and_allowed() {
    let env = TestEnv::with_runtime("container", None).await;
    let mounting = |propagation: &str| {
        let mut mounting = pod("b");
        mounting["spec"]["volumes"] = json!([{"name": "v", "emptyDir": {}}]);
        mounting["spec"]["containers"][0]["volumeMounts"] =
            json!([{"name": "v", "mountPath": "/v", "mountPropagation": propagation}]);
        mounting
    };
    for (propagation, expected) in [("Shared", "Unsupported value"), ("Bidirectional", "only to privileged containers")]
    {
        let status = env.post(PODS, &mounting(propagation)).await.expect(422).to_string();
        assert!(status.contains(expected), "{status}");
    }
    let created = env.post(PODS, &mounting("HostToContainer")).await;
    let warnings = created.warnings().concat();
    assert!(!warnings.contains("mountPropagation"), "{warnings}");
    created.expect(201);
}
