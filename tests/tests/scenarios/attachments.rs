//! A disk of a CSI driver on a node that is cut off: it is never attached twice, and never taken from a pod that may write.
//!
//! Simulated nodes have no drivers. So no container mounts the volume, and the test reports its use in the node's place.

use crate::fixture::{Setup, TestEnv, check, key, node_name};
use crate::history::{History, State};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Part, WriteOptions};
use steersman_application::csi::names;
use steersman_domain::csi::{VOLUMES_IN_USE, set_field};
use steersman_domain::dynamic::builtin::VOLUME_ATTACHMENT;
use steersman_domain::fencing::UNREACHABLE;
use steersman_domain::recovery::OUT_OF_SERVICE;
use steersman_domain::{Kind, Node, Object};

const DRIVER: &str = "disks.example.com";
const HANDLE: &str = "disk-1";
/// Longer than the six minutes after which Kubernetes detaches.
const LONG: Duration = Duration::from_secs(600);

/// Returns the nodes with an attachment of the disk.
fn attached(state: &State) -> Vec<String> {
    let nodes = (0..Setup::default().nodes).map(node_name);
    nodes
        .filter(|node| !state.json(&VOLUME_ATTACHMENT.key("", &names::attachment(DRIVER, HANDLE, node))).is_null())
        .collect()
}

fn is_elsewhere(state: &State, lost: &str) -> bool {
    attached(state).iter().any(|node| node != lost)
}

fn check_one_attachment(history: &History) {
    history.each(|step| assert!(attached(step.state).len() <= 1, "revision {}", step.change.revision()));
}

async fn report_in_use(env: &TestEnv, node: &str) {
    loop {
        let stored = env.api.get(&key(Kind::Node, node)).await.expect("the node");
        let mut object = Node::clone(stored.typed::<Node>().expect("a node"));
        set_field(&mut object.status.extra, VOLUMES_IN_USE, &vec![names::unique_name(DRIVER, HANDLE)]);
        match env.api.update(Object::Node(Arc::new(object)), Part::Status, &WriteOptions::default()).await {
            Err(ApiError::Conflict { .. }) => {}
            result => return drop(result.expect("updated")),
        }
    }
}

/// Starts a workload of this kind whose pod has the disk, and returns the pod's node.
async fn start(env: &TestEnv, kind: &str) -> String {
    let size = json!({"storage": "1Gi"});
    let volume = json!({"accessModes": ["ReadWriteOnce"], "storageClassName": "disks", "capacity": size,
        "csi": {"driver": DRIVER, "volumeHandle": HANDLE}});
    let claim = json!({"accessModes": ["ReadWriteOnce"], "storageClassName": "disks", "resources": {"requests": size},
        "volumeName": "disk"});
    for (kind, spec) in [("PersistentVolume", volume), ("PersistentVolumeClaim", claim)] {
        env.create(json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "disk"}, "spec": spec})).await;
    }
    let toleration = json!({"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 5});
    let pod = json!({"tolerations": [toleration], "containers": [{"name": "main", "image": "db"}],
        "volumes": [{"name": "disk", "persistentVolumeClaim": {"claimName": "disk"}}]});
    let labels = json!({"app": "db"});
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    let spec = json!({"replicas": 1, "selector": {"matchLabels": labels}, "template": template});
    env.create(json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "db"}, "spec": spec})).await;
    let state = env.until("it has its disk", |state| state.available("db") == 1 && attached(state).len() == 1).await;
    let node = attached(&state).remove(0);
    report_in_use(env, &node).await;
    node
}

async fn has_container(env: &TestEnv, node: &str) -> bool {
    let sandboxes = env.cluster.sandboxes(node).await.expect("a known machine");
    sandboxes.iter().flat_map(|sandbox| &sandbox.containers).any(|container| container.exit.is_none())
}

#[test]
fn the_disk_of_a_unique_pod_leaves_a_cut_node_only_after_the_fence() {
    for seed in 1..=3 {
        check(
            Setup { seed, jitter: Duration::from_millis(200), ..Setup::default() },
            async |env| {
                let lost = start(env, "StatefulSet").await;
                env.cut(&lost, true);
                env.within(LONG, "the disk is detached", |state| !attached(state).contains(&lost)).await;
                assert!(!has_container(env, &lost).await, "the pod still runs at {:?}", env.now());
                env.until("the disk is attached elsewhere", |state| is_elsewhere(state, &lost)).await;
                env.cut(&lost, false);
            },
            check_one_attachment,
        );
    }
}

#[test]
fn the_disk_of_any_other_pod_stays_on_a_cut_node_until_that_is_out_of_service() {
    check(
        Setup::default(),
        async |env| {
            let lost = start(env, "Deployment").await;
            let pod = env.state().await.pods("db")[0].metadata.name.clone();
            env.cut(&lost, true);
            env.advance(Duration::from_secs(120)).await;
            let force = DeleteOptions { grace_period_seconds: Some(0), ..DeleteOptions::default() };
            let _may_be_gone = env.api.delete(&key(Kind::Pod, &pod), &force).await;
            env.advance(LONG).await;
            assert!(has_container(env, &lost).await, "nothing has stopped the pod");
            assert_eq!(attached(&env.state().await), [lost.as_str()]);

            let taint = json!({"key": OUT_OF_SERVICE, "value": "off", "effect": "NoExecute"});
            let add = |node: &mut Value| node["spec"]["taints"].as_array_mut().expect("taints").push(taint.clone());
            env.edit(Kind::Node, &lost, add).await;
            env.until("the disk is attached elsewhere", |state| is_elsewhere(state, &lost)).await;
            env.cut(&lost, false);
        },
        check_one_attachment,
    );
}
