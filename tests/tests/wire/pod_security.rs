//! Pod Security admission. `compare/exchanges/pod_security.txt` holds its rules to those of Kubernetes.

use crate::fixture::{DEPLOYMENTS, PODS, TestEnv, TestResponse, deployment, pod};
use http::Method;
use serde_json::{Value, json};
use steersman_application::client::{ApiError, Client as _, Write, WriteOptions};
use steersman_domain::{Object, Pod};
use steersman_http::User;

async fn cluster(settings: Value) -> TestEnv {
    let settings = serde_json::from_value(settings).expect("valid settings");
    TestEnv::with_api("container", |api| api.imageless_runtime(Some("process")).pod_security(settings)).await
}

async fn label(env: &TestEnv, mode: &str, level: &str) -> TestResponse {
    let labels = json!({"metadata": {"labels": {format!("pod-security.kubernetes.io/{mode}"): level}}});
    env.patch("/api/v1/namespaces/default", "merge", &labels).await
}

fn with(name: &str, field: &str, value: Value) -> Value {
    let mut pod = pod(name);
    pod["spec"][field] = value;
    pod
}

async fn add_class(env: &TestEnv, name: &str, handler: &str) {
    let class = json!({"metadata": {"name": name}, "handler": handler});
    env.post("/apis/node.k8s.io/v1/runtimeclasses", &class).await.expect(201);
}

#[tokio::test]
async fn programs_of_the_host_are_refused_by_any_name_and_for_controllers_too() {
    let env = cluster(json!({})).await;
    add_class(&env, "harmless", "task").await;
    let imageless = |name| with(name, "containers", json!([{"name": "main", "image": "none", "command": ["id"]}]));
    env.post(PODS, &with("before", "runtimeClassName", json!("harmless"))).await.expect(201);
    label(&env, "enforce", "baseline").await.expect(200);
    for (pod, runtime) in [(imageless("a"), "process"), (with("b", "runtimeClassName", json!("harmless")), "task")] {
        let message = env.post(PODS, &pod).await.failure(403, "Forbidden");
        let expected = format!(r#"violates PodSecurity "baseline:latest": host runtime (runtime "{runtime}" runs"#);
        assert!(message.contains(&expected), "{message}");
    }
    let mut own: Pod = serde_json::from_value(imageless("c")).expect("a pod");
    own.metadata.namespace = "default".into();
    let written = env.api.write(vec![Write::Create(Object::Pod(own.into()))], &WriteOptions::default()).await;
    assert!(matches!(written[..], [Err(ApiError::Forbidden { .. })]), "{written:?}");
    let admitted = env.post(PODS, &pod("d")).await;
    assert_eq!((admitted.code.as_u16(), admitted.warnings()), (201, Vec::new()));
}

#[tokio::test]
async fn a_stricter_label_names_existing_pods_which_stay_but_get_no_new_program() {
    let env = cluster(json!({})).await;
    for pod in [with("a", "hostPID", json!(true)), with("b", "hostIPC", json!(true)), pod("c")] {
        env.post(PODS, &pod).await.expect(201);
    }
    let warnings = label(&env, "enforce", "baseline").await.warnings();
    assert!(warnings.len() == 2 && warnings[1].contains("a (and 1 other pod): host namespaces"), "{warnings:?}");
    assert_eq!(label(&env, "audit", "restricted").await.warnings(), [""; 0]);

    let a = format!("{PODS}/a");
    env.patch(&a, "merge", &json!({"metadata": {"labels": {"a": "b"}}})).await.expect(200);
    let image = json!({"spec": {"containers": [{"name": "main", "image": "two"}]}});
    env.patch(&a, "strategic-merge", &image).await.failure(403, "Forbidden");
    let debuggers = format!("{PODS}/c/ephemeralcontainers");
    for (is_privileged, code) in [(true, 403), (false, 200)] {
        let debugger = json!({"name": "debug", "image": "one", "securityContext": {"privileged": is_privileged}});
        let patch = json!({"spec": {"ephemeralContainers": [debugger]}});
        env.patch(&debuggers, "strategic-merge", &patch).await.expect(code);
    }
}

#[tokio::test]
async fn workloads_are_admitted_with_a_warning() {
    let env = cluster(json!({})).await;
    label(&env, "enforce", "restricted").await.expect(200);
    let created = env.post(DEPLOYMENTS, &deployment("web")).await;
    created.expect(201);
    let warning = r#"would violate PodSecurity \"restricted:latest\": allowPrivilegeEscalation != false"#;
    assert!(created.warnings().concat().contains(warning), "{:?}", created.warnings());
    label(&env, "warn", "baseline").await.expect(200);
    assert_eq!(env.post(DEPLOYMENTS, &deployment("other")).await.warnings(), [""; 0]);
}

#[tokio::test]
async fn settings_give_a_default_level_and_exempt_users_namespaces_and_classes() {
    let exemptions = json!({"usernames": ["trusted"], "namespaces": ["kube-system"], "runtimeClasses": ["sandbox"]});
    let env = cluster(json!({"defaults": {"enforce": "restricted"}, "exemptions": exemptions})).await;
    add_class(&env, "sandbox", "container").await;
    env.post(PODS, &pod("a")).await.failure(403, "Forbidden");
    env.post("/api/v1/namespaces/kube-system/pods", &pod("a")).await.expect(201);
    env.post(PODS, &with("b", "runtimeClassName", json!("sandbox"))).await.expect(201);
    let trusted = env.request_as(User::master("trusted"), Method::POST, PODS);
    trusted.body("application/json", pod("c").to_string()).send().await.expect(201);
    label(&env, "enforce", "privileged").await.expect(200);
    env.post(PODS, &pod("a")).await.expect(201);
}

#[tokio::test]
async fn endpoints_on_the_loopback_of_the_host_get_a_warning_or_are_refused() {
    let env = cluster(json!({})).await;
    let post = async |name: &str, ip: &str| {
        let subset = json!({"addresses": [{"ip": ip}], "ports": [{"port": 9099}]});
        let endpoints = json!({"metadata": {"name": name}, "subsets": [subset]});
        env.post("/api/v1/namespaces/default/endpoints", &endpoints).await
    };
    assert!(post("a", "127.0.0.1").await.warnings().concat().contains("127.0.0.1 exposes a host port"));
    label(&env, "enforce", "baseline").await.expect(200);
    post("b", "127.0.0.1").await.failure(403, "Forbidden");
    post("process", "127.72.0.5").await.expect(201);
    let slice = json!({"metadata": {"name": "c"}, "addressType": "IPv4", "endpoints": [{"addresses": ["127.0.1.1"]}]});
    env.post("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", &slice).await.failure(403, "Forbidden");
}
