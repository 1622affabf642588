//! Policies, webhooks and schemas for the writes of host programs and controllers, in virtual time.

use serde_json::{Value, json};
use std::time::Duration;
use steersman::domain::{ConfigMap, Deployment, Namespace, Pod};
use steersman::simulation::{SimulatedCluster, Simulation};
use steersman::{Cluster, Query};
use steersman_application::client::{ApiError, Part, Write, WriteOptions};
use steersman_domain::dynamic::{Dynamic, DynamicKind};

const ADMISSION: &str = "admissionregistration.k8s.io/v1";

fn simulate(scenario: impl AsyncFnOnce(&SimulatedCluster) + Send) {
    let mut simulation = Simulation::builder().start().expect("starts");
    simulation.run(async |cluster| scenario(cluster).await).expect("ends");
}

fn rule(operation: &str, resource: &str) -> Value {
    json!({"apiGroups": ["*"], "apiVersions": ["*"], "operations": [operation], "resources": [resource]})
}

async fn enforce(cluster: &SimulatedCluster, rule: Value, expression: &str) {
    let spec = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": expression}]});
    let binding = json!({"policyName": "limit", "validationActions": ["Deny"]});
    for (kind, spec) in [("ValidatingAdmissionPolicy", spec), ("ValidatingAdmissionPolicyBinding", binding)] {
        let object = json!({"apiVersion": ADMISSION, "kind": kind, "metadata": {"name": "limit"}, "spec": spec});
        cluster.apply(&object.to_string()).await.expect("applied");
    }
}

fn web(replicas: i32) -> String {
    let labels = json!({"app": "web"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "web"}]}});
    let spec = json!({"replicas": replicas, "selector": {"matchLabels": labels}, "template": template});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}).to_string()
}

async fn pods(cluster: &SimulatedCluster) -> usize {
    cluster.sleep(Duration::from_secs(30)).await;
    cluster.list::<Pod>(&Query::namespace("default")).await.expect("listed").len()
}

#[test]
fn a_policy_denies_the_writes_of_a_host_program() {
    simulate(async |cluster| {
        enforce(cluster, rule("*", "deployments"), "object != null && object.spec.replicas <= 1").await;
        let denial = cluster.apply(&web(2)).await.expect_err("denied").to_string();
        assert!(denial.contains("with binding 'limit' denied request"), "{denial}");
        cluster.apply(&web(1)).await.expect("admitted");
        let scaled = cluster.edit("default", "web", |web: &mut Deployment| web.spec.replicas = Some(2)).await;
        assert!(matches!(scaled, Err(ApiError::Forbidden { .. })), "{scaled:?}");
        assert!(matches!(cluster.delete::<Deployment>("default", "web").await, Err(ApiError::Forbidden { .. })));
        assert_eq!(pods(cluster).await, 1);
    });
}

#[test]
fn an_exempt_host_program_passes_a_policy_that_stops_controllers() {
    let builder = Cluster::builder().without_host_admission().simulated_time(1);
    let scenario = async |cluster: &SimulatedCluster| {
        enforce(cluster, rule("CREATE", "*"), "!(request.resource.resource in ['deployments', 'pods'])").await;
        cluster.apply(&web(2)).await.expect("exempt");
        assert_eq!(pods(cluster).await, 0);
    };
    builder.start().expect("starts").run(scenario).expect("ends");
}

#[test]
fn a_policy_denies_the_writes_of_a_controller() {
    simulate(async |cluster| {
        enforce(cluster, rule("CREATE", "pods"), "request.userInfo.username != 'system:kube-controller-manager'").await;
        cluster.apply(&web(2)).await.expect("admitted");
        assert_eq!(pods(cluster).await, 0);
        let web = cluster.get::<Deployment>("default", "web").await.expect("exists");
        assert!(web.status.conditions.iter().any(|it| it.kind == "ReplicaFailure"), "{:?}", web.status);
    });
}

fn web_with_account() -> String {
    web(1).replace(r#""containers""#, r#""serviceAccountName":"api","containers""#)
}

#[test]
fn a_deployment_waits_for_its_service_account() {
    simulate(async |cluster| {
        cluster.apply(&web_with_account()).await.expect("admitted");
        assert_eq!(pods(cluster).await, 0);
        let web = cluster.get::<Deployment>("default", "web").await.expect("exists");
        let failure = web.status.conditions.iter().find(|it| it.kind == "ReplicaFailure").expect("it says why");
        assert!(failure.message.contains("serviceAccountName"), "{failure:?}");
        cluster.apply("{apiVersion: v1, kind: ServiceAccount, metadata: {name: api}}").await.expect("created");
        cluster.sleep(Duration::from_secs(30)).await;
        assert_eq!(pods(cluster).await, 1);
    });
}

#[test]
fn a_deployment_of_an_earlier_release_runs_without_its_service_account() {
    simulate(async |cluster| {
        let as_before = |system: &mut Namespace| system.metadata.annotations = Default::default();
        cluster.edit("", "kube-system", as_before).await.expect("edited");
        cluster.apply(&web_with_account()).await.expect("admitted");
        assert_eq!(pods(cluster).await, 1);
        // The first start of this release.
        cluster.api().bootstrap().await.expect("starts");
        let change = |web: &mut Deployment| {
            web.spec.replicas = Some(2);
            std::sync::Arc::make_mut(&mut web.spec.template).metadata.labels.insert("revision", "2".into());
        };
        cluster.edit("default", "web", change).await.expect("edited");
        cluster.apply(&web_with_account().replace("web", "new")).await.expect("admitted");
        cluster.sleep(Duration::from_secs(60)).await;
        assert_eq!(pods(cluster).await, 2);
    });
}

#[test]
fn a_webhook_is_skipped_and_named() {
    simulate(async |cluster| {
        let webhook = json!({"name": "pods.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": {"service": {"namespace": "default", "name": "hook"}}, "rules": [rule("CREATE", "pods")]});
        let configuration = json!({"apiVersion": ADMISSION, "kind": "ValidatingWebhookConfiguration",
            "metadata": {"name": "hook"}, "webhooks": [webhook]});
        cluster.apply(&configuration.to_string()).await.expect("applied");
        assert!(cluster.skipped_webhooks().is_empty());
        cluster.apply(&web(2)).await.expect("admitted");
        assert_eq!(pods(cluster).await, 2);
        assert_eq!(cluster.skipped_webhooks(), ["admission webhook pods.example.com"]);
    });
}

#[test]
fn the_client_applies_the_schema_of_a_custom_resource() {
    simulate(async |cluster| {
        let fields = json!({"size": {"type": "integer", "maximum": 5}, "colour": {"type": "string", "default": "red"}});
        let schema = json!({"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}});
        let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}});
        let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": "widgets.example.com"}, "spec": {"group": "example.com", "scope": "Namespaced",
            "names": {"kind": "Widget", "plural": "widgets"}, "versions": [version]}});
        cluster.apply(&definition.to_string()).await.expect("applied");
        let kind = DynamicKind {
            group: "example.com".into(),
            kind: "Widget".into(),
            plural: "widgets".into(),
            namespaced: true,
        };
        let widget = |size: i32| {
            let metadata = json!({"name": "w", "namespace": "default"});
            kind.object(json!({"apiVersion": "example.com/v1", "metadata": metadata, "spec": {"size": size}}))
                .expect("valid")
        };
        let client = cluster.client();
        let options = WriteOptions::default();
        assert!(matches!(client.create(widget(6), &options).await, Err(ApiError::Invalid { .. })));

        let mut other = ConfigMap::default();
        other.metadata.name = "other".into();
        other.metadata.namespace = "default".into();
        let other = steersman_domain::Resource::into_object(other.into());
        let atomic = WriteOptions { atomic: true, ..WriteOptions::default() };
        let results = client.write(vec![Write::Create(other), Write::Create(widget(6))], &atomic).await;
        assert!(results.iter().all(Result::is_err), "{results:?}");
        assert_eq!(cluster.find::<ConfigMap>("default", "other").await, Ok(None));

        let created = client.create(widget(5), &options).await.expect("valid");
        assert_eq!(Dynamic::of(&created.object).expect("custom").value()["spec"]["colour"], "red");
        assert!(matches!(client.update(widget(6), Part::Main, &options).await, Err(ApiError::Invalid { .. })));
        client.update(widget(4), Part::Main, &options).await.expect("valid");
    });
}
