//! Custom resources whose webhook moves a field between versions.

use crate::custom::{DEFINITION, WIDGETS, names, version, widget, with_widgets};
use crate::fixture::{TestEnv, TestResponse};
use crate::tls_server::TlsServer;
use http::Method;
use serde_json::{Value, json};
use steersman_application::client::{ApiError, Part, WriteOptions};
use steersman_domain::dynamic::{Dynamic, DynamicKind};
use steersman_kubernetes::apply::MEDIA_TYPE;

const V2: &str = "/apis/example.com/v2/namespaces/default/widgets";

/// Converts `colour` of `v1` to `color` of `v2` and back, and rejects the colour `none`.
fn convert(_: &http::request::Parts, review: Value) -> Value {
    let request = &review["request"];
    let mut status = "Success";
    let mut objects = request["objects"].as_array().cloned().unwrap_or_default();
    for object in &mut objects {
        let colour = object["spec"].as_object().and_then(|spec| spec.values().next()).cloned();
        status = if colour == Some(json!("none")) { "Failure" } else { status };
        object["spec"] = json!({"colour": colour, "color": colour});
        object["apiVersion"] = request["desiredAPIVersion"].clone();
        object["metadata"]["finalizers"] = json!(["example.com/ignored"]);
    }
    json!({"response": {"uid": request["uid"], "convertedObjects": objects, "result": {"status": status, "message": "no colour"}}})
}

async fn converted_widgets() -> (TestEnv, TlsServer) {
    let server = TlsServer::start(convert).await;
    let env = with_widgets(|spec| {
        let mut v2 = version("v2", &json!({"color": {"type": "string"}}));
        (v2["deprecated"], v2["selectableFields"]) = (json!(true), json!([{"jsonPath": ".spec.color"}]));
        spec["versions"] = json!([spec["versions"][0], v2]);
        let webhook = json!({"conversionReviewVersions": ["v1"], "clientConfig": server.client_config("//convert")});
        spec["conversion"] = json!({"strategy": "Webhook", "webhook": webhook});
    });
    (env.await, server)
}

/// Applies the widget `a`. `manager` may end with further parameters.
async fn apply(env: &TestEnv, manager: &str, version: &str, spec: Value) -> TestResponse {
    let path = format!("/apis/example.com/{version}/namespaces/default/widgets/a?fieldManager={manager}");
    let config = json!({"apiVersion": format!("example.com/{version}"), "kind": "Widget", "metadata": {"name": "a"}, "spec": spec});
    env.request(Method::PATCH, &path).body(MEDIA_TYPE, config.to_string()).send().await
}

#[tokio::test]
async fn a_webhook_converts_between_versions() {
    let (env, _server) = converted_widgets().await;
    let mut frames = env.watch(&format!("{V2}?watch=1")).await;
    let created = env.post(V2, &json!({"metadata": {"name": "a"}, "spec": {"color": "red"}})).await;
    assert!(created.warnings()[0].contains("example.com/v2 Widget is deprecated"));
    assert_eq!(created.expect(201)["spec"], json!({"color": "red"}));
    assert_eq!(frames.next().await.expect("open")["object"], created.json());
    let stored = env.get(&format!("{WIDGETS}/a")).await.expect(200);
    assert_eq!((&stored["spec"], &stored["metadata"]["finalizers"]), (&json!({"colour": "red"}), &Value::Null));
    env.patch(&format!("{V2}/a"), "merge", &json!({"spec": {"color": "blue"}})).await.expect(200);
    assert_eq!(env.get(V2).await.expect(200)["items"][0]["spec"], json!({"color": "blue"}));

    env.post(WIDGETS, &widget("b", "none")).await.expect(201);
    let message = env.get(V2).await.failure(500, "InternalError");
    assert_eq!(message, "conversion webhook for example.com/v1, Kind=Widget failed: no colour");
    let stranger = TlsServer::start(convert).await.client_config("")["caBundle"].clone();
    let untrusted = json!([{"op": "add", "path": "/spec/conversion/webhook/clientConfig/caBundle", "value": stranger}]);
    env.patch(DEFINITION, "json", &untrusted).await.expect(200);
    assert!(env.get(&format!("{V2}/a")).await.failure(500, "InternalError").contains("tls: invalid peer certificate"));
}

#[tokio::test]
async fn a_field_keeps_its_owner_in_another_version() {
    let (env, _server) = converted_widgets().await;
    apply(&env, "first", "v1", json!({"colour": "red"})).await.expect(201);
    let message = apply(&env, "second", "v2", json!({"color": "blue"})).await.failure(409, "Conflict");
    assert!(message.ends_with(r#"conflict with "first": .spec.colour"#), "{message}");
    let forced = apply(&env, "second&force=true", "v2", json!({"color": "blue"})).await.expect(200);
    assert!(!forced["metadata"]["managedFields"].to_string().contains("f:colour"), "{forced}");

    let path = format!("{WIDGETS}/a?fieldManager=editor");
    let edited = env.patch(&path, "merge", &json!({"spec": {"colour": "green"}})).await.expect(200);
    assert!(!edited["metadata"]["managedFields"].to_string().contains("f:color"), "{edited}");
    apply(&env, "second", "v2", json!({"color": "green"})).await.expect(200);
}

#[tokio::test]
async fn an_apply_in_another_version_removes_only_what_it_omits() {
    let (env, _server) = converted_widgets().await;
    apply(&env, "a", "v1", json!({"colour": "red"})).await.expect(201);
    assert_eq!(apply(&env, "a", "v2", json!({"color": "blue"})).await.expect(200)["spec"], json!({"color": "blue"}));
    assert_eq!(apply(&env, "a", "v1", json!({})).await.expect(200)["spec"], json!({}));
}

#[tokio::test]
async fn fields_are_selected_in_the_version_of_the_request() {
    let (env, _server) = converted_widgets().await;
    let red = format!("{V2}?fieldSelector=spec.color%3Dred");
    for (name, colour) in [("a", "red"), ("b", "blue"), ("c", "blue")] {
        env.post(WIDGETS, &widget(name, colour)).await.expect(201);
    }
    assert_eq!(names(&env.get(&red).await.expect(200)), ["a"]);
    let mut frames = env.watch(&format!("{red}&watch=1")).await;
    for (name, colour) in [("c", "green"), ("b", "red"), ("a", "blue")] {
        env.patch(&format!("{WIDGETS}/{name}"), "merge", &json!({"spec": {"colour": colour}})).await.expect(200);
    }
    assert_eq!(names(&env.delete(&red).await.expect(200)), ["b"]);
    assert_eq!(names(&env.get(V2).await.expect(200)), ["a", "c"]);
    for expected in [["ADDED", "a"], ["ADDED", "b"], ["DELETED", "a"], ["DELETED", "b"]] {
        let frame = frames.next().await.expect("open");
        assert_eq!([&frame["type"], &frame["object"]["metadata"]["name"]], expected);
    }
}

#[tokio::test]
async fn an_update_of_a_controller_without_a_change_converts_to_the_storage_version() {
    let (env, _server) = converted_widgets().await;
    let created = env.post(WIDGETS, &widget("a", "red")).await.expect(201);
    env.post(WIDGETS, &widget("b", "none")).await.expect(201);
    let storage = json!([
        {"op": "add", "path": "/spec/versions/0/storage", "value": false},
        {"op": "add", "path": "/spec/versions/1/storage", "value": true},
    ]);
    env.patch(DEFINITION, "json", &storage).await.expect(200);
    let kind =
        DynamicKind { group: "example.com".into(), kind: "Widget".into(), plural: "widgets".into(), namespaced: true };
    let controllers = env.service.server().control_client("system:kube-controller-manager");
    let options = WriteOptions { field_manager: "controllers".into(), ..WriteOptions::default() };

    let key = kind.key("default", "a");
    let unchanged = controllers.get(&key).await.expect("it exists").object.clone();
    controllers.update(unchanged, Part::Main, &options).await.expect("it is rewritten");
    let stored = controllers.get(&key).await.expect("it exists");
    let stored = Dynamic::of(&stored.object).expect("it is dynamic").value();
    assert_eq!((&stored["apiVersion"], &stored["spec"]), (&json!("example.com/v2"), &json!({"color": "red"})));
    let shown = env.get(&format!("{WIDGETS}/a")).await.expect(200);
    for field in ["generation", "managedFields"] {
        assert_eq!(shown["metadata"][field], created["metadata"][field]);
    }

    // The webhook fails for this one. A rewrite can be tried again, and a real change needs no webhook.
    let mut object = controllers.get(&kind.key("default", "b")).await.expect("it exists").object.clone();
    let failed = controllers.update(object.clone(), Part::Main, &options).await;
    assert!(matches!(&failed, Err(ApiError::Unavailable(message)) if message.ends_with("no colour")), "{failed:?}");
    object.meta_mut().finalizers.push("example.com/held".into());
    controllers.update(object, Part::Main, &options).await.expect("it is updated");
}
