//! Claims that ask for the data of another object.

use super::*;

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
