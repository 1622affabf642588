//! Server-side apply and managed fields.

use crate::fixture::{CONFIG_MAPS, DEPLOYMENTS, PODS, TestEnv, TestResponse, deployment, pod};
use http::Method;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{Client as _, Part, WriteOptions};
use steersman_domain::{Key, Kind, Object};
use steersman_http::User;
use steersman_kubernetes::apply::MEDIA_TYPE;

async fn apply(env: &TestEnv, path: &str, config: impl ToString) -> TestResponse {
    env.request(Method::PATCH, &format!("{path}?fieldManager=test")).body(MEDIA_TYPE, config.to_string()).send().await
}

#[tokio::test]
async fn controllers_take_the_fields_that_they_change() {
    let env = TestEnv::new().await;
    let path = format!("{DEPLOYMENTS}/web");
    apply(&env, &path, deployment("web")).await.expect(201);
    let mut object = env.api.get(&Key::new(Kind::Deployment, "default", "web")).await.expect("applied").object.clone();
    let Object::Deployment(web) = &mut object else { panic!("not a Deployment") };
    Arc::make_mut(web).spec.replicas = Some(9);
    let options = WriteOptions { field_manager: "controllers".into(), ..WriteOptions::default() };
    env.api.update(object, Part::Main, &options).await.expect("scaled");
    let message = apply(&env, &path, deployment("web")).await.failure(409, "Conflict");
    assert!(message.ends_with(r#""controllers" using apps/v1: .spec.replicas"#), "{message}");
    let mut config = deployment("web");
    config["spec"].as_object_mut().expect("a spec").remove("replicas");
    assert_eq!(apply(&env, &path, config).await.expect(200)["spec"]["replicas"], 9);
}

#[tokio::test]
async fn a_duplicate_key_in_yaml_is_reported_with_its_line() {
    let env = TestEnv::new().await;
    let yaml = "apiVersion: v1\nkind: ConfigMap\ndata:\n  a: b\n  a: c\n";
    let path = format!("{CONFIG_MAPS}/a?fieldManager=test&fieldValidation=Strict");
    let message = env.request(Method::PATCH, &path).body(MEDIA_TYPE, yaml).send().await.failure(400, "BadRequest");
    assert!(message.ends_with(r#"line 5: key "a" already set in map"#), "{message}");
}

#[tokio::test]
async fn yaml_as_editors_save_it_is_applied() {
    let env = TestEnv::new().await;
    let path = format!("{CONFIG_MAPS}/a");
    let yaml = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: a\n  labels:\ndata:\n  a: b\n";
    let created = apply(&env, &path, yaml).await.expect(201);
    for variant in [format!("\u{feff}{yaml}"), yaml.replace('\n', "\r\n"), format!("---\n{yaml}---\n")] {
        assert_eq!(apply(&env, &path, &variant).await.expect(200), created, "{variant:?}");
    }
    for invalid in ["", "[]", "a: [", "data: {}", &format!("{yaml}---\n{yaml}"), &"[".repeat(10_000)] {
        apply(&env, &path, invalid).await.failure(400, "BadRequest");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_appliers_all_keep_their_fields() {
    let env = Arc::new(TestEnv::new().await);
    let mut appliers = tokio::task::JoinSet::new();
    for n in 0..32 {
        let env = env.clone();
        appliers.spawn(async move {
            let config = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {format!("k{n}"): "v"}});
            let request = env.request(Method::PATCH, &format!("{CONFIG_MAPS}/a?fieldManager=m{n}"));
            request.body(MEDIA_TYPE, config.to_string()).send().await.code
        });
    }
    assert!(appliers.join_all().await.iter().all(http::StatusCode::is_success));
    let object = env.get(&format!("{CONFIG_MAPS}/a")).await.expect(200);
    assert_eq!(object["data"].as_object().map(serde_json::Map::len), Some(32));
    assert_eq!(object["metadata"]["managedFields"].as_array().map(Vec::len), Some(32));
}

#[tokio::test]
async fn nodes_are_restricted_as_in_other_writes() {
    let env = TestEnv::new().await;
    let apply_label = async |node: &str, label: &str| {
        let config = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"labels": {label: "a"}}});
        let agent = User::new("system:node:n1", &["system:nodes"]);
        let request = env.request_as(agent, Method::PATCH, &format!("/api/v1/nodes/{node}?fieldManager=agent"));
        request.body(MEDIA_TYPE, config.to_string()).send().await.code
    };
    let restricted = "node-restriction.kubernetes.io/pool";
    for (node, label, code) in [("n2", "a", 403), ("n1", restricted, 403), ("n1", "a", 201), ("n1", restricted, 403)] {
        assert_eq!(apply_label(node, label).await, code, "{node} {label}");
    }
}

#[tokio::test]
async fn time_of_a_manager_advances_only_with_a_change() {
    let env = TestEnv::new().await;
    let path = "/api/v1/namespaces/default/secrets/a";
    // `stringData` is never stored, so every apply of it looks like a change at first.
    let secret = |text| json!({"apiVersion": "v1", "kind": "Secret", "stringData": {"a": text}});
    let time = |object: &Value| object["metadata"]["managedFields"][0]["time"].as_str().expect("a time").to_owned();
    let created = apply(&env, path, secret("one")).await.expect(201);
    env.clock.advance(Duration::from_secs(5));
    assert_eq!(apply(&env, path, secret("one")).await.expect(200), created);
    assert!(time(&apply(&env, path, secret("two")).await.expect(200)) > time(&created));
}

#[tokio::test]
async fn pod_keeps_what_admission_added() {
    let env = TestEnv::new().await;
    let path = format!("{PODS}/a");
    let mut config = pod("a");
    config["spec"]["tolerations"] = json!([{"key": "a", "operator": "Exists"}]);
    config["spec"]["runtimeClassName"] = Value::Null;
    config["spec"]["serviceAccountName"] = "".into();
    let created = apply(&env, &path, &config).await.expect(201);
    assert_eq!(apply(&env, &path, &config).await.expect(200), created);
}

#[tokio::test]
async fn service_loses_the_defaults_of_its_former_type() {
    let env = TestEnv::new().await;
    let path = "/api/v1/namespaces/default/services/a";
    let service =
        |kind| json!({"apiVersion": "v1", "kind": "Service", "spec": {"type": kind, "ports": [{"port": 80}]}});
    let created = apply(&env, path, service("ClusterIP")).await.expect(201);
    apply(&env, path, service("NodePort")).await.expect(200);
    assert_eq!(apply(&env, path, service("ClusterIP")).await.expect(200)["spec"], created["spec"]);
}

#[tokio::test]
async fn managed_fields_are_limited_in_size_and_depth() {
    let env = TestEnv::new().await;
    let mut large = deployment("web");
    let variables = (0..1_500).map(|n| json!({"name": format!("V{n:01000}")}));
    large["spec"]["template"]["spec"]["containers"][0]["env"] = variables.collect();
    apply(&env, &format!("{DEPLOYMENTS}/web"), &large).await.failure(413, "RequestEntityTooLarge");
    assert!(env.post(DEPLOYMENTS, &large).await.expect(201)["metadata"]["managedFields"].is_null());

    let created = env.config_map("a", "x").await;
    let mut deep = created.clone();
    deep["metadata"]["managedFields"][0]["fieldsV1"] = (0..100).fold(json!({}), |inner, _| json!({"f:a": inner}));
    assert_eq!(env.put(&format!("{CONFIG_MAPS}/a"), &deep).await.expect(200), created);
}
