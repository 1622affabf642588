//! Roles and bindings decide requests and reviews.

use super::{RBAC, ann, binding, role, rule};
use crate::fixture::{CONFIG_MAPS, TestEnv};
use http::{HeaderName, Method};
use serde_json::{Value, json};
use steersman_http::User;

const REVIEWS: &str = "/apis/authorization.k8s.io/v1";

async fn check(env: &TestEnv, user: &User, cases: &[(&str, bool)]) {
    for (request, expected) in cases {
        let request = request.replace('~', "/api/v1/namespaces/default");
        assert_eq!(env.admits(user, &request).await, *expected, "{} {request}", user.name);
    }
}

#[tokio::test]
async fn rules_match_verbs_resources_subresources_and_names() {
    let env = TestEnv::new().await;
    check(&env, &ann(), &[("GET ~/pods", false), ("GET /apis", true)]).await;
    let mut named = rule("get,list,watch,create,deletecollection", "", "configmaps");
    named["resourceNames"] = json!(["a"]);
    let rules =
        [rule("get,list", "", "pods,namespaces"), rule("*", "apps", "*/scale"), rule("get", "*", "jobs/status")];
    env.grant("default", "some", "User/ann", &[&rules[..], &[named, rule("update", "", "endpoints")]].concat()).await;
    let cases = [
        ("GET ~/pods", true),
        ("GET ~/pods/p", true),
        ("GET ~/pods/p/history", true),
        ("GET ~/secrets/s/history", false),
        ("GET ~/pods?watch=1", false),
        ("GET ~/pods/p/log", false),
        ("DELETE ~/pods/p", false),
        ("GET /api/v1/pods", false),
        ("GET /api/v1/namespaces/kube-system/pods", false),
        ("GET ~", true),
        ("GET /api/v1/namespaces/kube-system", false),
        ("GET /api/v1/namespaces", false),
        ("PUT /apis/apps/v1/namespaces/default/deployments/d/scale", true),
        ("PUT /apis/apps/v1/namespaces/default/deployments/d", false),
        ("GET /apis/batch/v1/namespaces/default/jobs/j/status", true),
        ("GET /apis/batch/v1/namespaces/default/jobs/j", false),
        ("GET ~/configmaps/a", true),
        ("GET ~/configmaps/b", false),
        ("GET ~/configmaps", false),
        ("GET ~/configmaps?watch=1&fieldSelector=metadata.name%3Da", true),
        ("GET ~/configmaps?fieldSelector=metadata.name!%3Da", false),
        ("POST ~/configmaps?fieldSelector=metadata.name%3Da", false),
    ];
    check(&env, &ann(), &cases).await;
    check(&env, &User::new("bob", &["ann"]), &[("GET ~/pods", false)]).await;
    let path = "/api/v1/namespaces/default/endpoints/new";
    let message = env.send_as(ann(), Method::PUT, path, &json!({})).await.failure(403, "Forbidden");
    assert!(message.contains("cannot create resource \"endpoints\""), "{message}");
}

#[tokio::test]
async fn a_change_of_a_role_or_binding_applies_to_the_next_request() {
    let env = TestEnv::new().await;
    let reader = |resources| role("", "reader", &[rule("list", "", resources)]);
    let bindings = format!("{RBAC}/namespaces/default/rolebindings");
    let bound = |subject| binding("default", "ClusterRole/reader", subject);
    env.post(&bindings, &bound("Group/dev")).await.expect(201);
    check(&env, &ann(), &[("GET ~/pods", false)]).await;
    env.post(&format!("{RBAC}/clusterroles"), &reader("pods")).await.expect(201);
    check(&env, &ann(), &[("GET ~/pods", true), ("GET /api/v1/pods", false)]).await;
    env.put(&format!("{RBAC}/clusterroles/reader"), &reader("secrets")).await.expect(200);
    check(&env, &ann(), &[("GET ~/pods", false), ("GET ~/secrets", true)]).await;

    env.put(&format!("{bindings}/for-reader"), &bound("ServiceAccount/robot")).await.expect(200);
    let robot = User::new("system:serviceaccount:default:robot", &[]);
    check(&env, &ann(), &[("GET ~/secrets", false)]).await;
    check(&env, &robot, &[("GET ~/secrets", true)]).await;
    env.delete(&format!("{bindings}/for-reader")).await.expect(200);
    check(&env, &robot, &[("GET ~/secrets", false)]).await;
}

#[tokio::test]
async fn the_default_roles_appear_at_the_first_use_of_rbac() {
    let env = TestEnv::new().await;
    let revision = env.api.local_revision().await.expect("a revision");
    check(&env, &ann(), &[("GET ~/pods", false)]).await;
    assert_eq!(env.api.local_revision().await, Ok(revision), "a cluster without RBAC objects writes none");
    for (role, user) in [("view", "vera"), ("edit", "ed"), ("admin", "ada")] {
        env.store_rbac(binding("default", &format!("ClusterRole/{role}"), &format!("User/{user}"))).await;
    }
    let roles = format!("GET {RBAC}/namespaces/default/roles");
    for (user, edits, administers) in [("vera", false, false), ("ed", true, false), ("ada", true, true)] {
        let cases = [
            ("GET ~/pods/p/log", true),
            ("GET ~/secrets", edits),
            ("POST ~/pods/p/exec", edits),
            (roles.as_str(), administers),
            ("POST ~/resourcequotas", false),
        ];
        check(&env, &User::new(user, &[]), &cases).await;
    }
    env.get(&format!("{RBAC}/clusterroles/system:auth-delegator")).await.expect(200);
    env.get(&format!("{RBAC}/clusterrolebindings/system:discovery")).await.expect(200);
    env.get(&format!("{RBAC}/namespaces/kube-system/roles/extension-apiserver-authentication-reader"))
        .await
        .expect(200);
}

#[tokio::test]
async fn the_built_in_groups_keep_their_access_beside_the_default_bindings() {
    let env = TestEnv::new().await;
    env.get(&format!("{RBAC}/clusterroles")).await.expect(200);
    let viewer = [
        ("GET /api/v1/pods", true),
        ("GET ~/secrets", false),
        ("GET ~/pods/p/exec", false),
        ("GET ~/pods/p/attach", false),
        ("GET ~/pods/p/portforward", false),
        ("GET ~/services/s/proxy/a/b", false),
        ("POST ~/serviceaccounts/default/token", false),
        ("GET /metrics", false),
    ];
    check(&env, &User::viewer("vera"), &viewer).await;
    check(&env, &User::new("p", &["system:monitoring"]), &[("GET /metrics", true), ("GET ~/pods", false)]).await;
    let node = User::new("system:node:n1", &["system:nodes"]);
    check(&env, &node, &[("GET /api/v1/nodes", true), ("GET /api/v1/pods", false)]).await;
}

#[tokio::test]
async fn each_endpoint_needs_its_own_permission() {
    let env = TestEnv::new().await;
    let paths = |paths: Value| json!({"verbs": ["get"], "nonResourceURLs": paths});
    env.grant("", "scraper", "User/scraper", &[paths(json!(["*"]))]).await;
    env.grant("", "reader", "User/reader", &[rule("get,list", "*", "*")]).await;
    env.store_rbac(binding("", "ClusterRole/cluster-admin", "User/root")).await;
    env.store_rbac(binding("default", "ClusterRole/cluster-admin", "User/tenant")).await;
    for (request, users) in [
        ("GET /metrics", "scraper root"),
        ("GET /apis/steersman.io/v1/changes", "reader root"),
        ("GET /apis/steersman.io/v1/state", "root"),
        ("POST /apis/steersman.io/v1/backups", "root"),
        ("GET /apis/steersman.io/v1/servers", "root"),
        ("POST /apis/steersman.io/v1/jointokens", "root"),
        ("GET /k4s/pods", "root"),
        ("POST ~/bindings", "root tenant"),
        ("POST /apis/authorization.k8s.io/v1/subjectaccessreviews", "root"),
        ("POST /apis/authorization.k8s.io/v1/namespaces/default/localsubjectaccessreviews", "root tenant"),
        ("POST /apis/authentication.k8s.io/v1/tokenreviews", "root"),
        ("GET /apis/steersman.io/v1/inheritance", ""),
        ("POST /apis/steersman.io/v1/renew", ""),
        ("POST /apis/steersman.io/v1/nodes/n1/metrics", ""),
    ] {
        for user in ["nobody", "scraper", "reader", "root", "tenant"] {
            check(&env, &User::new(user, &[]), &[(request, users.contains(user))]).await;
        }
    }
}

#[tokio::test]
async fn a_role_allows_impersonation_of_named_users() {
    let env = TestEnv::new().await;
    let mut bob = rule("impersonate", "", "users");
    bob["resourceNames"] = json!(["bob"]);
    env.grant("", "as-bob", "User/ann", &[bob]).await;
    env.grant("default", "reader", "User/bob", &[rule("list", "", "configmaps")]).await;
    let header = HeaderName::from_static;
    let as_user = |name| env.request_as(ann(), Method::GET, CONFIG_MAPS).header(header("impersonate-user"), name);
    as_user("bob").send().await.expect(200);
    as_user("eve").send().await.expect(403);
    as_user("bob").header(header("impersonate-group"), "system:masters").send().await.expect(403);
}

#[tokio::test]
async fn reviews_name_the_binding_and_list_the_rules() {
    let env = TestEnv::new().await;
    env.grant("default", "reader", "Group/dev", &[rule("list", "", "pods")]).await;
    env.grant("", "probe", "User/ann", &[json!({"verbs": ["get"], "nonResourceURLs": ["/debug/*"]})]).await;
    let pods = |namespace| json!({"namespace": namespace, "verb": "list", "resource": "pods"});
    let review = async |path: &str, spec: Value| env.post(&format!("{REVIEWS}/{path}"), &json!({"spec": spec})).await;
    let status = async |spec| review("subjectaccessreviews", spec).await.expect(201)["status"].clone();
    let reason = r#"RBAC: allowed by RoleBinding "for-reader/default" of Role "reader" to Group "dev""#;
    let of_dev = |namespace| json!({"groups": ["dev"], "resourceAttributes": pods(namespace)});
    assert_eq!(status(of_dev("default")).await, json!({"allowed": true, "reason": reason}));
    assert_eq!(status(of_dev("")).await, json!({"allowed": false}));
    for (path, expected) in [("/debug/pprof", true), ("/metrics", false), ("/apis/steersman.io/v1/state", false)] {
        let attrs = json!({"verb": "get", "path": path});
        let spec = json!({"user": "ann", "groups": ["system:authenticated"], "nonResourceAttributes": attrs});
        assert_eq!(status(spec).await["allowed"], expected, "{path}");
    }
    review("subjectaccessreviews", json!({"resourceAttributes": pods("")})).await.failure(422, "Invalid");
    let local = "namespaces/default/localsubjectaccessreviews";
    assert_eq!(review(local, of_dev("default")).await.expect(201)["status"]["allowed"], true);
    assert!(review(local, of_dev("other")).await.failure(422, "Invalid").contains("must match metadata.namespace"));

    for (namespace, expected) in [("default", true), ("other", false)] {
        let path = format!("{REVIEWS}/selfsubjectrulesreviews");
        let body = json!({"spec": {"namespace": namespace}});
        let found = env.send_as(ann(), Method::POST, &path, &body).await.expect(201);
        let rules = found["status"]["resourceRules"].as_array().expect("rules");
        assert_eq!(rules.contains(&rule("list", "", "pods")), expected, "{found}");
    }
}
