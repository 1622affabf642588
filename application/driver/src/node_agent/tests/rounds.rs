//! Rounds, and the pauses of pods for them.

use super::fixture::{AgentFixture, yield_to_tasks};
use crate::node_agent::SimulatedLife;
use crate::node_agent::core::PodFiles;
use crate::node_agent::volumes::rounds::{self, Outcome, RoundError, Transfer};
use serde_json::json;
use std::time::Duration;
use steersman_domain::ports::{RoundRequest, VolumeDirectories as _};
use steersman_domain::{Key, Kind, Object, PersistentVolume};

const POD: &str = r#"{"volumes":[{"name":"v","persistentVolumeClaim":{"claimName":"c"}}],
    "containers":[{"name":"a","volumeMounts":[{"name":"v","mountPath":"/v"}],
        "livenessProbe":{"httpGet":{"port":80,"path":"/alive"},"periodSeconds":1}}]}"#;
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// Returns a node with the pod `p`, which runs with the volume `v`.
async fn with_pod() -> AgentFixture {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    let claim = json!({"metadata": {"name": "c", "namespace": "default", "uid": "u"}, "spec": {"volumeName": "v"}});
    fixture.create(Object::from_value(Kind::PersistentVolumeClaim, claim).expect("a claim"));
    let metadata = json!({"name": "v", "labels": {"steersman.io/node": "n1"},
        "annotations": {"pv.kubernetes.io/provisioned-by": "steersman.io/local"}});
    let spec = json!({"claimRef": {"name": "c", "namespace": "default", "uid": "u"}, "capacity": {"storage": "1Gi"}});
    let volume = json!({"metadata": metadata, "spec": spec});
    fixture.create(Object::from_value(Kind::PersistentVolume, volume).expect("a volume"));
    fixture.create_pod("p", POD);
    fixture.until("p", |pod| pod.is_ready()).await;
    fixture
}

fn volume(fixture: &AgentFixture) -> PodFiles {
    let key = Key::cluster(Kind::PersistentVolume, "v");
    PodFiles::Volume(
        fixture
            .api
            .with(&key, |stored| stored.and_then(|s| s.typed::<PersistentVolume>()).cloned().expect("it is there")),
    )
}

/// Runs a round to the standby `s`. The volume changes after each of its first `writes` copies.
async fn round(fixture: &AgentFixture, max_pause: Duration, writes: u32) -> Result<Outcome, RoundError> {
    let features = &fixture.agent.features;
    let standby = fixture.directories.receive_round("s").await.expect("a stream");
    let transfers = vec![Transfer { files: volume(fixture), request: RoundRequest::new("v"), standby }];
    // The round waits for this other pause between its copy and its capture.
    let mut other = features.core.pauses.hold(Vec::new()).await;
    let write = async move {
        for number in 1..=writes {
            yield_to_tasks().await;
            assert!(fixture.directories.write("v", &format!("write {number}")));
            drop(other);
            other = features.core.pauses.hold(Vec::new()).await;
        }
        drop(other);
    };
    tokio::join!(rounds::run(&features.storage, transfers, max_pause), write).0
}

#[tokio::test]
async fn a_change_after_the_copy_is_captured_in_a_pause() {
    let fixture = with_pod().await;
    round(&fixture, MAX_PAUSE, 3).await.expect("the first pause is enough");
    assert_eq!(fixture.directories.read_standby("s").as_deref(), Some("write 1"));
    assert!(!fixture.runtime.inner.is_paused(&fixture.uid("p")));
}

#[tokio::test]
async fn pauses_that_expire_keep_the_former_standby_unless_the_volume_comes_to_rest() {
    let fixture = with_pod().await;
    round(&fixture, Duration::ZERO, 2).await.expect("the third attempt finds no change");
    assert_eq!(round(&fixture, Duration::ZERO, 3).await, Err(RoundError::PauseTooLong(Duration::ZERO)));
    assert_eq!(fixture.directories.read_standby("s").as_deref(), Some("write 2"));
}

#[tokio::test]
async fn a_writer_that_is_no_container_fails_the_round() {
    let fixture = with_pod().await;
    fixture.delete_pod("p", None);
    fixture.until_gone("p").await;
    assert_eq!(round(&fixture, MAX_PAUSE, 3).await, Err(RoundError::UnknownWriter));
    assert_eq!(fixture.directories.read_standby("s"), None);
    round(&fixture, MAX_PAUSE, 0).await.expect("a quiet volume needs no pause");
}

#[tokio::test]
async fn probes_and_starts_of_the_pods_with_the_volume_wait_for_the_end_of_a_pause() {
    let fixture = with_pod().await;
    let probes = || fixture.journal.lines().iter().filter(|line| *line == "get 80/alive").count();
    let hold = fixture.agent.features.core.pauses.hold(vec![volume(&fixture)]).await;
    let before = probes();
    fixture.create_pod("second", POD);
    fixture.create_pod("unrelated", r#"{"containers":[{"name":"a"}]}"#);
    fixture.until("unrelated", |pod| pod.is_ready()).await;
    fixture.advance(Duration::from_secs(5)).await;
    assert_eq!(probes(), before);
    assert_eq!(fixture.runtime.starts.lock().len(), 2);
    drop(hold);
    fixture.until("second", |pod| pod.is_ready()).await;
    assert!(probes() > before);
}

#[tokio::test]
async fn the_next_agent_removes_only_temporary_standbys() {
    let fixture = with_pod().await;
    let temporary = rounds::temporary_name(&fixture.agent.features.storage).await;
    let copies = [(volume(&fixture), temporary), (volume(&fixture), "kept".to_owned())];
    rounds::copy(&fixture.agent.features.storage, &copies).await.expect("a round");
    let fixture = fixture.restarted(false).await;
    yield_to_tasks().await;
    assert_eq!(fixture.directories.standbys().await.expect("a list"), ["kept"]);
}
