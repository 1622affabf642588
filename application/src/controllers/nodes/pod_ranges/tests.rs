use super::*;
use crate::controllers::testing::TestCluster;
use serde_json::{Value, json};
use steersman_domain::{Object, Revision, Stored};

fn put(snapshot: &mut Snapshot, kind: Kind, value: Value) {
    let object = Object::from_value(kind, value).expect("an object");
    snapshot.put(&Stored::new(object.key(), Revision(1), object));
}

fn node(snapshot: &mut Snapshot, name: &str, runtime: &str, cidr: &str) {
    let status = json!({"runtimeHandlers": [{"name": runtime}]});
    let node = json!({"metadata": {"name": name, "uid": name}, "spec": {"podCIDR": cidr}, "status": status});
    put(snapshot, Kind::Node, node);
}

fn pod(snapshot: &mut Snapshot, node: &str, ip: &str, phase: &str) {
    let name = format!("{node}-{ip}");
    let metadata = json!({"name": name, "namespace": "d", "uid": name});
    let pod = json!({"metadata": metadata, "spec": {"nodeName": node}, "status": {"podIP": ip, "phase": phase}});
    put(snapshot, Kind::Pod, pod);
}

fn reconcile(controller: &mut PodRanges, snapshot: &Snapshot) -> Outcome {
    controller.reconcile(snapshot, &Key::cluster(Kind::Node, ""), TestCluster::default().now())
}

/// Returns `NAME CIDR` for each write.
fn assigned(controller: &mut PodRanges, snapshot: &Snapshot) -> Vec<String> {
    let describe = |write: &Write| {
        let Write::Update(Object::Node(node), Part::Main) = write else { panic!("{write:?}") };
        assert_eq!(node.spec.extra.get("podCIDRs"), Some(json!([node.spec.pod_cidr]).to_string().as_str()));
        format!("{} {}", node.metadata.name, node.spec.pod_cidr)
    };
    reconcile(controller, snapshot).writes.iter().map(describe).collect()
}

#[test]
fn ranges_start_at_those_of_the_cluster_and_wrap_around() {
    let api = Arc::new(ApiBoard::default());
    api.set_service_cidr("127.67.240.0/20".into());
    let mut snapshot = Snapshot::default();
    node(&mut snapshot, "has", "container", "10.223.225.0/24");
    put(&mut snapshot, Kind::Node, json!({"metadata": {"name": "without-agent"}}));
    (10..42).for_each(|n| node(&mut snapshot, &format!("n{n}"), "container", ""));
    let all = assigned(&mut PodRanges::new(api), &snapshot);
    assert_eq!(all[..2], ["n10 10.223.224.0/24", "n11 10.223.226.0/24"]);
    assert_eq!(all[30..], ["n40 10.223.255.0/24", "n41 10.216.0.0/24"]);
}

#[test]
fn ranges_are_within_that_of_the_cluster() {
    let api = Arc::new(ApiBoard::default());
    api.set_service_cidr("127.64.16.0/20".into());
    let mut snapshot = Snapshot::default();
    let system = json!({"name": "kube-system", "annotations": {ClusterCidr::ANNOTATION: "192.168.6.0/23"}});
    put(&mut snapshot, Kind::Namespace, json!({"metadata": system}));
    ["a", "b", "c"].into_iter().for_each(|name| node(&mut snapshot, name, "container", ""));
    pod(&mut snapshot, "a", "10.216.0.1", "Running");
    let mut controller = PodRanges::new(api);
    assert_eq!(assigned(&mut controller, &snapshot), ["a 192.168.6.0/24", "b 192.168.7.0/24"]);
    let notes = reconcile(&mut controller, &snapshot).notes;
    assert!(notes[0].message.starts_with("all 2 ranges of 192.168.6.0/23 are in use"), "{}", notes[0].message);
}

#[test]
fn a_range_with_running_pods_goes_only_to_their_node() {
    let mut snapshot = Snapshot::default();
    ["a", "b", "c"].into_iter().for_each(|name| node(&mut snapshot, name, "container", ""));
    pod(&mut snapshot, "a", "10.216.0.1", "Running");
    pod(&mut snapshot, "b", "10.216.0.1", "Running");
    pod(&mut snapshot, "c", "10.216.1.7", "Running");
    pod(&mut snapshot, "deleted", "10.216.2.1", "Running");
    pod(&mut snapshot, "deleted", "10.216.3.1", "Succeeded");
    let all = assigned(&mut PodRanges::new(Arc::default()), &snapshot);
    assert_eq!(all, ["a 10.216.3.0/24", "b 10.216.4.0/24", "c 10.216.1.0/24"]);
}

#[test]
fn the_range_of_an_unconfirmed_write_goes_to_no_other_node() {
    let mut controller = PodRanges::new(Arc::default());
    let mut snapshot = Snapshot::default();
    node(&mut snapshot, "b", "container", "");
    assert_eq!(assigned(&mut controller, &snapshot), ["b 10.216.0.0/24"]);
    node(&mut snapshot, "a", "container", "");
    assert_eq!(assigned(&mut controller, &snapshot), ["a 10.216.1.0/24", "b 10.216.0.0/24"]);
}

#[test]
fn simulated_nodes_leave_half_of_the_ranges_and_exhaustion_is_reported() {
    let mut snapshot = Snapshot::default();
    (0..1100).for_each(|n| node(&mut snapshot, &format!("a{n}"), "simulated", ""));
    (0..1025).for_each(|n| node(&mut snapshot, &format!("b{n}"), "container", ""));
    let outcome = reconcile(&mut PodRanges::new(Arc::default()), &snapshot);
    assert_eq!(outcome.writes.len(), 2048);
    let notes: Vec<_> = outcome.notes.iter().map(|note| (note.about.name.as_str(), note.reason)).collect();
    assert_eq!(notes, [("b999", "CIDRNotAvailable")]);
}

#[test]
fn containers_use_only_a_24() {
    let range = |cidr: &str| {
        let mut node = Node::default();
        node.spec.pod_cidr = cidr.into();
        assigned_range(&node)
    };
    assert_eq!(range("10.217.3.0/24"), Some(Ipv4Addr::new(10, 217, 3, 0)));
    assert_eq!(["", "10.216.0.0/16", "fd00::/24"].map(range), [None; 3]);
    let provisional: BTreeSet<_> = (0..8).map(|n| provisional_range(&format!("worker-{n}"))).collect();
    assert_eq!(provisional.len(), 8);
    assert!(provisional.iter().all(|range| matches!(range.octets(), [10, 220..=223, _, 0])), "{provisional:?}");
}
