//! The namespaces of previews.

use super::project::define_kinds;
use crate::fixture::{Setup, TestEnv, check};
use crate::history::State;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_application::client::{Client as _, DeleteOptions, Part, WriteOptions};
use steersman_application::releases::{API_VERSION, PREVIEW};
use steersman_domain::dynamic::builtin::{NETWORK_POLICY, ROLE_BINDING};
use steersman_domain::network_policy::DENIED_NAMESPACE;
use steersman_domain::{Key, Kind};

const LIFETIME: Duration = Duration::from_secs(300);

/// Creates a preview, and returns its first status.
async fn add_preview(env: &TestEnv, namespace: &str, name: &str) -> Value {
    let spec = json!({"expiresAt": env.api.now().after(LIFETIME)});
    let preview = json!({"apiVersion": API_VERSION, "metadata": {"name": name, "namespace": namespace}, "spec": spec});
    env.api.create(PREVIEW.object(preview).expect("a preview"), &WriteOptions::default()).await.expect("created");
    let status = |state: &State| state.json(&PREVIEW.key(namespace, name))["status"].clone();
    status(&env.until("the preview has a status", |state| status(state).is_object()).await)
}

fn has_namespace(state: &State, name: &str) -> bool {
    state.json(&Key::cluster(Kind::Namespace, name)).is_object()
}

#[test]
fn a_preview_has_the_rights_and_limits_of_its_project_until_its_end() {
    let scenario = async |env: &mut TestEnv| {
        define_kinds(env).await;
        let labels = json!({"pod-security.kubernetes.io/enforce": "baseline"});
        env.create(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": labels}}))
            .await;
        let metadata = json!({"name": "team", "namespace": "shop"});
        let hard = json!({"hard": {"pods": "3"}});
        env.create(json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata, "spec": hard})).await;
        let group = "rbac.authorization.k8s.io";
        env.create(json!({"apiVersion": format!("{group}/v1"), "kind": "RoleBinding", "metadata": metadata,
            "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "edit"},
            "subjects": [{"kind": "ServiceAccount", "name": "ci", "namespace": "shop"}]}))
            .await;

        let name = "shop-preview-a";
        assert_eq!(add_preview(env, "shop", "a").await, json!({"namespace": name}));
        let state = env.state().await;
        let copied = &state.json(&Key::cluster(Kind::Namespace, name))["metadata"]["labels"];
        assert_eq!(copied["pod-security.kubernetes.io/enforce"], "baseline");
        assert_eq!(state.json(&Key::new(Kind::ResourceQuota, name, "team"))["spec"], hard);
        let binding = ROLE_BINDING.key(name, "team");
        assert_eq!(state.json(&binding)["subjects"][0]["namespace"], "shop");
        assert!(add_preview(env, name, "b").await["refusal"].as_str().is_some_and(|it| it.contains("of its own")));

        let policy = NETWORK_POLICY.key(name, "preview-isolation");
        let denies_project = |state: &State| state.json(&policy)["metadata"]["annotations"][DENIED_NAMESPACE] == "shop";
        assert!(denies_project(&state));
        env.api.delete(&policy, &DeleteOptions::default()).await.expect("deleted");
        env.until("the policy is back", denies_project).await;

        let mut project = env.api.get(&Key::cluster(Kind::Namespace, "shop")).await.expect("found").object.clone();
        project.meta_mut().labels.remove("pod-security.kubernetes.io/enforce");
        env.api.update(project, Part::Main, &WriteOptions::default()).await.expect("updated");
        let labels = |state: &State| state.json(&Key::cluster(Kind::Namespace, name))["metadata"]["labels"].to_string();
        env.until("the label is gone there too", |state| !labels(state).contains("baseline")).await;

        env.api.delete(&ROLE_BINDING.key("shop", "team"), &DeleteOptions::default()).await.expect("deleted");
        env.until("the grant has ended there too", |state| state.json(&binding).is_null()).await;
        env.advance(LIFETIME - Duration::from_secs(10)).await;
        assert!(has_namespace(&env.state().await, name));
        env.until("the preview has expired", |state| !has_namespace(state, name)).await;
    };
    check(Setup::default(), scenario, |_| {});
}

#[test]
fn previews_are_limited_and_take_no_existing_namespace() {
    let scenario = async |env: &mut TestEnv| {
        define_kinds(env).await;
        let taken = "default-preview-taken";
        env.create(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": taken}})).await;
        assert!(add_preview(env, "default", "taken").await["refusal"].as_str().is_some_and(|it| it.contains("exists")));
        env.api.delete(&PREVIEW.key("default", "taken"), &DeleteOptions::default()).await.expect("deleted");
        for name in ["b", "c", "d", "e", "f"] {
            assert!(add_preview(env, "default", name).await["namespace"].is_string());
        }
        assert!(add_preview(env, "default", "a").await["refusal"].as_str().is_some_and(|it| it.contains("5 previews")));
        env.advance(2 * LIFETIME).await;
        let state = env.state().await;
        assert!(has_namespace(&state, taken) && !has_namespace(&state, "default-preview-b"));
    };
    check(Setup::default(), scenario, |_| {});
}

#[test]
fn a_deleted_preview_keeps_its_place_until_its_namespace_is_gone() {
    let scenario = async |env: &mut TestEnv| {
        define_kinds(env).await;
        for name in ["a", "b", "c", "d", "e"] {
            add_preview(env, "default", name).await;
        }
        let metadata = json!({"name": "held", "namespace": "default-preview-a", "finalizers": ["example.com/hold"]});
        env.create(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})).await;
        env.api.delete(&PREVIEW.key("default", "a"), &DeleteOptions::default()).await.expect("deleted");
        env.advance(Duration::from_secs(10)).await;
        assert!(
            add_preview(env, "default", "f").await["refusal"].as_str().is_some_and(|it| it.contains("being deleted"))
        );

        let mut held =
            env.api.get(&Key::new(Kind::ConfigMap, "default-preview-a", "held")).await.expect("found").object.clone();
        held.meta_mut().finalizers.clear();
        env.api.update(held, Part::Main, &WriteOptions::default()).await.expect("updated");
        env.until("the waiting preview gets the place", |state| has_namespace(state, "default-preview-f")).await;
    };
    check(Setup::default(), scenario, |_| {});
}

#[test]
fn a_preview_inherits_the_network_policies_that_its_files_do_not_bring() {
    let scenario = async |env: &mut TestEnv| {
        define_kinds(env).await;
        let policy = |metadata: Value, direction: &str| {
            let spec = json!({"podSelector": {}, "policyTypes": [direction]});
            json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec})
        };
        let closed = json!({"name": "closed", "namespace": "default", "annotations": {DENIED_NAMESPACE: "billing"}});
        env.create(policy(closed.clone(), "Egress")).await;
        let generated = json!({"name": "web", "namespace": "default", "labels": {"steersman.io/project": "shop"}});
        env.create(policy(generated, "Ingress")).await;

        add_preview(env, "default", "a").await;
        let copy = |state: &State, name: &str| state.json(&NETWORK_POLICY.key("default-preview-a", name));
        let state = env.state().await;
        let first = copy(&state, "inherited-closed");
        assert_eq!(first["spec"]["policyTypes"], json!(["Egress"]));
        assert_eq!(first["metadata"]["annotations"][DENIED_NAMESPACE], "billing");
        assert!(copy(&state, "inherited-web").is_null());

        let changed = NETWORK_POLICY.object(policy(closed, "Ingress")).expect("a policy");
        env.api.update(changed, Part::Main, &WriteOptions::default()).await.expect("updated");
        let follows = |state: &State| copy(state, "inherited-closed")["spec"]["policyTypes"] == json!(["Ingress"]);
        let state = env.until("the copy has changed", follows).await;
        assert_eq!(copy(&state, "inherited-closed")["metadata"]["uid"], first["metadata"]["uid"]);

        env.api.delete(&NETWORK_POLICY.key("default", "closed"), &DeleteOptions::default()).await.expect("deleted");
        env.until("the copy is gone", |state| copy(state, "inherited-closed").is_null()).await;
    };
    check(Setup::default(), scenario, |_| {});
}
