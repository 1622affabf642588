//! Aggregated API servers.

use crate::fixture::TestEnv;
use crate::tls_server::TlsServer;
use http::request::Parts;
use http::{HeaderName, Method, header};
use serde_json::{Value, json};
use steersman_http::User;

const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
const FLOWERS: &str = "/apis/garden.example/v1/namespaces/default/flowers";

/// Lists its resource in discovery, and otherwise describes the request.
fn garden(request: &Parts, body: Value) -> Value {
    let all = |name| request.headers.get_all(name).iter().filter_map(|value| value.to_str().ok()).collect::<Vec<_>>();
    json!({"resources": [{"name": "flowers", "kind": "Flower", "namespaced": true, "verbs": ["list"]}],
        "uri": request.uri.to_string(), "user": all("x-remote-user"), "groups": all("x-remote-group"), "body": body})
}

/// Registers the Service `hook`, and returns the condition of the first check.
async fn register(env: &TestEnv, server: &TlsServer) -> Value {
    let mut frames = env.watch(&format!("{API_SERVICES}?watch=1")).await;
    let spec = json!({"group": "garden.example", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 1,
        "service": {"namespace": "default", "name": "hook"}, "caBundle": server.certificate});
    env.post(API_SERVICES, &json!({"metadata": {"name": "v1.garden.example"}, "spec": spec})).await.expect(201);
    frames.next().await.expect("it is added");
    frames.next().await.expect("it is checked")["object"]["status"]["conditions"][0].take()
}

async fn discovered(env: &TestEnv) -> Value {
    let accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
    let groups = env.request(Method::GET, "/apis").header(header::ACCEPT, accept).send().await.expect(200);
    groups["items"].as_array().and_then(|groups| groups.last()).expect("a group")["versions"][0].clone()
}

#[tokio::test]
async fn authorized_requests_reach_the_server_with_their_user() {
    let env = TestEnv::new().await;
    let server = TlsServer::start(garden).await;
    let service = json!({"metadata": {"name": "hook"}, "spec": {"ports": [{"port": 443}]}});
    env.post("/api/v1/namespaces/default/services", &service).await.expect(201);
    let slice = json!({"metadata": {"name": "hook", "labels": {"kubernetes.io/service-name": "hook"}}, "addressType": "IPv4",
        "endpoints": [{"addresses": ["127.0.0.1"]}], "ports": [{"port": server.port}]});
    env.post("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", &slice).await.expect(201);
    assert_eq!(register(&env, &server).await["status"], "True");
    assert_eq!(discovered(&env).await["resources"][0]["resource"], "flowers");

    let forged = HeaderName::from_static("x-remote-user");
    let request = env.request(Method::POST, &format!("{FLOWERS}?dryRun=All")).header(forged, "other");
    let seen = request.body("application/json", "[1]").send().await.expect(200);
    assert_eq!((&seen["user"], &seen["groups"][0]), (&json!(["admin"]), &json!("system:masters")));
    assert_eq!((&seen["uri"], &seen["body"]), (&json!(format!("{FLOWERS}?dryRun=All")), &json!([1])));
    let refused = env.request_as(User::new("guest", &[]), Method::GET, FLOWERS).send().await.failure(403, "Forbidden");
    assert!(refused.contains(r#"cannot list resource "flowers""#), "{refused}");
    env.get(&format!("{FLOWERS}/../../other/flowers")).await.failure(404, "NotFound");
}

#[tokio::test]
async fn a_missing_service_makes_the_group_unavailable() {
    let env = TestEnv::new().await;
    let server = TlsServer::start(garden).await;
    assert_eq!(register(&env, &server).await["reason"], "ServiceNotFound");
    assert_eq!(discovered(&env).await["freshness"], "Stale");
    assert!(env.get(FLOWERS).await.failure(503, "ServiceUnavailable").ends_with(r#"service "hook" not found"#));
}

#[tokio::test]
async fn a_builtin_group_is_not_replaced() {
    let env = TestEnv::new().await;
    let spec = json!({"group": "metrics.k8s.io", "version": "v1beta1", "groupPriorityMinimum": 100, "versionPriority": 1,
        "service": {"namespace": "default", "name": "hook"}, "insecureSkipTLSVerify": true});
    let created = env.post(API_SERVICES, &json!({"metadata": {"name": "v1beta1.metrics.k8s.io"}, "spec": spec})).await;
    assert!(created.warnings()[0].contains("Steersman serves metrics.k8s.io/v1beta1 itself"));
    env.get("/apis/metrics.k8s.io/v1beta1/nodes").await.expect(200);
}
