//! Pods with claims whose volumes are directories on the node.

use super::fixture::{AgentFixture, yield_to_tasks};
use crate::api::logs::{LogSource as _, NodePage, PageContent};
use crate::node_agent::SimulatedLife;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{DeleteOptions, Part, Write};
use steersman_domain::ports::{Supply, VolumeContent, VolumeDirectories, VolumeUsage};
use steersman_domain::{DIRECTORY, Key, Kind, Object, PersistentVolume, Pod, Time};

const POD: &str = r#"{"volumes":[{"name":"v","persistentVolumeClaim":{"claimName":"c","readOnly":true}}],
    "containers":[{"name":"a","volumeMounts":[{"name":"v","mountPath":"/v"}]}]}"#;

/// Returns a cluster with a claim bound to a volume that this node must create.
fn new_fixture() -> AgentFixture {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    let claim = json!({"metadata": {"name": "c", "namespace": "default", "uid": "u"}, "spec": {"volumeName": "pvc-u"}});
    fixture.create(Object::from_value(Kind::PersistentVolumeClaim, claim).expect("a claim"));
    let metadata = json!({"name": "pvc-u", "labels": {"steersman.io/node": "n1"},
        "annotations": {"pv.kubernetes.io/provisioned-by": "steersman.io/local"}});
    let spec = json!({"claimRef": {"name": "c", "namespace": "default", "uid": "u"}, "persistentVolumeReclaimPolicy": "Delete",
        "capacity": {"storage": "1Mi"}});
    let volume = json!({"metadata": metadata, "spec": spec});
    fixture.create(Object::from_value(Kind::PersistentVolume, volume).expect("a volume"));
    fixture
}

fn volume(fixture: &AgentFixture) -> PersistentVolume {
    let key = Key::cluster(Kind::PersistentVolume, "pvc-u");
    fixture.api.with(&key, |stored| PersistentVolume::clone(stored.and_then(|s| s.typed()).expect("it is there")))
}

/// Marks the volume as terminating, like the API.
fn delete_volume(fixture: &AgentFixture, policy: &str) {
    let mut volume = volume(fixture);
    volume.metadata.deletion_timestamp = Some(Time::from_secs(1));
    volume.spec.reclaim_policy = policy.into();
    fixture.api.apply(Write::Update(Object::PersistentVolume(Arc::new(volume)), Part::Main));
}

fn message(pod: &Pod) -> String {
    let first = pod.status.container_statuses.first().and_then(|s| s.state.waiting.as_ref());
    first.map(|w| w.message.to_string()).unwrap_or_default()
}

#[tokio::test]
async fn a_directory_is_made_once_and_removed_with_its_volume() {
    let fixture = new_fixture();
    let exists = async || fixture.directories.exists("pvc-u").await.expect("readable");
    yield_to_tasks().await;
    assert!(!exists().await, "no pod needs it yet");
    fixture.create_pod("p", POD);
    fixture.until("p", |p| p.is_ready()).await;
    assert!(exists().await);
    assert_eq!(volume(&fixture).metadata.finalizers, [DIRECTORY]);
    let held = fixture.runtime.inner.volume(&fixture.uid("p"), "v");
    assert_eq!(held, Some(VolumeContent::Persistent { path: "/volumes/pvc-u".into() }));
    assert!(fixture.runtime.starts.lock()[0].mounts[0].read_only, "the claim is lent for reading");
    fixture.delete_pod("p", None);
    fixture.until_gone("p").await;
    assert!(exists().await, "it outlives the pod");
    delete_volume(&fixture, "Delete");
    yield_to_tasks().await;
    assert!(!exists().await);
    assert!(volume(&fixture).metadata.finalizers.is_empty(), "the volume may go");
}

#[tokio::test]
async fn retained_directory_survives_deletion_of_the_volume() {
    let fixture = new_fixture();
    fixture.create_pod("p", POD);
    fixture.until("p", |p| p.is_ready()).await;
    delete_volume(&fixture, "Retain");
    yield_to_tasks().await;
    assert!(volume(&fixture).metadata.finalizers.is_empty());
    assert!(fixture.directories.exists("pvc-u").await.expect("readable"));
}

#[tokio::test]
async fn lost_directory_is_not_replaced_by_an_empty_one() {
    let fixture = new_fixture();
    fixture.create_pod("p", POD);
    fixture.until("p", |p| p.is_ready()).await;
    fixture.delete_pod("p", None);
    fixture.until_gone("p").await;
    fixture.directories.remove("pvc-u").await.expect("an accident");
    fixture.create_pod("q", POD);
    let pod = fixture.until("q", |p| message(p).contains("directory /volumes/pvc-u is missing")).await;
    assert!(message(&pod).contains("restore it, or delete the claim"), "{}", message(&pod));
    fixture.directories.make("pvc-u").await.expect("put back");
    fixture.advance(Duration::from_secs(60)).await;
    fixture.until("q", |p| p.is_ready()).await;
}

#[tokio::test]
async fn a_second_pod_waits_for_a_claim_that_only_one_pod_may_use() {
    let fixture = new_fixture();
    let claim = json!({"metadata": {"name": "c", "namespace": "default", "uid": "u"},
        "spec": {"volumeName": "pvc-u", "accessModes": ["ReadWriteOncePod"]}});
    fixture.api.apply(Write::Delete(Key::new(Kind::PersistentVolumeClaim, "default", "c"), DeleteOptions::default()));
    fixture.create(Object::from_value(Kind::PersistentVolumeClaim, claim).expect("a claim"));
    fixture.create_pod("p", POD);
    fixture.until("p", |p| p.is_ready()).await;
    fixture.create_pod("q", POD);
    fixture.until("q", |p| message(p).contains("is already in use by another pod")).await;
    fixture.delete_pod("p", None);
    fixture.until_gone("p").await;
    fixture.advance(Duration::from_secs(5)).await;
    fixture.until("q", |p| p.is_ready()).await;
}

#[tokio::test]
async fn a_claim_without_a_volume_is_waited_for() {
    let fixture = new_fixture();
    let key = Key::new(Kind::PersistentVolumeClaim, "default", "c");
    let claim = fixture.api.with(&key, |stored| stored.expect("it is there").object.clone());
    fixture.api.apply(Write::Delete(key, DeleteOptions::default()));
    fixture.create_pod("p", POD);
    fixture.until("p", |p| message(p).contains("persistentvolumeclaim \"c\" not found")).await;
    fixture.create(claim);
    fixture.until("p", |p| p.is_ready()).await;
}

/// Lets the directory hold so many bytes, and waits for its next measurement.
async fn fill(fixture: &AgentFixture, bytes: u64) {
    let mut usage = VolumeUsage::default();
    usage.size.bytes = bytes;
    usage.disk = Some(Supply::new(100 << 30, 50 << 30));
    fixture.directories.set_usage("pvc-u", usage);
    fixture.advance(Duration::from_secs(60)).await;
}

async fn page(fixture: &AgentFixture, page: NodePage) -> Value {
    match fixture.agent.logs().page("n1", page).await.expect("a page") {
        PageContent::Metrics(metrics) => json!(metrics),
        PageContent::Json(json) => json,
    }
}

#[tokio::test]
async fn the_pages_show_the_use_of_a_claim_for_as_long_as_it_exists() {
    let fixture = new_fixture();
    fixture.create_pod("p", POD);
    fixture.until("p", |p| p.is_ready()).await;
    fill(&fixture, 4096).await;
    let summary = page(&fixture, NodePage::Summary).await;
    let stats = &summary["pods"][0]["volume"][0];
    assert_eq!(stats["pvcRef"], json!({"name": "c", "namespace": "default"}), "{summary}");
    assert_eq!(json!([stats["name"], stats["usedBytes"], stats["availableBytes"]]), json!(["v", 4096, 50_u64 << 30]));

    fixture.delete_pod("p", None);
    fixture.until_gone("p").await;
    fill(&fixture, 8192).await;
    let metrics = page(&fixture, NodePage::Agent).await;
    let labels = json!([["namespace", "default"], ["persistentvolumeclaim", "c"]]);
    assert_eq!(metrics["kubelet_volume_stats_used_bytes"]["series"], json!([[labels, {"Count": 8192}]]));

    delete_volume(&fixture, "Retain");
    yield_to_tasks().await;
    assert_eq!(page(&fixture, NodePage::Agent).await["kubelet_volume_stats_used_bytes"], Value::Null);
}

#[tokio::test]
async fn a_claim_above_its_request_gets_one_warning_and_its_end() {
    let fixture = new_fixture();
    fixture.create_pod("p", POD);
    fixture.until("p", |p| p.is_ready()).await;
    for bytes in [4096, 20 << 20, 20 << 20, 4096, 4096] {
        fill(&fixture, bytes).await;
    }
    let mut events = fixture.api.events();
    events.retain(|event| event.involved_object.kind == "PersistentVolumeClaim");
    let reasons: Vec<_> = events.iter().map(|event| (event.kind.as_str(), event.reason.as_str())).collect();
    assert_eq!(reasons, [("Warning", "VolumeOverRequest"), ("Normal", "VolumeUsageNormal")]);
    assert_eq!(events[0].message, "the volume uses 20Mi, more than the 1Mi requested");
    assert_eq!(events[0].involved_object.uid.as_str(), "u");
    assert!(fixture.api.pod("p").is_some_and(|pod| pod.is_ready()), "no limit is enforced");
}
