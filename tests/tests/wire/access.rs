//! Access control: roles, tokens, the audit log and fair queues.

mod audit;
mod escalation;
mod grants;
mod queues;
mod roles;
mod tokens;
mod viewers;

use crate::fixture::{TestEnv, TestResponse};
use http::Method;
use serde_json::{Value, json};
use steersman_application::client::{Client as _, WriteOptions};
use steersman_domain::dynamic::builtin::{CLUSTER_ROLE, CLUSTER_ROLE_BINDING, ROLE, ROLE_BINDING};
use steersman_http::User;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

fn ann() -> User {
    User::new("ann", &["dev"])
}

/// Returns a rule from lists that are separated by commas.
fn rule(verbs: &str, groups: &str, resources: &str) -> Value {
    let list = |text: &str| json!(text.split(',').collect::<Vec<_>>());
    json!({"verbs": list(verbs), "apiGroups": list(groups), "resources": list(resources)})
}

/// Returns a Role, or without a namespace a ClusterRole.
fn role(namespace: &str, name: &str, rules: &[Value]) -> Value {
    let kind = if namespace.is_empty() { "ClusterRole" } else { "Role" };
    json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind,
        "metadata": {"namespace": namespace, "name": name}, "rules": rules})
}

/// Returns a binding of `KIND/NAME` to `KIND/NAME`, with the name of its role.
fn binding(namespace: &str, role: &str, subject: &str) -> Value {
    let reference = |text: &str| {
        let (kind, name) = text.split_once('/').expect("KIND/NAME");
        json!({"kind": kind, "name": name, "apiGroup": if kind == "ServiceAccount" { "" } else { "rbac.authorization.k8s.io" }})
    };
    let kind = if namespace.is_empty() { "ClusterRoleBinding" } else { "RoleBinding" };
    let name = format!("for-{}", reference(role)["name"].as_str().unwrap_or_default());
    json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind, "metadata": {"namespace": namespace, "name": name},
        "roleRef": reference(role), "subjects": [reference(subject)]})
}

impl TestEnv {
    /// Stores a role or binding without a request, as a host program does.
    async fn store_rbac(&self, value: Value) {
        let kinds = [&ROLE, &CLUSTER_ROLE, &ROLE_BINDING, &CLUSTER_ROLE_BINDING];
        let kind = kinds.into_iter().find(|kind| value["kind"] == *kind.kind).expect("a kind of RBAC");
        self.api.create(kind.object(value).expect("an object"), &WriteOptions::default()).await.expect("created");
    }

    /// Gives rules to a subject in a namespace, or in the whole cluster if it is empty.
    async fn grant(&self, namespace: &str, name: &str, subject: &str, rules: &[Value]) {
        let role = role(namespace, name, rules);
        let reference = format!("{}/{name}", role["kind"].as_str().unwrap_or_default());
        self.store_rbac(role).await;
        self.store_rbac(binding(namespace, &reference, subject)).await;
    }

    async fn send_as(&self, user: User, method: Method, path: &str, body: &Value) -> TestResponse {
        self.request_as(user, method, path).body("application/json", body.to_string()).send().await
    }

    /// Returns whether a request such as `GET /metrics` passes authorization.
    async fn admits(&self, user: &User, request: &str) -> bool {
        let (method, path) = request.split_once(' ').expect("METHOD PATH");
        let response = self.request_as(user.clone(), method.parse().expect("a method"), path).open().await;
        response.status() != 403
    }
}
