//! Objects: create, read, replace, delete, and the possible errors.

use crate::fixture::{CONFIG_MAPS, DEPLOYMENTS, TestEnv, deployment};
use http::Method;
use serde_json::json;
use steersman_http::User;

#[tokio::test]
async fn an_object_is_created_read_replaced_and_deleted() {
    let env = TestEnv::new().await;
    let created = env.config_map("a", "x").await;
    let meta = &created["metadata"];
    assert_eq!((&created["kind"], &created["apiVersion"]), (&json!("ConfigMap"), &json!("v1")));
    assert_eq!(meta["namespace"], "default");
    for field in ["uid", "resourceVersion", "creationTimestamp"] {
        assert!(meta[field].as_str().is_some_and(|v| !v.is_empty()), "{field}: {created}");
    }
    let path = format!("{CONFIG_MAPS}/a");
    assert_eq!(env.get(&path).await.expect(200), created);

    let mut changed = created.clone();
    changed["data"]["k"] = json!("w");
    let replaced = env.put(&path, &changed).await.expect(200);
    assert_eq!(replaced["data"], json!({"k": "w"}));
    assert_ne!(replaced["metadata"]["resourceVersion"], meta["resourceVersion"]);
    let message = env.put(&path, &changed).await.failure(409, "Conflict");
    assert!(message.contains("the object has been modified"), "{message}");

    let gone = env.delete(&path).await.expect(200);
    assert_eq!((&gone["kind"], &gone["status"]), (&json!("Status"), &json!("Success")));
    assert_eq!(gone["details"]["uid"], meta["uid"]);
    let missing = env.get(&path).await;
    assert_eq!(missing.failure(404, "NotFound"), r#"configmaps "a" not found"#);
    assert_eq!(missing.json()["details"], json!({"kind": "configmaps", "name": "a"}));
    env.delete(&path).await.failure(404, "NotFound");
}

#[tokio::test]
async fn names_can_be_generated_and_are_taken_once() {
    let env = TestEnv::new().await;
    let manifest = json!({"metadata": {"generateName": "job-"}});
    let one = env.post(CONFIG_MAPS, &manifest).await.expect(201);
    let two = env.post(CONFIG_MAPS, &manifest).await.expect(201);
    let name = one["metadata"]["name"].as_str().expect("a name");
    assert!(name.starts_with("job-") && name.len() == "job-".len() + 5, "{name}");
    assert_ne!(one["metadata"]["name"], two["metadata"]["name"]);

    env.config_map("a", "x").await;
    let again = env.post(CONFIG_MAPS, &json!({"metadata": {"name": "a"}})).await;
    assert_eq!(again.failure(409, "AlreadyExists"), r#"configmaps "a" already exists"#);
    env.post(CONFIG_MAPS, &json!({"metadata": {}})).await.failure(422, "Invalid");
}

#[tokio::test]
async fn path_and_body_must_agree() {
    let env = TestEnv::new().await;
    env.config_map("a", "x").await;
    let path = format!("{CONFIG_MAPS}/a");
    let elsewhere = json!({"metadata": {"name": "a", "namespace": "other"}});
    let message = env.post(CONFIG_MAPS, &elsewhere).await.failure(400, "BadRequest");
    assert!(message.contains("namespace of the provided object does not match the namespace"), "{message}");
    let message = env.put(&path, &json!({"metadata": {"name": "b"}})).await.failure(400, "BadRequest");
    assert!(message.contains("the name of the object (b) does not match the name on the URL (a)"), "{message}");
    for (field, value) in [("kind", "Secret"), ("apiVersion", "v2")] {
        let mut body = json!({"metadata": {"name": "c"}});
        body[field] = json!(value);
        let message = env.post(CONFIG_MAPS, &body).await.failure(400, "BadRequest");
        assert!(message.contains(value), "{message}");
    }
    let path = "/api/v1/namespaces/nowhere/configmaps";
    let message = env.post(path, &json!({"metadata": {"name": "a"}})).await.failure(404, "NotFound");
    assert_eq!(message, r#"namespaces "nowhere" not found"#);
}

#[tokio::test]
async fn all_validation_errors_are_listed() {
    let env = TestEnv::new().await;
    let mut bad = deployment("web");
    bad["spec"]["replicas"] = json!(-1);
    bad["spec"]["template"]["metadata"]["labels"]["app"] = json!("other");
    let response = env.post(DEPLOYMENTS, &bad).await;
    response.failure(422, "Invalid");
    let details = &response.json()["details"];
    assert_eq!(
        (&details["kind"], &details["group"], &details["name"]),
        (&json!("Deployment"), &json!("apps"), &json!("web"))
    );
    let fields: Vec<&str> =
        details["causes"].as_array().into_iter().flatten().filter_map(|c| c["field"].as_str()).collect();
    assert!(fields.contains(&"spec.replicas") && fields.contains(&"spec.template.metadata.labels"), "{fields:?}");
}

#[tokio::test]
async fn a_dry_run_stores_nothing() {
    let env = TestEnv::new().await;
    let trial = format!("{CONFIG_MAPS}?dryRun=All");
    let response = env.post(&trial, &json!({"metadata": {"name": "a"}})).await.expect(201);
    assert_eq!(response["metadata"]["name"], "a");
    env.get(&format!("{CONFIG_MAPS}/a")).await.failure(404, "NotFound");
    env.config_map("b", "x").await;
    let path = format!("{CONFIG_MAPS}/b");
    env.delete(&format!("{path}?dryRun=All")).await.expect(200);
    env.patch(&format!("{path}?dryRun=All"), "merge", &json!({"data": {"k": "w"}})).await.expect(200);
    assert_eq!(env.get(&path).await.expect(200)["data"]["k"], "v");
    env.post(&format!("{CONFIG_MAPS}?dryRun=Some"), &json!({"metadata": {"name": "c"}})).await.failure(422, "Invalid");
}

#[tokio::test]
async fn only_a_dry_run_creates_a_copy_with_its_resource_version() {
    let env = TestEnv::new().await;
    let copy = json!({"metadata": {"name": "copy", "resourceVersion": "5"}});
    env.post(&format!("{CONFIG_MAPS}?dryRun=All"), &copy).await.expect(201);
    env.post(CONFIG_MAPS, &copy).await.failure(400, "BadRequest");
}

#[tokio::test]
async fn a_collection_is_deleted_by_selector() {
    let env = TestEnv::new().await;
    for (name, app) in [("a", "x"), ("b", "y"), ("c", "x")] {
        env.config_map(name, app).await;
    }
    let gone = env.delete(&format!("{CONFIG_MAPS}?labelSelector=app%3Dx")).await.expect(200);
    assert_eq!(gone["items"].as_array().map(Vec::len), Some(2));
    let left = env.get(CONFIG_MAPS).await.expect(200);
    assert_eq!(left["items"][0]["metadata"]["name"], "b");
    assert_eq!(left["items"].as_array().map(Vec::len), Some(1));
    env.delete("/api/v1/configmaps").await.failure(405, "MethodNotAllowed");
}

#[tokio::test]
async fn preconditions_of_a_deletion_hold_in_json_and_in_the_query() {
    let env = TestEnv::new().await;
    let created = env.config_map("a", "x").await;
    let path = format!("{CONFIG_MAPS}/a");
    let with =
        |uid: &str| json!({"kind": "DeleteOptions", "apiVersion": "v1", "preconditions": {"uid": uid}}).to_string();
    let send = |uid: String| env.request(Method::DELETE, &path).body("application/json", uid).send();
    send(with("another")).await.failure(409, "Conflict");
    env.delete(&format!("{path}?propagationPolicy=Sideways")).await.failure(422, "Invalid");
    send(with(created["metadata"]["uid"].as_str().expect("a uid"))).await.expect(200);

    env.post(DEPLOYMENTS, &deployment("web")).await.expect(201);
    let terminating = env.delete(&format!("{DEPLOYMENTS}/web?propagationPolicy=Foreground")).await.expect(200);
    assert_eq!(terminating["kind"], "Deployment");
    assert_eq!(terminating["metadata"]["finalizers"], json!(["foregroundDeletion"]));
    assert!(terminating["metadata"]["deletionTimestamp"].is_string(), "{terminating}");
}

#[tokio::test]
async fn events_are_served_in_both_api_groups() {
    let env = TestEnv::new().await;
    let event = json!({
        "metadata": {"name": "e"}, "regarding": {"kind": "Pod", "namespace": "default", "name": "a"}, "note": "happened",
        "reason": "Because", "type": "Normal", "action": "Testing", "eventTime": "2024-01-01T00:00:00.000000Z",
        "reportingController": "tests", "reportingInstance": "one", "deprecatedCount": 2,
    });
    let path = "/apis/events.k8s.io/v1/namespaces/default/events";
    let new = env.post(path, &event).await.expect(201);
    assert_eq!((&new["apiVersion"], &new["note"]), (&json!("events.k8s.io/v1"), &json!("happened")));
    let core = env.get("/api/v1/namespaces/default/events/e").await.expect(200);
    assert_eq!((&core["message"], &core["count"], &core["apiVersion"]), (&json!("happened"), &json!(2), &json!("v1")));
    assert_eq!(core["involvedObject"]["name"], "a");
    assert!(core.get("note").is_none(), "{core}");
    for (name, found) in [("a", 1), ("b", 0)] {
        let list = env.get(&format!("{path}?fieldSelector=regarding.name%3D{name}")).await.expect(200);
        assert_eq!(list["items"].as_array().map(Vec::len), Some(found), "{list}");
        assert_eq!(list["apiVersion"], "events.k8s.io/v1");
    }
}

#[tokio::test]
async fn a_forbidden_response_names_the_denied_action() {
    let env = TestEnv::new().await;
    let eve = User::new("eve", &["system:authenticated"]);
    let response = env.request_as(eve, Method::GET, CONFIG_MAPS).send().await;
    let message = response.failure(403, "Forbidden");
    assert!(message.contains(r#"User "eve" cannot list resource "configmaps" in API group """#), "{message}");
    assert!(message.contains(r#"in the namespace "default""#), "{message}");
}

#[tokio::test]
async fn namespaces_cannot_be_deleted_as_a_collection() {
    let env = TestEnv::new().await;
    env.post("/api/v1/namespaces", &json!({"metadata": {"name": "shop", "labels": {"a": "b"}}})).await.expect(201);
    for selector in ["", "?labelSelector=a%3Db"] {
        env.delete(&format!("/api/v1/namespaces{selector}")).await.failure(405, "MethodNotAllowed");
    }
    assert_eq!(env.get("/api/v1/namespaces/shop").await.expect(200)["status"]["phase"], "Active");
    let resources = env.get("/api/v1").await.expect(200);
    let verbs = |name: &str| {
        let resource = resources["resources"].as_array().and_then(|list| list.iter().find(|r| r["name"] == name));
        resource.expect("offered")["verbs"].as_array().cloned().unwrap_or_default()
    };
    assert!(!verbs("namespaces").contains(&json!("deletecollection")));
    assert!(verbs("services").contains(&json!("deletecollection")));
    env.delete("/api/v1/namespaces/shop").await.expect(200);
}

#[tokio::test]
async fn some_kinds_are_created_by_replacing_them() {
    let env = TestEnv::new().await;
    for (collection, object) in [
        ("/api/v1/namespaces/default/services", json!({"spec": {"ports": [{"port": 80}]}})),
        ("/api/v1/namespaces/default/endpoints", json!({})),
        ("/apis/coordination.k8s.io/v1/namespaces/default/leases", json!({"spec": {"holderIdentity": "me"}})),
        ("/api/v1/namespaces/default/events", json!({"involvedObject": {"namespace": "default"}})),
    ] {
        let path = format!("{collection}/new");
        let created = env.put(&path, &object).await.expect(201);
        env.put(&path, &created).await.expect(200);
    }
    let gone = json!({"metadata": {"uid": "of-one-that-is-gone"}});
    env.put("/api/v1/namespaces/default/endpoints/other", &gone).await.failure(409, "Conflict");
    env.put(&format!("{CONFIG_MAPS}/new"), &json!({})).await.failure(404, "NotFound");
}

#[tokio::test]
async fn deleting_some_kinds_returns_the_object() {
    let env = TestEnv::new().await;
    for (collection, object) in [
        ("/api/v1/namespaces/default/services", json!({"spec": {"ports": [{"port": 80}]}})),
        ("/api/v1/namespaces/default/resourcequotas", json!({"spec": {"hard": {"pods": "5"}}})),
        ("/apis/storage.k8s.io/v1/storageclasses", json!({"provisioner": "example.org/none"})),
    ] {
        let path = format!("{collection}/a");
        let mut object = object;
        object["metadata"] = json!({"name": "a"});
        let created = env.post(collection, &object).await.expect(201);
        assert_eq!(env.delete(&path).await.expect(200)["kind"], created["kind"]);
        env.get(&path).await.failure(404, "NotFound");
    }
}

#[tokio::test]
async fn conflicting_propagation_options_are_refused() {
    let env = TestEnv::new().await;
    env.config_map("a", "x").await;
    let path = format!("{CONFIG_MAPS}/a");
    env.delete(&format!("{path}?propagationPolicy=Orphan&orphanDependents=true")).await.failure(422, "Invalid");
    let both = json!({"propagationPolicy": "Background", "orphanDependents": false}).to_string();
    env.request(Method::DELETE, &path).body("application/json", both).send().await.failure(422, "Invalid");
    env.delete(&format!("{path}?orphanDependents=true")).await.expect(200);
}
