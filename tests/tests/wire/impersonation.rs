//! Impersonation, as with `kubectl --as`.

use crate::fixture::{CONFIG_MAPS, TestEnv, TestResponse};
use http::{HeaderName, Method, StatusCode};
use serde_json::{Value, json};
use steersman_http::User;

const ACCESS: &str = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
const SELF_REVIEW: &str = "/apis/authentication.k8s.io/v1/selfsubjectreviews";

async fn send(env: &TestEnv, user: User, method: Method, path: &str, headers: &[(&str, &str)]) -> TestResponse {
    let body = json!({"spec": {"resourceAttributes": {"verb": "delete", "resource": "nodes"}}}).to_string();
    let mut ask = env.request_as(user, method.clone(), path);
    if method == Method::POST {
        ask = ask.body("application/json", if path == ACCESS { body } else { "{}".into() });
    }
    for (name, value) in headers {
        ask = ask.header(HeaderName::from_bytes(name.as_bytes()).expect("a name"), value);
    }
    ask.send().await
}

#[tokio::test]
async fn an_administrator_has_the_rights_of_whom_it_impersonates() {
    let env = TestEnv::new().await;
    env.config_map("a", "x").await;
    let admin = || User::master("admin");
    let path = format!("{CONFIG_MAPS}/a");
    let unprivileged = [("Impersonate-User", "nobody")];
    let message = send(&env, admin(), Method::DELETE, &path, &unprivileged).await.failure(403, "Forbidden");
    assert!(message.contains("User \"nobody\" cannot delete resource \"configmaps\""), "{message}");
    let allowed = async |headers: &[(&str, &str)]| {
        send(&env, admin(), Method::POST, ACCESS, headers).await.expect(201)["status"]["allowed"].clone()
    };
    assert_eq!(allowed(&[]).await, true);
    assert_eq!(allowed(&unprivileged).await, false);
    assert_eq!(allowed(&[("Impersonate-User", "nobody"), ("Impersonate-Group", "system:masters")]).await, true);
    env.get(&path).await.expect(200);
}

#[tokio::test]
async fn all_impersonation_headers_apply() {
    let env = TestEnv::new().await;
    let headers = [
        ("Impersonate-User", "ann"),
        ("Impersonate-Group", "dev"),
        ("Impersonate-Group", "ops"),
        ("Impersonate-Uid", "u-1"),
        ("Impersonate-Extra-Scopes", "view"),
        ("Impersonate-Extra-Scopes", "edit"),
    ];
    let review = send(&env, User::master("admin"), Method::POST, SELF_REVIEW, &headers).await.expect(201);
    let expected: Value = json!({"username": "ann", "uid": "u-1", "groups": ["dev", "ops", "system:authenticated"],
        "extra": {"scopes": ["view", "edit"]}});
    assert_eq!(review["status"]["userInfo"], expected);
    let groups = [("Impersonate-Group", "dev")];
    send(&env, User::master("admin"), Method::POST, SELF_REVIEW, &groups).await.failure(400, "BadRequest");
}

#[tokio::test]
async fn other_users_cannot_impersonate() {
    let env = TestEnv::new().await;
    let node = User::new("system:node:n1", &["system:nodes"]);
    for user in [User::new("eve", &[]), node] {
        let name = user.name.to_string();
        for (headers, expected) in [
            (&[("Impersonate-User", "admin")][..], "users \"admin\""),
            (&[("Impersonate-User", "system:serviceaccount:a:b")], "serviceaccounts \"b\""),
        ] {
            let response = send(&env, user.clone(), Method::GET, "/api", headers).await;
            let message = response.failure(StatusCode::FORBIDDEN.as_u16(), "Forbidden");
            assert!(
                message.starts_with(&format!("{expected} is forbidden: User \"{name}\" cannot impersonate")),
                "{message}"
            );
        }
    }
}
