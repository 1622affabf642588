//! Users cannot grant more than they have.

use super::{RBAC, ann, binding, role, rule};
use crate::fixture::TestEnv;
use http::Method;
use serde_json::{Value, json};

const GROUP: &str = "rbac.authorization.k8s.io";
const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles";
const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings";

/// Returns a cluster in which `ann` writes roles and bindings, and reads pods.
async fn cluster(namespace: &str) -> TestEnv {
    let env = TestEnv::new().await;
    let writes = rule("create,update,patch", GROUP, "roles,rolebindings,clusterroles");
    env.grant(namespace, "granter", "User/ann", &[writes, rule("get,list", "", "pods")]).await;
    env
}

#[tokio::test]
async fn no_kind_of_write_adds_a_permission_that_the_writer_lacks() {
    let env = cluster("default").await;
    let with = |verbs| role("default", "r", &[rule(verbs, "", "pods")]);
    let message = env.send_as(ann(), Method::POST, ROLES, &with("get,delete,watch")).await.failure(403, "Forbidden");
    let expected = "roles.rbac.authorization.k8s.io \"r\" is forbidden: user \"ann\" (groups=[\"dev\" \
        \"system:authenticated\"]) is attempting to grant RBAC permissions not currently held:\n\
        {APIGroups:[\"\"], Resources:[\"pods\"], Verbs:[\"delete\" \"watch\"]}";
    assert_eq!(message, expected);
    let path = format!("{ROLES}/r?fieldManager=ann");
    let patch = async |form: &str, value: Value| {
        let request = env.request_as(ann(), Method::PATCH, &path);
        request.body(&format!("application/{form}"), value.to_string()).send().await
    };
    patch("apply-patch+yaml", with("*")).await.expect(403);
    patch("apply-patch+yaml", with("get")).await.expect(201);
    patch("apply-patch+yaml", with("*")).await.expect(403);
    patch("merge-patch+json", with("*")).await.expect(403);
    env.send_as(ann(), Method::PUT, &path, &with("*")).await.expect(403);
    env.send_as(ann(), Method::PUT, &path, &with("list,get")).await.expect(200);

    env.put(&path, &with("*")).await.expect(200);
    patch("merge-patch+json", json!({"metadata": {"finalizers": ["example.com/keep"]}})).await.expect(200);
    patch("merge-patch+json", json!({"metadata": {"labels": {"a": "b"}}})).await.expect(403);
    env.grant("default", "escalator", "User/ann", &[rule("escalate", GROUP, "roles")]).await;
    patch("merge-patch+json", role("default", "r", &[rule("*", "*", "*")])).await.expect(200);
}

#[tokio::test]
async fn a_binding_needs_the_permissions_of_its_role_or_the_verb_bind() {
    let env = cluster("default").await;
    let bind = async |role| env.send_as(ann(), Method::POST, BINDINGS, &binding("default", role, "User/bob")).await;
    env.store_rbac(role("default", "small", &[rule("get", "", "pods")])).await;
    bind("Role/small").await.expect(201);
    bind("Role/missing").await.expect(404);
    bind("ClusterRole/view").await.expect(403);
    let mut view = rule("bind", GROUP, "clusterroles");
    view["resourceNames"] = json!(["view"]);
    env.grant("default", "binder", "User/ann", &[view]).await;
    bind("ClusterRole/view").await.expect(201);
    bind("ClusterRole/cluster-admin").await.expect(403);
}

#[tokio::test]
async fn only_administrators_aggregate_roles() {
    let env = cluster("").await;
    let mut all = role("", "all", &[]);
    all["aggregationRule"] = json!({"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]});
    let path = format!("{RBAC}/clusterroles");
    let message = env.send_as(ann(), Method::POST, &path, &all).await.failure(403, "Forbidden");
    assert!(message.contains("must have cluster-admin privileges"), "{message}");
}

#[tokio::test]
async fn a_role_with_billions_of_permissions_is_refused() {
    let env = cluster("default").await;
    env.grant("default", "getter", "User/ann", &[rule("get", "*", "*")]).await;
    let many = (0..2000).map(|n| format!("r{n}")).collect::<Vec<_>>().join(",");
    let mut huge = rule("get", &many, &many);
    huge["resourceNames"] = huge["resources"].clone();
    let response = env.send_as(ann(), Method::POST, ROLES, &role("default", "r", &[huge])).await;
    assert!(response.failure(403, "Forbidden").contains("too many permissions"));
}
