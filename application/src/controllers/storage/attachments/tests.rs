//! Attachments as pods come and go, and as nodes are lost.

use super::*;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_domain::{Revision, Stored, Time};

const VOLUME: &str = "kubernetes.io/csi/d^h";

/// A snapshot whose controller learns of changes only through its triggers.
#[derive(Default)]
struct Cluster {
    snapshot: Snapshot,
    queue: BTreeSet<Key>,
    events: Vec<String>,
}

impl Cluster {
    /// Returns a cluster with the nodes `n1` and `n2`, and a bound claim.
    fn new(access_mode: &str) -> Self {
        let mut cluster = Cluster::default();
        cluster.node("n1", "True", &[]);
        cluster.node("n2", "True", &[]);
        let claim = json!({"metadata": {"name": "c", "namespace": "d", "uid": "u"}, "spec": {"volumeName": "pv"}});
        cluster.put(Object::from_value(Kind::PersistentVolumeClaim, claim).unwrap());
        let spec = json!({"accessModes": [access_mode], "csi": {"driver": "d", "volumeHandle": "h"},
            "claimRef": {"name": "c", "namespace": "d", "uid": "u"}});
        let volume = json!({"metadata": {"name": "pv"}, "spec": spec});
        cluster.put(Object::from_value(Kind::PersistentVolume, volume).unwrap());
        cluster
    }

    fn stored(&self, object: Object) -> Arc<Stored> {
        Arc::new(Stored::new(object.key(), Revision(self.snapshot.revision().0 + 1), object))
    }

    fn apply(&mut self, change: &Change) {
        self.snapshot.apply(change);
        self.queue.extend(Attachments.triggers(change, &self.snapshot));
    }

    fn put(&mut self, object: Object) {
        let before = self.snapshot.object(&object.key()).map(|old| self.stored(old.clone()));
        let after = self.stored(object);
        self.apply(&Change::Put { before, after });
    }

    fn remove(&mut self, key: &Key) {
        let before = self.stored(self.snapshot.object(key).unwrap().clone());
        self.apply(&Change::Delete { last: Arc::clone(&before), before });
    }

    fn node_with(&mut self, name: &str, ready: &str, in_use: &[&str], taints: &Value) {
        let ready = json!({"type": "Ready", "status": ready, "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let node = json!({"metadata": {"name": name}, "spec": {"taints": taints},
            "status": {"conditions": [ready], "volumesInUse": in_use}});
        self.put(Object::from_value(Kind::Node, node).unwrap());
    }

    fn node(&mut self, name: &str, ready: &str, in_use: &[&str]) {
        self.node_with(name, ready, in_use, &json!([]));
    }

    fn pod(&mut self, name: &str, node: &str, is_unique: bool) {
        let metadata = json!({"name": name, "namespace": "d", "annotations": {UNIQUE: is_unique.to_string()}});
        let volume = json!({"name": "v", "persistentVolumeClaim": {"claimName": "c"}});
        let pod = json!({"metadata": metadata, "spec": {"nodeName": node, "volumes": [volume]}});
        self.put(Object::from_value(Kind::Pod, pod).unwrap());
    }

    fn remove_pod(&mut self, name: &str) {
        self.remove(&Key::new(Kind::Pod, "d", name));
    }

    /// Runs the controller until it rests, and returns the nodes with an attachment.
    fn settle(&mut self) -> Vec<Str> {
        let now = Moment { time: Time::from_secs(0), monotonic: Duration::ZERO };
        while let Some(key) = self.queue.pop_first() {
            let outcome = Attachments.reconcile(&self.snapshot, &key, now);
            self.events.extend(outcome.notes.into_iter().map(|note| note.message));
            for write in outcome.writes {
                match write {
                    Write::Create(object) | Write::Update(object, _) => self.put(object),
                    Write::Delete(key, _) => self.remove(&key),
                    other => panic!("{other:?}"),
                }
            }
        }
        for key in Attachments.all(&self.snapshot) {
            assert!(Attachments.reconcile(&self.snapshot, &key, now).is_converged(), "no trigger for {key}");
        }
        let attachments = self.snapshot.dynamic(&VOLUME_ATTACHMENT).filter_map(Attachment::of);
        let mut nodes: Vec<Str> = attachments.map(|attachment| attachment.spec.node_name).collect();
        nodes.sort();
        nodes
    }
}

/// Returns a cluster in which a pod on `n2` waits for the volume that a pod has mounted on `n1`.
fn contested(is_unique: bool) -> Cluster {
    let mut cluster = Cluster::new("ReadWriteOnce");
    cluster.pod("old", "n1", is_unique);
    assert_eq!(cluster.settle(), ["n1"]);
    cluster.node("n1", "True", &[VOLUME]);
    cluster.pod("new", "n2", is_unique);
    assert_eq!(cluster.settle(), ["n1"]);
    cluster
}

#[test]
fn a_volume_moves_only_after_its_node_has_unmounted_it() {
    let mut cluster = contested(true);
    assert!(cluster.events[0].starts_with("Multi-Attach error"), "{:?}", cluster.events);
    cluster.remove_pod("old");
    assert_eq!(cluster.settle(), ["n1"]);
    cluster.node("n1", "True", &[]);
    assert_eq!(cluster.settle(), ["n2"]);
}

#[test]
fn a_lost_node_gives_up_the_volume_of_a_fenced_pod() {
    let mut cluster = contested(true);
    cluster.node("n1", "Unknown", &[VOLUME]);
    assert_eq!(cluster.settle(), ["n1"], "the pod may still run");
    cluster.remove_pod("old");
    assert_eq!(cluster.settle(), ["n2"]);
}

#[test]
fn a_lost_node_keeps_the_volume_of_any_other_pod_until_it_is_known_to_be_off() {
    for is_deleted in [false, true] {
        let mut cluster = contested(true);
        cluster.pod("plain", "n1", false);
        cluster.settle();
        cluster.node("n1", "Unknown", &[VOLUME]);
        cluster.remove_pod("plain");
        cluster.remove_pod("old");
        assert_eq!(cluster.settle(), ["n1"]);
        assert!(cluster.events.last().unwrap().contains("kubectl taint node n1"), "{:?}", cluster.events);
        if is_deleted {
            cluster.remove(&Key::cluster(Kind::Node, "n1"));
        } else {
            cluster.node_with("n1", "Unknown", &[VOLUME], &json!([{"key": OUT_OF_SERVICE, "effect": "NoExecute"}]));
        }
        assert_eq!(cluster.settle(), ["n2"]);
    }
}

#[test]
fn access_modes_and_the_driver_decide_on_the_number_of_attachments() {
    for (mode, attach_required, expected) in
        [("ReadWriteOnce", true, 1), ("ReadWriteMany", true, 2), ("ReadOnlyMany", true, 2), ("ReadWriteMany", false, 0)]
    {
        let mut cluster = Cluster::new(mode);
        cluster.pod("a", "n1", false);
        cluster.pod("b", "n2", false);
        cluster.settle();
        let driver = json!({"metadata": {"name": "d"}, "spec": {"attachRequired": attach_required}});
        cluster.put(CSI_DRIVER.object(driver).unwrap());
        assert_eq!(cluster.settle().len(), expected, "{mode}");
    }
}

#[test]
fn a_node_lists_its_attached_volumes_and_foreign_attachments_stay() {
    let mut cluster = Cluster::new("ReadWriteOnce");
    let spec = json!({"attacher": "d", "nodeName": "n1", "source": {"persistentVolumeName": "pv"}});
    let foreign = json!({"metadata": {"name": "mine"}, "spec": spec, "status": {"attached": true}});
    cluster.put(VOLUME_ATTACHMENT.object(foreign).unwrap());
    assert_eq!(cluster.settle(), ["n1"]);
    let listed =
        |cluster: &Cluster| json!(cluster.snapshot.get::<Node>("", "n1").unwrap().status)[VOLUMES_ATTACHED].clone();
    assert_eq!(listed(&cluster), json!([{"name": VOLUME, "devicePath": ""}]));
    cluster.remove(&VOLUME_ATTACHMENT.key("", "mine"));
    cluster.settle();
    assert_eq!(listed(&cluster), Value::Null);
}
