//! Suspending and resuming the fencing of a pod.

use super::*;
use crate::controllers::garbage::cluster::{Cluster, running_pod};
use crate::fencing::{RECEIPTS, Servers, lifetime, receipt};
use serde_json::{Value, json};
use std::time::Duration;

const LEASE: Duration = Duration::from_secs(50);

fn decoded<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("an object")
}

/// Returns a cluster with the node `n1`, and on it the unique pod `db` with this toleration.
fn cluster_with(toleration: Value) -> Cluster {
    let mut cluster = Cluster::new();
    cluster
        .put(decoded::<Namespace>(json!({"metadata": {"name": "kube-system", "annotations": {ONE_SERVER: "true"}}})));
    let ready = json!([{"type": "Ready", "status": "True"}]);
    cluster.put(decoded::<Node>(json!({"metadata": {"name": "n1"}, "status": {"conditions": ready}})));
    cluster.put(decoded::<Lease>(json!({"metadata": {"name": "n1", "namespace": LEASE_NAMESPACE}})));
    let mut pod = running_pod("d", "db", "n1", "10.0.0.1");
    pod.metadata.annotations.insert(UNIQUE, "true".into());
    pod.spec.tolerations = vec![Arc::new(decoded(toleration))];
    cluster.put(pod);
    cluster
}

fn toleration(seconds: Option<u32>) -> Value {
    json!({"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds})
}

/// Runs the controller in a cluster with so many servers, and returns the pod.
fn converge(cluster: &mut Cluster, count: Option<usize>) -> Arc<Pod> {
    let board = Arc::<ApiBoard>::default();
    if let Some(count) = count {
        board.set_servers(Servers { count, default_toleration: Duration::from_secs(300) });
    }
    cluster.converge(&mut Fencing(board));
    cluster.get::<Pod>("d", "db")
}

fn confirm(cluster: &mut Cluster, receipt: &str) {
    cluster.edit(LEASE_NAMESPACE, "n1", |lease: &mut Lease| {
        lease.metadata.annotations.insert(RECEIPTS, format!("other/1,{receipt}").into());
    });
}

#[test]
fn one_server_suspends_only_the_default_toleration() {
    let of_all_taints = json!({"operator": "Exists", "tolerationSeconds": 300});
    for (toleration, servers, is_suspended) in [
        (toleration(Some(300)), Some(1), true),
        (toleration(Some(300)), Some(3), false),
        (toleration(Some(300)), None, false),
        (toleration(Some(20)), Some(1), false),
        (of_all_taints, Some(1), false),
    ] {
        let pod = converge(&mut cluster_with(toleration.clone()), servers);
        assert_eq!(lifetime(&pod, LEASE).is_none(), is_suspended, "{toleration} {servers:?}");
        assert_eq!(pod.is_over_after(LEASE).is_none(), is_suspended, "{toleration} {servers:?}");
    }
}

#[test]
fn a_volume_of_one_node_suspends_fencing_with_any_number_of_servers() {
    let term = |key: &str| json!({"matchExpressions": [{"key": key, "operator": "In", "values": ["n1"]}]});
    let lasting = json!({"name": "v", "persistentVolumeClaim": {"claimName": "db-v"}});
    let ephemeral = json!({"name": "v", "ephemeral": {"volumeClaimTemplate": {}}});
    for (source, key, is_suspended) in [
        (&lasting, "kubernetes.io/hostname", true),
        (&lasting, "topology.kubernetes.io/zone", false),
        (&ephemeral, "kubernetes.io/hostname", false),
    ] {
        let mut cluster = cluster_with(toleration(Some(20)));
        let spec = json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [term(key)]}}});
        cluster.put(decoded::<PersistentVolume>(json!({"metadata": {"name": "disk"}, "spec": spec})));
        let claim = json!({"metadata": {"name": "db-v", "namespace": "d"}, "spec": {"volumeName": "disk"}});
        cluster.put(decoded::<PersistentVolumeClaim>(claim));
        cluster.edit("d", "db", |pod: &mut Pod| pod.spec.volumes = vec![Arc::new(decoded(source.clone()))]);
        assert_eq!(converge(&mut cluster, Some(3)).patience().is_none(), is_suspended, "{source} {key}");
    }
}

/// Gives the pod a local volume, whose claim has these annotations.
fn add_local_volume(cluster: &mut Cluster, annotations: Value) {
    let meta = json!({"name": "db-v", "namespace": "d", "uid": "claim", "annotations": annotations});
    cluster.put(decoded::<PersistentVolumeClaim>(json!({"metadata": meta, "spec": {"volumeName": "disk"}})));
    let meta = json!({"name": "disk", "labels": {"steersman.io/node": "n1"},
        "annotations": {"pv.kubernetes.io/provisioned-by": "steersman.io/local"}});
    let spec = json!({"claimRef": {"name": "db-v", "namespace": "d", "uid": "claim"}});
    cluster.put(decoded::<PersistentVolume>(json!({"metadata": meta, "spec": spec})));
    let source = json!({"name": "v", "persistentVolumeClaim": {"claimName": "db-v"}});
    cluster.edit("d", "db", |pod: &mut Pod| pod.spec.volumes = vec![Arc::new(decoded(source))]);
}

#[test]
fn a_standby_keeps_fencing_unless_one_server_has_pods_that_wait() {
    let waits = json!({"steersman.io/standby": "5m"});
    let promotes = json!({"steersman.io/standby": "5m", "steersman.io/on-node-loss": "promote"});
    for (annotations, servers, is_suspended) in
        [(json!({}), 3, true), (waits.clone(), 3, false), (waits, 1, true), (promotes, 1, false)]
    {
        let mut cluster = cluster_with(toleration(Some(300)));
        add_local_volume(&mut cluster, annotations.clone());
        assert_eq!(converge(&mut cluster, Some(servers)).patience().is_none(), is_suspended, "{annotations} {servers}");
    }
}

fn with_promotion(seconds: u32) -> Cluster {
    let mut cluster = cluster_with(toleration(Some(seconds)));
    add_local_volume(&mut cluster, json!({"steersman.io/standby": "5m", "steersman.io/on-node-loss": "promote"}));
    cluster
}

#[test]
fn the_cluster_shortens_its_wait_only_after_the_node_has_shortened_its_own() {
    let mut cluster = with_promotion(300);
    let original = cluster.get::<Pod>("d", "db");
    let asked = converge(&mut cluster, Some(3));
    assert_eq!((lifetime(&asked, LEASE), asked.is_over_after(LEASE)), (Some(LEASE), original.is_over_after(LEASE)));
    confirm(&mut cluster, &receipt(&asked).expect("a request"));
    for servers in [Some(3), Some(2), None] {
        let fast = converge(&mut cluster, servers);
        assert_eq!((fast.ends_after(LEASE), receipt(&fast)), (Some(LEASE), None), "{servers:?}");
    }

    let slow = converge(&mut cluster, Some(1));
    assert_eq!((&slow.spec, &slow.metadata.annotations), (&original.spec, &original.metadata.annotations));
    let asked_again = converge(&mut cluster, Some(3));
    assert_eq!(asked_again.is_over_after(LEASE), original.is_over_after(LEASE), "the old receipt does not count");
}

#[test]
fn a_fast_failover_needs_three_servers_automatic_promotion_and_the_default_toleration() {
    let mut waiting = cluster_with(toleration(Some(300)));
    add_local_volume(&mut waiting, json!({"steersman.io/standby": "5m"}));
    for (mut cluster, servers) in [(with_promotion(300), 2), (with_promotion(120), 3), (waiting, 3)] {
        let before = cluster.get::<Pod>("d", "db");
        assert_eq!(converge(&mut cluster, Some(servers)), before);
    }
}

#[test]
fn a_pod_that_loses_its_standby_is_suspended_with_its_original_toleration() {
    let mut cluster = with_promotion(300);
    let asked = converge(&mut cluster, Some(3));
    confirm(&mut cluster, &receipt(&asked).expect("a request"));
    converge(&mut cluster, Some(3));
    cluster.edit("d", "db-v", |claim: &mut PersistentVolumeClaim| claim.metadata.annotations = Default::default());
    let kept = converge(&mut cluster, Some(3));
    assert_eq!((lifetime(&kept, LEASE), suspended_seconds(&kept)), (None, Some(300)));
}

#[test]
fn a_running_pod_whose_claim_gets_a_standby_is_fenced_only_after_the_receipt() {
    let mut cluster = cluster_with(toleration(Some(20)));
    cluster.edit("d", "db", |pod: &mut Pod| drop(pod.metadata.annotations.remove(UNIQUE)));
    add_local_volume(&mut cluster, json!({"steersman.io/standby": "5m"}));
    let asked = converge(&mut cluster, Some(3));
    assert!(asked.is_unique());
    assert_eq!(asked.is_over_after(LEASE), None, "its node may not know yet");
    confirm(&mut cluster, &receipt(&asked).expect("asking the node"));
    assert!(converge(&mut cluster, Some(3)).is_over_after(LEASE).is_some());
}

#[test]
fn a_cluster_that_does_not_ask_for_it_keeps_fencing_with_one_server() {
    let mut cluster = cluster_with(toleration(Some(300)));
    cluster.edit("", "kube-system", |system: &mut Namespace| drop(system.metadata.annotations.remove(ONE_SERVER)));
    assert!(converge(&mut cluster, Some(1)).is_over_after(LEASE).is_some());
}

#[test]
fn tolerations_of_a_server_side_apply_are_left_alone() {
    for (field, is_suspended) in [("f:tolerations", false), ("f:containers", true)] {
        let mut cluster = cluster_with(toleration(Some(300)));
        let mut pod = serde_json::to_value(&*cluster.get::<Pod>("d", "db")).expect("JSON");
        pod["metadata"]["managedFields"] = json!([{"operation": "Apply", "fieldsV1": {"f:spec": {field: {}}}}]);
        cluster.put(decoded::<Pod>(pod));
        assert_eq!(converge(&mut cluster, Some(1)).patience().is_none(), is_suspended, "{field}");
    }
}

#[test]
fn a_request_that_a_user_has_written_gets_no_long_receipt() {
    let mut pod = Pod::clone(&converge(&mut cluster_with(toleration(Some(300))), Some(1)));
    pod.metadata.annotations.insert(RESUMING, "9".repeat(1000).into());
    assert_eq!(receipt(&pod), None);
}

#[test]
fn a_pod_of_a_lost_node_stays_replaceable() {
    let mut cluster = cluster_with(toleration(Some(300)));
    cluster.edit("", "n1", |node: &mut Node| node.status.conditions[0].status = "Unknown".into());
    assert!(converge(&mut cluster, Some(1)).is_over_after(LEASE).is_some());
}

#[test]
fn a_toleration_without_a_limit_that_a_user_has_set_stays() {
    let mut cluster = cluster_with(toleration(None));
    let before = cluster.get::<Pod>("d", "db");
    assert_eq!(converge(&mut cluster, Some(3)), before);
}

#[test]
fn a_pod_becomes_replaceable_only_after_its_node_has_confirmed_that_request() {
    let mut cluster = cluster_with(toleration(Some(300)));
    let original = cluster.get::<Pod>("d", "db");
    converge(&mut cluster, Some(1));
    assert_eq!(receipt(&converge(&mut cluster, None)), None, "the servers are not counted yet");

    let asked = converge(&mut cluster, Some(3));
    assert_eq!((lifetime(&asked, LEASE), asked.is_over_after(LEASE)), (original.ends_after(LEASE), None));

    // The other servers leave and return. The node has lifted the deadline in between.
    confirm(&mut cluster, &receipt(&asked).expect("a request"));
    assert_eq!(lifetime(&converge(&mut cluster, Some(1)), LEASE), None);
    let asked_again = converge(&mut cluster, Some(3));
    assert_eq!(asked_again.is_over_after(LEASE), None, "the old receipt does not count");

    confirm(&mut cluster, &receipt(&asked_again).expect("a request"));
    let resumed = converge(&mut cluster, Some(3));
    assert_eq!((&resumed.spec, &resumed.metadata.annotations), (&original.spec, &original.metadata.annotations));
}
