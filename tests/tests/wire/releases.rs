//! The admission of Releases and Previews.

use crate::fixture::{TestEnv, TestResponse};
use http::Method;
use serde_json::{Value, json};
use steersman_http::User;

const KINDS: &str = "/apis/steersman.io/v1/releasekinds?namespace=default";
const RELEASES: &str = "/apis/steersman.io/v1/namespaces/default/releases";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";

fn release(number: usize) -> Value {
    let spec = json!({"project": "app", "number": number, "author": "another user"});
    json!({"apiVersion": "steersman.io/v1", "kind": "Release", "metadata": {"name": format!("app-{number}")}, "spec": spec})
}

async fn post_as(env: &TestEnv, user: &str, path: &str, body: &Value) -> TestResponse {
    env.request_as(User::new(user, &[]), Method::POST, path).body("application/json", body.to_string()).send().await
}

async fn bind(env: &TestEnv, user: &str, kind: &str, role: &str) {
    let group = "rbac.authorization.k8s.io";
    let binding = json!({"metadata": {"name": user}, "roleRef": {"apiGroup": group, "kind": kind, "name": role},
        "subjects": [{"apiGroup": group, "kind": "User", "name": user}]});
    env.post(&format!("{RBAC}/rolebindings"), &binding).await.expect(201);
}

#[tokio::test]
async fn a_release_has_its_true_author_and_needs_the_rights_to_its_objects() {
    let env = TestEnv::new().await;
    let rule = json!({"apiGroups": ["", "steersman.io"], "resources": ["secrets", "releases"], "verbs": ["*"]});
    env.post(&format!("{RBAC}/roles"), &json!({"metadata": {"name": "narrow"}, "rules": [rule]})).await.expect(201);
    bind(&env, "ann", "ClusterRole", "edit").await;
    bind(&env, "bob", "ClusterRole", "view").await;
    bind(&env, "eve", "Role", "narrow").await;

    post_as(&env, "bob", KINDS, &json!({})).await.failure(403, "Forbidden");
    env.get(RELEASES).await.expect(404);
    for _ in 0..2 {
        post_as(&env, "ann", KINDS, &json!({})).await.expect(200);
    }
    assert!(post_as(&env, "eve", RELEASES, &release(1)).await.failure(403, "Forbidden").contains("the role `edit`"));
    assert_eq!(post_as(&env, "ann", RELEASES, &release(1)).await.expect(201)["spec"]["author"], "ann");
    let forged = env.patch(&format!("{RELEASES}/app-1"), "merge", &json!({"spec": {"author": "bob"}})).await;
    assert!(forged.failure(422, "Invalid").contains("cannot be changed"));
    let mut misnamed = release(2);
    misnamed["metadata"]["name"] = "app-3".into();
    assert!(env.post(RELEASES, &misnamed).await.failure(422, "Invalid").contains("PROJECT-NUMBER"));
}

#[tokio::test]
async fn a_namespace_has_a_limited_number_of_unfinished_releases() {
    let env = TestEnv::new().await;
    env.post(KINDS, &json!({})).await.expect(200);
    for number in 1..=20 {
        env.post(RELEASES, &release(number)).await.expect(201);
    }
    assert!(env.post(RELEASES, &release(21)).await.failure(403, "Forbidden").contains("20 releases in progress"));
    env.patch(&format!("{RELEASES}/app-1/status"), "merge", &json!({"status": {"phase": "Failed"}})).await.expect(200);
    env.post(RELEASES, &release(21)).await.expect(201);
}

#[tokio::test]
async fn only_a_user_who_may_change_routes_can_put_them_in_a_release() {
    let env = TestEnv::new().await;
    env.post(KINDS, &json!({})).await.expect(200);
    bind(&env, "ann", "ClusterRole", "edit").await;
    let routes = json!({"steersman.io/httproutes": "a"});
    let mut with_routes = release(1);
    with_routes["metadata"]["annotations"] = routes.clone();
    assert!(post_as(&env, "ann", RELEASES, &with_routes).await.failure(403, "Forbidden").contains("httproutes"));
    env.post(RELEASES, &with_routes).await.expect(201);

    post_as(&env, "ann", RELEASES, &release(2)).await.expect(201);
    let other = json!({"steersman.io/httproutes": "b"});
    for (name, annotations, status) in
        [("app-1", other, 403), ("app-2", routes, 403), ("app-1", json!({"note": "x"}), 200)]
    {
        let patch = json!({"metadata": {"annotations": annotations}}).to_string();
        let request = env.request_as(User::new("ann", &[]), Method::PATCH, &format!("{RELEASES}/{name}"));
        request.body("application/merge-patch+json", patch).send().await.expect(status);
    }
}

#[tokio::test]
async fn a_route_check_needs_the_right_to_release_in_that_namespace() {
    let env = TestEnv::new().await;
    bind(&env, "ann", "ClusterRole", "edit").await;
    bind(&env, "bob", "ClusterRole", "view").await;
    let path = |namespace| format!("/apis/steersman.io/v1/namespaces/{namespace}/routechecks");
    post_as(&env, "bob", &path("default"), &json!({})).await.failure(403, "Forbidden");
    post_as(&env, "ann", &path("kube-system"), &json!({})).await.failure(403, "Forbidden");
    post_as(&env, "ann", &path("default"), &json!({"objects": 1})).await.failure(400, "BadRequest");
    assert_eq!(post_as(&env, "ann", &path("default"), &json!({})).await.expect(200)["droppedSites"], json!([]));
}
