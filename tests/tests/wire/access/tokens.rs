//! Tokens of service accounts.

use super::rule;
use crate::fixture::{CONFIG_MAPS, PODS, TOKEN, TestEnv, TestResponse, node, pod};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use http::{Method, header};
use serde_json::{Value, json};
use std::time::Duration;
use steersman_domain::ports::Entropy as _;
use steersman_domain::testing::SeededEntropy;
use steersman_http::User;

const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
const ROBOT_TOKEN: &str = "/api/v1/namespaces/default/serviceaccounts/robot/token";

/// Returns a cluster whose service account `robot` lists ConfigMaps.
async fn cluster() -> TestEnv {
    let env = TestEnv::new().await;
    env.post(ACCOUNTS, &json!({"metadata": {"name": "robot"}})).await.expect(201);
    env.grant("default", "reader", "ServiceAccount/robot", &[rule("list", "", "configmaps")]).await;
    env
}

async fn issue(env: &TestEnv, spec: Value) -> String {
    let response = env.post(ROBOT_TOKEN, &json!({"spec": spec})).await.expect(201);
    response["status"]["token"].as_str().expect("a token").to_owned()
}

async fn get(env: &TestEnv, token: &str, path: &str) -> TestResponse {
    env.anonymous(Method::GET, path).header(header::AUTHORIZATION, &format!("Bearer {token}")).send().await
}

async fn review(env: &TestEnv, token: &str, audiences: &[&str]) -> Value {
    let body = json!({"spec": {"token": token, "audiences": audiences}});
    env.post("/apis/authentication.k8s.io/v1/tokenreviews", &body).await.expect(201)["status"].clone()
}

/// Creates a pod of `robot` on a new node, and returns a reference to it.
async fn pod_on(env: &TestEnv, name: &str, node_name: &str) -> Value {
    env.post("/api/v1/nodes", &node(node_name)).await.expect(201);
    let mut pod = pod(name);
    pod["spec"]["serviceAccountName"] = json!("robot");
    pod["spec"]["nodeName"] = json!(node_name);
    let uid = env.post(PODS, &pod).await.expect(201)["metadata"]["uid"].clone();
    json!({"apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid})
}

#[tokio::test]
async fn a_token_has_the_roles_of_its_account_until_it_expires() {
    let env = cluster().await;
    let token = issue(&env, json!({"expirationSeconds": 600})).await;
    get(&env, &token, CONFIG_MAPS).await.expect(200);
    let message = get(&env, &token, PODS).await.failure(403, "Forbidden");
    assert!(message.contains("User \"system:serviceaccount:default:robot\""), "{message}");
    let groups = json!(["system:serviceaccounts", "system:serviceaccounts:default", "system:authenticated"]);
    assert_eq!(review(&env, &token, &[]).await["user"]["groups"], groups);
    env.clock.advance(Duration::from_secs(599));
    get(&env, &token, CONFIG_MAPS).await.expect(200);
    env.clock.advance(Duration::from_secs(1));
    get(&env, &token, CONFIG_MAPS).await.expect(401);
    assert_eq!(review(&env, &token, &[]).await["error"], "[invalid bearer token, service account token has expired]");
}

#[tokio::test]
async fn a_token_is_valid_only_for_its_audiences() {
    let env = cluster().await;
    let token = issue(&env, json!({"audiences": ["vault"]})).await;
    get(&env, &token, CONFIG_MAPS).await.expect(401);
    assert_eq!(review(&env, &token, &[]).await["authenticated"], Value::Null);
    assert_eq!(review(&env, &token, &["other", "vault"]).await["audiences"], json!(["vault"]));
    assert_eq!(review(&env, TOKEN, &[]).await["user"]["username"], "token-bearer");
    assert_eq!(review(&env, TOKEN, &["vault"]).await["authenticated"], Value::Null);
}

#[tokio::test]
async fn a_token_ends_with_its_account_or_bound_object() {
    let env = cluster().await;
    let pod = pod_on(&env, "p", "n1").await;
    let secrets = "/api/v1/namespaces/default/secrets";
    env.post(secrets, &json!({"metadata": {"name": "s"}})).await.expect(201);
    let of_pod = issue(&env, json!({"boundObjectRef": pod, "expirationSeconds": 3607})).await;
    env.clock.advance(Duration::from_secs(24 * 3600));
    let extra = review(&env, &of_pod, &[]).await["user"]["extra"].clone();
    assert_eq!(extra["authentication.kubernetes.io/node-name"], json!(["n1"]), "it outlives its hour: {extra}");
    let bound = async |kind, name| {
        issue(&env, json!({"boundObjectRef": {"apiVersion": "v1", "kind": kind, "name": name}})).await
    };
    for (token, path) in [
        (bound("Node", "n1").await, "/api/v1/nodes/n1".to_owned()),
        (of_pod, format!("{PODS}/p?gracePeriodSeconds=0")),
        (bound("Secret", "s").await, format!("{secrets}/s")),
        (issue(&env, json!({})).await, format!("{ACCOUNTS}/robot")),
    ] {
        get(&env, &token, CONFIG_MAPS).await.expect(200);
        env.delete(&path).await.expect(200);
        // A new object of the same name has another UID.
        env.post(ACCOUNTS, &json!({"metadata": {"name": "robot"}})).await;
        get(&env, &token, CONFIG_MAPS).await.expect(401);
    }
}

#[tokio::test]
async fn invalid_requests_get_no_token() {
    let env = cluster().await;
    env.post(PODS, &pod("other")).await.expect(201);
    let bound =
        |kind, name, uid| json!({"boundObjectRef": {"apiVersion": "v1", "kind": kind, "name": name, "uid": uid}});
    for (spec, code) in [
        (json!({"expirationSeconds": 599}), 422),
        (json!({"expirationSeconds": -1}), 422),
        (json!({"expirationSeconds": i64::MAX}), 422),
        (json!({"audiences": ["a".repeat(5000)]}), 422),
        (json!("text"), 400),
        (bound("ConfigMap", "c", ""), 400),
        (bound("Pod", "missing", ""), 404),
        (bound("Pod", "other", "stale"), 409),
        (bound("Pod", "other", ""), 400),
    ] {
        env.post(ROBOT_TOKEN, &json!({"spec": spec})).await.expect(code);
    }
    env.post(&format!("{ACCOUNTS}/missing/token"), &json!({"spec": {}})).await.expect(404);
}

#[tokio::test]
async fn a_node_gets_tokens_only_for_its_own_pods() {
    let env = cluster().await;
    let own = pod_on(&env, "own", "n1").await;
    let other = pod_on(&env, "other", "n2").await;
    for (node, bound, code) in [("n1", &own, 201), ("n1", &other, 403), ("n1", &Value::Null, 403), ("n3", &own, 403)] {
        let user = User::new(&format!("system:node:{node}"), &["system:nodes"]);
        env.send_as(user, Method::POST, ROBOT_TOKEN, &json!({"spec": {"boundObjectRef": bound}})).await.expect(code);
    }
    let mut pod = crate::fixture::pod("vault");
    let source = json!({"serviceAccountToken": {"audience": "vault", "path": "token"}});
    pod["spec"]["volumes"] = json!([{"name": "token", "projected": {"sources": [source]}}]);
    pod["spec"]["nodeName"] = json!("n1");
    pod["spec"]["serviceAccountName"] = json!("robot");
    let uid = env.post(crate::fixture::PODS, &pod).await.expect(201)["metadata"]["uid"].take();
    let with_volume = json!({"apiVersion": "v1", "kind": "Pod", "name": "vault", "uid": uid});
    for (bound, audience, code) in [(&with_volume, "vault", 201), (&with_volume, "bank", 403), (&own, "vault", 403)] {
        let request = json!({"spec": {"boundObjectRef": bound, "audiences": [audience]}});
        let node = User::new("system:node:n1", &["system:nodes"]);
        env.send_as(node, Method::POST, ROBOT_TOKEN, &request).await.expect(code);
    }
}

#[tokio::test]
async fn no_changed_token_is_accepted() {
    let env = cluster().await;
    let token = issue(&env, json!({})).await;
    let keys = get(&env, &token, "/openid/v1/jwks").await.expect(200);
    let header = BASE64.decode(token.split('.').next().expect("a header")).expect("base64");
    assert_eq!(serde_json::from_slice::<Value>(&header).expect("JSON")["kid"], keys["keys"][0]["kid"]);
    let entropy = SeededEntropy::new(11);
    let random = |below: usize| entropy.random() as usize % below;
    for _ in 0..100 {
        let mut changed = token.clone();
        let at = random(token.len());
        match random(3) {
            0 => changed.truncate(at),
            1 => changed.insert(at, char::from(b"A._-="[random(5)])),
            _ => changed.replace_range(at..=at, if &token[at..=at] == "A" { "B" } else { "A" }),
        }
        get(&env, &changed, CONFIG_MAPS).await.expect(401);
    }
}
