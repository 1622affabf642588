//! Volume selection as tables; the cases are those of Kubernetes' `index_test.go`.

use super::*;
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_domain::{Map, Node, PersistentVolume, PersistentVolumeClaim, StorageClass, Str, VOLUMES_DIRECTORY};

fn volume(name: &str, size: &str, more: Value) -> Arc<PersistentVolume> {
    let mut spec = json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": size}});
    spec.as_object_mut().expect("fields").extend(more.as_object().cloned().unwrap_or_default());
    let labels = json!({"disk": if name.starts_with("ssd") { "ssd" } else { "hdd" }});
    let whole = json!({"metadata": {"name": name, "labels": labels}, "spec": spec});
    Arc::new(serde_json::from_value(whole).expect("a volume"))
}

fn claim(size: &str, more: Value) -> PersistentVolumeClaim {
    let mut spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}});
    spec.as_object_mut().expect("fields").extend(more.as_object().cloned().unwrap_or_default());
    let whole = json!({"metadata": {"name": "c", "namespace": "d", "uid": "u"}, "spec": spec});
    serde_json::from_value(whole).expect("a claim")
}

fn on(host: &str) -> Value {
    json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
        {"key": "kubernetes.io/hostname", "operator": "In", "values": [host]}]}]}}})
}

fn labels(host: &str) -> Map<Str> {
    [("kubernetes.io/hostname", Str::from(host)), ("zone", "a".into())].into_iter().collect()
}

#[test]
fn the_smallest_that_fits_is_chosen() {
    let aside = json!({"claimRef": {"name": "c", "namespace": "d"}});
    let others = json!({"claimRef": {"name": "x", "namespace": "d", "uid": "x"}});
    let volumes = [
        volume("large", "50Gi", json!({})),
        volume("small", "1Gi", json!({})),
        volume("middle-b", "10Gi", json!({})),
        volume("middle-a", "10Gi", json!({})),
        volume("taken", "5Gi", others),
        volume("ssd", "20Gi", json!({})),
        volume("fast", "5Gi", json!({"storageClassName": "fast"})),
        volume("shared", "100Gi", json!({"accessModes": ["ReadWriteMany", "ReadWriteOnce"]})),
    ];
    let check = |volumes: &[Arc<PersistentVolume>], claim: &PersistentVolumeClaim, expected: Option<&str>| {
        let suitable = MatchingVolumes::of(claim, volumes.iter());
        assert_eq!(suitable.best(|_| true).map(|v| v.metadata.name.as_str()), expected, "{claim:?}");
    };
    check(&volumes, &claim("5Gi", json!({})), Some("middle-a"));
    check(&volumes, &claim("1Gi", json!({})), Some("small"));
    check(&volumes, &claim("500Gi", json!({})), None);
    check(&volumes, &claim("1Gi", json!({"selector": {"matchLabels": {"disk": "ssd"}}})), Some("ssd"));
    check(&volumes, &claim("1Gi", json!({"storageClassName": "fast"})), Some("fast"));
    check(&volumes, &claim("1Gi", json!({"accessModes": ["ReadWriteMany"]})), Some("shared"));
    let mut with_own = volumes.to_vec();
    with_own.push(volume("zz-aside", "80Gi", aside.clone()));
    check(&with_own, &claim("1Gi", json!({})), Some("zz-aside"));
    // A pre-bound volume that is too small is ignored.
    with_own.push(volume("aa-aside", "2Gi", aside));
    check(&with_own, &claim("5Gi", json!({})), Some("zz-aside"));
}

#[test]
fn only_volumes_reachable_from_the_node_are_selected() {
    let zone = json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
        {"key": "zone", "operator": "In", "values": ["a"]}]}]}}});
    let named = json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchFields": [
        {"key": "metadata.name", "operator": "In", "values": ["n3"]}]}]}}});
    let volumes = [
        volume("of-n1", "2Gi", on("n1")),
        volume("of-n2", "1Gi", on("n2")),
        volume("of-a", "3Gi", zone),
        volume("of-n3", "1Gi", named),
    ];
    let suitable = MatchingVolumes::of(&claim("1Gi", json!({})), volumes.iter());
    let found = |node: &str, taken: &str| {
        let found = suitable.on((&node.into(), &labels(node)), |v| v.metadata.name != taken);
        found.map(|v| v.metadata.name.to_string())
    };
    for (node, taken, expected) in
        [("n1", "", "of-n1"), ("n1", "of-n1", "of-a"), ("n2", "", "of-n2"), ("n3", "", "of-n3"), ("n4", "", "of-a")]
    {
        assert_eq!(found(node, taken).as_deref(), Some(expected), "{node} without {taken}");
    }
    assert_eq!(found("n4", "of-a"), None);
}

#[test]
fn storage_class_determines_provisioning() {
    let mut node = Node::default();
    node.metadata.name = "n1".into();
    node.metadata.labels = labels("n1");
    let class = |provisioner: &str| {
        let mut class = StorageClass { provisioner: provisioner.into(), ..StorageClass::default() };
        class.metadata.name = "k".into();
        class
    };
    let claim = claim("1Gi", json!({"storageClassName": "k"}));
    let local = class("steersman.io/local");
    assert_eq!(ProvisioningMethod::of(&claim, &local, Some(&node)), None, "the node makes none");
    node.metadata.annotations.insert(VOLUMES_DIRECTORY, "/data/volumes".into());
    let Some(ProvisioningMethod::Made(made)) = ProvisioningMethod::of(&claim, &local, Some(&node)) else {
        panic!("it makes one")
    };
    assert_eq!(made.metadata.name, "pvc-u");
    assert_eq!(made.spec.local.as_ref().map(|l| l.path.as_str()), Some("/data/volumes/pvc-u"));
    assert!(made.belongs_to(&claim) && made.lacks(&claim).is_none());
    assert_eq!(made.made_by().map(|node| node.as_str()), Some("n1"));
    assert!(
        VolumeTopology::of(&made).includes(&"n1".into(), &labels("n1"))
            && !VolumeTopology::of(&made).includes(&"n2".into(), &labels("n2"))
    );
    let restricted = json!({"provisioner": "steersman.io/local", "mountOptions": ["noexec"]});
    let restricted: StorageClass = serde_json::from_str(&restricted.to_string()).expect("a class");
    let Some(ProvisioningMethod::Made(made)) = ProvisioningMethod::of(&claim, &restricted, Some(&node)) else {
        panic!("it makes one")
    };
    assert_eq!(made.spec.mount_options.as_slice(), ["noexec"]);
    assert_eq!(ProvisioningMethod::of(&claim, &class("kubernetes.io/no-provisioner"), Some(&node)), None);
    let Some(ProvisioningMethod::Asked(annotated)) =
        ProvisioningMethod::of(&claim, &class("example.com/disk"), Some(&node))
    else {
        panic!("not external")
    };
    let annotation = |key: &str| annotated.metadata.annotations.get(key).map(|v| v.to_string());
    assert_eq!(annotation("volume.kubernetes.io/selected-node").as_deref(), Some("n1"));
    assert_eq!(annotation("volume.kubernetes.io/storage-provisioner").as_deref(), Some("example.com/disk"));
    let mut other = node.clone();
    other.metadata.name = "n2".into();
    assert!(!is_possible(&annotated, &class("example.com/disk"), &other), "another node is selected");
}

#[test]
fn release_restores_the_unbound_volume() {
    let claim = claim("1Gi", json!({}));
    let free = volume("v", "1Gi", json!({}));
    assert_eq!(release_volume(&taken(&free, &claim)), *free);
    let aside = volume("v", "1Gi", json!({"claimRef": {"name": "c", "namespace": "d"}}));
    let back = release_volume(&taken(&aside, &claim));
    assert!(back.is_for(&claim) && !back.belongs_to(&claim), "it is still pre-bound");
}
