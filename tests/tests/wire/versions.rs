//! The kinds and fields of each version of Kubernetes, and kinds in two API versions.

use crate::fixture::{PODS, TestEnv, pod};
use http::Method;
use serde_json::{Value, json};
use steersman_application::client::Client as _;
use steersman_domain::KubernetesVersion;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::MUTATING_ADMISSION_POLICY;

const ADMISSION_V1: &str = "admissionregistration.k8s.io/v1";
const ADMISSION_BETA: &str = "admissionregistration.k8s.io/v1beta1";

/// Starts a test cluster.
async fn serving(version: KubernetesVersion) -> TestEnv {
    TestEnv::with_api("process", |api| api.strict(true).kubernetes_version(version)).await
}

fn lists(resources: &Value, name: &str) -> bool {
    resources["resources"].as_array().into_iter().flatten().any(|resource| resource["name"] == name)
}

#[tokio::test]
async fn a_kind_is_served_from_the_version_that_adds_it() {
    for version in KubernetesVersion::all() {
        let env = serving(version).await;
        let reported = env.get("/version").await.expect(200);
        assert_eq!((&reported["major"], &reported["minor"]), (&json!("1"), &json!(version.minor().to_string())));
        assert!(reported["gitVersion"].as_str().is_some_and(|text| text.starts_with(&format!("v{version}.0+"))));
        for (api_version, plural, first) in [
            (ADMISSION_BETA, "mutatingadmissionpolicies", 34),
            (ADMISSION_V1, "mutatingadmissionpolicies", 36),
            (ADMISSION_V1, "mutatingadmissionpolicybindings", 36),
            ("certificates.k8s.io/v1", "clustertrustbundles", 37),
            ("certificates.k8s.io/v1", "podcertificaterequests", 37),
            ("resource.k8s.io/v1", "devicetaintrules", 37),
            ("storagemigration.k8s.io/v1", "storageversionmigrations", 37),
        ] {
            let path = format!("/apis/{api_version}/{plural}");
            let is_served = env.get(&path).await.code == 200;
            let is_discovered = lists(&env.get(&format!("/apis/{api_version}")).await.json(), plural);
            let is_published =
                env.get(&format!("/openapi/v3/apis/{api_version}")).await.json()["paths"][&path].is_object();
            assert_eq!([is_served, is_discovered, is_published], [version.minor() >= first; 3], "{path} in {version}");
        }
        let nodes = "/apis/storage.k8s.io/v1/csinodes";
        env.post(nodes, &json!({"metadata": {"name": "a"}, "spec": {"drivers": []}})).await.expect(201);
        let is_served = env.get(&format!("{nodes}/a/status")).await.code == 200;
        let is_discovered = lists(&env.get("/apis/storage.k8s.io/v1").await.json(), "csinodes/status");
        assert_eq!([is_served, is_discovered], [version.minor() >= 37; 2], "{version}");
    }
}

#[tokio::test]
async fn a_field_of_a_later_version_is_unknown_in_every_form_of_write() {
    for version in KubernetesVersion::all() {
        let env = serving(version).await;
        let is_known = version.minor() >= 37;
        let spec = json!({"podPreemptionPolicy": {"disableResizePreemption": ["example.com/a"]}});
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a"}, "spec": spec});
        let created = env.post("/api/v1/nodes", &node).await;
        let patched = env.patch("/api/v1/nodes/a", "merge", &json!({"spec": spec})).await;
        for (response, code) in [(created, 201), (patched, 200)] {
            assert_eq!(response.expect(code)["spec"]["podPreemptionPolicy"].is_object(), is_known, "{version}");
            assert_eq!(response.warnings().concat().contains("unknown field"), !is_known, "{version}");
        }
        let strict = env.post("/api/v1/nodes?fieldValidation=Strict", &node).await;
        assert_eq!(strict.code, if is_known { 409 } else { 400 }, "{version}");
        let apply = env.request(Method::PATCH, "/api/v1/nodes/a?fieldManager=test");
        let applied = apply.body("application/apply-patch+yaml", node.to_string()).send().await;
        assert_eq!(applied.json().to_string().contains("field not declared in schema"), !is_known, "{version}");
        let document = env.get("/openapi/v3/api/v1").await.expect(200);
        let properties = &document["components"]["schemas"]["io.k8s.api.core.v1.NodeSpec"]["properties"];
        assert_eq!(properties["podPreemptionPolicy"].is_object(), is_known, "{version}");
    }
}

#[tokio::test]
async fn only_test_clusters_drop_a_field_that_kubernetes_has_removed() {
    let mut written = pod("a");
    written["spec"]["workloadRef"] = json!({"name": "w", "podGroup": "g"});
    for (env, is_kept) in [(TestEnv::new().await, true), (serving(KubernetesVersion::LATEST).await, false)] {
        assert_eq!(env.post(PODS, &written).await.expect(201)["spec"]["workloadRef"].is_object(), is_kept);
    }
}

#[tokio::test]
async fn a_mutating_policy_is_one_object_in_both_versions() {
    let env = TestEnv::new().await;
    let [v1, beta] = [ADMISSION_V1, ADMISSION_BETA].map(|version| format!("/apis/{version}/mutatingadmissionpolicies"));
    let revision = env.get(&v1).await.expect(200)["metadata"]["resourceVersion"].take();
    let mut watch = env.watch(&format!("{v1}?watch=true&resourceVersion={}", revision.as_str().expect("text"))).await;
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]});
    let mutation = json!({"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": "Object{}"}});
    let spec =
        json!({"matchConstraints": {"resourceRules": [rule]}, "mutations": [mutation], "reinvocationPolicy": "Never"});
    let created = env.post(&v1, &json!({"metadata": {"name": "a"}, "spec": spec})).await.expect(201);
    assert_eq!((&created["apiVersion"], &created["spec"]["failurePolicy"]), (&json!(ADMISSION_V1), &json!("Fail")));
    assert_eq!(watch.next().await.expect("a frame")["object"], created);

    // Servers of release 0.1.2 serve only this version, and send an object as it is stored.
    let stored = env.api.get(&MUTATING_ADMISSION_POLICY.key("", "a")).await.expect("stored");
    assert_eq!(Dynamic::of(&stored.object).map(Dynamic::api_version), Some(ADMISSION_BETA));
    let read = env.get(&format!("{beta}/a")).await.expect(200);
    assert_eq!((&read["apiVersion"], &read["spec"]), (&json!(ADMISSION_BETA), &created["spec"]));

    let same = env.put(&format!("{v1}/a"), &created).await.expect(200);
    assert_eq!(same["metadata"]["resourceVersion"], created["metadata"]["resourceVersion"]);
    env.patch(&format!("{beta}/a"), "merge", &json!({"spec": {"failurePolicy": "Ignore"}})).await.expect(200);
    assert_eq!(env.get(&format!("{v1}/a")).await.expect(200)["spec"]["failurePolicy"], "Ignore");
}
