//! StorageVersionMigrations.

use crate::fixture::{Setup, TestEnv, check};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Part, Selection, Write, WriteOptions};
use steersman_application::controllers::{Settings, all};
use steersman_domain::dynamic::builtin::{CUSTOM_RESOURCE_DEFINITION, STORAGE_VERSION_MIGRATION};
use steersman_domain::dynamic::{Dynamic, DynamicKind};
use steersman_domain::ports::{ListPage, WatchStream};
use steersman_domain::{Key, Pod, Revision, Stored};
use steersman_driver::controllers::{self, ControllerHost, ReasonLog};

/// More widgets than the controller rewrites in one pass.
const WIDGETS: usize = 60;

fn widgets() -> DynamicKind {
    DynamicKind { group: "example.com".into(), kind: "Widget".into(), plural: "widgets".into(), namespaced: true }
}

async fn create(env: &TestEnv, kind: &DynamicKind, value: Value) -> Key {
    let object = kind.object(value).expect("an object");
    env.api.create(object, &WriteOptions::default()).await.expect("created").key.clone()
}

async fn read(env: &TestEnv, key: &Key) -> Value {
    let stored = env.api.get(key).await.expect("it exists");
    Dynamic::of(&stored.object).expect("it is dynamic").value()
}

fn versions(storage: &str, served: bool) -> Value {
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    json!(
        ["v1", "v2"].map(|name| json!({"name": name, "served": served, "storage": name == storage, "schema": schema}))
    )
}

/// Stores widgets as `v1`, and then makes `v2` their storage version. Returns the key of their definition.
async fn outdated_widgets(env: &TestEnv, stay_served: bool) -> Key {
    let names = json!({"kind": "Widget", "plural": "widgets"});
    let spec = json!({"group": "example.com", "scope": "Namespaced", "names": names, "versions": versions("v1", true)});
    let metadata = json!({"name": "widgets.example.com"});
    let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "metadata": metadata, "spec": spec});
    let key = create(env, &CUSTOM_RESOURCE_DEFINITION, definition).await;
    env.advance(Duration::from_secs(1)).await;
    for number in 0..WIDGETS {
        let metadata = json!({"name": format!("w{number}"), "namespace": "default"});
        create(env, &widgets(), json!({"apiVersion": "example.com/v1", "metadata": metadata, "size": number})).await;
    }
    let mut definition = read(env, &key).await;
    definition["spec"]["versions"] = versions("v2", stay_served);
    let changed = CUSTOM_RESOURCE_DEFINITION.object(definition).expect("a definition");
    env.api.update(changed, Part::Main, &WriteOptions::default()).await.expect("updated");
    env.advance(Duration::from_secs(1)).await;
    assert_eq!(read(env, &key).await["status"]["storedVersions"], json!(["v1", "v2"]));
    key
}

async fn migrate(env: &TestEnv, name: &str, group: &str, resource: &str) -> Key {
    let spec = json!({"resource": {"group": group, "resource": resource}});
    let value = json!({"apiVersion": "storagemigration.k8s.io/v1", "metadata": {"name": name}, "spec": spec});
    create(env, &STORAGE_VERSION_MIGRATION, value).await
}

/// Returns a condition as `STATUS: MESSAGE`; empty if the object lacks it.
async fn condition(env: &TestEnv, key: &Key, kind: &str) -> String {
    let object = read(env, key).await;
    let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
    let Some(found) = conditions.find(|condition| condition["type"] == kind) else { return String::new() };
    format!("{}: {}", found["status"].as_str().unwrap_or_default(), found["message"].as_str().unwrap_or_default())
}

#[test]
fn a_migration_rewrites_the_objects_and_leaves_one_stored_version() {
    let scenario = async |env: &mut TestEnv| {
        let definition = outdated_widgets(env, true).await;
        let first = migrate(env, "first", "example.com", "widgets").await;
        let second = migrate(env, "second", "example.com", "widgets").await;
        env.advance(Duration::from_secs(30)).await;
        for migration in [&first, &second] {
            assert_eq!(condition(env, migration, "Succeeded").await, "True: Migration completed");
            assert_eq!(condition(env, migration, "Running").await, "False: Migration completed");
            assert!(read(env, migration).await["status"]["resourceVersion"].is_string());
        }
        for number in 0..WIDGETS {
            let widget = read(env, &widgets().key("default", &format!("w{number}"))).await;
            let found = json!([widget["apiVersion"], widget["size"], widget["metadata"]["generation"]]);
            assert_eq!(found, json!(["example.com/v2", number, 1]));
        }
        assert_eq!(read(env, &definition).await["status"]["storedVersions"], json!(["v2"]));
        let expected = "False: The migration has succeeded and the stored versions have been updated";
        assert_eq!(condition(env, &definition, "StorageMigrating").await, expected);
    };
    check(Setup::default(), scenario, |_| {});
}

#[test]
fn a_failed_migration_keeps_the_stored_versions() {
    let scenario = async |env: &mut TestEnv| {
        let definition = outdated_widgets(env, false).await;
        let migration = migrate(env, "a", "example.com", "widgets").await;
        env.advance(Duration::from_secs(30)).await;
        let failed = condition(env, &migration, "Failed").await;
        assert!(failed.starts_with("True: 60/60 not yet migrated") && failed.ends_with("is served"), "{failed}");
        assert_eq!(condition(env, &definition, "StorageMigrating").await, "False: The migration has failed");
        assert_eq!(read(env, &definition).await["status"]["storedVersions"], json!(["v1", "v2"]));
    };
    check(Setup::default(), scenario, |_| {});
}

#[test]
fn resources_without_a_definition_need_no_rewrite_or_fail() {
    let scenario = async |env: &mut TestEnv| {
        let builtin = migrate(env, "builtin", "apps", "deployments").await;
        let secrets = migrate(env, "secrets", "", "secrets").await;
        let unknown = migrate(env, "unknown", "", "foo").await;
        let waiting = migrate(env, "waiting", "", "foo").await;
        env.advance(Duration::from_secs(30)).await;
        assert_eq!(condition(env, &builtin, "Succeeded").await, "True: Migration completed");
        assert!(condition(env, &secrets, "Failed").await.contains("steer secrets rotate"));
        assert_eq!(condition(env, &unknown, "Running").await, "True: The migration is running");
        assert_eq!(condition(env, &waiting, "Running").await, "");
        env.advance(Duration::from_secs(60)).await;
        for migration in [&unknown, &waiting] {
            assert!(condition(env, migration, "Failed").await.starts_with("True: resource does not exist"));
        }
    };
    check(Setup::default(), scenario, |_| {});
}

/// A client whose updates of widgets get no response, as behind a webhook that hangs.
struct HangingClient {
    api: Arc<dyn Client>,
    attempts: AtomicUsize,
}

#[async_trait::async_trait]
impl Client for HangingClient {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.api.get(key).await
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        self.api.list(selection).await
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        self.api.watch(selection, after).await
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        if writes.iter().any(|write| matches!(write, Write::Update(object, _) if widgets().contains(&object.key()))) {
            self.attempts.fetch_add(1, Ordering::Relaxed);
            return std::future::pending().await;
        }
        self.api.write(writes, options).await
    }
}

#[test]
fn a_rewrite_that_hangs_delays_only_its_migration() {
    let scenario = async |env: &mut TestEnv| {
        outdated_widgets(env, true).await;
        env.cluster.kill_controllers();
        let client = Arc::new(HangingClient { api: env.api.clone(), attempts: AtomicUsize::new(0) });
        let host = ControllerHost::new(all(&Settings::default()), ReasonLog::default());
        let hanging = env.cluster.spawn("hanging", controllers::run(host, client.clone(), env.cluster.clock()));
        let delayed = migrate(env, "delayed", "example.com", "widgets").await;
        env.advance(Duration::from_secs(10)).await;
        assert_eq!(client.attempts.load(Ordering::Relaxed), 1);

        // A new migration also queues the one that hangs.
        let other = migrate(env, "other", "apps", "deployments").await;
        let labels = json!({"app": "web"});
        let pod = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "main", "image": "web"}]}});
        let spec = json!({"replicas": 2, "selector": {"matchLabels": labels}, "template": pod});
        let set = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": "web"}, "spec": spec});
        env.cluster.apply(&set.to_string()).await.expect("valid");
        env.advance(Duration::from_secs(10)).await;
        assert_eq!(env.cluster.snapshot().all::<Pod>().count(), 2);
        assert_eq!(condition(env, &other, "Succeeded").await, "True: Migration completed");
        assert_eq!(condition(env, &delayed, "Succeeded").await, "");
        assert_eq!(client.attempts.load(Ordering::Relaxed), 1, "no attempt begins beside the first");

        drop(hanging);
        env.cluster.start_controllers();
        env.advance(Duration::from_secs(30)).await;
        assert_eq!(condition(env, &delayed, "Succeeded").await, "True: Migration completed");
    };
    check(Setup::default(), scenario, |_| {});
}
