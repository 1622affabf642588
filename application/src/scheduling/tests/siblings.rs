//! Default spreading: pods of one controller are spread over hosts and zones.

use super::{context, node, pod};
use crate::scheduling::{Nodes, schedule};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::ports::Placement;
use steersman_domain::{Node, OwnerReference, Pod, Quantity, Str};

fn pod_of(kind: &str, name: &str, cpu: i64) -> Pod {
    let mut pod = pod(name, cpu);
    let owner = OwnerReference { kind: kind.into(), uid: "u".into(), controller: Some(true), ..Default::default() };
    pod.metadata.owner_references = vec![owner];
    pod
}

/// Places the pods one after the other. Returns how many are in each group, where `domain_of` maps a
/// node name to its group.
fn count(nodes: &mut Nodes, pods: impl Iterator<Item = Pod>, domain_of: impl Fn(&str) -> Str) -> BTreeMap<Str, usize> {
    let mut count = BTreeMap::new();
    for pod in pods {
        match schedule(nodes, &[Arc::new(pod)], &context()).remove(0).placement {
            Placement::Node(node) => *count.entry(domain_of(&node)).or_default() += 1,
            other => panic!("{other:?}"),
        }
    }
    count
}

/// Returns two nodes, one with much more capacity.
fn uneven() -> Nodes {
    let mut nodes = Nodes::default();
    for (name, cpu) in [("n1", 8000), ("n2", 64_000)] {
        let mut node = Node::clone(&node(name, cpu));
        node.status.allocatable.insert("memory", Quantity::from_bytes(cpu << 24));
        nodes.put_node(Arc::new(node));
    }
    nodes
}

#[test]
fn pods_of_a_replica_set_are_spread_over_nodes_of_different_size() {
    for (kind, wanted) in [("ReplicaSet", vec![3, 3]), ("StatefulSet", vec![3, 3]), ("Job", vec![6])] {
        let pods = (0..6).map(|n| pod_of(kind, &format!("p{n}"), 100));
        let count: Vec<usize> = count(&mut uneven(), pods, |node| node.into()).into_values().collect();
        assert_eq!(count, wanted, "{kind}");
    }
}

#[test]
fn bin_packing_has_no_default_spreading() {
    let pods = (0..4).map(|n| {
        let mut pod = pod_of("ReplicaSet", &format!("p{n}"), 100);
        pod.spec.scheduler_name = "bin-packing".into();
        pod
    });
    assert_eq!(count(&mut uneven(), pods, |node| node.into()).len(), 1);
}

#[test]
fn terminating_pods_do_not_count_as_siblings() {
    let mut nodes = uneven();
    let mut ending = pod_of("ReplicaSet", "ending", 100);
    ending.spec.node_name = "n2".into();
    ending.metadata.deletion_timestamp = Some(steersman_domain::Time::from_secs(1));
    nodes.put_pod(&Arc::new(ending));
    assert_eq!(count(&mut nodes, std::iter::once(pod_of("ReplicaSet", "p", 100)), |node| node.into())["n2"], 1);
}

#[test]
fn many_nodes_are_spread_over_zones_whose_names_follow_each_other() {
    let mut nodes = Nodes::default();
    for at in 0..300 {
        let mut node = Node::clone(&node(&format!("n{at:03}"), 4000));
        node.metadata.labels.insert("topology.kubernetes.io/zone", format!("z{}", at / 100).into());
        nodes.put_node(Arc::new(node));
    }
    let pods = (0..30).map(|n| pod_of("ReplicaSet", &format!("p{n}"), 100));
    let count = count(&mut nodes, pods, |node| node[..2].into());
    assert!(count.len() == 3 && count.values().all(|pods| (8..=12).contains(pods)), "{count:?}");
}
