//! Claims and volumes from creation to deletion.

mod sources;

use super::*;
use crate::client::{DeleteOptions, Write};
use crate::controllers::garbage::cluster::{Cluster, running_pod};
use crate::storage::SELECTED_NODE;
use proptest::prelude::*;
use serde_json::{Value, json};
use steersman_domain::volume_copies::{Copies, StandbyRecord};
use steersman_domain::{CLAIM_PROTECTION, Condition, DIRECTORY, Pod, StorageClass, VOLUME_PROTECTION};

fn volume(name: &str, spec: Value) -> PersistentVolume {
    let mut whole = json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "5Gi"}, "hostPath": {"path": "/x"},
        "persistentVolumeReclaimPolicy": "Retain"});
    whole.as_object_mut().expect("fields").extend(spec.as_object().cloned().unwrap_or_default());
    let whole = json!({"metadata": {"name": name, "finalizers": [VOLUME_PROTECTION]}, "spec": whole});
    serde_json::from_value(whole).expect("a volume")
}

fn claim(name: &str, spec: Value) -> PersistentVolumeClaim {
    let mut whole = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}},
        "storageClassName": ""});
    whole.as_object_mut().expect("fields").extend(spec.as_object().cloned().unwrap_or_default());
    let whole = json!({"metadata": {"name": name, "namespace": "d", "finalizers": [CLAIM_PROTECTION]}, "spec": whole});
    serde_json::from_value(whole).expect("a claim")
}

fn class(name: &str, provisioner: &str, mode: &str) -> StorageClass {
    let whole = json!({"metadata": {"name": name}, "provisioner": provisioner, "volumeBindingMode": mode});
    serde_json::from_value(whole).expect("a class")
}

fn node(name: &str) -> Node {
    let mut node = Node::default();
    node.metadata.name = name.into();
    node.metadata.labels.insert("kubernetes.io/hostname", name.into());
    node.metadata.annotations.insert(VOLUMES_DIRECTORY, format!("/data/{name}").into());
    node.status.conditions = vec![Condition::new("Ready", true, "", "", steersman_domain::Time::default())];
    node
}

/// Returns a pod that uses a claim, with or without a node.
fn pod(name: &str, claim: &str, node: &str) -> Pod {
    let mut pod = running_pod("d", name, node, "");
    let source = json!({"name": "v", "persistentVolumeClaim": {"claimName": claim}});
    pod.spec.volumes = vec![std::sync::Arc::new(serde_json::from_value(source).expect("a volume"))];
    pod
}

fn phases(cluster: &Cluster, claim: &str, volume: &str) -> (String, String) {
    let claim = cluster.get::<PersistentVolumeClaim>("d", claim);
    let volume = cluster.get::<PersistentVolume>("", volume);
    (claim.status.phase.to_string(), volume.status.phase.to_string())
}

fn delete(cluster: &mut Cluster, key: Key) {
    cluster.write(Write::Delete(key, DeleteOptions::default())).expect("it is there");
}

fn claim_named(name: &str) -> Key {
    Key::new(Kind::PersistentVolumeClaim, "d", name)
}

/// Returns the reasons for the state of a claim.
fn reasons(cluster: &Cluster, name: &str) -> String {
    Storage::default().reconcile(&cluster.snapshot, &claim_named(name), cluster.now).why.join("; ")
}

#[test]
fn the_claim_of_a_driver_keeps_its_size_until_its_file_system_has_grown() {
    let mut cluster = Cluster::new();
    cluster.put(volume("v", json!({"hostPath": null, "csi": {"driver": "d", "volumeHandle": "h"}})));
    cluster.put(claim("c", json!({})));
    cluster.converge(&mut Storage::default());
    let larger = steersman_domain::Quantity::from_bytes(9 << 30);
    cluster.edit::<PersistentVolume>("", "v", |volume| _ = volume.spec.capacity.insert("storage", larger));
    cluster.converge(&mut Storage::default());
    assert_eq!(json!(cluster.get::<PersistentVolumeClaim>("d", "c").status.capacity), json!({"storage": "5Gi"}));

    let mut grown = volume("w", json!({"hostPath": null, "csi": {"driver": "d", "volumeHandle": "i"}}));
    grown.metadata.annotations.insert("volume.alpha.kubernetes.io/pre-resize-capacity", "2Gi".into());
    cluster.put(grown);
    cluster.put(claim("next", json!({})));
    cluster.converge(&mut Storage::default());
    assert_eq!(json!(cluster.get::<PersistentVolumeClaim>("d", "next").status.capacity), json!({"storage": "2Gi"}));
}

#[test]
fn a_claim_gets_a_volume_and_leaves_it_released() {
    let mut cluster = Cluster::new();
    cluster.put(volume("v", json!({})));
    cluster.put(claim("c", json!({})));
    let mut storage = Storage::default();
    cluster.converge(&mut storage);
    assert_eq!(phases(&cluster, "c", "v"), ("Bound".into(), "Bound".into()));
    assert_eq!(cluster.get::<PersistentVolumeClaim>("d", "c").status.capacity.len(), 1);

    cluster.put(pod("p", "c", "n1"));
    delete(&mut cluster, claim_named("c"));
    cluster.converge(&mut storage);
    assert!(reasons(&cluster, "c").contains("still used by pod p"), "{}", reasons(&cluster, "c"));
    cluster.remove(&Key::new(Kind::Pod, "d", "p"));
    cluster.process_changes(&mut storage);
    assert_eq!(cluster.names(Kind::PersistentVolumeClaim, "d").len(), 0);
    assert_eq!(cluster.get::<PersistentVolume>("", "v").status.phase, "Released");
    // A new claim of the same name does not get the released volume of the first.
    let mut second = claim("c", json!({}));
    second.metadata.uid = "second".into();
    cluster.put(second);
    cluster.converge(&mut storage);
    assert_eq!(phases(&cluster, "c", "v").1, "Released");
    cluster.edit::<PersistentVolume>("", "v", |v| v.spec.claim_ref = None);
    cluster.process_changes(&mut storage);
    assert_eq!(phases(&cluster, "c", "v"), ("Bound".into(), "Bound".into()));
}

#[test]
fn user_defined_directory_is_not_deleted() {
    let mut cluster = Cluster::new();
    cluster.put(volume("v", json!({"persistentVolumeReclaimPolicy": "Delete"})));
    cluster.put(claim("c", json!({})));
    cluster.converge(&mut Storage::default());
    delete(&mut cluster, claim_named("c"));
    cluster.converge(&mut Storage::default());
    let volume = cluster.get::<PersistentVolume>("", "v");
    assert_eq!((volume.status.phase.as_str(), volume.status.reason.as_str()), ("Failed", "VolumeFailedDelete"));
}

#[test]
fn directory_is_provisioned_on_the_pods_node_and_deleted_with_the_claim() {
    let mut cluster = Cluster::new();
    cluster.put(node("n1"));
    cluster.put(class("local", "steersman.io/local", "WaitForFirstConsumer"));
    cluster.put(claim("c", json!({"storageClassName": "local"})));
    let mut storage = Storage::default();
    cluster.converge(&mut storage);
    assert!(reasons(&cluster, "c").contains("waiting for first consumer"), "{}", reasons(&cluster, "c"));
    cluster.put(pod("p", "c", "n1"));
    cluster.process_changes(&mut storage);
    let made = cluster.names(Kind::PersistentVolume, "")[0].clone();
    assert_eq!(phases(&cluster, "c", &made), ("Bound".into(), "Bound".into()));
    // The node creates the directory.
    cluster.edit::<PersistentVolume>("", &made, |v| {
        v.metadata.finalizers = vec![VOLUME_PROTECTION.into(), DIRECTORY.into()]
    });
    cluster.remove(&Key::new(Kind::Pod, "d", "p"));
    delete(&mut cluster, claim_named("c"));
    cluster.converge(&mut storage);
    let volume = cluster.get::<PersistentVolume>("", &made);
    assert!(volume.metadata.is_deleting());
    assert_eq!(volume.metadata.finalizers, [DIRECTORY], "the node does the rest");
    // The node never returns.
    cluster.remove(&Key::cluster(Kind::Node, "n1"));
    cluster.process_changes(&mut storage);
    assert_eq!(cluster.names(Kind::PersistentVolume, "").len(), 1);
    cluster.advance(61);
    cluster.converge(&mut storage);
    assert_eq!(cluster.names(Kind::PersistentVolume, "").len(), 0);
}

/// Returns a claim of the class `local` on which a scheduler has selected a node.
fn selected(name: &str, node: &str) -> PersistentVolumeClaim {
    let mut claim = claim(name, json!({"storageClassName": "local"}));
    claim.metadata.annotations.insert(SELECTED_NODE, node.into());
    claim
}

#[test]
fn directory_is_provisioned_on_the_selected_node() {
    for mode in ["WaitForFirstConsumer", "Immediate"] {
        let mut cluster = Cluster::new();
        cluster.put(node("n1"));
        cluster.put(node("n2"));
        cluster.put(class("local", "steersman.io/local", mode));
        cluster.put(selected("c", "n2"));
        cluster.converge_with_crashes(Storage::default);
        let claim = cluster.get::<PersistentVolumeClaim>("d", "c");
        let volume = cluster.get::<PersistentVolume>("", &claim.spec.volume_name);
        assert_eq!(volume.made_by().map(Str::as_str), Some("n2"), "{mode}");
        // kube-scheduler waits for both.
        assert!(is_settled(&claim) && claim.metadata.annotations.contains_key(SELECTED_NODE), "{mode}");
    }
}

#[test]
fn a_selected_node_that_cannot_provision_is_handed_back_to_the_scheduler() {
    let mut cluster = Cluster::new();
    let mut diskless = node("diskless");
    diskless.metadata.annotations.remove(VOLUMES_DIRECTORY);
    cluster.put(diskless);
    cluster.put(class("local", "steersman.io/local", "WaitForFirstConsumer"));
    for (node, reason) in [("diskless", "cannot provision"), ("absent", "does not exist")] {
        cluster.put(selected(node, node));
        assert!(reasons(&cluster, node).contains(reason), "{}", reasons(&cluster, node));
        cluster.converge(&mut Storage::default());
        let claim = cluster.get::<PersistentVolumeClaim>("d", node);
        assert!(claim.spec.volume_name.is_empty() && !claim.metadata.annotations.contains_key(SELECTED_NODE));
    }
}

#[test]
fn a_reserved_volume_is_bound_whatever_its_class() {
    let mut cluster = Cluster::new();
    cluster.put(class("local", "steersman.io/local", "WaitForFirstConsumer"));
    cluster.put(volume("v", json!({"claimRef": {"name": "c", "namespace": "d"}})));
    cluster.put(claim("c", json!({"storageClassName": "local"})));
    cluster.converge(&mut Storage::default());
    assert_eq!(phases(&cluster, "c", "v"), ("Bound".into(), "Bound".into()));
}

#[test]
fn a_surplus_volume_of_an_external_provisioner_is_released_for_deletion() {
    let mut cluster = Cluster::new();
    cluster.put(volume("v", json!({})));
    let uid = cluster.put(claim("c", json!({}))).metadata.uid.clone();
    cluster.converge(&mut Storage::default());
    let reference = json!({"name": "c", "namespace": "d", "uid": uid});
    let mut late = volume("late", json!({"claimRef": reference, "persistentVolumeReclaimPolicy": "Delete"}));
    late.metadata.annotations.insert(steersman_domain::PROVISIONED_BY, "example.com/disk".into());
    cluster.put(late);
    cluster.converge(&mut Storage::default());
    assert_eq!(phases(&cluster, "c", "late"), ("Bound".into(), "Released".into()));
}

#[test]
fn a_volume_of_a_driver_is_released_whichever_object_is_deleted_first() {
    for is_volume_first in [false, true] {
        let mut cluster = Cluster::new();
        let source = json!({"driver": "disk.example.com", "volumeHandle": "1"});
        let mut disk = volume("v", json!({"csi": source, "persistentVolumeReclaimPolicy": "Delete"}));
        disk.metadata.finalizers.push("external-provisioner.volume.kubernetes.io/finalizer".into());
        cluster.put(disk);
        cluster.put(claim("c", json!({})));
        let mut storage = Storage::default();
        cluster.converge(&mut storage);
        if is_volume_first {
            delete(&mut cluster, Key::cluster(Kind::PersistentVolume, "v"));
            cluster.process_changes(&mut storage);
            assert_eq!(phases(&cluster, "c", "v").1, "Bound");
        }
        delete(&mut cluster, claim_named("c"));
        cluster.process_changes(&mut storage);
        assert_eq!(cluster.get::<PersistentVolume>("", "v").status.phase, "Released");
    }
}

#[test]
fn an_immediate_class_takes_the_node_with_the_fewest_volumes() {
    let mut cluster = Cluster::new();
    for name in ["n1", "n2"] {
        cluster.put(node(name));
    }
    let mut cordoned = node("n0");
    cordoned.spec.unschedulable = true;
    cluster.put(cordoned);
    cluster.put(class("now", "steersman.io/local", "Immediate"));
    for name in ["a", "b", "c"] {
        cluster.put(claim(name, json!({"storageClassName": "now"})));
    }
    cluster.converge(&mut Storage::default());
    let mut nodes: Vec<Str> = cluster.snapshot.all::<PersistentVolume>().filter_map(|v| v.made_by().cloned()).collect();
    nodes.sort();
    assert_eq!(nodes, ["n1", "n1", "n2"]);
}

#[test]
fn reason_for_a_pending_claim_is_recorded_once() {
    let mut cluster = Cluster::new();
    cluster.put(volume("v", json!({})));
    cluster.put(volume("own", json!({"claimRef": {"name": "x", "namespace": "d", "uid": "x"}})));
    for (name, spec, reason, message) in [
        ("large", json!({"resources": {"requests": {"storage": "9Gi"}}}), "FailedBinding", "v holds 5Gi, not 9Gi"),
        (
            "unknown",
            json!({"storageClassName": "k"}),
            "ProvisioningFailed",
            "storageclass.storage.k8s.io \"k\" not found",
        ),
        ("named", json!({"volumeName": "w"}), "FailedBinding", "waiting for volume \"w\", which does not exist"),
        ("taken", json!({"volumeName": "own"}), "FailedBinding", "already bound to a different claim"),
        (
            "wrong",
            json!({"volumeName": "v", "accessModes": ["ReadWriteMany"]}),
            "VolumeMismatch",
            "Cannot bind to requested volume \"v\": it does not offer ReadWriteMany",
        ),
    ] {
        cluster.put(claim(name, spec));
        let mut storage = Storage::default();
        let first = storage.reconcile(&cluster.snapshot, &claim_named(name), cluster.now);
        assert_eq!(first.notes.len(), 1, "{name}: {:?}", first.why);
        assert_eq!(first.notes[0].reason, reason);
        assert!(first.notes[0].message.contains(message), "{}", first.notes[0].message);
        let again = storage.reconcile(&cluster.snapshot, &claim_named(name), cluster.now);
        assert_eq!((again.notes.len(), again.why), (0, first.why));
    }
}

#[test]
fn a_claim_reports_the_loss_of_its_node_once() {
    let mut cluster = Cluster::new();
    cluster.put(node("n1"));
    cluster.put(class("local", steersman_domain::LOCAL_PROVISIONER, "Immediate"));
    cluster.put(claim("c", json!({"storageClassName": "local"})));
    let mut storage = Storage::default();
    cluster.converge(&mut storage);
    let mut notes = |cluster: &Cluster| {
        let notes = storage.reconcile(&cluster.snapshot, &claim_named("c"), cluster.now).notes;
        notes.into_iter().map(|note| note.message).collect::<String>()
    };
    assert_eq!(notes(&cluster), "");
    cluster.edit("", "n1", |node: &mut Node| node.status.conditions[0].status = "Unknown".into());
    assert!(
        notes(&cluster).starts_with("The data of claim c is only on node n1, which has been unreachable since 1970")
    );
    assert_eq!(notes(&cluster), "");
    cluster.remove(&Key::cluster(Kind::Node, "n1"));
    assert!(notes(&cluster).contains("which was deleted. Start it, or delete the claim"));
}

#[test]
fn a_stranded_claim_names_its_standby_once_that_can_be_promoted() {
    let mut cluster = Cluster::new();
    cluster.put(node("n1"));
    cluster.put(class("local", steersman_domain::LOCAL_PROVISIONER, "Immediate"));
    cluster.put(claim("c", json!({"storageClassName": "local"})));
    cluster.converge(&mut Storage::default());
    cluster.remove(&Key::cluster(Kind::Node, "n1"));
    let volume = cluster.get::<PersistentVolumeClaim>("d", "c").spec.volume_name.clone();
    let with_standby = "The latest data of claim c is on node n1, which was deleted. Start it, or promote the standby \
        on node n2 with `steer volume promote c -n d`";
    let without = "The data of claim c is only on node n1, which was deleted. Start it, or delete the claim to start with an empty volume";
    for (taken_at, expected) in [(None, without), (Some(cluster.now.time), with_standby)] {
        let standby = StandbyRecord { node: "n2".into(), taken_at, ..StandbyRecord::default() };
        let copies = Copies { standby: Some(standby), ..Copies::default() };
        cluster.edit("", &volume, |volume: &mut PersistentVolume| copies.write_to(volume));
        let notes = Storage::default().reconcile(&cluster.snapshot, &claim_named("c"), cluster.now).notes;
        assert_eq!(Vec::from_iter(notes.iter().map(|note| note.message.as_str())), [expected]);
    }
}

#[test]
fn lost_volume_is_reported_and_can_be_rebound() {
    let mut cluster = Cluster::new();
    let kept = cluster.put(volume("v", json!({})));
    cluster.put(claim("c", json!({})));
    cluster.converge(&mut Storage::default());
    cluster.remove(&volume_key("v"));
    cluster.process_changes(&mut Storage::default());
    assert_eq!(cluster.get::<PersistentVolumeClaim>("d", "c").status.phase, "Lost");
    cluster.put(PersistentVolume::clone(&kept));
    cluster.process_changes(&mut Storage::default());
    assert_eq!(phases(&cluster, "c", "v"), ("Bound".into(), "Bound".into()));
}

#[test]
fn a_claim_grows_with_its_volume_and_takes_the_default_class() {
    let mut cluster = Cluster::new();
    cluster.put(node("n1"));
    let mut default = class("local", "steersman.io/local", "Immediate");
    default.metadata.annotations.insert(steersman_domain::DEFAULT_CLASS, "true".into());
    cluster.put(claim("c", json!({"storageClassName": null})));
    cluster.converge(&mut Storage::default());
    cluster.put(default);
    cluster.process_changes(&mut Storage::default());
    cluster.edit::<PersistentVolumeClaim>("d", "c", |c| {
        c.spec.resources.requests.insert("storage", steersman_domain::Quantity::from_bytes(2 << 30));
    });
    cluster.process_changes(&mut Storage::default());
    let capacity = cluster.get::<PersistentVolumeClaim>("d", "c").status.capacity.get("storage").map(|q| q.to_string());
    assert_eq!(capacity.as_deref(), Some("2Gi"));
}

/// A random step in a cluster whose controllers see old snapshots.
#[derive(Clone, Debug)]
enum Step {
    Volume(u8, i64, Option<u8>),
    Claim(u8, i64, Option<u8>),
    Delete(u8),
    /// A controller reconciles a claim or volume on an old snapshot, and the API applies its
    /// writes.
    Look(bool, u8),
    /// The old snapshot is updated.
    See,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let some = || proptest::option::weighted(0.2, 0_u8..5);
    let step = prop_oneof![
        2 => (0_u8..5, 1_i64..5, some()).prop_map(|(n, size, of)| Step::Volume(n, size, of)),
        2 => (0_u8..5, 1_i64..5, some()).prop_map(|(n, size, of)| Step::Claim(n, size, of)),
        1 => (0_u8..5).prop_map(Step::Delete),
        12 => (any::<bool>(), 0_u8..5).prop_map(|(claim, n)| Step::Look(claim, n)),
        3 => Just(Step::See),
    ];
    proptest::collection::vec(step, 1..120)
}

/// Checks that no two claims share a volume.
fn check_exclusive(cluster: &Cluster) -> Result<(), TestCaseError> {
    for volume in cluster.snapshot.all::<PersistentVolume>() {
        let has = |claim: &&std::sync::Arc<PersistentVolumeClaim>| {
            is_settled(claim) && claim.status.phase != "Lost" && claim.spec.volume_name == volume.metadata.name
        };
        let claims: Vec<Str> =
            cluster.snapshot.all::<PersistentVolumeClaim>().filter(has).map(|c| c.metadata.name.clone()).collect();
        prop_assert!(claims.len() <= 1, "{claims:?} have {}", volume.metadata.name);
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_volume_is_bound_twice_or_left_unused(steps in steps()) {
        let mut cluster = Cluster::new();
        let (mut storage, mut past) = (Storage::default(), cluster.snapshot.clone());
        let size = |gi: i64| json!({"storage": format!("{gi}Gi")});
        for step in steps {
            match step {
                Step::Volume(n, gi, of) => {
                    if cluster.find::<PersistentVolume>("", &format!("v{n}")).is_none() {
                        let of = of.map(|of| json!({"name": format!("c{of}"), "namespace": "d"}));
                        cluster.put(volume(&format!("v{n}"), json!({"capacity": size(gi), "claimRef": of})));
                    }
                }
                Step::Claim(n, gi, wants) => {
                    if cluster.find::<PersistentVolumeClaim>("d", &format!("c{n}")).is_none() {
                        let wants = wants.map(|v| format!("v{v}"));
                        let mut made = claim(&format!("c{n}"), json!({"resources": {"requests": size(gi)}, "volumeName": wants}));
                        // A different claim than the last one of this name.
                        made.metadata.uid = format!("c{n}-{}", cluster.snapshot.revision()).as_str().into();
                        cluster.put(made);
                    }
                }
                Step::Delete(n) => drop(cluster.write(Write::Delete(claim_named(&format!("c{n}")), DeleteOptions::default()))),
                Step::Look(is_claim, n) => {
                    let key = if is_claim { claim_named(&format!("c{n}")) } else { volume_key(&format!("v{n}")) };
                    for write in storage.reconcile(&past, &key, cluster.now).writes {
                        let _stale = cluster.write(write);
                    }
                }
                Step::See => past = cluster.snapshot.clone(),
            }
            check_exclusive(&cluster)?;
        }
        cluster.converge(&mut Storage::default());
        check_exclusive(&cluster)?;
        // Every pending claim must have a valid reason.
        for claim in cluster.snapshot.all::<PersistentVolumeClaim>().filter(|c| !is_settled(c) && c.spec.volume_name.is_empty()) {
            let free = cluster.snapshot.volumes_of("", "").find(|v| v.lacks(claim).is_none());
            prop_assert!(free.is_none(), "{} waits, and {free:?} is free", claim.metadata.name);
        }
    }
}
