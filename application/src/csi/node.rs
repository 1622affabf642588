//! The objects by which a node announces its drivers to their sidecars and to the scheduler.

use serde_json::json;
use std::sync::Arc;
use steersman_domain::csi::{CsiNodeSpec, Driver, NodeDriver, VolumeLimit};
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::CSI_NODE;
use steersman_domain::{Map, Node, Object, Str};

/// The annotation of a node with its name for each driver, as a JSON object.
pub const NODE_IDS: &str = "csi.volume.kubernetes.io/nodeid";

/// Returns a label of the node to which the driver gives another value. Volumes may rely on the present one.
pub fn topology_conflict<'a>(node: &Node, driver: &'a Driver) -> Option<&'a Str> {
    let differs = |key: &&Str| node.metadata.labels.get(key).is_some_and(|own| Some(own) != driver.topology.get(key));
    driver.topology.keys().find(differs)
}

/// Returns the node with the names and labels of its drivers. The labels of former drivers stay, for their volumes.
pub fn with_drivers(node: &Node, drivers: &[Arc<Driver>]) -> Node {
    let mut node = node.clone();
    for (key, value) in drivers.iter().flat_map(|driver| driver.topology.iter()) {
        if !node.metadata.labels.contains_key(key) {
            node.metadata.labels.insert(key.clone(), value.clone());
        }
    }
    let ids: Map<Str> = drivers.iter().map(|driver| (driver.name.clone(), driver.node_id.clone())).collect();
    if ids.is_empty() {
        node.metadata.annotations.remove(NODE_IDS);
    } else {
        node.metadata.annotations.insert(NODE_IDS, json!(ids).to_string().into());
    }
    node
}

fn entry(driver: &Driver) -> NodeDriver {
    let count = Some(i32::try_from(driver.max_volumes).unwrap_or(i32::MAX));
    NodeDriver {
        name: driver.name.clone(),
        node_id: driver.node_id.clone(),
        topology_keys: driver.topology.keys().cloned().collect(),
        allocatable: (driver.max_volumes > 0).then(|| VolumeLimit { count, ..VolumeLimit::default() }),
        ..NodeDriver::default()
    }
}

/// Returns the next version of a node's CSINode; `None`: it is up to date. The API refuses to change the identity of a
/// driver, so such a driver is removed in one version and added in the next.
pub fn next_csi_node(node: &Node, existing: Option<&Object>, drivers: &[Arc<Driver>]) -> Option<Object> {
    let present = existing.and_then(CsiNodeSpec::of).unwrap_or_default().drivers;
    let mut wanted: Vec<NodeDriver> = drivers.iter().map(|driver| entry(driver)).collect();
    if wanted == present {
        return None;
    }
    wanted.retain(|new| {
        let old = present.iter().find(|old| old.name == new.name);
        old.is_none_or(|old| old.node_id == new.node_id && old.topology_keys == new.topology_keys)
    });
    let meta = &node.metadata;
    let mut object = match existing.and_then(Dynamic::of) {
        Some(existing) => existing.value(),
        None => json!({"apiVersion": "storage.k8s.io/v1", "metadata": {"name": meta.name}}),
    };
    let owner = json!({"apiVersion": "v1", "kind": "Node", "name": meta.name, "uid": meta.uid});
    object["metadata"]["ownerReferences"] = json!([owner]);
    object["spec"] = json!({"drivers": wanted});
    Some(CSI_NODE.object(object).expect("the metadata is that of a stored object, or only a name"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn driver(id: &str, zone: &str) -> Arc<Driver> {
        let topology = [("zone", Str::from(zone))].into_iter().collect();
        Arc::new(Driver { name: "d".into(), node_id: id.into(), max_volumes: 3, topology, ..Driver::default() })
    }

    #[test]
    fn a_label_outlasts_its_driver_and_is_never_changed() {
        let node = with_drivers(&Node::default(), &[driver("i", "a")]);
        assert_eq!(node.metadata.annotations.get(NODE_IDS).unwrap(), r#"{"d":"i"}"#);
        let node = with_drivers(&node, &[]);
        assert!(node.metadata.annotations.is_empty());
        assert_eq!(topology_conflict(&node, &driver("i", "a")), None);
        assert_eq!(topology_conflict(&node, &driver("i", "b")).unwrap(), "zone");
    }

    #[test]
    fn a_driver_with_another_identity_is_removed_first() {
        let node = Node::default();
        assert_eq!(next_csi_node(&node, None, &[]), None);
        let mut object = next_csi_node(&node, None, &[driver("old", "a")]).unwrap();
        let mut versions = Vec::new();
        while let Some(next) = next_csi_node(&node, Some(&object), &[driver("new", "a")]) {
            versions.push(json!(CsiNodeSpec::of(&next).unwrap().drivers));
            object = next;
        }
        let new = json!({"name": "d", "nodeID": "new", "topologyKeys": ["zone"], "allocatable": {"count": 3}});
        assert_eq!(versions, [json!([]), json!([new])]);
    }
}
