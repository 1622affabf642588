//! `Handle` and `KubernetesOrchestrator` on a cluster in another process. `cargo xtask suite kubernetes` runs the same tests
//! against Kubernetes, whose nodes there start no pods.

use std::path::PathBuf;
use std::time::Duration;
use steersman::compat::{self, AutoScalingConfig, KubernetesOrchestrator, NotScheduled, ScalingDirection};
use steersman::domain::{ConfigMap, Deployment, Pod, ReplicaSet};
use steersman::{ApiError, Handle, Query, Snapshot, WatchEvent};
use steersman_tests::steer::{Options, SteerUp};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a kubeconfig, and the cluster if it was started for it.
fn cluster() -> (PathBuf, Option<SteerUp>) {
    if let Some(kubeconfig) = std::env::var_os("STEERSMAN_EXISTING") {
        return (kubeconfig.into(), None);
    }
    let up = SteerUp::start_with(Options::with(&["--nodes=0", "--simulated-nodes=2", "--default-runtime=simulated"]));
    up.kubectl().wait_for(TIMEOUT, "nodes", "{.items[*].status.conditions[?(@.type=='Ready')].status}", "True True");
    (up.kubeconfig().into(), Some(up))
}

const MANIFEST: &str = "
{apiVersion: v1, kind: Namespace, metadata: {name: handle}}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: reader, namespace: handle}, rules: []}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: handle}
spec:
  replicas: 2
  selector: {matchLabels: {app: handle}}
  template:
    metadata: {labels: {app: handle}}
    spec: {containers: [{name: main, image: web, resources: {requests: {cpu: 1m}}}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: pies.example.org}
spec:
  group: example.org
  names: {kind: Pie, plural: pies}
  scope: Namespaced
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
---
{apiVersion: example.org/v1, kind: Pie, metadata: {name: apple, namespace: handle}, spec: {slices: 8}}
";

#[tokio::test]
async fn a_handle_writes_watches_waits_and_explains() {
    let (kubeconfig, _up) = cluster();
    let handle = Handle::connect(Some(&kubeconfig), None).await.expect("connected");
    handle.apply(MANIFEST).await.expect("created");
    let applied = handle.apply(&MANIFEST.replace("slices: 8", "slices: 6")).await.expect("merged");
    assert!(String::from_utf8_lossy(&applied[4].object.manifest()).contains(r#""slices":6"#));
    let bound = |all: &Snapshot| {
        all.all::<Pod>().filter(|it| it.metadata.namespace == "handle" && !it.spec.node_name.is_empty()).count()
    };
    handle.until("two pods are bound", TIMEOUT, |all| bound(all) == 2).await.expect("bound");

    let mut watch = handle.watch::<ConfigMap>(&Query::namespace("handle").field("metadata.name=note")).expect("valid");
    let mut note = ConfigMap::default();
    note.metadata.namespace = "handle".into();
    note.metadata.name = "note".into();
    handle.create(note.clone()).await.expect("created");
    assert!(matches!(handle.create(note).await, Err(ApiError::AlreadyExists(_))));
    assert!(matches!(watch.next().await, Ok(WatchEvent::Applied(_))));
    handle.delete::<ConfigMap>("handle", "note").await.expect("deleted");
    assert!(matches!(watch.next().await, Ok(WatchEvent::Deleted(_))));
    assert_eq!(handle.find::<ConfigMap>("handle", "note").await, Ok(None));
    let negative = handle.edit("handle", "web", |web: &mut Deployment| web.spec.replicas = Some(-1)).await;
    assert!(matches!(negative, Err(ApiError::Invalid { .. })), "{negative:?}");

    handle.apply(&MANIFEST.replace("cpu: 1m", "cpu: 900")).await.expect("changed");
    let is_rejected = |pod: &Pod| {
        pod.metadata.namespace == "handle" && pod.status.conditions.iter().any(|it| it.reason == "Unschedulable")
    };
    handle
        .until("a pod is rejected", TIMEOUT, |all| all.all::<Pod>().any(|pod| is_rejected(pod)))
        .await
        .expect("rejected");
    let diagnosis = handle.why::<Deployment>("handle", "web").await.expect("found").to_string();
    assert!(diagnosis.contains("fits on no node") && diagnosis.contains(r#"from "1m" to "900""#), "{diagnosis}");
    handle.delete::<Deployment>("handle", "web").await.expect("deleted");

    let error = Handle::connect(Some(&kubeconfig), Some("absent")).await.expect_err("no such context");
    assert!(error.to_string().contains("absent"), "{error}");
}

#[test]
fn the_orchestrator_schedules_and_scales() {
    let (kubeconfig, _up) = cluster();
    let k8s = KubernetesOrchestrator::connect(Some(&kubeconfig), None).expect("connected");
    let pod = |id: &str, cpu_request: f64| compat::Pod {
        pod_id: id.into(),
        name: "app".into(),
        namespace: "orchestrator".into(),
        container_image: "web".into(),
        replicas: 2,
        cpu_request,
        ..compat::Pod::default()
    };
    let placed = k8s.try_schedule_pod(pod("small", 0.1)).expect("it fits");
    let node = k8s.get_node_status(&placed.node_id).expect("its node");
    assert!(node.pods.contains(&placed.pod_id) && node.cpu_used >= 0.1, "{node:?}");
    assert!(matches!(k8s.try_schedule_pod(pod("large", 900.0)), Err(NotScheduled::NoNode(_))));
    assert_eq!(["large", "large-2", "small-2"].map(|id| k8s.get_pod_status(id).is_some()), [false, false, true]);

    let config = AutoScalingConfig {
        deployment_name: "app".into(),
        namespace: "orchestrator".into(),
        min_replicas: 2,
        max_replicas: 2,
        ..AutoScalingConfig::default()
    };
    k8s.configure_autoscaling(config).expect("configured");
    assert_eq!(k8s.check_autoscaling(), [("app".to_owned(), ScalingDirection::None)]);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let has_both = |set: Option<&ReplicaSet>| set.is_some_and(|set| set.status.replicas.0 == 2);
    runtime.block_on(k8s.handle().wait_for(("orchestrator", "app"), TIMEOUT, has_both)).expect("adopted");
    assert!(k8s.get_pod_status("small").is_some());
    assert!(k8s.get_cluster_stats().total_nodes >= 2);
    assert!(!k8s.append_log_entry("an entry"));
}
