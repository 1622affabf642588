//! Defaults, warnings, standards and roles that depend on the served version of Kubernetes.

use crate::custom::{self, DEFINITION, DEFINITIONS};
use crate::fixture::{DEPLOYMENTS, PODS, TestEnv, deployment, node, pod};
use serde_json::{Value, json};
use steersman_application::client::{Client as _, Write, WriteOptions};
use steersman_domain::{KubernetesVersion, Object, Pod};

const ZONE: &str = "topology.kubernetes.io/zone";

async fn cluster(version: &str, is_strict: bool) -> TestEnv {
    let version: KubernetesVersion = version.parse().expect(version);
    TestEnv::with_api("container", |api| api.kubernetes_version(version).strict(is_strict)).await
}

async fn add_node(env: &TestEnv, name: &str, zone: &str) {
    let mut node = node(name);
    node["metadata"]["labels"] = json!({ZONE: zone});
    env.post("/api/v1/nodes", &node).await.expect(201);
}

async fn zone_of(env: &TestEnv, name: &str) -> Value {
    env.get(&format!("{PODS}/{name}")).await.expect(200)["metadata"]["labels"][ZONE].clone()
}

#[tokio::test]
async fn a_pod_gets_the_zone_of_its_node_unless_it_has_the_label() {
    for (version, expected) in [("1.34", Value::Null), ("1.35", json!("a"))] {
        let env = cluster(version, false).await;
        add_node(&env, "n", "a").await;
        env.post(PODS, &pod("bound")).await.expect(201);
        let binding = json!({"metadata": {"name": "bound"}, "target": {"kind": "Node", "name": "n"}});
        env.post(&format!("{PODS}/bound/binding"), &binding).await.expect(201);
        assert_eq!(zone_of(&env, "bound").await, expected);

        for (name, labels, expected) in [("placed", json!({}), expected), ("own", json!({ZONE: "z"}), json!("z"))] {
            let mut placed = pod(name);
            placed["metadata"]["labels"] = labels;
            placed["spec"]["nodeName"] = "n".into();
            env.post(PODS, &placed).await.expect(201);
            assert_eq!(zone_of(&env, name).await, expected, "{version}: {name}");
        }
    }
}

#[tokio::test]
async fn a_moved_pod_gets_the_zone_of_its_new_node() {
    let env = cluster("1.37", false).await;
    add_node(&env, "first", "a").await;
    add_node(&env, "second", "b").await;
    let mut set = deployment("web");
    set["kind"] = "ReplicaSet".into();
    let set = env.post(&DEPLOYMENTS.replace("deployments", "replicasets"), &set).await.expect(201);
    let mut owned = pod("a");
    owned["metadata"]["ownerReferences"] = json!([{
        "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": set["metadata"]["uid"], "controller": true,
    }]);
    owned["spec"]["nodeName"] = "first".into();
    let mut moved: Pod = serde_json::from_value(env.post(PODS, &owned).await.expect(201)).expect("a pod");
    assert_eq!(zone_of(&env, "a").await, "a");

    let uid = std::mem::take(&mut moved.metadata.uid);
    moved.spec.node_name = "second".into();
    let written = env.api.write(vec![Write::Replace(Object::Pod(moved.into()), uid)], &WriteOptions::default()).await;
    assert!(written[0].is_ok(), "{written:?}");
    assert_eq!(zone_of(&env, "a").await, "b");
}

#[tokio::test]
async fn a_stateful_set_keeps_the_default_of_its_version_when_it_is_replaced() {
    for (version, expected) in [("1.36", Value::Null), ("1.37", json!(1))] {
        let env = cluster(version, false).await;
        let sets = DEPLOYMENTS.replace("deployments", "statefulsets");
        let mut set = deployment("db");
        set["kind"] = "StatefulSet".into();
        let created = env.post(&sets, &set).await.expect(201);
        assert_eq!(created["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"], expected);
        let replaced = env.put(&format!("{sets}/db"), &set).await.expect(200);
        assert_eq!((&replaced["spec"], &replaced["metadata"]["generation"]), (&created["spec"], &json!(1)));
    }
}

#[tokio::test]
async fn the_latest_standard_is_that_of_the_version_and_only_test_clusters_trust_user_namespaces() {
    let mut unmasked = pod("unmasked");
    unmasked["spec"]["hostUsers"] = false.into();
    unmasked["spec"]["containers"][0]["securityContext"] = json!({"procMount": "Unmasked"});
    let mut tuned = pod("tuned");
    tuned["spec"]["securityContext"] = json!({"sysctls": [{"name": "net.ipv4.tcp_notsent_lowat", "value": "1"}]});
    for (version, is_strict, codes) in
        [("1.34", true, [403, 403]), ("1.35", true, [201, 403]), ("1.37", false, [403, 201])]
    {
        let env = cluster(version, is_strict).await;
        let labels = json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "baseline"}}});
        env.patch("/api/v1/namespaces/default", "merge", &labels).await.expect(200);
        env.post(PODS, &unmasked).await.expect(codes[0]);
        env.post(PODS, &tuned).await.expect(codes[1]);
    }
}

#[tokio::test]
async fn default_roles_and_messages_of_bindings_follow_the_version() {
    const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
    for (version, has_events, message) in
        [("1.34", false, "cannot change roleRef"), ("1.37", true, "field is immutable")]
    {
        let env = cluster(version, false).await;
        let binding = json!({"metadata": {"name": "a"}, "roleRef": {"kind": "ClusterRole", "name": "view"}});
        env.post(&format!("{RBAC}/clusterrolebindings"), &binding).await.expect(201);
        let changed = json!({"roleRef": {"name": "edit"}});
        let refused = env.patch(&format!("{RBAC}/clusterrolebindings/a"), "merge", &changed).await;
        assert!(refused.failure(422, "Invalid").contains(message), "{version}");
        let view = env.get(&format!("{RBAC}/clusterroles/view")).await.expect(200);
        assert_eq!(view["rules"].to_string().contains("events.k8s.io"), has_events, "{version}");
    }
}

#[tokio::test]
async fn deprecated_fields_and_features_without_their_effect_get_a_warning() {
    let spec = json!({"ports": [{"port": 80}], "trafficDistribution": "PreferClose", "externalIPs": ["203.0.113.9"]});
    let service = json!({"metadata": {"name": "a"}, "spec": spec});
    for (version, count) in [("1.34", 0), ("1.35", 1), ("1.36", 2)] {
        let created = cluster(version, false).await.post("/api/v1/namespaces/default/services", &service).await;
        assert_eq!(created.warnings().iter().filter(|text| text.contains("is deprecated")).count(), count, "{version}");
    }

    let env = cluster("1.37", false).await;
    let rule = json!({"apiGroups": [""], "resources": ["pods"], "verbs": ["impersonate-on:user-info:list"]});
    let role = json!({"metadata": {"name": "a"}, "rules": [rule]});
    let warnings = env.post("/apis/rbac.authorization.k8s.io/v1/clusterroles", &role).await.warnings();
    assert!(warnings.concat().contains("has no effect"), "{warnings:?}");
    let mut restarting = pod("a");
    restarting["spec"]["containers"][0]["restartPolicy"] = "Never".into();
    restarting["spec"]["containers"][0]["restartPolicyRules"] =
        json!([{"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [1]}}]);
    let warnings = env.post(PODS, &restarting).await.warnings();
    assert!(warnings.len() == 1 && warnings[0].contains("restarts only this container"), "{warnings:?}");
}

#[tokio::test]
async fn the_node_of_a_binding_needs_a_valid_name() {
    for (version, code, reason, text) in
        [("1.36", 409, "Conflict", "does not exist"), ("1.37", 422, "Invalid", "RFC 1123")]
    {
        let env = cluster(version, false).await;
        env.post(PODS, &pod("a")).await.expect(201);
        let binding = json!({"metadata": {"name": "a"}, "target": {"name": "Node_1"}});
        let refused = env.post(&format!("{PODS}/a/binding"), &binding).await;
        assert!(refused.failure(code, reason).contains(text), "{version}");
    }
}

#[tokio::test]
async fn a_definition_gets_a_warning_when_it_gains_a_set_of_objects_or_lists() {
    let set_of = |items: Value| json!({"type": "array", "x-kubernetes-list-type": "set", "items": items});
    let objects = set_of(json!({"type": "object", "x-kubernetes-map-type": "atomic"}));
    let lists = set_of(json!({"type": "array", "x-kubernetes-list-type": "atomic", "items": {"type": "string"}}));
    let fields = json!({"objects": objects, "names": set_of(json!({"type": "string"}))});
    let widgets = custom::definition("widgets.example.com", &[custom::version("v1", &fields)]);
    let path = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/lists";
    let added = json!([{"op": "add", "path": path, "value": lists}]);
    for (version, count) in [("1.36", 0), ("1.37", 1)] {
        let env = cluster(version, false).await;
        let created = env.post(DEFINITIONS, &widgets).await;
        let changed = env.patch(DEFINITION, "json", &added).await;
        for (response, code, item_type) in [(created, 201, "object"), (changed, 200, "array")] {
            let warnings = response.warnings();
            response.expect(code);
            assert_eq!(warnings.len(), count, "{version}: {warnings:?}");
            assert!(warnings.iter().all(|text| text.contains("set for items") && text.contains(item_type)));
        }
    }
}
