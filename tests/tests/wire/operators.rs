//! Details of the life of objects on which the test suites of operators rely.

use crate::custom::{DEFINITION, DEFINITIONS, version};
use crate::fixture::{CONFIG_MAPS, DEPLOYMENTS, PODS, TestEnv, deployment, node, pod};
use http::Method;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_http::User;
use steersman_tests::exchanges::with_names;

const BUDGETS: &str = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";

async fn test_cluster() -> TestEnv {
    TestEnv::with_api("", |api| api.strict(true).node_admission(false)).await
}

fn with_spec(name: &str, field: &str, value: Value) -> Value {
    let mut pod = pod(name);
    pod["spec"][field] = value;
    pod
}

#[tokio::test]
async fn a_pod_without_a_grace_period_is_marked_before_it_is_removed() {
    let env = TestEnv::new().await;
    env.post(PODS, &pod("a")).await.expect(201);
    let mut watch = env.watch(&format!("{PODS}?watch=true")).await;
    watch.next().await;
    let response = env.delete(&format!("{PODS}/a")).await.expect(200);
    let frames = [watch.next().await.expect("open"), watch.next().await.expect("open")];
    assert_eq!([&frames[0]["type"], &frames[1]["type"]], ["MODIFIED", "DELETED"]);
    for metadata in [&frames[0]["object"], &frames[1]["object"], &response].map(|object| &object["metadata"]) {
        assert!(metadata["deletionTimestamp"].is_string(), "{metadata}");
        assert_eq!([&metadata["deletionGracePeriodSeconds"], &metadata["generation"]], [0, 2]);
    }
}

#[tokio::test]
async fn a_quiet_watch_holds_no_event_back() {
    let env = TestEnv::new().await;
    let mut watch = env.watch(&format!("{CONFIG_MAPS}?watch=true")).await;
    for name in ["a", "b", "c"] {
        env.config_map(name, "x").await;
        assert_eq!(watch.short().1, name);
    }
}

#[tokio::test]
async fn a_status_is_written_with_finalizers_and_owners() {
    let env = TestEnv::new().await;
    let owners = json!([{"apiVersion": "v1", "kind": "Node", "name": "n", "uid": "u"}]);
    for (collection, object, takes_owners, takes_labels) in
        [(PODS, pod("a"), false, true), (DEPLOYMENTS, deployment("a"), true, false)]
    {
        let mut object = env.post(collection, &object).await.expect(201);
        object["metadata"] =
            json!({"name": "a", "finalizers": ["a.example/b"], "ownerReferences": owners, "labels": {"x": "y"}});
        let written = env.put(&format!("{collection}/a/status"), &object).await.expect(200)["metadata"].take();
        assert_eq!(written["finalizers"][0], "a.example/b");
        assert_eq!([written["ownerReferences"] == owners, written["labels"]["x"] == "y"], [takes_owners, takes_labels]);
    }
    env.delete(&format!("{DEPLOYMENTS}/a")).await.expect(200);
    let last = env.patch(&format!("{DEPLOYMENTS}/a"), "merge", &json!({"metadata": {"finalizers": null}})).await;
    assert_eq!(last.expect(200)["metadata"]["finalizers"], Value::Null);
    env.get(&format!("{DEPLOYMENTS}/a")).await.expect(404);
}

#[tokio::test]
async fn budgets_hold_for_a_pod_whose_status_a_test_has_emptied() {
    let env = test_cluster().await;
    let taints = env.post("/api/v1/nodes", &node("n")).await.expect(201)["spec"]["taints"].take();
    assert_eq!(taints, json!([{"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}]));
    let mut pod = env.post(PODS, &with_spec("a", "nodeName", json!("n"))).await.expect(201);
    pod["status"] = json!({});
    assert_eq!(
        env.put(&format!("{PODS}/a/status"), &pod).await.expect(200)["status"],
        json!({"qosClass": "BestEffort"})
    );
    let evict_with = async |budget: &str| {
        env.post(BUDGETS, &json!({"metadata": {"name": budget}, "spec": {"maxUnavailable": 0, "selector": {}}}))
            .await
            .expect(201);
        env.post(&format!("{PODS}/a/eviction"), &json!({})).await
    };
    assert!(evict_with("one").await.failure(429, "TooManyRequests").ends_with("disruption budget."));
    assert_eq!(evict_with("two").await.expect(500)["reason"], Value::Null);
}

#[tokio::test]
async fn an_evicted_pod_without_a_node_is_marked_before_it_is_removed() {
    let env = TestEnv::new().await;
    env.post(PODS, &pod("a")).await.expect(201);
    let mut watch = env.watch(&format!("{PODS}?watch=true")).await;
    env.post(&format!("{PODS}/a/eviction"), &json!({})).await.expect(201);
    let frames = [(); 3].map(|()| watch.ready());
    assert_eq!(frames.each_ref().map(|frame| &frame["type"]), ["ADDED", "MODIFIED", "DELETED"]);
    assert!(frames[1]["object"]["metadata"]["deletionTimestamp"].is_string());
}

#[tokio::test]
async fn without_controllers_the_usage_of_a_quota_stays_as_a_test_writes_it() {
    const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";
    for (env, used) in [(test_cluster().await, "1"), (TestEnv::new().await, "0")] {
        env.post(QUOTAS, &json!({"metadata": {"name": "a"}, "spec": {"hard": {"pods": "2"}}})).await.expect(201);
        env.patch(&format!("{QUOTAS}/a/status"), "merge", &json!({"status": {"used": {"pods": "1"}}}))
            .await
            .expect(200);
        assert_eq!(env.get(&format!("{QUOTAS}/a")).await.expect(200)["status"]["used"]["pods"], used);
    }
}

#[tokio::test]
async fn a_binding_to_a_missing_role_names_that_role() {
    const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
    let env = TestEnv::new().await;
    let rule = json!({"apiGroups": ["rbac.authorization.k8s.io"], "resources": ["rolebindings"], "verbs": ["create"]});
    env.post(&format!("{RBAC}/roles"), &json!({"metadata": {"name": "binder"}, "rules": [rule]})).await.expect(201);
    let binding = |role: &str| json!({"metadata": {"name": role}, "roleRef": {"kind": "Role", "name": role}, "subjects": [{"kind": "User", "name": "ann"}]});
    let path = format!("{RBAC}/rolebindings");
    env.post(&path, &binding("binder")).await.expect(201);
    let request = env.request_as(User::new("ann", &[]), Method::POST, &path);
    let refused = request.body("application/json", binding("missing").to_string()).send().await.expect(404);
    assert_eq!(
        refused["details"],
        json!({"name": "missing", "group": "rbac.authorization.k8s.io", "kind": "rolebindings"})
    );
}

#[tokio::test]
async fn validation_precedes_the_checks_of_the_store() {
    let env = TestEnv::new().await;
    let mut again = env.post(DEPLOYMENTS, &deployment("a")).await.expect(201);
    again["spec"]["template"]["spec"]["containers"].take();
    for query in ["?dryRun=All", ""] {
        let message = env.post(&format!("{DEPLOYMENTS}{query}"), &again).await.failure(422, "Invalid");
        assert!(message.starts_with("Deployment.apps \"a\" is invalid"), "{message}");
    }
}

#[tokio::test]
async fn a_binding_annotates_its_pod_unless_that_has_a_gate() {
    let env = test_cluster().await;
    let binding = json!({"metadata": {"annotations": {"k": "v"}}, "target": {"name": "n"}});
    for (name, gates, code, value) in
        [("a", json!([]), 201, json!("v")), ("b", json!([{"name": "a.b/c"}]), 409, Value::Null)]
    {
        env.post(PODS, &with_spec(name, "schedulingGates", gates)).await.expect(201);
        env.post(&format!("{PODS}/{name}/binding"), &binding).await.expect(code);
        assert_eq!(env.get(&format!("{PODS}/{name}")).await.expect(200)["metadata"]["annotations"]["k"], value);
    }
}

#[tokio::test]
async fn a_pod_gets_the_placement_of_its_runtime_class() {
    let env = TestEnv::new().await;
    let toleration = json!({"key": "t", "operator": "Exists"});
    let scheduling = json!({"nodeSelector": {"r": "r"}, "tolerations": [toleration]});
    let class = json!({"metadata": {"name": "c"}, "handler": "h", "scheduling": scheduling});
    env.post("/apis/node.k8s.io/v1/runtimeclasses", &class).await.expect(201);
    let spec = env.post(PODS, &with_spec("a", "runtimeClassName", json!("c"))).await.expect(201)["spec"].take();
    assert_eq!([&spec["nodeSelector"], &spec["tolerations"][2]], [&json!({"r": "r"}), &toleration]);
}

#[tokio::test]
async fn a_list_can_be_continued_for_five_minutes() {
    let env = TestEnv::new().await;
    for name in ["a", "b", "c"] {
        env.config_map(name, "x").await;
    }
    let next = async |page: &Value| {
        env.get(&format!(
            "{CONFIG_MAPS}?limit=1&continue={}",
            page["metadata"]["continue"].as_str().unwrap_or_default()
        ))
        .await
    };
    let first = next(&Value::Null).await.expect(200);
    env.clock.advance(Duration::from_secs(300));
    let second = next(&first).await.expect(200);
    env.clock.advance(Duration::from_secs(1));
    let expired = next(&second).await.expect(410);
    assert_eq!(next(&expired).await.expect(200)["items"][0]["metadata"]["name"], "c");
}

#[tokio::test]
async fn a_user_with_a_leak_runs_out_of_watches_alone() {
    let env = TestEnv::new().await;
    let path = format!("{CONFIG_MAPS}?watch=true");
    let watch = |name| env.request_as(User::viewer(name), Method::GET, &path).open();
    let mut open = Vec::new();
    for _ in 0..4000 {
        open.push(watch("ann").await);
    }
    assert!(open.iter().all(|response| response.status() == 200));
    assert_eq!([watch("ann").await.status(), watch("bob").await.status()], [429, 200]);
    open.pop();
    assert_eq!(watch("ann").await.status(), 200);
}

#[tokio::test]
async fn apply_fails_in_a_test_cluster_while_an_owner_has_a_removed_version() {
    for (env, code) in [(test_cluster().await, 500), (TestEnv::new().await, 200)] {
        let versions = ["v1", "v2"].map(|name| version(name, &json!({"a": {"type": "string"}})));
        let spec = with_names(json!({"scope": "Cluster", "versions": versions}), "widgets.example.com");
        env.post(DEFINITIONS, &json!({"metadata": {"name": "widgets.example.com"}, "spec": spec})).await.expect(201);
        let apply = |version: &str| {
            let config = json!({"apiVersion": format!("example.com/{version}"), "kind": "Widget", "metadata": {"name": "a"}, "spec": {"a": "b"}});
            let request = env.request(Method::PATCH, &format!("/apis/example.com/{version}/widgets/a?fieldManager=m"));
            request.body("application/apply-patch+yaml", config.to_string()).send()
        };
        apply("v2").await.expect(201);
        env.patch(DEFINITION, "json", &json!([{"op": "remove", "path": "/spec/versions/1"}])).await.expect(200);
        apply("v1").await.expect(code);
    }
}

#[tokio::test]
async fn details_of_custom_resources_are_those_of_kubernetes() {
    let env = TestEnv::new().await;
    let embedded =
        json!({"type": "object", "x-kubernetes-embedded-resource": true, "x-kubernetes-preserve-unknown-fields": true});
    let spec = json!({"scope": "Cluster", "versions": [version("v1", &json!({"inner": embedded}))]});
    let definition =
        json!({"metadata": {"name": "widgets.example.com"}, "spec": with_names(spec, "widgets.example.com")});
    env.post(DEFINITIONS, &definition).await.expect(201);
    let listed = env.get("/apis/example.com/v1").await.expect(200);
    assert_eq!(listed["resources"][0]["storageVersionHash"], "gIwvi5rymmg=");
    let inner = json!({"apiVersion": "a/v1", "kind": "A", "metadata": {"name": "a", "typo": 1}});
    let widget =
        json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a"}, "spec": {"inner": inner}});
    env.put("/apis/example.com/v1/widgets/a", &widget).await.expect(404);
    let warnings = env.post("/apis/example.com/v1/widgets", &widget).await.warnings();
    assert!(warnings.concat().contains("spec.inner.metadata.typo"), "{warnings:?}");
    env.get("/apis/example.com/v1/widgets?timeout=1m30s").await.expect(200);
    env.get("/apis/example.com/v1/widgets?timeout=soon").await.expect(400);
}
