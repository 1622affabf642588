//! Volumes that begin as a copy of another volume of the node.

use super::fixture::{AgentFixture, yield_to_tasks};
use crate::node_agent::SimulatedLife;
use serde_json::json;
use std::time::Duration;
use steersman_application::claims::source::{CLONE_FAILED, CLONE_OF};
use steersman_domain::ports::{Supply, VolumeDirectories, VolumeUsage};
use steersman_domain::{DIRECTORY, Key, Kind, Object};

/// Creates a bound claim, and its volume of the same name.
fn create_claim(fixture: &AgentFixture, name: &str, original: Option<&str>) {
    let claim = json!({"metadata": {"name": name, "namespace": "default", "uid": name}, "spec": {"volumeName": name}});
    fixture.create(Object::from_value(Kind::PersistentVolumeClaim, claim).expect("a claim"));
    let mut metadata = json!({"name": name, "labels": {"steersman.io/node": "n1"},
        "annotations": {"pv.kubernetes.io/provisioned-by": "steersman.io/local"}});
    if let Some(original) = original {
        metadata["annotations"][CLONE_OF] = json!(original);
    }
    let spec =
        json!({"claimRef": {"name": name, "namespace": "default", "uid": name}, "capacity": {"storage": "10Gi"}});
    let volume = json!({"metadata": metadata, "spec": spec});
    fixture.create(Object::from_value(Kind::PersistentVolume, volume).expect("a volume"));
}

/// Creates a pod with the claim of the same name.
fn create_pod(fixture: &AgentFixture, name: &str) {
    let spec = json!({"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": name}}],
        "containers": [{"name": "a", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}]});
    fixture.create_pod(name, &spec.to_string());
}

/// Returns a node with the pod `db`, which has written to its claim.
async fn with_database() -> AgentFixture {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    create_claim(&fixture, "db", None);
    create_pod(&fixture, "db");
    fixture.until("db", |pod| pod.is_ready()).await;
    assert!(fixture.directories.write("db", "tables"));
    fixture
}

fn is_complete(fixture: &AgentFixture, volume: &str) -> bool {
    let key = Key::cluster(Kind::PersistentVolume, volume);
    fixture.api.with(&key, |stored| stored.expect("it exists").object.meta().has_finalizer(DIRECTORY))
}

fn failures(fixture: &AgentFixture) -> String {
    let events = fixture.api.events();
    events.iter().filter(|event| event.reason == CLONE_FAILED).map(|event| event.message.as_str()).collect()
}

/// Lets the agent make its next attempt.
async fn next_attempt(fixture: &AgentFixture) {
    fixture.advance(Duration::from_secs(10)).await;
}

#[tokio::test]
async fn a_clone_has_the_files_of_one_time_and_leaves_no_standby() {
    let fixture = with_database().await;
    create_claim(&fixture, "copy", Some("db"));
    next_attempt(&fixture).await;
    assert!(is_complete(&fixture, "copy"), "{}", failures(&fixture));
    fixture.directories.write("db", "later tables");
    next_attempt(&fixture).await;
    assert_eq!(fixture.directories.read("copy").as_deref(), Some("tables"));
    assert_eq!(fixture.directories.standbys().await.expect("a list").len(), 0);
    assert!(fixture.api.pod("db").is_some_and(|pod| pod.is_ready()));
}

#[tokio::test]
async fn a_copy_that_only_lacks_its_finalizer_is_not_made_again() {
    let fixture = with_database().await;
    fixture.directories.make("copy").await.expect("an earlier agent has made it");
    fixture.directories.write("copy", "earlier tables");
    create_claim(&fixture, "copy", Some("db"));
    next_attempt(&fixture).await;
    assert!(is_complete(&fixture, "copy"));
    assert_eq!(fixture.directories.read("copy").as_deref(), Some("earlier tables"));
}

#[tokio::test]
async fn a_clone_that_does_not_fit_gives_no_pod_an_empty_directory_and_is_tried_again() {
    let fixture = with_database().await;
    let mut usage = VolumeUsage::default();
    usage.size.bytes = 2 << 30;
    usage.disk = Some(Supply::new(100 << 30, 1 << 30));
    fixture.directories.set_usage("db", usage);
    create_claim(&fixture, "copy", Some("db"));
    create_pod(&fixture, "copy");
    yield_to_tasks().await;
    assert!(
        failures(&fixture).contains("need 2048 MiB, but the disk has only 1024 MiB free"),
        "{}",
        failures(&fixture)
    );
    assert_eq!(fixture.directories.read("copy"), None);
    assert!(fixture.api.pod("copy").is_some_and(|pod| !pod.is_ready()));

    usage.disk = Some(Supply::new(100 << 30, 50 << 30));
    fixture.directories.set_usage("db", usage);
    next_attempt(&fixture).await;
    next_attempt(&fixture).await;
    fixture.until("copy", |pod| pod.is_ready()).await;
    assert_eq!(fixture.directories.read("copy").as_deref(), Some("tables"));
}

#[tokio::test]
async fn an_original_without_its_finalizer_is_copied_if_it_has_a_directory() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    fixture.directories.make("db").await.expect("it is newer than the restored objects");
    fixture.directories.write("db", "tables");
    create_claim(&fixture, "db", None);
    create_claim(&fixture, "copy", Some("db"));
    next_attempt(&fixture).await;
    assert_eq!(fixture.directories.read("copy").as_deref(), Some("tables"), "{}", failures(&fixture));
}

#[tokio::test]
async fn an_unused_original_gives_an_empty_clone_but_a_lost_one_gives_none() {
    let fixture = with_database().await;
    fixture.directories.remove("db").await.expect("an accident");
    create_claim(&fixture, "unused", None);
    for original in ["unused", "db", "absent"] {
        create_claim(&fixture, &format!("of-{original}"), Some(original));
    }
    next_attempt(&fixture).await;
    assert_eq!(["of-unused", "of-db", "of-absent"].map(|name| is_complete(&fixture, name)), [true, false, false]);
    let failures = failures(&fixture);
    assert!(failures.contains("cannot copy volume db") && failures.contains("no longer on this node"), "{failures}");
    assert_eq!(fixture.directories.standbys().await.expect("a list").len(), 0);
}
