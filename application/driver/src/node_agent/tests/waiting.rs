//! Pods that wait for configuration, volumes or runtimes, and their missing logs.

use super::fixture::{AgentFixture, waiting_reason, yield_to_tasks};
use crate::api::logs::LogSource;
use crate::node_agent::SimulatedLife;
use std::sync::Arc;
use steersman_application::client::{ApiError, Part, Write};
use steersman_domain::ports::{LogQuery, VolumeContent};
use steersman_domain::{ConfigMap, ContainerStatus, Key, Kind, Object, RuntimeClass, Str};

fn config_map(entries: &[(&str, &str)]) -> Object {
    let mut map = ConfigMap::default();
    map.metadata.name = "conf".into();
    map.metadata.namespace = "default".into();
    map.data = entries.iter().map(|&(k, v)| (k, Str::from(v))).collect();
    Object::ConfigMap(Arc::new(map))
}

fn message(pod: &steersman_domain::Pod) -> String {
    let first = pod.status.container_statuses.first().and_then(|s| s.state.waiting.as_ref());
    first.map(|w| w.message.to_string()).unwrap_or_default()
}

#[tokio::test]
async fn a_missing_config_map_is_waited_for() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    fixture.create_pod(
        "p",
        r#"{"containers":[{"name":"a","env":[{"name":"X","valueFrom":{"configMapKeyRef":{"name":"conf","key":"x"}}}]}]}"#,
    );
    let pod = fixture.until("p", |p| waiting_reason(p, "a") == "CreateContainerConfigError").await;
    assert_eq!(message(&pod), "configmap \"conf\" not found");
    fixture.create(config_map(&[("y", "1")]));
    fixture.until("p", |p| message(p) == "couldn't find key x in ConfigMap default/conf").await;
    fixture.api.apply(Write::Update(config_map(&[("x", "1")]), Part::Main));
    fixture.until("p", |p| p.is_ready()).await;
    let starts = fixture.runtime.starts.lock();
    assert!(starts[0].env.contains(&("X".into(), "1".into())));
}

#[tokio::test]
async fn volumes_wait_for_their_source_and_follow_it() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    fixture.create_pod(
        "p",
        r#"{"volumes":[{"name":"v","configMap":{"name":"conf"}}],"containers":[{"name":"a","volumeMounts":[{"name":"v","mountPath":"/v"}]}]}"#,
    );
    let wanted = "MountVolume.SetUp failed for volume \"v\" : configmap \"conf\" not found";
    let pod = fixture.until("p", |p| message(p) == wanted).await;
    assert_eq!(waiting_reason(&pod, "a"), "ContainerCreating");
    fixture.create(config_map(&[("k", "1")]));
    fixture.until("p", |p| p.is_ready()).await;
    let held = |text: &str| {
        let files = vec![("k".into(), text.as_bytes().to_vec(), 0o644)];
        fixture.runtime.inner.volume(&fixture.uid("p"), "v") == Some(VolumeContent::files(files, false))
    };
    assert!(held("1"));
    fixture.api.apply(Write::Update(config_map(&[("k", "2")]), Part::Main));
    yield_to_tasks().await;
    assert!(held("2"));
}

#[tokio::test]
async fn a_volume_is_ignored_until_a_container_mounts_it() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    fixture.create(config_map(&[("k", "1")]));
    let spec = r#"{"containers":[{"name":"a"}],"volumes":[{"name":"absent","secret":{"secretName":"absent"}},
        {"name":"unsupported","iscsi":{"lun":0}},{"name":"v","configMap":{"name":"conf"}}]}"#;
    fixture.create_pod("p", spec);
    let ready = fixture.until("p", |p| p.is_ready()).await;
    assert_eq!(fixture.runtime.inner.volume(&fixture.uid("p"), "v"), None);

    let mut debugged = serde_json::to_value(&*ready).expect("JSON");
    debugged["spec"]["ephemeralContainers"] =
        serde_json::json!([{"name": "debugger", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}]);
    fixture.api.apply(Write::Update(Object::from_value(Kind::Pod, debugged).expect("a pod"), Part::Main));
    let runs = |status: &ContainerStatus| status.state.running.is_some();
    fixture.until("p", |p| p.status.ephemeral_container_statuses().iter().any(runs)).await;
    assert!(fixture.runtime.inner.volume(&fixture.uid("p"), "v").is_some());
}

#[tokio::test]
async fn nfs_volumes_are_mounted_before_the_first_container() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    let claim = serde_json::json!({"metadata": {"name": "c", "namespace": "default", "uid": "u"},
        "spec": {"volumeName": "pv"}});
    let volume = serde_json::json!({"metadata": {"name": "pv"}, "spec": {"mountOptions": ["soft"],
        "claimRef": {"name": "c", "namespace": "default", "uid": "u"}, "nfs": {"server": "nas", "path": "/claimed"}}});
    fixture.create(Object::from_value(Kind::PersistentVolumeClaim, claim).expect("a claim"));
    fixture.create(Object::from_value(Kind::PersistentVolume, volume).expect("a volume"));
    let spec = r#"{"containers":[{"name":"a","volumeMounts":[{"name":"v","mountPath":"/v"},{"name":"w","mountPath":"/w"}]}],
        "volumes":[{"name":"v","nfs":{"server":"nas","path":"/inline"}},
        {"name":"w","persistentVolumeClaim":{"claimName":"c"}}]}"#;
    fixture.create_pod("p", spec);
    fixture.until("p", |p| p.is_ready()).await;
    let journal = &fixture.journal;
    for line in ["nfs v nas:/inline []", r#"nfs w nas:/claimed ["soft"]"#] {
        assert!(journal.position(line) < journal.position("start a 0"));
    }
}

#[tokio::test]
async fn runtimes_are_found_by_class_by_name_and_by_default() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    let mut class = RuntimeClass::default();
    class.metadata.name = "fast".into();
    class.handler = "process".into();
    fixture.create(Object::RuntimeClass(Arc::new(class)));
    fixture.create_pod("by-class", r#"{"runtimeClassName":"fast","containers":[{"name":"a"}]}"#);
    fixture.create_pod("by-name", r#"{"runtimeClassName":"process","containers":[{"name":"a"}]}"#);
    fixture.create_pod("unknown", r#"{"runtimeClassName":"container","containers":[{"name":"a"}]}"#);
    fixture.until("by-class", |p| p.is_ready()).await;
    fixture.until("by-name", |p| p.is_ready()).await;
    let expected = "node n1 has no runtime handler \"container\": set spec.runtimeClassName to one of process";
    fixture.until("unknown", |p| message(p) == expected).await;
    assert!(fixture.api.events().iter().any(|e| e.reason == "FailedCreatePodSandBox"));
}

#[tokio::test]
async fn a_pod_does_not_start_without_its_devices() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    fixture.create_pod(
        "p",
        r#"{"resourceClaims":[{"name":"gpu","resourceClaimName":"gpu"}],"containers":[{"name":"a"}]}"#,
    );
    fixture.until("p", |p| message(p) == "node n1 cannot allocate the devices of resourceClaims").await;
    assert!(fixture.runtime.starts.lock().is_empty());
}

#[tokio::test]
async fn logs_are_read_or_refused_with_the_reason() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    fixture.create_pod("p", r#"{"containers":[{"name":"a"}]}"#);
    fixture.create_pod("w", r#"{"containers":[{"name":"a","envFrom":[{"secretRef":{"name":"none"}}]}]}"#);
    fixture.until("p", |p| p.is_ready()).await;
    fixture.until("w", |p| waiting_reason(p, "a") == "CreateContainerConfigError").await;
    let logs = fixture.agent.logs();
    let read_logs = |name: &str, attempt| {
        let query = LogQuery { pod: fixture.uid(name), container: "a".into(), attempt, ..LogQuery::default() };
        let logs = logs.clone();
        let key = Key::new(Kind::Pod, "default", name);
        async move { logs.logs("n1", &key, query).await }
    };
    let mut stream = read_logs("p", None).await.expect("a log");
    let line = stream.next().await.expect("readable").expect("a line");
    assert_eq!(&line[..], b"simulated a attempt 0\n");
    let refused = |answer: Result<_, ApiError>| answer.err().map(|e| e.to_string()).unwrap_or_default();
    assert_eq!(
        refused(read_logs("w", None).await),
        "container \"a\" in pod \"w\" is waiting to start: CreateContainerConfigError"
    );
    assert_eq!(refused(read_logs("p", Some(9)).await), "previous terminated container \"a\" in pod \"p\" not found");
    assert_eq!(refused(read_logs("nobody", None).await), "pods \"nobody\" not found");
}
