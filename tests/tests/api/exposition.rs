//! `/metrics`: authorization, formats, and the metrics of nodes and pods.

use crate::fixture::TestEnv;
use crate::metrics::measured;
use serde_json::{Value, json};

async fn text(env: &TestEnv, path: &str, headers: &[(&str, &str)]) -> String {
    let response = env.send("GET", path, headers, Vec::new()).await;
    assert_eq!(response.code, 200, "{response:?}");
    String::from_utf8(response.bytes.to_vec()).expect("a text")
}

#[track_caller]
fn has(text: &str, line: &str) {
    assert!(text.lines().any(|known| known == line), "no {line:?} in\n{text}");
}

#[tokio::test]
async fn node_and_pod_metrics_use_kubernetes_names() {
    let env = measured().await;
    let text = text(&env, "/metrics", &[]).await;
    for line in [
        "# TYPE apiserver_request_total counter",
        "apiserver_request_total{code=\"201\",group=\"\",resource=\"nodes\",scope=\"resource\",subresource=\"\",verb=\"POST\",version=\"v1\"} 1",
        "steersman_pods{phase=\"Pending\"} 1",
        "kube_pod_status_phase{namespace=\"default\",pod=\"web\",phase=\"Pending\"} 1",
        "# TYPE container_cpu_usage_seconds_total counter",
        "container_cpu_usage_seconds_total{namespace=\"default\",pod=\"web\",container=\"main\",node=\"n1\"} 1.5",
        "container_memory_working_set_bytes{namespace=\"default\",pod=\"web\",container=\"main\",node=\"n1\"} 1048576",
        "kube_node_spec_unschedulable{node=\"n1\"} 0",
    ] {
        has(&text, line);
    }
}

#[tokio::test]
async fn series_of_each_pod_can_be_left_out() {
    let env = measured().await;
    let text = text(&env, "/metrics?pods=false", &[]).await;
    assert!(!text.contains("pod=\"web\""), "{text}");
    has(&text, "steersman_pods{phase=\"Pending\"} 1");
    assert_eq!(env.request("GET", "/metrics?pods=maybe", Value::Null).await.code, 400);
}

#[tokio::test]
async fn the_format_follows_the_accept_header() {
    let env = TestEnv::new().await;
    let of = async |accept: &str| {
        let headers = [("accept", accept)];
        let response = env.send("GET", "/metrics", &headers, Vec::new()).await;
        let kind = response.headers["content-type"].to_str().expect("a text").to_owned();
        (kind, response.bytes.ends_with(b"# EOF\n"))
    };
    assert_eq!(of("text/plain").await, ("text/plain; version=0.0.4; charset=utf-8".to_owned(), false));
    let accepted =
        "application/openmetrics-text;version=1.0.0,application/openmetrics-text;version=0.0.1;q=0.75,*/*;q=0.1";
    let open = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    assert_eq!(of(accepted).await, (open.to_owned(), true));
}

#[tokio::test]
async fn reading_metrics_requires_monitoring_permission() {
    let env = TestEnv::new().await;
    for (token, code) in
        [("admin-token", 200), ("watcher-token", 200), ("eve-token", 403), ("node-token", 403), ("x", 401)]
    {
        let headers = [("authorization", &*format!("Bearer {token}"))];
        let response = env.send("GET", "/metrics", &headers, Vec::new()).await;
        assert_eq!(response.code, code, "{token}: {response:?}");
    }
    let watcher = [("authorization", "Bearer watcher-token"), ("content-type", "application/json")];
    assert_eq!(env.send("GET", "/api/v1/pods", &watcher, Vec::new()).await.code, 403);
    let may = async |verb: &str| {
        let review = json!({"kind": "SelfSubjectAccessReview", "apiVersion": "authorization.k8s.io/v1",
            "spec": {"nonResourceAttributes": {"path": "/metrics", "verb": verb}}});
        let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
        env.send("POST", path, &watcher, review.to_string().into_bytes()).await.json()["status"]["allowed"].clone()
    };
    assert_eq!((may("get").await, may("post").await), (json!(true), json!(false)));
    assert_eq!(env.request("POST", "/metrics", json!({})).await.code, 405);
}

#[tokio::test]
async fn pushed_metrics_are_attributed_to_their_node() {
    let env = TestEnv::new().await;
    let node = [("authorization", "Bearer node-token")];
    let deliver = async |node_name: &str, family: &str, label: &str| {
        let series = json!([[[[label, "other"], ["service", "web"]], {"Count": 7}]]);
        let record = json!({family: {"help": "Connections.", "kind": "Counter", "series": series}});
        let path = format!("/apis/steersman.io/v1/nodes/{node_name}/metrics");
        env.send("POST", &path, &node, record.to_string().into_bytes()).await.code
    };
    assert_eq!(deliver("n1", "steersman_service_connections", "node").await, 200);
    has(&text(&env, "/metrics", &[]).await, "steersman_service_connections_total{node=\"n1\",service=\"web\"} 7");
    assert_eq!(deliver("n2", "steersman_service_connections", "node").await, 403, "it speaks for itself alone");
    assert_eq!(deliver("n1", "bad name", "node").await, 400);
    assert_eq!(deliver("n1", "good", "bad-label").await, 400);
    let path = "/apis/steersman.io/v1/nodes/n1/metrics";
    assert_eq!(env.send("POST", path, &node, b"[1]".to_vec()).await.code, 400);
    env.clock.advance(std::time::Duration::from_secs(61));
    assert!(!text(&env, "/metrics", &[]).await.contains("steersman_service_connections"), "its metrics are gone");
}
