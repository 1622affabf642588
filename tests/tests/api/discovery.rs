//! Discovery, health endpoints and authentication.

use crate::fixture::TestEnv;
use serde_json::{Value, json};

#[tokio::test]
async fn only_health_endpoints_allow_anonymous_requests() {
    let env = TestEnv::new().await;
    let stranger = [("authorization", "Bearer wrong")];
    for path in ["/healthz", "/livez", "/readyz"] {
        assert_eq!(env.send("GET", path, &stranger, Vec::new()).await.bytes, "ok", "{path}");
    }
    for path in ["/", "/version", "/api", "/openapi/v2", "/api/v1/secrets", "/nonsense"] {
        let response = env.send("GET", path, &stranger, Vec::new()).await;
        assert_eq!((response.code.as_u16(), &response.json()["reason"]), (401, &json!("Unauthorized")), "{path}");
    }
    let eve = [("authorization", "Bearer eve-token")];
    assert_eq!(env.send("GET", "/version", &eve, Vec::new()).await.code, 200);
    let refused = env.send("GET", "/api/v1/namespaces/default/secrets", &eve, Vec::new()).await;
    assert_eq!(
        refused.json()["message"],
        "secrets is forbidden: User \"eve\" cannot list resource \"secrets\" in API group \"\" in the namespace \"default\""
    );
    env.service.set_ready(false);
    assert_eq!(env.send("GET", "/readyz", &stranger, Vec::new()).await.code, 503);
}

#[tokio::test]
async fn discovery_is_complete_in_both_formats() {
    let env = TestEnv::new().await;
    let groups = env.request("GET", "/apis", Value::Null).await.json();
    for group in groups["groups"].as_array().expect("groups") {
        for version in group["versions"].as_array().expect("versions") {
            let path = format!("/apis/{}", version["groupVersion"].as_str().expect("a version"));
            assert_eq!(env.request("GET", &path, Value::Null).await.json()["kind"], "APIResourceList", "{path}");
        }
    }
    let accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json";
    let response = env.send("GET", "/apis", &[("accept", accept)], Vec::new()).await;
    assert_eq!(
        response.headers["content-type"],
        "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
    );
    let apps = &response.json()["items"][0];
    assert_eq!(
        (&apps["metadata"]["name"], &apps["versions"][0]["resources"][0]["resource"]),
        (&json!("apps"), &json!("deployments"))
    );
    assert_eq!(env.request("GET", "/apis/nothing.example", Value::Null).await.code, 404);
}

#[tokio::test]
async fn openapi_documents_are_served() {
    let env = TestEnv::new().await;
    let v2 = env.request("GET", "/openapi/v2", Value::Null).await;
    assert_eq!(v2.json()["swagger"], "2.0");
    let accept = [("accept", "application/com.github.proto-openapi.spec.v2@v1.0+protobuf")];
    let protobuf = env.send("GET", "/openapi/v2", &accept, Vec::new()).await;
    assert_eq!(protobuf.headers["content-type"], "application/com.github.proto-openapi.spec.v2.v1.0+protobuf");
    let index = env.request("GET", "/openapi/v3", Value::Null).await.json();
    assert!(index["paths"]["apis/apps/v1"].is_object());
    assert_eq!(env.request("GET", "/openapi/v3/apis/apps/v1", Value::Null).await.json()["openapi"], "3.0.0");
}
