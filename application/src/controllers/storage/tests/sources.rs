//! Claims that ask for the data of another object.

use super::*;
use crate::claims::source::{CLONE_OF, awaited_original};

fn with_source(name: &str, class: &str, source: Value) -> PersistentVolumeClaim {
    claim(name, json!({"storageClassName": class, "dataSourceRef": source}))
}

fn snapshot_source() -> Value {
    json!({"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "monday"})
}

fn volume_name(cluster: &Cluster, claim: &str) -> Str {
    cluster.get::<PersistentVolumeClaim>("d", claim).spec.volume_name.clone()
}

#[test]
fn a_claim_whose_source_cannot_be_served_gets_neither_a_new_nor_an_available_volume() {
    for provisioner in ["steersman.io/local", "kubernetes.io/no-provisioner"] {
        for mode in ["WaitForFirstConsumer", "Immediate"] {
            let mut cluster = Cluster::new();
            cluster.put(node("n1"));
            cluster.put(class("k", provisioner, mode));
            cluster.put(volume("free", json!({"storageClassName": "k"})));
            cluster.put(claim("c", json!({"storageClassName": "k", "dataSource": snapshot_source()})));
            cluster.put(pod("p", "c", "n1"));
            cluster.converge(&mut Storage::default());
            assert_eq!(volume_name(&cluster, "c"), "", "{provisioner}, {mode}");
            assert_eq!(cluster.names(Kind::PersistentVolume, "").len(), 1);
            let notes = Storage::default().reconcile(&cluster.snapshot, &claim_named("c"), cluster.now).notes;
            assert!(notes[0].is_warning && notes[0].message.contains("VolumeSnapshot monday"), "{}", notes[0].message);
        }
    }
}

#[test]
fn a_volume_that_is_reserved_for_a_claim_stands_for_its_source() {
    let mut cluster = Cluster::new();
    cluster.put(class("local", "steersman.io/local", "WaitForFirstConsumer"));
    cluster.put(volume("v", json!({"claimRef": {"name": "c", "namespace": "d"}})));
    cluster.put(with_source("c", "local", snapshot_source()));
    cluster.converge(&mut Storage::default());
    assert_eq!(phases(&cluster, "c", "v"), ("Bound".into(), "Bound".into()));
}

#[test]
fn an_external_provisioner_is_asked_for_a_claim_with_a_source() {
    let mut cluster = Cluster::new();
    cluster.put(class("disks", "example.com/disk", "Immediate"));
    cluster.put(with_source("c", "disks", snapshot_source()));
    cluster.converge(&mut Storage::default());
    let claim = cluster.get::<PersistentVolumeClaim>("d", "c");
    let asked = claim.metadata.annotations.get("volume.kubernetes.io/storage-provisioner");
    assert_eq!(asked.map(Str::as_str), Some("example.com/disk"));
}

#[test]
fn a_populator_learns_the_node_and_hands_over_a_local_volume() {
    let mut cluster = Cluster::new();
    cluster.put(node("n1"));
    cluster.put(class("local", "steersman.io/local", "WaitForFirstConsumer"));
    let source = json!({"apiGroup": "example.com", "kind": "Download", "name": "model"});
    let uid = cluster.put(with_source("c", "local", source)).metadata.uid.clone();
    cluster.put(pod("p", "c", "n1"));
    let mut storage = Storage::default();
    cluster.converge(&mut storage);
    assert_eq!(cluster.names(Kind::PersistentVolume, "").len(), 0);
    assert!(reasons(&cluster, "c").contains("the populator of Download model"), "{}", reasons(&cluster, "c"));
    let claim = cluster.get::<PersistentVolumeClaim>("d", "c");
    assert_eq!(claim.metadata.annotations.get(SELECTED_NODE).map(Str::as_str), Some("n1"));

    cluster.put(selected("prime", "n1"));
    cluster.converge(&mut storage);
    let filled = volume_name(&cluster, "prime");
    cluster.edit::<PersistentVolume>("", &filled, |volume| {
        let reference = volume.spec.claim_ref.as_mut().expect("it is bound");
        reference.name = "c".into();
        reference.uid = uid.clone();
    });
    cluster.converge(&mut storage);
    assert_eq!(phases(&cluster, "c", &filled), ("Bound".into(), "Bound".into()));
}

fn clone_of(source: &str) -> PersistentVolumeClaim {
    with_source("copy", "local", json!({"kind": "PersistentVolumeClaim", "name": source}))
}

/// Returns a cluster with two nodes, and a class whose claims wait for their pods.
fn local_cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.put(node("n1"));
    cluster.put(node("n2"));
    cluster.put(class("local", "steersman.io/local", "WaitForFirstConsumer"));
    cluster
}

#[test]
fn a_clone_is_bound_once_the_node_of_its_source_has_copied_it() {
    let mut cluster = local_cluster();
    let mut storage = Storage::default();
    // Another scheduler has selected a node that does not have the data.
    let mut copy = clone_of("db");
    copy.metadata.annotations.insert(SELECTED_NODE, "n1".into());
    let name = format!("pvc-{}", cluster.put(copy).metadata.uid);
    cluster.converge(&mut storage);
    cluster.put(selected("db", "n2"));
    cluster.process_changes(&mut storage);
    let volume = cluster.get::<PersistentVolume>("", &name);
    assert_eq!(volume.made_by().map(Str::as_str), Some("n2"));
    assert_eq!(awaited_original(&volume), Some(&volume_name(&cluster, "db")));
    assert_eq!(volume_name(&cluster, "copy"), "", "no pod may get the volume yet");

    delete(&mut cluster, claim_named("db"));
    cluster.converge_with_crashes(Storage::default);
    assert!(reasons(&cluster, "db").contains("being copied to claim copy"), "{}", reasons(&cluster, "db"));

    cluster.edit::<PersistentVolume>("", &name, |volume| volume.metadata.finalizers.push(DIRECTORY.into()));
    cluster.process_changes(&mut storage);
    assert_eq!(phases(&cluster, "copy", &name), ("Bound".into(), "Bound".into()));
    assert!(!cluster.get::<PersistentVolume>("", &name).metadata.annotations.contains_key(CLONE_OF));
    assert_eq!(cluster.names(Kind::PersistentVolumeClaim, "d"), ["copy"], "the source is free to go");
}

#[test]
fn deleting_an_unfinished_clone_frees_its_source() {
    let mut cluster = local_cluster();
    let mut storage = Storage::default();
    cluster.put(selected("db", "n2"));
    cluster.put(clone_of("db"));
    cluster.converge(&mut storage);
    delete(&mut cluster, claim_named("db"));
    cluster.process_changes(&mut storage);
    assert_eq!(cluster.names(Kind::PersistentVolumeClaim, "d").len(), 2);
    delete(&mut cluster, claim_named("copy"));
    cluster.process_changes(&mut storage);
    assert_eq!(cluster.names(Kind::PersistentVolumeClaim, "d").len(), 0);
    assert_eq!(cluster.names(Kind::PersistentVolume, "").len(), 0);
}

#[test]
fn a_clone_says_why_its_source_cannot_be_copied() {
    let foreign = json!({"kind": "PersistentVolumeClaim", "name": "db", "namespace": "other"});
    let mut block = clone_of("db");
    block.spec.volume_mode = "Block".into();
    for (copy, expected) in [
        (clone_of("absent"), "the claim absent, does not exist"),
        (clone_of("unused"), "the claim unused, is not bound"),
        (clone_of("copy"), "the claim copy, is not bound"),
        (clone_of("manual"), "the claim manual, is not a node-local volume"),
        (with_source("copy", "local", foreign), "the claim db, is in another namespace"),
        (block, "node n2 holds the source data, but cannot provision"),
    ] {
        let mut cluster = local_cluster();
        cluster.put(selected("db", "n2"));
        cluster.put(claim("unused", json!({"storageClassName": "local"})));
        cluster.put(volume("v", json!({})));
        cluster.put(claim("manual", json!({})));
        cluster.put(copy);
        cluster.converge(&mut Storage::default());
        assert!(reasons(&cluster, "copy").contains(expected), "{}", reasons(&cluster, "copy"));
        assert_eq!(cluster.names(Kind::PersistentVolume, "").len(), 2, "{expected}");
    }
}
