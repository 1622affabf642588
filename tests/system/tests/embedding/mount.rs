//! The API in a router of the host program, with its path prefix and its authentication.

use axum::Router;
use axum::extract::Request;
use axum::middleware::{self, Next};
use axum::response::Response;
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use steersman::Cluster;
use steersman::http::User;
use tower_service::Service as _;

async fn call(router: &Router, method: &str, path: &str, body: Value) -> (u16, Value) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let request = http::Request::builder().method(method).uri(path).header("content-type", "application/json");
    let request = request.header("x-who", "ann").body(axum::body::Body::from(body)).expect("a request");
    let response = router.clone().call(request).await.expect("infallible");
    let code = response.status().as_u16();
    let bytes = response.into_body().collect().await.expect("whole").to_bytes();
    (code, serde_json::from_slice(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into()))
}

#[tokio::test]
async fn a_router_serves_the_api_beside_its_own_routes() {
    let cluster = Cluster::builder().start().await.expect("starts");
    let router = Router::new()
        .route("/hello", axum::routing::get(async || "own"))
        .nest_service("/cluster", cluster.http().as_user(User::master("host")));
    assert_eq!(call(&router, "GET", "/hello", Value::Null).await, (200, "own".into()));
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"k": "v"}});
    let maps = "/cluster/api/v1/namespaces/default/configmaps";
    assert_eq!(call(&router, "POST", maps, map).await.0, 201);
    let (code, list) = call(&router, "GET", maps, Value::Null).await;
    assert_eq!((code, &list["items"][0]["data"]["k"]), (200, &json!("v")));
    let (code, status) = call(&router, "POST", maps, json!("not an object")).await;
    assert_eq!((code, &status["reason"]), (400, &json!("BadRequest")), "{status}");
}

#[tokio::test]
async fn the_host_program_authenticates_requests() {
    let cluster = Cluster::builder().start().await.expect("starts");
    let bare = Router::new().fallback_service(cluster.http());
    let (code, status) = call(&bare, "GET", "/api/v1/nodes", Value::Null).await;
    assert_eq!((code, &status["reason"]), (401, &json!("Unauthorized")));

    let as_user = |user: User| {
        let layer = move |mut request: Request, next: Next| {
            let user = user.clone();
            async move {
                request.extensions_mut().insert(user);
                let response: Response = next.run(request).await;
                response
            }
        };
        Router::new().fallback_service(cluster.http()).layer(middleware::from_fn(layer))
    };
    let (code, status) = call(&as_user(User::new("ann", &[])), "GET", "/api/v1/nodes", Value::Null).await;
    assert_eq!(code, 403, "{status}");
    assert!(status["message"].as_str().is_some_and(|text| text.contains("User \"ann\"")), "{status}");
    assert_eq!(call(&as_user(User::master("ann")), "GET", "/api/v1/nodes", Value::Null).await.0, 200);
}

#[tokio::test]
async fn a_host_ends_open_watches_and_still_serves_other_requests() {
    let cluster = Cluster::builder().start().await.expect("starts");
    let api = cluster.http().as_user(User::master("host"));
    let router = Router::new().fallback_service(api.clone());
    let request = http::Request::get("/api/v1/pods?watch=1").body(axum::body::Body::empty()).expect("a request");
    let watch = router.clone().call(request).await.expect("infallible");
    assert_eq!(watch.status(), 200);
    api.end_streams();
    tokio::time::timeout(crate::TIMEOUT, watch.into_body().collect()).await.expect("it ends").expect("whole");
    assert_eq!(call(&router, "GET", "/api/v1/pods", Value::Null).await.0, 200);
    assert_eq!(call(&router, "GET", "/readyz", Value::Null).await.0, 503);
}
