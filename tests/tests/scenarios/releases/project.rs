//! A project of a web service and a migration, and the client's part of its releases.

use crate::Web;
use crate::fixture::TestEnv;
use crate::history::State;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use steersman::simulation::SimulatedLife;
use steersman_application::client::{Client as _, WriteOptions};
use steersman_application::releases::{
    API_VERSION, Entry, RELEASE, Record, RecordName, Reference, Release, Spec, Status, definitions, name_of,
};
use steersman_domain::Object;
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;
use steersman_domain::ports::ContainerSpec;

pub(super) const TIMEOUT_SECONDS: u64 = 60;
pub(super) const OBSERVE_SECONDS: u64 = 20;

/// The image decides what a container does. A migration takes four seconds, and a port opens after two.
pub(super) fn life(container: &ContainerSpec) -> SimulatedLife {
    let seconds = Duration::from_secs;
    let usual = crate::fixture::slow_to_open(container);
    match container.image.split('-').next().unwrap_or_default() {
        "migration" => SimulatedLife { exit: Some((seconds(4), 0)), ..usual },
        "failing" => SimulatedLife { exit: Some((seconds(1), 3)), ..usual },
        "fragile" => SimulatedLife { exit: Some((seconds(6), 4)), ..usual },
        "hanging" => SimulatedLife { ports_open_after: seconds(100_000), ..usual },
        _ => usual,
    }
}

/// Returns an entry as a dry run of an apply leaves it.
pub(super) fn entry(stage: u32, mut manifest: Value) -> Entry {
    let applied = manifest.to_string();
    manifest["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"] = applied.into();
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    let reference = Reference { kind: text(&manifest["kind"]), name: text(&manifest["metadata"]["name"]) };
    Entry { reference, stage, manifest }
}

pub(super) fn config(name: &str, value: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"value": value}})
}

pub(super) fn web(image: &str) -> Value {
    let mut deployment = Web { replicas: 2, ..Web::default() }.deployment();
    crate::set_version(&mut deployment, image);
    deployment
}

/// Returns the objects of the project. Its settings name the image of its web service.
pub(super) fn project(migration: &str, image: &str) -> Record {
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "main", "image": migration}]});
    let template = json!({"metadata": {"labels": {"app": "migrate"}}, "spec": pod});
    let spec = json!({"backoffLimit": 0, "template": template});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "migrate"}, "spec": spec});
    let objects =
        vec![entry(0, config("settings", image)), entry(0, job), entry(1, Web::service()), entry(1, web(image))];
    Record { objects, ..Record::default() }
}

pub(super) async fn define_kinds(env: &TestEnv) {
    for definition in definitions() {
        let definition = CUSTOM_RESOURCE_DEFINITION.object(definition).expect("a definition");
        env.api.create(definition, &WriteOptions::default()).await.expect("created");
    }
}

pub(super) fn spec(number: u64) -> Spec {
    Spec {
        project: "app".to_owned(),
        number,
        author: "ann".to_owned(),
        timeout_seconds: Some(TIMEOUT_SECONDS),
        observe_seconds: OBSERVE_SECONDS,
        ..Spec::default()
    }
}

pub(super) async fn create(env: &TestEnv, spec: &Spec) -> Release {
    let metadata = json!({"name": name_of("app", spec.number), "namespace": "default"});
    let object = RELEASE.object(json!({"apiVersion": API_VERSION, "metadata": metadata, "spec": spec}));
    let created = env.api.create(object.expect("a release"), &WriteOptions::default()).await;
    Release::of(&created.expect("created").object)
}

/// Creates a release and sends its objects. The client does nothing more.
pub(super) async fn send(env: &TestEnv, number: u64, record: &Record) {
    send_record(env, &create(env, &spec(number)).await, record).await;
}

pub(super) async fn send_record(env: &TestEnv, release: &Release, record: &Record) {
    for secret in record.to_secrets(release, RecordName::Manifests).expect("a small record") {
        env.api.create(Object::Secret(Arc::new(secret)), &WriteOptions::default()).await.expect("created");
    }
}

pub(super) fn status(state: &State, number: u64) -> Status {
    let release = state.json(&RELEASE.key("default", &name_of("app", number)));
    serde_json::from_value(release["status"].clone()).unwrap_or_default()
}

pub(super) async fn result(env: &TestEnv, number: u64) -> Status {
    let has_ended = |state: &State| status(state, number).phase.is_final();
    status(&env.within(Duration::from_secs(600), "the release ends", has_ended).await, number)
}

pub(super) async fn deploy(env: &TestEnv, number: u64, record: &Record) -> Status {
    send(env, number, record).await;
    result(env, number).await
}

pub(super) async fn roll_back(env: &TestEnv, number: u64, target: u64) -> Status {
    create(env, &Spec { rollback_to: Some(target), observe_seconds: 0, ..spec(number) }).await;
    result(env, number).await
}
