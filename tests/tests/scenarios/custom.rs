//! The deletion of custom objects with their owner, their namespace and their definition.

use crate::fixture::{Setup, TestEnv, check};
use serde_json::{Value, json};
use std::time::Duration;
use steersman_application::client::{Client as _, DeleteOptions, Part, WriteOptions};
use steersman_domain::dynamic::DynamicKind;
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;
use steersman_domain::{Key, Kind, Object};

fn widgets() -> DynamicKind {
    DynamicKind { group: "example.com".into(), kind: "Widget".into(), plural: "widgets".into(), namespaced: true }
}

async fn create(env: &TestEnv, kind: &DynamicKind, value: Value) -> Object {
    let object = kind.object(value).expect("an object");
    env.api.create(object, &WriteOptions::default()).await.expect("created").object.clone()
}

async fn define(env: &TestEnv) -> Key {
    let spec = json!({"group": "example.com", "scope": "Namespaced", "names": {"kind": "Widget", "plural": "widgets"}});
    let value =
        json!({"apiVersion": "apiextensions.k8s.io/v1", "metadata": {"name": "widgets.example.com"}, "spec": spec});
    create(env, &CUSTOM_RESOURCE_DEFINITION, value).await.key()
}

async fn widget(env: &TestEnv, metadata: Value) -> Object {
    create(env, &widgets(), json!({"apiVersion": "example.com/v1", "metadata": metadata})).await
}

/// Returns which of the objects exist once the controllers have acted.
async fn remaining<const N: usize>(env: &TestEnv, keys: [&Key; N]) -> [bool; N] {
    env.advance(Duration::from_secs(60)).await;
    keys.map(|key| env.cluster.snapshot().object(key).is_some())
}

async fn delete(env: &TestEnv, key: &Key) {
    env.api.delete(key, &DeleteOptions::default()).await.expect("deleted");
}

#[test]
fn custom_objects_go_with_their_owner_and_their_namespace() {
    let scenario = async |env: &mut TestEnv| {
        define(env).await;
        env.create(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})).await;
        let owner = widget(env, json!({"name": "owner", "namespace": "default"})).await;
        let reference =
            json!({"apiVersion": "example.com/v1", "kind": "Widget", "name": "owner", "uid": owner.meta().uid});
        let part =
            widget(env, json!({"name": "part", "namespace": "default", "ownerReferences": [reference]})).await.key();
        let other = widget(env, json!({"name": "other", "namespace": "shop"})).await.key();
        assert_eq!(remaining(env, [&part, &other]).await, [true, true]);
        delete(env, &owner.key()).await;
        assert_eq!(remaining(env, [&part, &other]).await, [false, true]);
        let shop = Key::cluster(Kind::Namespace, "shop");
        delete(env, &shop).await;
        assert_eq!(remaining(env, [&other, &shop]).await, [false, false]);
    };
    check(Setup::default(), scenario, |_| {});
}

#[test]
fn a_definition_waits_for_the_finalizers_of_its_objects() {
    let scenario = async |env: &mut TestEnv| {
        let definition = define(env).await;
        let plain = widget(env, json!({"name": "plain", "namespace": "default"})).await.key();
        let held = widget(env, json!({"name": "held", "namespace": "default", "finalizers": ["cleanup"]})).await.key();
        delete(env, &definition).await;
        assert_eq!(remaining(env, [&plain, &held, &definition]).await, [false, true, true]);
        let mut released = env.api.get(&held).await.expect("held").object.clone();
        released.meta_mut().finalizers.clear();
        env.api.update(released, Part::Main, &WriteOptions::default()).await.expect("released");
        assert_eq!(remaining(env, [&held, &definition]).await, [false, false]);
    };
    check(Setup::default(), scenario, |_| {});
}
