//! Reported metrics: written with `POST`, and read in the form that autoscalers use.

use crate::fixture::TestEnv;
use serde_json::{Value, json};

const QUEUE: &str = "/apis/external.metrics.k8s.io/v1beta1/namespaces/default/queue";
const CUSTOM: &str = "/apis/custom.metrics.k8s.io/v1beta2/namespaces/default";

#[tokio::test]
async fn reported_metrics_can_be_read() {
    let env = TestEnv::new().await;
    let orders = json!({"value": "12500m", "metricLabels": {"of": "orders"}, "windowSeconds": 30});
    assert_eq!(env.request("POST", QUEUE, orders).await.code, 201);
    assert_eq!(env.request("POST", QUEUE, json!({"value": 7})).await.code, 201);
    let get = async |path: &str| env.request("GET", path, Value::Null).await;
    let all = get(QUEUE).await.json();
    assert_eq!((&all["kind"], all["items"].as_array().map(Vec::len)), (&json!("ExternalMetricValueList"), Some(2)));
    let one = get(&format!("{QUEUE}?labelSelector=of%3Dorders")).await.json();
    let item = &one["items"][0];
    assert_eq!((&item["value"], &item["window"], &item["metricName"]), (&json!("12500m"), &json!(30), &json!("queue")));

    let pod = json!({"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "web", "labels": {"app": "web"}},
        "spec": {"containers": [{"name": "main", "image": "i"}]}});
    assert_eq!(env.request("POST", "/api/v1/namespaces/default/pods", pod).await.code, 201);
    for name in ["web", "other"] {
        let path = format!("{CUSTOM}/pods/{name}/requests");
        assert_eq!(env.request("POST", &path, json!({"value": "3"})).await.code, 201);
    }
    let named = get(&format!("{CUSTOM}/pods/web/requests")).await.json();
    assert_eq!(named["items"][0]["describedObject"], json!({"kind": "Pod", "namespace": "default", "name": "web"}));
    let items = async |query: &str| get(&format!("{CUSTOM}/pods/*/requests{query}")).await.json()["items"].clone();
    assert_eq!(items("").await.as_array().map(Vec::len), Some(2));
    assert_eq!(items("?labelSelector=app%3Dweb").await.as_array().map(Vec::len), Some(1));
    assert_eq!(get("/apis/custom.metrics.k8s.io/v1beta1").await.code, 200, "kubectl needs discovery");
}

#[tokio::test]
async fn invalid_reports_are_rejected_with_a_reason() {
    let env = TestEnv::new().await;
    for (path, body, code, words) in [
        (QUEUE.to_owned(), json!({"value": "many"}), 422, "invalid quantity many"),
        (QUEUE.to_owned(), json!({"valeu": "1"}), 400, "unknown field `valeu`"),
        (QUEUE.to_owned(), json!([]), 400, "send {\"value\": \"12\"}"),
        (
            format!("{CUSTOM}/pods/*/requests"),
            json!({"value": "1"}),
            400,
            "replace * in the path with the object's name",
        ),
        (format!("{CUSTOM}/wonders/web/requests"), json!({"value": "1"}), 404, ""),
    ] {
        let response = env.request("POST", &path, body).await;
        let message = response.json()["message"].as_str().unwrap_or_default().to_owned();
        assert_eq!(response.code, code, "{path}: {message}");
        assert!(message.contains(words), "{path}: {message}");
    }
    let gone = env.request("GET", &format!("{CUSTOM}/pods/web/requests"), Value::Null).await;
    assert_eq!(gone.code, 404);
    let eve = [("authorization", "Bearer eve-token")];
    assert_eq!(env.send("GET", QUEUE, &eve, Vec::new()).await.code, 403);
}
