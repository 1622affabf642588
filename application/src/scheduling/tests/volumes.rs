//! Pods with persistent volume claims: reachability of volumes, selected volumes, and reasons for
//! unschedulable pods.

use super::*;
use crate::client::Write;
use crate::scheduling::reference;
use crate::storage::bound;
use proptest::prelude::*;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use steersman_domain::ports::Decision;

const CLASSES: [(&str, &str); 3] =
    [("local", "steersman.io/local"), ("static", "kubernetes.io/no-provisioner"), ("disk", "example.com/disk")];

fn machine(name: &str, cpu: i64) -> Arc<Node> {
    let mut node = Node::clone(&node(name, cpu));
    node.metadata.labels.insert("kubernetes.io/hostname", name.into());
    node.metadata.annotations.insert(VOLUMES_DIRECTORY, "/data".into());
    Arc::new(node)
}

/// Returns nodes with 1000m and one storage class of each kind with `WaitForFirstConsumer`.
pub(super) fn cluster(names: &[&str]) -> Nodes {
    let mut nodes = Nodes::default();
    for name in names {
        nodes.put_node(machine(name, 1000));
    }
    for (name, provisioner) in CLASSES {
        let mode = "WaitForFirstConsumer".into();
        let mut class =
            StorageClass { provisioner: provisioner.into(), volume_binding_mode: mode, ..Default::default() };
        class.metadata.name = name.into();
        nodes.put_storage_class(&Arc::new(class));
    }
    nodes
}

fn volume(name: &str, gi: i64, host: &str) -> Arc<PersistentVolume> {
    let affinity = json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [
        {"key": "kubernetes.io/hostname", "operator": "In", "values": [host]}]}]}});
    let spec = json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": format!("{gi}Gi")},
        "storageClassName": "static", "local": {"path": "/srv"}, "nodeAffinity": affinity});
    Arc::new(serde_json::from_value(json!({"metadata": {"name": name}, "spec": spec})).expect("a volume"))
}

pub(super) fn claim(name: &str, gi: i64, more: Value) -> PersistentVolumeClaim {
    let mut spec = json!({"accessModes": ["ReadWriteOnce"], "storageClassName": "static",
        "resources": {"requests": {"storage": format!("{gi}Gi")}}});
    spec.as_object_mut().expect("fields").extend(more.as_object().cloned().unwrap_or_default());
    let whole = json!({"metadata": {"name": name, "uid": name}, "spec": spec});
    serde_json::from_value(whole).expect("a claim")
}

pub(super) fn with_claims(name: &str, claims: &[&str]) -> Pod {
    let mut pod = pod(name, 100);
    let volume = |claim: &&str| {
        let source = json!({"name": claim, "persistentVolumeClaim": {"claimName": claim}});
        Arc::new(serde_json::from_value(source).expect("a volume"))
    };
    pod.spec.volumes = claims.iter().map(volume).collect();
    pod
}

pub(super) fn decide(nodes: &mut Nodes, pods: Vec<Pod>) -> Vec<Decision> {
    schedule(nodes, &pods.into_iter().map(Arc::new).collect::<Vec<_>>(), &context())
}

pub(super) fn describe(decision: &Decision) -> String {
    match &decision.placement {
        Placement::Node(node) => node.to_string(),
        Placement::Unschedulable(reason) => reason.clone(),
        Placement::Preempt(preemption) => format!("{} for {:?}", preemption.node, preemption.victims),
    }
}

/// Returns the volumes selected for the claims of a placed pod.
fn assigned_volumes(nodes: &Nodes, pod: &str) -> Vec<String> {
    let due = nodes.volume_writes(&Key::new(Kind::Pod, "", pod)).expect("it is placed");
    let name = |writes: &[Write; 2]| match &writes[0] {
        Write::Update(Object::PersistentVolume(volume), _) => volume.metadata.name.to_string(),
        Write::Create(Object::PersistentVolume(volume)) => format!("new {}", volume.metadata.name),
        other => panic!("{other:?}"),
    };
    due.bound.values().map(name).collect()
}

#[test]
fn unusable_claims_are_explained() {
    let mut nodes = cluster(&["n1", "n2"]);
    nodes.put_claim(&Arc::new(claim("now", 1, json!({"storageClassName": "immediate"}))));
    nodes.put_claim(&Arc::new(claim("large", 9, json!({}))));
    let mut lost = bound(&claim("lost", 1, json!({})), &"gone".into());
    nodes.put_claim(&Arc::new(lost.clone()));
    lost.metadata.name = "ending".into();
    lost.metadata.deletion_timestamp = Some(Time::from_secs(1));
    nodes.put_claim(&Arc::new(lost));
    nodes.put_volume(&volume("small", 1, "n1"));
    for (name, expected) in [
        ("none", "2 persistentvolumeclaim \"none\" not found"),
        (
            "now",
            "2 pod has unbound immediate PersistentVolumeClaims. To see why the claims are pending: `kubectl describe pvc now`",
        ),
        ("large", "2 node(s) didn't find available persistent volumes to bind"),
        ("lost", "2 persistentvolumeclaim \"lost\" bound to non-existent persistentvolume \"gone\""),
        ("ending", "2 persistentvolumeclaim \"ending\" is being deleted"),
    ] {
        let decision = decide(&mut nodes, vec![with_claims("p", &[name])]).remove(0);
        assert_eq!(describe(&decision), format!("0/2 nodes are available: {expected}."));
    }
}

#[test]
fn a_pod_follows_its_volume() {
    let mut nodes = cluster(&["n1", "n2"]);
    let claim = claim("c", 1, json!({}));
    nodes.put_volume(&Arc::new(crate::storage::taken(&volume("v", 1, "n2"), &claim)));
    nodes.put_claim(&Arc::new(bound(&claim, &"v".into())));
    assert_eq!(describe(&decide(&mut nodes, vec![with_claims("p", &["c"])])[0]), "n2");
    nodes.remove_node("n2");
    let reason = describe(&decide(&mut nodes, vec![with_claims("q", &["c"])])[0]);
    assert_eq!(reason, "0/1 nodes are available: 1 node(s) had volume node affinity conflict.");
    assert!(nodes.put_node(machine("n2", 1000)));
    assert_eq!(describe(&decide(&mut nodes, vec![with_claims("q", &["c"])])[0]), "n2");
}

#[test]
fn no_volume_is_promised_twice_and_ended_promises_are_free() {
    let mut nodes = cluster(&["n1", "n2"]);
    for (name, gi, host) in [("a", 1, "n1"), ("b", 5, "n1"), ("c", 1, "n2")] {
        nodes.put_volume(&volume(name, gi, host));
    }
    for name in ["x", "y", "z"] {
        nodes.put_claim(&Arc::new(claim(name, 1, json!({}))));
    }
    let both =
        decide(&mut nodes, vec![with_claims("p", &["x", "y"]), with_claims("q", &["z"]), with_claims("r", &["w"])]);
    assert_eq!(both.iter().map(describe).collect::<Vec<_>>()[..2], ["n1", "n2"]);
    assert_eq!(
        (assigned_volumes(&nodes, "p"), assigned_volumes(&nodes, "q")),
        (vec!["a".to_owned(), "b".into()], vec!["c".to_owned()])
    );
    nodes.put_claim(&Arc::new(claim("w", 1, json!({}))));
    let reason = describe(&decide(&mut nodes, vec![with_claims("r", &["w"])])[0]);
    assert!(reason.contains("2 node(s) didn't find available persistent volumes to bind"), "{reason}");
    assert!(nodes.remove_pod(&Key::new(Kind::Pod, "", "q")));
    assert_eq!(describe(&decide(&mut nodes, vec![with_claims("r", &["w"])])[0]), "n2");
}

#[test]
fn pods_that_share_a_claim_go_to_one_node() {
    let mut nodes = cluster(&["n1", "n2", "n3"]);
    nodes.put_claim(&Arc::new(claim("c", 1, json!({"storageClassName": "local"}))));
    let placed = decide(&mut nodes, (0..4).map(|n| with_claims(&format!("p{n}"), &["c"])).collect());
    assert_eq!(placed.iter().map(describe).collect::<Vec<_>>(), ["n1"; 4]);
    assert_eq!(assigned_volumes(&nodes, "p3"), ["new pvc-c"], "the first pod to bind provisions it");
}

#[test]
fn available_volumes_are_preferred_to_provisioning() {
    let mut nodes = cluster(&["n1", "n2", "n3"]);
    let mut classed = PersistentVolume::clone(&volume("v", 2, "n3"));
    classed.spec.storage_class_name = "local".into();
    nodes.put_volume(&Arc::new(classed));
    nodes.put_claim(&Arc::new(claim("c", 1, json!({"storageClassName": "local"}))));
    let decision = decide(&mut nodes, vec![with_claims("p", &["c"])]).remove(0);
    assert_eq!(describe(&decision), "n3", "{:?}", decision.verdicts);
    let locality = |node: &str| {
        let verdict = decision.verdicts.list().into_iter().find(|v| v.node == node).expect("it was evaluated");
        verdict.scores.iter().find(|(name, _)| *name == "VolumeLocality").map(|(_, score)| score)
    };
    assert_eq!((locality("n3"), locality("n1")), (Some(50), Some(0)));
}

#[test]
fn read_write_once_pod_claim_can_cause_preemption() {
    let mut nodes = cluster(&["n1", "n2"]);
    nodes.put_volume(&Arc::new({
        let mut volume = PersistentVolume::clone(&volume("v", 1, "n1"));
        volume.spec.access_modes = vec!["ReadWriteOncePod".into()];
        volume
    }));
    nodes.put_claim(&Arc::new(claim("c", 1, json!({"accessModes": ["ReadWriteOncePod"]}))));
    let mut first = with_claims("first", &["c"]);
    first.metadata.uid = "first".into();
    assert_eq!(describe(&decide(&mut nodes, vec![first])[0]), "n1");
    let reason = describe(&decide(&mut nodes, vec![with_claims("second", &["c"])])[0]);
    assert!(reason.contains("ReadWriteOncePod access mode"), "{reason}");
    let mut important = with_claims("important", &["c"]);
    important.spec.priority = Some(10);
    let decision = decide(&mut nodes, vec![important]).remove(0);
    let Placement::Preempt(preemption) = &decision.placement else { panic!("{decision:?}") };
    assert_eq!((preemption.node.as_str(), preemption.victims[0].name.as_str()), ("n1", "first"));
}

#[test]
fn no_preemption_on_nodes_without_the_volume() {
    let names: Vec<String> = (0..40).map(|n| format!("n{n:02}")).collect();
    let mut nodes = cluster(&names.iter().map(String::as_str).collect::<Vec<_>>());
    for name in &names {
        let mut pod = pod(&format!("on-{name}"), 1000);
        pod.spec.node_name = name.as_str().into();
        nodes.put_pod(&Arc::new(pod));
    }
    let claim = claim("c", 1, json!({}));
    nodes.put_volume(&Arc::new(crate::storage::taken(&volume("v", 1, "n39"), &claim)));
    nodes.put_claim(&Arc::new(bound(&claim, &"v".into())));
    let mut important = with_claims("p", &["c"]);
    important.spec.priority = Some(1);
    let decision = decide(&mut nodes, vec![important]).remove(0);
    let Placement::Preempt(preemption) = &decision.placement else { panic!("{decision:?}") };
    assert_eq!(preemption.node, "n39");
}

#[test]
fn a_gang_is_placed_with_its_volumes_or_not_at_all() {
    let mut nodes = cluster(&["n1", "n2"]);
    nodes.put_volume(&volume("a", 1, "n1"));
    for name in ["x", "y"] {
        nodes.put_claim(&Arc::new(claim(name, 1, json!({}))));
    }
    let member = |claim: &str| {
        let mut pod = with_claims(claim, &[claim]);
        pod.metadata.annotations = [(GANG, Str::from("g")), (GANG_SIZE, "2".into())].into_iter().collect();
        pod
    };
    let reason = describe(&decide(&mut nodes, vec![member("x"), member("y")])[0]);
    assert!(
        reason.contains("needs 2 pods placed together") && reason.contains("available persistent volumes"),
        "{reason}"
    );
    nodes.put_volume(&volume("b", 1, "n2"));
    let placed = decide(&mut nodes, vec![member("x"), member("y")]);
    let mut placements: Vec<String> = placed.iter().map(describe).collect();
    placements.sort();
    assert_eq!(placements, ["n1", "n2"]);
}

/// Volumes (size, node), claims (size, class), and pods with the indexes of their claims.
type Scene = (Vec<(i64, usize)>, Vec<(i64, usize)>, Vec<Vec<usize>>);

fn scenes() -> impl Strategy<Value = Scene> {
    (
        proptest::collection::vec((1_i64..6, 0_usize..70), 0..12),
        proptest::collection::vec((1_i64..6, 0_usize..2), 1..10),
        proptest::collection::vec(proptest::collection::vec(0_usize..10, 1..3), 1..14),
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn volumes_bind_once_and_placement_matches_the_reference((volumes, claims, pods) in scenes(), count in 1_usize..70) {
        let names: Vec<String> = (0..count).map(|n| format!("n{n:02}")).collect();
        let mut nodes = cluster(&names.iter().map(String::as_str).collect::<Vec<_>>());
        for (at, (gi, host)) in volumes.iter().enumerate() {
            nodes.put_volume(&volume(&format!("v{at}"), *gi, &format!("n{host:02}")));
        }
        for (at, (gi, class)) in claims.iter().enumerate() {
            nodes.put_claim(&Arc::new(claim(&format!("c{at}"), *gi, json!({"storageClassName": CLASSES[1 - class].0}))));
        }
        let mut has: BTreeMap<String, String> = BTreeMap::new();
        for (at, wanted) in pods.iter().enumerate() {
            let mut wanted: Vec<String> = wanted.iter().map(|c| format!("c{}", c % claims.len())).collect();
            wanted.sort();
            wanted.dedup();
            let pod = Arc::new(with_claims(&format!("p{at}"), &wanted.iter().map(String::as_str).collect::<Vec<_>>()));
            let expected = reference::select_node(&mut nodes, &pod, &context());
            let decision = schedule(&mut nodes, std::slice::from_ref(&pod), &context()).remove(0);
            let got = if let Placement::Node(node) = &decision.placement { Some(node.clone()) } else { None };
            prop_assert_eq!(&got, &expected, "{}", describe(&decision));
            let Some(node) = got else { continue };
            let due = nodes.volume_writes(&pod.key()).expect("the planned volumes are available");
            for ((_, claim), [given, _]) in &due.bound {
                let Write::Update(Object::PersistentVolume(volume), _) = given else { continue };
                let host = volume.spec.node_affinity.as_ref().and_then(|a| a.required.as_ref()).expect("of a node");
                prop_assert_eq!(&host.node_selector_terms[0].match_expressions[0].values[0], &node);
                let before = has.insert(volume.metadata.name.to_string(), claim.to_string());
                prop_assert!(before.is_none_or(|before| *claim == before), "{} is assigned twice", volume.metadata.name);
            }
        }
    }
}
