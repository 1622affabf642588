//! Self reviews: own identity and own permissions.

use crate::fixture::{TestEnv, TestResponse, pod};
use serde_json::{Value, json};
use steersman_application::client::Write;
use steersman_domain::{Kind, Uid};

async fn review(env: &TestEnv, token: &str, path: &str, spec: Value) -> TestResponse {
    let value = if spec.is_null() { json!({}) } else { json!({"spec": spec}) };
    let token = format!("Bearer {token}");
    env.send("POST", path, &[("authorization", &token)], value.to_string().into_bytes()).await
}

/// Returns whether the owner of a token is allowed an action, and the reason.
async fn can_i(env: &TestEnv, token: &str, spec: Value) -> (bool, String) {
    let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    let response = review(env, token, path, spec).await;
    assert_eq!(response.code, 201, "{response:?}");
    let response = response.json();
    assert_eq!(response["kind"], "SelfSubjectAccessReview");
    let reason = response["status"]["reason"].as_str().unwrap_or_default().to_owned();
    (response["status"]["allowed"].as_bool().expect("an answer"), reason)
}

fn on(verb: &str, group: &str, resource: &str, name: &str) -> Value {
    json!({"resourceAttributes": {"verb": verb, "group": group, "resource": resource, "name": name, "namespace": "default"}})
}

#[tokio::test]
async fn an_access_review_can_include_the_subresource_in_the_resource() {
    let env = TestEnv::new().await;
    assert!(can_i(&env, "node-token", on("update", "", "services/status", "web")).await.0);
    assert!(!can_i(&env, "node-token", on("update", "", "services", "web")).await.0);
    assert!(!can_i(&env, "eve-token", on("update", "", "services/status", "web")).await.0);
}

#[tokio::test]
async fn an_access_review_matches_the_real_request() {
    let env = TestEnv::new().await;
    env.node("n1", 1000).await;
    env.create(Kind::Secret, json!({"metadata": {"name": "s"}})).await;
    let mut value = pod("p", 1);
    value["spec"]["volumes"] = json!([{"name": "v", "secret": {"secretName": "s"}}]);
    let p = env.create(Kind::Pod, value).await.key.clone();
    let secret = || on("get", "", "secrets", "s");
    assert!(can_i(&env, "admin-token", on("delete", "apps", "deployments", "")).await.0);
    assert!(!can_i(&env, "eve-token", on("get", "", "pods", "p")).await.0);
    assert!(can_i(&env, "eve-token", on("create", "authorization.k8s.io", "selfsubjectaccessreviews", "")).await.0);
    let (allowed, reason) = can_i(&env, "node-token", secret()).await;
    assert!(!allowed && reason.contains("no pod on node n1"), "{reason}");
    env.write(vec![Write::Bind { pod: p, uid: Uid::default(), node: "n1".into() }])
        .await
        .pop()
        .expect("one")
        .expect("binds");
    for (spec, expected) in [
        (secret(), true),
        (on("list", "", "secrets", ""), false),
        (on("get", "", "pods", "p"), true),
        (on("list", "", "pods", ""), false),
        (on("get", "apps", "deployments", "d"), false),
        (on("get", "", "unheardofs", ""), false),
    ] {
        let decision = can_i(&env, "node-token", spec.clone()).await;
        assert_eq!(decision.0, expected, "{spec} {decision:?}");
        let attributes = &spec["resourceAttributes"];
        let text = |field: &str| attributes[field].as_str().unwrap_or_default().to_owned();
        let root = if text("group").is_empty() { "/api/v1".into() } else { format!("/apis/{}/v1", text("group")) };
        let path = format!("{root}/namespaces/default/{}/{}", text("resource"), text("name"));
        let response = env.send("GET", &path, &[("authorization", "Bearer node-token")], Vec::new()).await;
        assert_eq!(response.code == 200, expected, "{path} {response:?}");
    }
    let own_pods = json!({"verb": "list", "resource": "pods", "fieldSelector": {"rawSelector": "spec.nodeName=n1"}});
    assert!(can_i(&env, "node-token", json!({"resourceAttributes": own_pods})).await.0);
    let path = |path: &str, verb: &str| json!({"nonResourceAttributes": {"path": path, "verb": verb}});
    assert!(can_i(&env, "eve-token", path("/openapi/v2", "get")).await.0);
    assert!(!can_i(&env, "eve-token", path("/openapi/v2", "delete")).await.0);
    assert!(!can_i(&env, "eve-token", path("/apis/steersman.io/v1/jointokens", "post")).await.0);
    assert!(!can_i(&env, "eve-token", path("/metrics", "get")).await.0);
    assert!(can_i(&env, "admin-token", path("/metrics", "get")).await.0);
}

#[tokio::test]
async fn users_can_review_their_identity_and_permissions() {
    let env = TestEnv::new().await;
    let me = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    let response = review(&env, "node-token", me, Value::Null).await;
    assert_eq!(response.code, 201, "{response:?}");
    let groups = json!(["system:nodes", "system:authenticated"]);
    assert_eq!(response.json()["status"], json!({"userInfo": {"username": "system:node:n1", "groups": groups}}));
    let rules = "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews";
    let spec = || json!({"namespace": "default"});
    let all = review(&env, "admin-token", rules, spec()).await.json();
    let everything = json!([{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}]);
    assert_eq!((&all["status"]["resourceRules"], &all["status"]["incomplete"]), (&everything, &json!(false)));
    let few = review(&env, "eve-token", rules, spec()).await.json();
    assert_eq!(few["status"]["resourceRules"].as_array().map(Vec::len), Some(2), "{few}");
    let node = review(&env, "node-token", rules, spec()).await.json();
    assert_eq!(node["status"]["incomplete"], true);
    assert!(
        node["status"]["evaluationError"].as_str().is_some_and(|e| e.contains("check access to one by name")),
        "{node}"
    );

    let access = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    for (path, spec, code, message) in [
        (rules, json!({}), 422, "Required value: namespace"),
        (access, json!({}), 422, "exactly one of"),
        (access, json!({"resourceAttributes": {}, "nonResourceAttributes": {}}), 422, "exactly one of"),
        (access, json!({"resourceAttributes": "pods"}), 400, "resourceAttributes"),
    ] {
        let response = review(&env, "admin-token", path, spec.clone()).await;
        assert_eq!(response.code, code, "{spec} {response:?}");
        assert!(response.json()["message"].to_string().contains(message), "{response:?}");
    }
    assert_eq!(env.request("GET", access, Value::Null).await.code, 405);
    assert_eq!(review(&env, "nobodys-token", me, Value::Null).await.code, 401);
}
