//! Tests of the state machine and of the configuration of containers, without runtime or clock.

mod compose;
mod environment;
mod histories;
mod machine;
mod recovery;

use steersman_domain::{Pod, Uid};

/// Returns a pod bound to the node.
fn pod(name: &str, spec: &str) -> Pod {
    let mut pod = Pod { spec: serde_json::from_slice(spec.as_bytes()).expect("the spec of a pod"), ..Pod::default() };
    pod.metadata.name = name.into();
    pod.metadata.namespace = "default".into();
    pod.metadata.uid = Uid::from(format!("uid-{name}").as_str());
    pod.spec.node_name = "n1".into();
    pod
}
