//! What the API says about fields that restrict a pod.

use crate::fixture::{PODS, TestEnv, pod};
use serde_json::json;

#[tokio::test]
async fn a_restriction_that_keeps_a_pod_from_starting_gets_a_warning() {
    let env = TestEnv::new().await;
    let profile = |kind: &str| json!({"appArmorProfile": {"type": kind}});
    let mut local = profile("Localhost");
    local["appArmorProfile"]["localhostProfile"] = json!("strict");
    for (name, field, value, count) in [
        ("users", "hostUsers", json!(false), 1),
        ("local", "securityContext", local, 1),
        ("default", "securityContext", profile("RuntimeDefault"), 0),
        ("limited", "resources", json!({"limits": {"memory": "1Gi"}}), 0),
    ] {
        let mut manifest = pod(name);
        manifest["spec"][field] = value;
        let created = env.post(PODS, &manifest).await;
        created.expect(201);
        let warnings = created.warnings();
        assert!(warnings.len() == count && warnings.iter().all(|it| it.contains("will not start")), "{warnings:?}");
    }
}

#[tokio::test]
async fn an_account_can_limit_its_pods_to_the_secrets_that_it_lists() {
    let env = TestEnv::new().await;
    let metadata = json!({"name": "limited", "annotations": {"kubernetes.io/enforce-mountable-secrets": "true"}});
    let account = json!({"metadata": metadata, "secrets": [{"name": "own"}], "imagePullSecrets": [{"name": "own"}]});
    env.post("/api/v1/namespaces/default/serviceaccounts", &account).await.expect(201);
    for (secret, code) in [("other", 403), ("own", 201)] {
        let mut pods = ["volume", "variables", "pull"].map(pod);
        pods[0]["spec"]["volumes"] = json!([{"name": "v", "secret": {"secretName": secret}}]);
        pods[1]["spec"]["containers"][0]["envFrom"] = json!([{"secretRef": {"name": secret}}]);
        pods[2]["spec"]["imagePullSecrets"] = json!([{"name": secret}]);
        for mut manifest in pods {
            manifest["spec"]["serviceAccountName"] = json!("limited");
            env.post(PODS, &manifest).await.expect(code);
        }
    }
    let path = format!("{PODS}/volume/ephemeralcontainers");
    let variable = json!({"name": "A", "valueFrom": {"secretKeyRef": {"name": "other", "key": "a"}}});
    for (field, source, code) in [
        ("env", variable, 403),
        ("envFrom", json!({"secretRef": {"name": "other"}}), 403),
        ("envFrom", json!({"secretRef": {"name": "own"}}), 200),
    ] {
        let spec = json!({"ephemeralContainers": [{"name": "debug", "image": "debug", field: [source]}]});
        env.patch(&path, "merge", &json!({"spec": spec})).await.expect(code);
    }
}
