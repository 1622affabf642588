//! Small valid objects.

use crate::{Node, Pod};
use serde_json::json;

/// Returns a ready node with the given number of cores, 4 GiB of memory per core, and a capacity of 110 pods.
pub fn node(name: &str, cores: u32) -> Node {
    let size = json!({"cpu": cores.to_string(), "memory": format!("{}Gi", 4 * cores), "pods": "110"});
    let status = json!({"capacity": size, "allocatable": size, "conditions": [{"type": "Ready", "status": "True"}]});
    serde_json::from_value(json!({"metadata": {"name": name}, "status": status}))
        .expect("the fields are those of a node")
}

/// Returns a pod in the `default` namespace with one container, `main`, that requests the given number of cores.
pub fn pod(name: &str, cores: u32) -> Pod {
    let container = json!({"name": "main", "image": "app", "resources": {"requests": {"cpu": cores.to_string()}}});
    let pod = json!({"metadata": {"name": name, "namespace": "default"}, "spec": {"containers": [container]}});
    serde_json::from_value(pod).expect("the fields are those of a pod")
}
