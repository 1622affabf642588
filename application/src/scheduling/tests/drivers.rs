//! The limits and the capacity of CSI drivers.

use super::volumes::{claim, cluster, decide, describe, with_claims};
use super::*;
use serde_json::json;
use steersman_domain::dynamic::builtin::{CSI_DRIVER, CSI_NODE, CSI_STORAGE_CAPACITY};

const DRIVER: &str = "example.com/disk";

/// Places a pod with a new claim of the driver.
fn place_with_claim(nodes: &mut Nodes, name: &str, gi: i64) -> String {
    nodes.put_claim(&Arc::new(claim(name, gi, json!({"storageClassName": "disk"}))));
    describe(&decide(nodes, vec![with_claims(name, &[name])])[0])
}

#[test]
fn a_node_takes_no_more_volumes_than_its_driver_allows() {
    let mut nodes = cluster(&["n1"]);
    let drivers = json!([{"name": DRIVER, "nodeID": "id", "allocatable": {"count": 1}}]);
    let limit = CSI_NODE.object(json!({"metadata": {"name": "n1"}, "spec": {"drivers": drivers}})).unwrap();
    assert!(nodes.apply_driver_object(&limit, true));
    assert_eq!(place_with_claim(&mut nodes, "a", 1), "n1");
    let reason = place_with_claim(&mut nodes, "b", 1);
    assert!(reason.contains("1 node(s) exceed max volume count"), "{reason}");
    assert_eq!(describe(&decide(&mut nodes, vec![with_claims("again", &["a"])])[0]), "n1", "a volume counts once");
    nodes.apply_driver_object(&limit, false);
    assert_eq!(place_with_claim(&mut nodes, "b", 1), "n1");
}

#[test]
fn a_driver_may_keep_pods_from_the_nodes_that_lack_it() {
    let mut nodes = cluster(&["n1", "n2"]);
    let driver = json!({"metadata": {"name": DRIVER}, "spec": {"preventPodSchedulingIfMissing": true}});
    nodes.apply_driver_object(&CSI_DRIVER.object(driver).unwrap(), true);
    let reason = place_with_claim(&mut nodes, "a", 1);
    assert!(reason.contains("2 example.com/disk CSI driver is not installed"), "{reason}");
    let registered = json!({"metadata": {"name": "n2"}, "spec": {"drivers": [{"name": DRIVER, "nodeID": "id"}]}});
    nodes.apply_driver_object(&CSI_NODE.object(registered).unwrap(), true);
    assert_eq!(place_with_claim(&mut nodes, "a", 1), "n2");
}

#[test]
fn a_driver_that_publishes_its_capacity_gets_volumes_only_where_they_fit() {
    let mut nodes = cluster(&["n1", "n2"]);
    let capacity = json!({"metadata": {"name": "c", "namespace": "d"}, "storageClassName": "disk",
        "nodeTopology": {"matchLabels": {"zone": "b"}}, "capacity": "100Gi", "maximumVolumeSize": "5Gi"});
    let capacity = CSI_STORAGE_CAPACITY.object(capacity).unwrap();
    nodes.apply_driver_object(&capacity, true);
    assert_eq!(place_with_claim(&mut nodes, "unasked", 6), "n1");

    let driver = json!({"metadata": {"name": DRIVER}, "spec": {"storageCapacity": true}});
    nodes.apply_driver_object(&CSI_DRIVER.object(driver).unwrap(), true);
    assert_eq!(place_with_claim(&mut nodes, "a", 5), "n2");
    assert_eq!(place_with_claim(&mut nodes, "b", 5), "n2");
    let reason = place_with_claim(&mut nodes, "large", 6);
    assert!(reason.contains("2 node(s) did not have enough free storage"), "{reason}");
    nodes.apply_driver_object(&capacity, false);
    assert!(place_with_claim(&mut nodes, "c", 1).contains("enough free storage"));
}
