//! Pods with volumes of a CSI driver, with failing calls and agents that end at any step.

use super::csi_driver::{ScriptedDriver, status};
use super::fixture::{AgentFixture, yield_to_tasks};
use crate::node_agent::SimulatedLife;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{Part, Write};
use steersman_application::csi::names;
use steersman_application::csi::node::NODE_IDS;
use steersman_domain::csi::VolumeDrivers;
use steersman_domain::dynamic::builtin::{CSI_DRIVER, CSI_NODE, VOLUME_ATTACHMENT};
use steersman_domain::ports::VolumeContent;
use steersman_domain::{Key, Kind, Object, Pod, PodPhase};

const POD: &str = r#"{"restartPolicy":"Never","volumes":[{"name":"v","persistentVolumeClaim":{"claimName":"c"}}],
    "containers":[{"name":"a","volumeMounts":[{"name":"v","mountPath":"/v"}]}]}"#;
const INLINE: &str = r#"{"volumes":[{"name":"v","csi":{"driver":"d","nodePublishSecretRef":{"name":"s"}}}],
    "containers":[{"name":"a","volumeMounts":[{"name":"v","mountPath":"/v"}]}]}"#;
/// Status codes of gRPC.
const DEADLINE_EXCEEDED: usize = 4;
const OUT_OF_RANGE: usize = 11;
const INTERNAL: usize = 13;

fn claim(status: &Value) -> Object {
    let claim = json!({"metadata": {"name": "c", "namespace": "default", "uid": "u"}, "spec": {"volumeName": "pv"},
        "status": status});
    Object::from_value(Kind::PersistentVolumeClaim, claim).unwrap()
}

fn volume(size: &str) -> Object {
    let spec = json!({"claimRef": {"name": "c", "namespace": "default", "uid": "u"}, "capacity": {"storage": size},
        "accessModes": ["ReadWriteOnce"], "csi": {"driver": "d", "volumeHandle": "h"}});
    Object::from_value(Kind::PersistentVolume, json!({"metadata": {"name": "pv"}, "spec": spec})).unwrap()
}

/// Returns a node with a registered driver, whose CSIDriver has this spec, and a bound claim.
async fn with_driver(spec: Value) -> (AgentFixture, Arc<ScriptedDriver>) {
    let driver = Arc::new(ScriptedDriver::default());
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    *fixture.runtime.drivers.lock() = Some(Arc::clone(&driver) as Arc<dyn VolumeDrivers>);
    let fixture = fixture.restarted(false).await;
    fixture.create(CSI_DRIVER.object(json!({"metadata": {"name": "d"}, "spec": spec})).unwrap());
    fixture.create(claim(&json!({"capacity": {"storage": "1Gi"}})));
    fixture.create(volume("1Gi"));
    pass(&fixture, 3).await;
    (fixture, driver)
}

async fn without_attachments() -> (AgentFixture, Arc<ScriptedDriver>) {
    with_driver(json!({"attachRequired": false})).await
}

async fn pass(fixture: &AgentFixture, seconds: u32) {
    for _ in 0..seconds {
        fixture.advance(Duration::from_secs(1)).await;
    }
}

fn read(fixture: &AgentFixture, key: &Key) -> Value {
    fixture.api.with(key, |stored| serde_json::from_slice(&stored.unwrap().object.manifest()).unwrap())
}

fn node(fixture: &AgentFixture) -> Value {
    read(fixture, &Key::cluster(Kind::Node, "n1"))
}

fn message(pod: &Pod) -> String {
    let waiting = pod.status.container_statuses.first().and_then(|status| status.state.waiting.as_ref());
    waiting.map(|waiting| waiting.message.to_string()).unwrap_or_default()
}

async fn start(fixture: &AgentFixture, name: &str) {
    fixture.create_pod(name, POD);
    fixture.until(name, Pod::is_ready).await;
}

async fn delete(fixture: &AgentFixture, name: &str) {
    fixture.delete_pod(name, None);
    fixture.until_gone(name).await;
    yield_to_tasks().await;
}

#[track_caller]
fn assert_clean(driver: &ScriptedDriver) {
    let state = driver.state();
    assert!(state.mounted.is_empty() && state.records.is_empty(), "{:?} {:?}", state.mounted, state.records);
}

#[tokio::test]
async fn a_driver_is_announced_while_it_has_a_socket() {
    let (fixture, driver) = without_attachments().await;
    let drivers = || read(&fixture, &CSI_NODE.key("", "n1"))["spec"]["drivers"].clone();
    assert_eq!(drivers(), json!([{"name": "d", "nodeID": "id"}]));
    assert_eq!(node(&fixture)["metadata"]["annotations"][NODE_IDS], r#"{"d":"id"}"#);
    driver.state().is_absent = true;
    pass(&fixture, 2).await;
    assert_eq!(drivers(), json!([]));
    assert_eq!(node(&fixture)["metadata"]["annotations"][NODE_IDS], Value::Null);

    driver.state().topology.insert("kubernetes.io/hostname", "other".into());
    driver.state().is_absent = false;
    fixture.create_pod("p", POD);
    pass(&fixture, 20).await;
    assert!(
        driver.calls.lines()[0].contains("kubernetes.io/hostname conflicts with the node's label"),
        "{:?}",
        driver.calls.lines()
    );
    fixture.until("p", |pod| message(pod).contains("the CSI driver d is not registered on node n1")).await;
    fixture.delete_pod("p", None);
    pass(&fixture, 3).await;
    fixture.until_gone("p").await;
}

#[tokio::test]
async fn a_limit_is_read_again_only_if_the_driver_asks_for_that() {
    for (seconds, expected) in [(json!(10), json!({"count": 4})), (Value::Null, Value::Null)] {
        let (fixture, driver) = with_driver(json!({"nodeAllocatableUpdatePeriodSeconds": seconds})).await;
        driver.state().max_volumes = 4;
        pass(&fixture, 12).await;
        assert_eq!(read(&fixture, &CSI_NODE.key("", "n1"))["spec"]["drivers"][0]["allocatable"], expected);
    }
}

#[tokio::test]
async fn a_volume_is_staged_for_its_first_pod_and_unstaged_after_its_last() {
    let (fixture, driver) = without_attachments().await;
    start(&fixture, "p").await;
    start(&fixture, "q").await;
    let path = "/var/lib/kubelet/pods/uid-p/volumes/kubernetes.io~csi/pv/mount".into();
    assert_eq!(fixture.runtime.inner.volume(&fixture.uid("p"), "v"), Some(VolumeContent::Host { path, create: false }));
    delete(&fixture, "p").await;
    delete(&fixture, "q").await;
    assert_eq!(driver.calls.lines(), ["stage", "publish", "publish", "unpublish", "unpublish", "unstage"]);
    assert_clean(&driver);
}

#[tokio::test]
async fn a_volume_is_in_use_from_before_its_attachment_until_it_is_unstaged() {
    let (fixture, driver) = with_driver(json!({})).await;
    let in_use = || node(&fixture)["status"]["volumesInUse"].clone();
    fixture.create_pod("p", POD);
    pass(&fixture, 20).await;
    fixture.until("p", |pod| message(pod).contains("has no VolumeAttachment for node n1")).await;
    assert_eq!((in_use(), driver.calls.lines().len()), (json!(["kubernetes.io/csi/d^h"]), 0));

    let attachment = json!({"metadata": {"name": names::attachment("d", "h", "n1")},
        "status": {"attached": true, "attachmentMetadata": {"device": "/dev/b"}}});
    fixture.create(VOLUME_ATTACHMENT.object(attachment).unwrap());
    pass(&fixture, 3).await;
    fixture.until("p", Pod::is_ready).await;
    assert_eq!(json!(driver.state().last_publish.publish_context), json!({"device": "/dev/b"}));

    driver.state().failures.insert("unstage", status(INTERNAL));
    delete(&fixture, "p").await;
    pass(&fixture, 2).await;
    assert_eq!(in_use(), json!(["kubernetes.io/csi/d^h"]));
    driver.state().failures.clear();
    pass(&fixture, 5).await;
    assert_eq!(in_use(), Value::Null);
    assert_clean(&driver);
}

#[tokio::test]
async fn a_deleted_pod_stays_until_its_volume_is_unpublished() {
    let (fixture, driver) = without_attachments().await;
    start(&fixture, "p").await;
    driver.state().failures.insert("unpublish", status(INTERNAL));
    fixture.delete_pod("p", None);
    pass(&fixture, 5).await;
    assert!(fixture.api.pod("p").is_some());
    assert!(fixture.api.events().iter().any(|event| event.reason == "FailedUnmount"));
    driver.state().failures.clear();
    pass(&fixture, 10).await;
    fixture.until_gone("p").await;
    assert_clean(&driver);
}

#[tokio::test]
async fn only_a_call_that_may_have_had_an_effect_is_undone() {
    for (call, code, expected) in [
        ("stage", INTERNAL, vec!["stage"]),
        ("stage", DEADLINE_EXCEEDED, vec!["stage", "unstage"]),
        ("publish", INTERNAL, vec!["stage", "publish", "unstage"]),
        ("publish", DEADLINE_EXCEEDED, vec!["stage", "publish", "unpublish", "unstage"]),
        // The disk is full.
        ("save", INTERNAL, vec![]),
    ] {
        let (fixture, driver) = without_attachments().await;
        driver.state().failures.insert(call, status(code));
        fixture.create_pod("p", POD);
        fixture.until("p", |pod| message(pod).contains("injected")).await;
        delete(&fixture, "p").await;
        assert_eq!(driver.calls.lines(), expected, "{call} {code}");
        assert_clean(&driver);
    }
}

#[tokio::test]
async fn the_next_agent_undoes_a_call_in_which_its_predecessor_ended() {
    for call in ["save", "stage", "publish", "unpublish", "unstage", "forget"] {
        for is_reboot in [false, true] {
            let (fixture, driver) = without_attachments().await;
            driver.state().hangs_in = Some(call);
            fixture.create_pod("p", POD);
            pass(&fixture, 1).await;
            fixture.delete_pod("p", Some(0));
            pass(&fixture, 1).await;
            driver.state().hangs_in = None;
            let fixture = fixture.restarted(is_reboot).await;
            pass(&fixture, 5).await;
            assert_clean(&driver);
        }
    }
}

#[tokio::test]
async fn the_next_agent_keeps_the_volume_of_a_running_pod_and_releases_that_of_an_ended_one() {
    let (fixture, driver) = without_attachments().await;
    start(&fixture, "p").await;
    let fixture = fixture.restarted(false).await;
    pass(&fixture, 3).await;
    assert_eq!(driver.calls.lines(), ["stage", "publish", "stage", "publish"]);
    // The pod must not restart, so it fails with its machine.
    let fixture = fixture.restarted(true).await;
    pass(&fixture, 5).await;
    fixture.until("p", |pod| pod.status.phase == PodPhase::Failed).await;
    assert_clean(&driver);
}

#[tokio::test]
async fn an_inline_volume_needs_the_consent_of_its_driver_and_gets_what_that_asks_for() {
    let (fixture, driver) = without_attachments().await;
    let secret = json!({"metadata": {"name": "s", "namespace": "default"}, "data": {"key": "dmFsdWU="}});
    fixture.create(Object::from_value(Kind::Secret, secret).unwrap());
    fixture.create_pod("p", INLINE);
    fixture.until("p", |pod| message(pod).contains("must list Ephemeral in volumeLifecycleModes")).await;

    let spec = json!({"volumeLifecycleModes": ["Ephemeral"], "podInfoOnMount": true, "requiresRepublish": true,
        "tokenRequests": [{"audience": "vault"}]});
    let allowing = CSI_DRIVER.object(json!({"metadata": {"name": "d"}, "spec": spec})).unwrap();
    fixture.api.apply(Write::Update(allowing, Part::Main));
    pass(&fixture, 3).await;
    fixture.until("p", Pod::is_ready).await;
    assert_eq!(driver.calls.lines()[..2], ["publish", "publish"]);
    let request = driver.state().last_publish.clone();
    assert_eq!(json!(request.secrets), json!({"key": "value"}));
    let attribute = |name: &str| request.volume_context.get(&format!("csi.storage.k8s.io/{name}")).unwrap().clone();
    assert_eq!([attribute("pod.name"), attribute("ephemeral")], ["p", "true"]);
    let tokens: Value = serde_json::from_str(&attribute("serviceAccount.tokens")).unwrap();
    assert_eq!(tokens["vault"]["token"], "token");

    driver.state().failures.insert("publish", status(INTERNAL));
    pass(&fixture, 10).await;
    assert!(fixture.api.pod("p").unwrap().is_ready());
    delete(&fixture, "p").await;
    assert_clean(&driver);
}

#[tokio::test]
async fn a_file_system_grows_when_the_resizer_asks_for_it() {
    let (fixture, driver) = without_attachments().await;
    start(&fixture, "p").await;
    let claim_status = || read(&fixture, &Key::new(Kind::PersistentVolumeClaim, "default", "c"))["status"].clone();
    let resize = |size: &str| {
        let status =
            json!({"capacity": {"storage": "1Gi"}, "allocatedResourceStatuses": {"storage": "NodeResizePending"}});
        fixture.api.apply(Write::Update(volume(size), Part::Main));
        fixture.api.apply(Write::Update(claim(&status), Part::Status));
    };
    driver.state().failures.insert("expand", status(OUT_OF_RANGE));
    resize("9Ti");
    pass(&fixture, 5).await;
    assert_eq!(claim_status()["allocatedResourceStatuses"]["storage"], "NodeResizeInfeasible");

    driver.state().failures.clear();
    resize("2Gi");
    pass(&fixture, 5).await;
    assert_eq!(claim_status(), json!({"capacity": {"storage": "2Gi"}}));
    assert_eq!(driver.calls.lines(), ["stage", "publish", "expand", "expand"]);
    let readings = Vec::from_iter(fixture.agent.features.storage.readings());
    assert_eq!(readings[0].1.usage.disk.map(|disk| disk.capacity), Some(2 << 30));
}
