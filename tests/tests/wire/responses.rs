//! Responses: common headers, encodings and deprecated paths.

use crate::fixture::{CONFIG_MAPS, DEPLOYMENTS, PODS, TestEnv, deployment, node, pod};
use flate2::read::GzDecoder;
use http::{Method, header};
use serde_json::{Value, json};
use std::io::Read as _;

#[tokio::test]
async fn objects_that_are_sent_back_as_they_were_read_do_not_change() {
    let env = TestEnv::new().await;
    let template = deployment("web")["spec"]["template"].clone();
    let selector = json!({"matchLabels": {"app": "web"}});
    let claim = json!({"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}}}});
    let job = json!({"spec": {"template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "a", "image": "i"}]}}}});
    let spec = |spec: Value| json!({"metadata": {"name": "web"}, "spec": spec});
    for (collection, object, expected) in [
        ("/api/v1/nodes", node("web"), ("/spec", json!({}))),
        (PODS, pod("web"), ("/spec/containers/0/resources", json!({}))),
        (DEPLOYMENTS, deployment("web"), ("/spec/template/spec/containers/0/resources", json!({}))),
        (
            "/apis/apps/v1/namespaces/default/statefulsets",
            spec(json!({"selector": selector, "template": template, "volumeClaimTemplates": [claim]})),
            ("/status/availableReplicas", json!(0)),
        ),
        (
            "/apis/batch/v1/namespaces/default/cronjobs",
            spec(json!({"schedule": "@daily", "jobTemplate": job})),
            ("/status", json!({})),
        ),
        (
            "/api/v1/namespaces/default/services",
            spec(json!({"ports": [{"port": 80}]})),
            ("/status/loadBalancer", json!({})),
        ),
        (
            "/apis/policy/v1/namespaces/default/poddisruptionbudgets",
            spec(json!({"minAvailable": 1, "selector": selector})),
            ("/status/currentHealthy", json!(0)),
        ),
        (
            "/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers",
            spec(
                json!({"maxReplicas": 2, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}}),
            ),
            ("/status/currentReplicas", json!(0)),
        ),
    ] {
        env.post(collection, &object).await.expect(201);
        let path = format!("{collection}/web");
        let read = env.get(&path).await.expect(200);
        assert_eq!(read.pointer(expected.0), Some(&expected.1), "{collection}: {read}");
        assert_eq!(env.put(&path, &read).await.expect(200), read, "{collection}");
        let annotated = env.patch(&path, "merge", &json!({"metadata": {"annotations": {"a": "b"}}})).await.expect(200);
        assert_eq!(annotated["spec"], read["spec"], "{collection}");
    }
    let limits =
        json!([{"op": "add", "path": "/spec/template/spec/containers/0/resources/limits", "value": {"cpu": "1"}}]);
    let patched = env.patch(&format!("{DEPLOYMENTS}/web"), "json", &limits).await.expect(200);
    assert_eq!(patched["spec"]["template"]["spec"]["containers"][0]["resources"], json!({"limits": {"cpu": "1"}}));
}

#[tokio::test]
async fn events_without_a_time_say_so() {
    let env = TestEnv::new().await;
    let event = json!({"metadata": {"name": "e"}, "involvedObject": {"namespace": "default"}});
    let created = env.post("/api/v1/namespaces/default/events", &event).await.expect(201);
    assert!(created.as_object().expect("an event").get("eventTime").is_some_and(Value::is_null), "{created}");
}

#[tokio::test]
async fn responses_are_yaml_if_preferred() {
    let env = TestEnv::new().await;
    let created = env.config_map("a", "x").await;
    for path in [format!("{CONFIG_MAPS}/a"), CONFIG_MAPS.to_owned(), format!("{CONFIG_MAPS}/none")] {
        let response = env.request(Method::GET, &path).header(header::ACCEPT, "application/yaml").send().await;
        assert_eq!(response.headers["content-type"], "application/yaml", "{path}");
        let text = std::str::from_utf8(&response.bytes).expect("text");
        let read = steersman_kubernetes::yaml_documents(text).expect("YAML").pop();
        assert_eq!(read, Some(env.get(&path).await.json()), "{path}");
    }
    let watch = format!("{CONFIG_MAPS}?watch=1");
    env.request(Method::GET, &watch)
        .header(header::ACCEPT, "application/yaml")
        .send()
        .await
        .failure(406, "NotAcceptable");
    assert_eq!(created["data"]["k"], "v");
}

#[tokio::test]
async fn long_responses_are_compressed_if_accepted() {
    let env = TestEnv::new().await;
    for name in ["a", "b", "c"] {
        let data = json!({"metadata": {"name": name}, "data": {"k": "x".repeat(90_000)}});
        env.post(CONFIG_MAPS, &data).await.expect(201);
    }
    let get =
        async |path: &str| env.request(Method::GET, path).header(header::ACCEPT_ENCODING, "deflate, gzip").send().await;
    let list = get(CONFIG_MAPS).await;
    assert_eq!(list.headers["content-encoding"], "gzip");
    let mut text = Vec::new();
    GzDecoder::new(&list.bytes[..]).read_to_end(&mut text).expect("gzip");
    assert_eq!(text, env.get(CONFIG_MAPS).await.bytes);
    let short = get(&format!("{CONFIG_MAPS}/a")).await;
    assert!(short.headers.get("content-encoding").is_none());
    assert_eq!(short.expect(200)["metadata"]["name"], "a");
}

#[tokio::test]
async fn reviews_have_no_tables() {
    let env = TestEnv::new().await;
    let path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    let table = "application/json;as=Table;v=v1;g=meta.k8s.io";
    let ask = |accept: &str| {
        env.request(Method::POST, path).body("application/json", "{}").header(header::ACCEPT, accept).send()
    };
    ask(table).await.failure(406, "NotAcceptable");
    ask(&format!("{table},application/json")).await.expect(201);
}

#[tokio::test]
async fn components_are_healthy_while_the_server_is() {
    let env = TestEnv::new().await;
    let response = env.get("/api/v1/componentstatuses").await;
    let items = response.expect(200)["items"].as_array().cloned().expect("a list");
    assert!(items.len() == 3 && items.iter().all(|item| item["conditions"][0]["status"] == "True"), "{items:?}");
    assert_eq!(env.get("/api/v1/componentstatuses/scheduler").await.expect(200)["metadata"]["name"], "scheduler");
    env.get("/api/v1/componentstatuses/none").await.failure(404, "NotFound");
}
