//! Containers without an image, which run on the host only by an explicit choice.

use crate::fixture::{DEPLOYMENTS, PODS, TestEnv, TestResponse, deployment, pod};
use serde_json::{Value, json};
use steersman_application::client::{Client as _, WriteOptions};
use steersman_domain::{Kind, Object};

const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";
const CRON_JOBS: &str = "/apis/batch/v1/namespaces/default/cronjobs";

async fn cluster() -> TestEnv {
    TestEnv::with_runtime("container", Some("process")).await
}

fn template(image: &Value, policy: &str) -> Value {
    let container = json!({"name": "main", "image": image, "command": ["id"]});
    json!({"metadata": {"labels": {"app": "a"}}, "spec": {"restartPolicy": policy, "containers": [container]}})
}

fn workload(image: &Value) -> Value {
    json!({"selector": {"matchLabels": {"app": "a"}}, "template": template(image, "Always")})
}

fn cron_job(image: &Value) -> Value {
    json!({"schedule": "@daily", "jobTemplate": {"spec": {"template": template(image, "Never")}}})
}

#[track_caller]
fn assert_required(response: &TestResponse, field: &str) {
    let message = response.failure(422, "Invalid");
    assert!(message.contains(&format!("{field}.image: Required value")), "{message}");
    assert!(message.contains("runtimeClassName: process"), "{message}");
}

#[tokio::test]
async fn every_kind_needs_an_image_unless_it_chooses_the_process_runtime() {
    for image in [Value::Null, json!(""), json!("none")] {
        let env = cluster().await;
        let apps = |plural: &str| format!("/apis/apps/v1/namespaces/default/{plural}");
        let core = |plural: &str| format!("/api/v1/namespaces/default/{plural}");
        let inner = "spec.template.spec";
        for (path, mut object, field) in [
            (core("pods"), template(&image, "Never"), "spec"),
            (core("podtemplates"), json!({"template": template(&image, "Always")}), "template.spec"),
            (core("replicationcontrollers"), json!({"spec": {"template": template(&image, "Always")}}), inner),
            (apps("deployments"), json!({"spec": workload(&image)}), inner),
            (apps("replicasets"), json!({"spec": workload(&image)}), inner),
            (apps("statefulsets"), json!({"spec": workload(&image)}), inner),
            (apps("daemonsets"), json!({"spec": workload(&image)}), inner),
            (JOBS.to_owned(), json!({"spec": {"template": template(&image, "Never")}}), inner),
            (CRON_JOBS.to_owned(), json!({"spec": cron_job(&image)}), "spec.jobTemplate.spec.template.spec"),
        ] {
            object["metadata"]["name"] = json!("a");
            assert_required(&env.post(&path, &object).await, &format!("{field}.containers[0]"));
            let spec = object.pointer_mut(&format!("/{}", field.replace('.', "/"))).expect("a pod spec");
            spec["runtimeClassName"] = json!("process");
            env.post(&path, &object).await.expect(201);
        }
    }
}

#[tokio::test]
async fn no_container_of_a_pod_can_lose_or_omit_its_image() {
    let env = cluster().await;
    let mut with_init = pod("init");
    with_init["spec"]["initContainers"] = json!([{"name": "first", "command": ["id"]}]);
    assert_required(&env.post(PODS, &with_init).await, "spec.initContainers[0]");
    let blank = json!({"metadata": {"name": "blank"}, "spec": workload(&json!(" "))});
    assert!(env.post(DEPLOYMENTS, &blank).await.failure(422, "Invalid").contains("whitespace"));

    env.post(PODS, &pod("a")).await.expect(201);
    let debugger = json!({"spec": {"ephemeralContainers": [{"name": "debugger", "command": ["id"]}]}});
    let response = env.patch(&format!("{PODS}/a/ephemeralcontainers"), "merge", &debugger).await;
    assert_required(&response, "spec.ephemeralContainers[0]");

    env.post(DEPLOYMENTS, &deployment("web")).await.expect(201);
    let change = async |spec: Value| {
        env.patch(&format!("{DEPLOYMENTS}/web"), "merge", &json!({"spec": {"template": {"spec": spec}}})).await
    };
    let containers = json!([{"name": "main", "command": ["id"]}]);
    assert_required(&change(json!({"containers": containers})).await, "containers[0]");
    change(json!({"containers": containers, "runtimeClassName": "process"})).await.expect(200);
    assert_required(&change(json!({"runtimeClassName": null})).await, "containers[0]");
}

#[tokio::test]
async fn a_stored_workload_without_images_keeps_running_on_the_host() {
    let env = cluster().await;
    let metadata = json!({"name": "old", "namespace": "default"});
    env.store_raw(Kind::Deployment, json!({"metadata": metadata, "spec": workload(&Value::Null)})).await;
    env.store_raw(Kind::CronJob, json!({"metadata": metadata, "spec": cron_job(&Value::Null)})).await;
    let restart = json!({"spec": {"template": {"metadata": {"annotations": {"restarted": "now"}}}}});
    env.patch(&format!("{DEPLOYMENTS}/old"), "merge", &restart).await.expect(200);
    env.patch(&format!("{DEPLOYMENTS}/old/scale"), "merge", &json!({"spec": {"replicas": 3}})).await.expect(200);

    // A controller creates a pod, and a user runs the CronJob by hand.
    let owned_by = |api_version: &str, kind: &str| {
        let owner = json!({"apiVersion": api_version, "kind": kind, "name": "old", "uid": "1", "controller": true});
        json!({"name": "child", "namespace": "default", "ownerReferences": [owner]})
    };
    let child =
        json!({"metadata": owned_by("apps/v1", "ReplicaSet"), "spec": template(&Value::Null, "Always")["spec"]});
    assert_required(&env.post(PODS, &child).await, "spec.containers[0]");
    env.api
        .create(Object::from_value(Kind::Pod, child).expect("a pod"), &WriteOptions::default())
        .await
        .expect("created");
    assert_eq!(env.get(&format!("{PODS}/child")).await.expect(200)["spec"]["runtimeClassName"], "process");
    let job =
        json!({"metadata": owned_by("batch/v1", "CronJob"), "spec": {"template": template(&Value::Null, "Never")}});
    env.post(JOBS, &job).await.expect(201);

    // A backup brings such a workload back, but other code in the server's process cannot create one.
    let copy = json!({"metadata": {"name": "copy", "namespace": "default"}, "spec": workload(&Value::Null)});
    for (manager, is_admitted) in [("host-program", false), ("restore", true)] {
        let options = WriteOptions { field_manager: manager.into(), ..WriteOptions::default() };
        let copy = Object::from_value(Kind::Deployment, copy.clone()).expect("a Deployment");
        assert_eq!(env.api.create(copy, &options).await.is_ok(), is_admitted, "{manager}");
    }
}
