//! The server's part in the grants of `steer access`.

use super::{binding, role, rule};
use crate::fixture::{CONFIG_MAPS, DEPLOYMENTS, PODS, TestEnv, TestResponse, deployment, pod};
use futures_util::FutureExt as _;
use http::{Method, header};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_http::{Body, User};

const ACCOUNTS: &str = "/api/v1/namespaces/steersman-access/serviceaccounts";
const NAMESPACE: &str = "/api/v1/namespaces/default";
const HOUR: Duration = Duration::from_secs(3600);

fn ann() -> User {
    User::new("system:serviceaccount:steersman-access:ann", &[])
}

/// Returns a cluster in which the grant `ann` may do anything in the namespace `default`, which has no labels.
async fn cluster() -> TestEnv {
    let env = TestEnv::with_runtime("container", None).await;
    env.post("/api/v1/namespaces", &json!({"metadata": {"name": "steersman-access"}})).await.expect(201);
    create_account(&env).await;
    env.store_rbac(role("default", "all", &[rule("*", "*", "*")])).await;
    env.store_rbac(binding("default", "Role/all", &format!("User/{}", ann().name))).await;
    env
}

async fn create_account(env: &TestEnv) {
    let until = env.api.now().after(HOUR).to_string();
    let annotations = json!({"steersman.io/access-namespace": "default", "steersman.io/access-until": until});
    env.post(ACCOUNTS, &json!({"metadata": {"name": "ann", "annotations": annotations}})).await.expect(201);
}

async fn patch_as_ann(env: &TestEnv, path: &str, patch: &Value) -> TestResponse {
    env.request_as(ann(), Method::PATCH, path).body("application/merge-patch+json", patch.to_string()).send().await
}

fn host_path(path: &str) -> Value {
    json!([{"name": "host", "hostPath": {"path": path}}])
}

/// Opens a watch with a token, and one as the dashboard does.
async fn watches(env: &TestEnv) -> [Body; 2] {
    let issued = env.post(&format!("{ACCOUNTS}/ann/token"), &json!({"spec": {}})).await.expect(201);
    let bearer = format!("Bearer {}", issued["status"]["token"].as_str().expect("a token"));
    let path = format!("{CONFIG_MAPS}?watch=1");
    let with_token = env.anonymous(Method::GET, &path).header(header::AUTHORIZATION, &bearer).open().await;
    let mut bodies =
        [with_token, env.request_as(ann(), Method::GET, &path).open().await].map(http::Response::into_body);
    assert!(bodies.iter_mut().all(|body| body.frame().now_or_never().is_none()), "the watches are open");
    bodies
}

async fn assert_ended(bodies: [Body; 2], reason: &str) {
    for mut body in bodies {
        let error = body.frame().await.expect("a last frame").expect_err("no more events");
        assert_eq!(error.to_string(), reason);
    }
}

#[tokio::test]
async fn a_revoked_grant_receives_no_later_event_even_if_its_name_is_granted_again() {
    let env = cluster().await;
    let bodies = watches(&env).await;
    env.delete(&format!("{ACCOUNTS}/ann")).await.expect(200);
    create_account(&env).await;
    env.config_map("later", "a").await;
    assert_ended(bodies, "the grant ann was revoked").await;
}

#[tokio::test]
async fn the_watches_of_a_grant_outlive_other_grants_and_end_when_it_expires() {
    let env = cluster().await;
    let mut bodies = watches(&env).await;
    env.post(ACCOUNTS, &json!({"metadata": {"name": "bob"}})).await.expect(201);
    env.delete(&format!("{ACCOUNTS}/bob")).await.expect(200);
    env.config_map("first", "a").await;
    for body in &mut bodies {
        body.frame().await.expect("a frame").expect("an event");
    }
    env.clock.advance(HOUR);
    assert_ended(bodies, "the grant ann has expired").await;
}

#[tokio::test]
async fn a_grant_gets_no_new_host_access_in_a_namespace_without_a_level() {
    let env = cluster().await;
    let mut mounting = pod("a");
    mounting["spec"]["volumes"] = host_path("/etc");
    let message = env.send_as(ann(), Method::POST, PODS, &mounting).await.failure(403, "Forbidden");
    assert!(message.contains("hostPath volumes") && message.contains("steersman.io/access-host=true"), "{message}");
    env.send_as(ann(), Method::POST, PODS, &pod("plain")).await.expect(201);

    // A workload keeps the access that it has.
    let mut stored = deployment("web");
    stored["spec"]["template"]["spec"]["volumes"] = host_path("/srv");
    env.send_as(ann(), Method::POST, DEPLOYMENTS, &stored).await.expect(403);
    env.post(DEPLOYMENTS, &stored).await.expect(201);
    for (spec, code) in [
        (json!({"containers": [{"name": "main", "image": "two"}]}), 200),
        (json!({"volumes": host_path("/")}), 403),
        (json!({"hostPID": true}), 403),
    ] {
        let patch = json!({"spec": {"template": {"spec": spec}}});
        patch_as_ann(&env, &format!("{DEPLOYMENTS}/web"), &patch).await.expect(code);
    }

    let allowed = json!({"metadata": {"annotations": {"steersman.io/access-host": "true"}}});
    env.patch(&format!("{ACCOUNTS}/ann"), "merge", &allowed).await.expect(200);
    env.send_as(ann(), Method::POST, PODS, &mounting).await.expect(201);
}

#[tokio::test]
async fn a_grant_cannot_change_the_level_of_its_namespace() {
    let env = cluster().await;
    let label = |name: &str, value: Value| json!({"metadata": {"labels": {name: value}}});
    let enforce = |level: Value| label("pod-security.kubernetes.io/enforce", level);
    env.patch(NAMESPACE, "merge", &enforce(json!("baseline"))).await.expect(200);
    let old_rules = label("pod-security.kubernetes.io/enforce-version", json!("v1.0"));
    for patch in [enforce(json!("privileged")), enforce(Value::Null), old_rules] {
        let message = patch_as_ann(&env, NAMESPACE, &patch).await.failure(403, "Forbidden");
        assert!(message.contains("changes the namespace's Pod Security level"), "{message}");
    }
    patch_as_ann(&env, NAMESPACE, &label("team", json!("shop"))).await.expect(200);
}

fn account(namespace: &str, name: &str) -> User {
    User::new(&format!("system:serviceaccount:{namespace}:{name}"), &[])
}

/// Lets a user do anything in the namespace `default`.
async fn allow(env: &TestEnv, user: &User) {
    let name = user.name.replace(':', "-");
    env.store_rbac(role("default", &name, &[rule("*", "*", "*")])).await;
    env.store_rbac(binding("default", &format!("Role/{name}"), &format!("User/{}", user.name))).await;
}

async fn create_mounting_pod(env: &TestEnv, user: User) -> TestResponse {
    let mut mounting = pod("a");
    mounting["spec"]["volumes"] = host_path("/etc");
    env.send_as(user, Method::POST, &format!("{PODS}?dryRun=All"), &mounting).await
}

#[tokio::test]
async fn the_service_accounts_that_a_grant_can_use_get_no_host_access() {
    let env = cluster().await;
    for namespace in [
        json!({"name": "default-preview-a", "labels": {"steersman.io/preview-of": "default"}}),
        json!({"name": "operators"}),
    ] {
        env.post("/api/v1/namespaces", &json!({"metadata": namespace})).await.expect(201);
    }
    let bob = json!({"name": "bob", "annotations": {"steersman.io/access-namespace": "other"}});
    env.post(ACCOUNTS, &json!({"metadata": bob})).await.expect(201);
    for (user, code) in [
        (account("default", "helper"), 403),
        (account("default-preview-a", "helper"), 403),
        (account("steersman-access", "bob"), 403),
        (account("operators", "helper"), 201),
        (User::new("carol", &[]), 201),
    ] {
        allow(&env, &user).await;
        create_mounting_pod(&env, user).await.expect(code);
    }
    let helper = || account("default", "helper");
    let label = json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "privileged"}}});
    let patch = env.request_as(helper(), Method::PATCH, NAMESPACE);
    patch.body("application/merge-patch+json", label.to_string()).send().await.expect(403);
    env.patch(NAMESPACE, "merge", &label).await.expect(200);
    create_mounting_pod(&env, helper()).await.expect(403);

    // An operator with rights in the whole cluster is an administrator.
    env.store_rbac(role("", "operator", &[rule("*", "*", "*")])).await;
    let mut operator = binding("", "ClusterRole/operator", "ServiceAccount/operator");
    operator["subjects"][0]["namespace"] = json!("default");
    env.store_rbac(operator).await;
    create_mounting_pod(&env, account("default", "operator")).await.expect(201);

    // A viewer cannot use the service accounts.
    env.store_rbac(role("default", "reader", &[rule("get", "", "pods")])).await;
    let reader = json!({"metadata": {"annotations": {"steersman.io/access-role": "reader"}}});
    env.patch(&format!("{ACCOUNTS}/ann"), "merge", &reader).await.expect(200);
    create_mounting_pod(&env, helper()).await.expect(201);
}

#[tokio::test]
async fn a_grant_gets_no_host_access_through_a_revision_or_the_loopback_annotation() {
    let env = cluster().await;
    let mut revision = json!({"metadata": {"name": "a"}, "revision": 1, "data": deployment("web")});
    let path = "/apis/apps/v1/namespaces/default/controllerrevisions?dryRun=All";
    env.send_as(ann(), Method::POST, path, &revision).await.expect(201);
    revision["data"]["spec"]["template"]["spec"]["volumes"] = host_path("/");
    env.send_as(ann(), Method::POST, path, &revision).await.expect(403);

    let annotations = json!({"steersman.io/host-loopback": "true"});
    let mut opened = pod("opened");
    opened["metadata"]["annotations"] = annotations.clone();
    let message = env.send_as(ann(), Method::POST, PODS, &opened).await.failure(403, "Forbidden");
    assert!(message.contains("the host's loopback interface"), "{message}");
    env.send_as(ann(), Method::POST, PODS, &pod("plain")).await.expect(201);
    patch_as_ann(&env, &format!("{PODS}/plain"), &json!({"metadata": {"annotations": annotations}})).await.expect(403);
}
