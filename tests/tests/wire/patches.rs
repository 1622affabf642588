//! Patches of all three types, and of subresources.

use crate::fixture::{CONFIG_MAPS, DEPLOYMENTS, TestEnv, deployment, node};
use http::Method;
use serde_json::json;

#[tokio::test]
async fn all_three_patch_types_apply() {
    let env = TestEnv::new().await;
    env.post(DEPLOYMENTS, &deployment("web")).await.expect(201);
    let path = format!("{DEPLOYMENTS}/web");
    let images = |object: &serde_json::Value| {
        let list = object["spec"]["template"]["spec"]["containers"].as_array().cloned().unwrap_or_default();
        list.iter().map(|c| c["image"].as_str().unwrap_or_default().to_owned()).collect::<Vec<_>>()
    };
    let containers = json!({"spec": {"template": {"spec": {"containers": [{"name": "side", "image": "three"}]}}}});
    let patched = env.patch(&path, "strategic-merge", &containers).await.expect(200);
    assert_eq!(images(&patched), ["one", "three"]);
    assert_eq!(patched["metadata"]["generation"], 2);
    let operations = json!([
        {"op": "test", "path": "/spec/replicas", "value": 3},
        {"op": "replace", "path": "/spec/replicas", "value": 5},
    ]);
    assert_eq!(env.patch(&path, "json", &operations).await.expect(200)["spec"]["replicas"], 5);
    env.patch(&path, "json", &operations).await.failure(422, "Invalid");
    let patched = env.patch(&path, "merge", &containers).await.expect(200);
    assert_eq!(images(&patched), ["three"]);
    let before = env.get(&path).await.expect(200);
    let nothing = env.patch(&path, "merge", &json!({})).await.expect(200);
    assert_eq!(nothing, before);
}

#[tokio::test]
async fn invalid_patches_are_refused() {
    let env = TestEnv::new().await;
    env.config_map("a", "x").await;
    let path = format!("{CONFIG_MAPS}/a");
    env.request(Method::PATCH, &path).body("application/json", "{}").send().await.failure(415, "UnsupportedMediaType");
    let text = env.request(Method::PATCH, &path).body("application/merge-patch+json", "{").send().await;
    text.failure(400, "BadRequest");
    env.patch(&path, "json", &json!({"op": "add"})).await.failure(400, "BadRequest");
    env.patch(&path, "merge", &json!({"metadata": {"name": "b"}})).await.failure(400, "BadRequest");
    env.patch(&format!("{CONFIG_MAPS}/none"), "merge", &json!({})).await.failure(404, "NotFound");
    let strict = format!("{path}?fieldValidation=Strict");
    let message = env.patch(&strict, "merge", &json!({"dada": {}})).await.failure(400, "BadRequest");
    assert!(message.contains(r#"unknown field "dada""#), "{message}");
}

#[tokio::test]
async fn a_resource_version_in_a_patch_is_a_precondition() {
    let env = TestEnv::new().await;
    let old = env.config_map("a", "x").await["metadata"]["resourceVersion"].clone();
    let path = format!("{CONFIG_MAPS}/a");
    let pinned = json!({"metadata": {"resourceVersion": old}, "data": {"k": "w"}});
    env.patch(&path, "merge", &pinned).await.expect(200);
    env.patch(&path, "merge", &pinned).await.failure(409, "Conflict");
}

#[tokio::test]
async fn patches_at_the_same_time_all_succeed() {
    let env = TestEnv::new().await;
    env.config_map("a", "x").await;
    let path = format!("{CONFIG_MAPS}/a");
    let patches = ["k1", "k2", "k3"].map(|k| json!({"data": {k: "v"}}));
    let [one, two, three] = patches.each_ref().map(|p| env.patch(&path, "merge", p));
    let (one, two, three) = tokio::join!(one, two, three);
    [one, two, three].iter().for_each(|a| drop(a.expect(200)));
    let data = env.get(&path).await.expect(200)["data"].clone();
    assert_eq!(data.as_object().map(serde_json::Map::len), Some(4), "{data}");
}

#[tokio::test]
async fn status_and_the_rest_are_written_apart() {
    let env = TestEnv::new().await;
    env.post(DEPLOYMENTS, &deployment("web")).await.expect(201);
    let path = format!("{DEPLOYMENTS}/web");
    let both = json!({"spec": {"replicas": 9}, "status": {"replicas": 2}});
    let patched = env.patch(&format!("{path}/status"), "merge", &both).await.expect(200);
    assert_eq!((&patched["spec"]["replicas"], &patched["status"]["replicas"]), (&json!(3), &json!(2)));
    assert_eq!(patched["metadata"]["generation"], 1);
    let both = json!({"spec": {"replicas": 4}, "status": {"replicas": 7}});
    let patched = env.patch(&path, "merge", &both).await.expect(200);
    assert_eq!((&patched["spec"]["replicas"], &patched["status"]["replicas"]), (&json!(4), &json!(2)));
    assert_eq!(env.get(&format!("{path}/status")).await.expect(200), patched);
    env.get(&format!("{CONFIG_MAPS}/a/status")).await.failure(404, "NotFound");
}

#[tokio::test]
async fn the_scale_is_read_written_and_patched() {
    let env = TestEnv::new().await;
    env.post(DEPLOYMENTS, &deployment("web")).await.expect(201);
    let path = format!("{DEPLOYMENTS}/web/scale");
    let scale = env.get(&path).await.expect(200);
    assert_eq!((&scale["kind"], &scale["apiVersion"]), (&json!("Scale"), &json!("autoscaling/v1")));
    assert_eq!((&scale["spec"]["replicas"], &scale["status"]["selector"]), (&json!(3), &json!("app=web")));
    let mut wanted = scale.clone();
    wanted["spec"]["replicas"] = json!(6);
    assert_eq!(env.put(&path, &wanted).await.expect(200)["spec"]["replicas"], 6);
    env.put(&path, &wanted).await.failure(409, "Conflict");
    let patched = env.patch(&path, "merge", &json!({"spec": {"replicas": 1}})).await.expect(200);
    assert_eq!(patched["spec"]["replicas"], 1);
    assert_eq!(env.get(&format!("{DEPLOYMENTS}/web")).await.expect(200)["spec"]["replicas"], 1);
    env.patch(&path, "merge", &json!({"spec": {"replicas": -2}})).await.failure(422, "Invalid");
    env.patch(&path, "merge", &json!({"spec": {"replicas": "many"}})).await.json()["code"]
        .as_u64()
        .filter(|code| [400, 422].contains(code))
        .expect("text is not a number of replicas");
}

#[tokio::test]
async fn a_patch_is_validated_only_for_the_fields_it_adds() {
    let env = TestEnv::new().await;
    let odd = json!({"metadata": {"name": "a"}, "dada": {"k": "v"}});
    env.post(&format!("{CONFIG_MAPS}?fieldValidation=Ignore"), &odd).await.expect(201);
    let path = format!("{CONFIG_MAPS}/a?fieldValidation=Strict");
    env.patch(&path, "merge", &json!({"data": {"k": "w"}})).await.expect(200);
    let twice = r#"{"data":{"k":"1"},"data":{"k":"2"}}"#;
    let response = env.request(Method::PATCH, &path).body("application/merge-patch+json", twice).send().await;
    let message = response.failure(400, "BadRequest");
    assert!(message.contains(r#"duplicate field "data""#), "{message}");
    let operations = json!([{"op": "add", "path": "/spec/template/spec/hostNetwork", "value": true}]);
    env.post(DEPLOYMENTS, &deployment("web")).await.expect(201);
    let response = env.patch(&format!("{DEPLOYMENTS}/web"), "json", &operations).await;
    response.expect(200);
    assert_eq!(
        response.warnings(),
        ["299 - \"spec.template.spec.hostNetwork is stored but has no effect in the runtime process\""]
    );
}

#[tokio::test]
async fn json_patches_set_what_is_absent() {
    let env = TestEnv::new().await;
    env.post("/api/v1/nodes", &node("n")).await.expect(201);
    let cordon = json!([
        {"op": "test", "path": "/spec/unschedulable", "value": null},
        {"op": "replace", "path": "/spec/unschedulable", "value": true},
    ]);
    assert_eq!(env.patch("/api/v1/nodes/n", "json", &cordon).await.expect(200)["spec"]["unschedulable"], true);
    env.config_map("a", "x").await;
    let label = json!([{"op": "replace", "path": "/metadata/labels/new", "value": "y"}]);
    let labels = env.patch(&format!("{CONFIG_MAPS}/a"), "json", &label).await.expect(200)["metadata"]["labels"].clone();
    assert_eq!(labels, json!({"app": "x", "new": "y"}));
}

#[tokio::test]
async fn an_object_keeps_its_uid() {
    let env = TestEnv::new().await;
    env.config_map("a", "x").await;
    let path = format!("{CONFIG_MAPS}/a");
    let message = env.patch(&path, "merge", &json!({"metadata": {"uid": "other"}})).await.failure(422, "Invalid");
    assert!(message.contains("metadata.uid: Invalid value: \"other\": field is immutable"), "{message}");
    env.patch(&path, "merge", &json!({"metadata": {"uid": null}})).await.expect(200);
}

#[tokio::test]
async fn quota_usage_cannot_be_overwritten() {
    let env = TestEnv::new().await;
    let quotas = "/api/v1/namespaces/default/resourcequotas";
    env.post(quotas, &json!({"metadata": {"name": "q"}, "spec": {"hard": {"pods": "5"}}})).await.expect(201);
    let wrong = json!({"status": {"used": {"pods": "3"}}});
    let patched = env.patch(&format!("{quotas}/q/status"), "merge", &wrong).await.expect(200);
    assert_eq!(patched["status"]["used"], json!({"pods": "0"}));
}

#[tokio::test]
async fn a_port_of_two_protocols_is_applied_again_and_again() {
    let env = TestEnv::new().await;
    let services = "/api/v1/namespaces/default/services";
    let ports = json!([{"name": "tcp", "port": 53, "protocol": "TCP"}, {"name": "udp", "port": 53, "protocol": "UDP"}]);
    let one = json!({"metadata": {"name": "dns"}, "spec": {"ports": [ports[0]]}});
    env.post(services, &one).await.expect(201);
    let path = format!("{services}/dns");
    let protocols = |service: &serde_json::Value| {
        let ports = service["spec"]["ports"].as_array().cloned().unwrap_or_default();
        ports.iter().map(|port| port["protocol"].as_str().unwrap_or_default().to_owned()).collect::<Vec<_>>()
    };
    for _ in 0..2 {
        let patched = env.patch(&path, "strategic-merge", &json!({"spec": {"ports": ports}})).await.expect(200);
        assert_eq!(protocols(&patched), ["TCP", "UDP"]);
    }
}
