//! The audit log.

use super::ann;
use crate::fixture::{CONFIG_MAPS, PODS, TestEnv, pod};
use http::{HeaderName, Method};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use steersman_http::AuditOptions;
use tempfile::TempDir;

const HEAD: &str = "apiVersion: audit.k8s.io/v1\nkind: Policy\n";

fn options(dir: &Path, policy: &str) -> AuditOptions {
    std::fs::write(dir.join("policy.yaml"), policy).expect("written");
    let options = AuditOptions::new(dir.join("audit.log"));
    if policy.is_empty() { options } else { options.policy_file(dir.join("policy.yaml")) }
}

async fn cluster(policy: &str) -> (TestEnv, TempDir) {
    let dir = tempfile::tempdir().expect("a directory");
    let log = Arc::new(options(dir.path(), policy).open().expect("it opens"));
    let env = TestEnv::with_service(|service| service.audit_log(log)).await;
    (env, dir)
}

fn text(dir: &TempDir) -> String {
    std::fs::read_to_string(dir.path().join("audit.log")).expect("a log")
}

fn events(dir: &TempDir) -> Vec<Value> {
    text(dir).lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Returns some fields of each event, by their JSON pointers.
fn columns(dir: &TempDir, pointers: &[&str]) -> Value {
    let row =
        |event: &Value| pointers.iter().map(|at| event.pointer(at).cloned().unwrap_or_default()).collect::<Value>();
    events(dir).iter().map(row).collect()
}

#[tokio::test]
async fn violations_of_the_audited_level_are_annotated() {
    let (env, dir) = cluster("").await;
    let labels = json!({"metadata": {"labels": {"pod-security.kubernetes.io/audit": "restricted"}}});
    env.patch("/api/v1/namespaces/default", "merge", &labels).await.expect(200);
    env.post(PODS, &pod("a")).await.expect(201);
    let found = columns(&dir, &["/annotations/pod-security.kubernetes.io~1audit-violations"]);
    assert_eq!(found[0][0], Value::Null);
    assert!(
        found[1][0].as_str().is_some_and(|text| text.starts_with("would violate PodSecurity \"restricted")),
        "{found}"
    );
}

#[tokio::test]
async fn the_default_log_has_the_user_object_and_result_of_each_request() {
    let (env, dir) = cluster("").await;
    env.get("/readyz").await.expect(200);
    env.config_map("a", "x").await;
    env.request_as(ann(), Method::DELETE, &format!("{CONFIG_MAPS}/a")).send().await.expect(403);
    env.anonymous(Method::GET, "/metrics").send().await.expect(401);
    let as_bob = env.request(Method::GET, PODS).header(HeaderName::from_static("impersonate-user"), "bob").send().await;
    let fields = ["/user/username", "/impersonatedUser/username", "/verb", "/objectRef/name", "/responseStatus/code"];
    let expected = json!([
        ["admin", null, "create", "a", 201],
        ["ann", null, "delete", "a", 403],
        [null, null, "get", null, 401],
        ["admin", "bob", "list", null, 403]
    ]);
    assert_eq!(columns(&dir, &fields), expected);
    let last = events(&dir).pop().expect("an event");
    assert_eq!(last["auditID"], as_bob.headers["audit-id"].to_str().expect("text"));
    assert_eq!(last["objectRef"], json!({"apiVersion": "v1", "resource": "pods", "namespace": "default"}));
    assert!(!text(&dir).contains("requestObject"));
}

#[tokio::test]
async fn the_first_matching_rule_sets_level_and_stages() {
    let rules = "rules:\n- {level: None, verbs: [get], resources: [{group: '', resources: [configmaps]}]}\n\
        - {level: RequestResponse, namespaces: [default], verbs: [create], omitStages: [RequestReceived]}\n\
        - {level: Metadata, userGroups: ['system:authenticated'], verbs: [watch]}\n";
    let (env, dir) = cluster(&format!("{HEAD}{rules}")).await;
    env.config_map("a", "x").await;
    env.get(&format!("{CONFIG_MAPS}/a")).await.expect(200);
    env.get("/version").await.expect(200);
    let mut watch = env.watch(&format!("{CONFIG_MAPS}?watch=1")).await;
    assert_eq!(watch.short().1, "a");
    assert_eq!(events(&dir).len(), 3, "the watch is still open");
    drop(watch);
    let expected = json!([
        ["ResponseComplete", "RequestResponse", "v", "v"],
        ["RequestReceived", "Metadata", null, null],
        ["ResponseStarted", "Metadata", null, null],
        ["ResponseComplete", "Metadata", null, null]
    ]);
    assert_eq!(columns(&dir, &["/stage", "/level", "/requestObject/data/k", "/responseObject/data/k"]), expected);
}

#[tokio::test]
async fn no_policy_logs_secrets_or_tokens() {
    let (env, dir) =
        cluster(&format!("{HEAD}omitStages: [RequestReceived]\nrules: [{{level: RequestResponse}}]")).await;
    let base = "/api/v1/namespaces/default";
    let secret = json!({"kind": "Secret", "metadata": {"name": "s"}, "stringData": {"k": "hunter2"}});
    env.post(&format!("{base}/secrets"), &secret).await.expect(201);
    env.post(CONFIG_MAPS, &secret).await.expect(400);
    env.patch(&format!("{base}/secrets/s"), "merge", &json!({"stringData": {"j": "hunter2"}})).await.expect(200);
    env.post(&format!("{base}/serviceaccounts"), &json!({"metadata": {"name": "robot"}})).await.expect(201);
    let issued = env.post(&format!("{base}/serviceaccounts/robot/token"), &json!({"spec": {}})).await.expect(201);
    let token = issued["status"]["token"].as_str().expect("a token");
    env.post("/apis/authentication.k8s.io/v1/tokenreviews", &json!({"spec": {"token": token}})).await.expect(201);
    assert_eq!(events(&dir).len(), 6);
    for secret in ["hunter2", "aHVudGVyMg", token] {
        assert!(!text(&dir).contains(secret), "{secret} in {}", text(&dir));
    }
}

#[tokio::test]
async fn full_files_are_rotated_and_the_oldest_deleted() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = Arc::new(options(dir.path(), "").rotation(1000, 2).open().expect("it opens"));
    let env = TestEnv::with_service(|service| service.audit_log(log)).await;
    for number in 0..20 {
        env.get(&format!("{CONFIG_MAPS}/c{number}")).await.expect(404);
    }
    let size = |name: &str| std::fs::metadata(dir.path().join(name)).ok().map(|meta| meta.len());
    for name in ["audit.log", "audit.log.1", "audit.log.2"] {
        assert!(size(name).is_some_and(|size| (1..=1000).contains(&size)), "{name}");
    }
    assert_eq!(size("audit.log.3"), None);
    assert!(text(&dir).contains("c19"));
}

#[test]
fn mistakes_in_a_policy_are_named() {
    let dir = tempfile::tempdir().expect("a directory");
    for (rules, expected) in [
        ("rules: []", "no rules"),
        ("rules: [{level: All}]", "unknown variant `All`"),
        ("rules: [{level: None, user: [ann]}]", "unknown field `user`"),
        ("rules: [{level: None, namespaces: [a], nonResourceURLs: [/a]}]", "rules[0]"),
    ] {
        let error = options(dir.path(), &format!("{HEAD}{rules}")).open().expect_err(rules).to_string();
        assert!(error.contains("policy.yaml") && error.contains(expected), "{error}");
    }
}
