//! Removes the nodes of a host that shuts down. On a container platform, the next host has a different name, so they
//! would stay behind as nodes that are not ready.

use crate::{Handle, Query};
use steersman_application::client::ApiError;
use steersman_domain::{Node, Pod, Str};

/// Returns whether a label or taint is one that the cluster sets, and so comes back with the node.
fn is_built_in(key: &str) -> bool {
    let domain = key.split_once('/').map_or("", |(domain, _)| domain);
    domain != "node-role.kubernetes.io" && ["kubernetes.io", "steersman.io"].iter().any(|own| domain.ends_with(own))
}

/// Returns whether someone has cordoned, labelled or tainted a node.
fn is_customised(node: &Node) -> bool {
    let mut keys = node.metadata.labels.keys().chain(node.spec.taints.iter().map(|taint| &taint.key));
    node.spec.unschedulable || keys.any(|key| !is_built_in(key))
}

/// Deletes nodes whose agents have stopped, unless that would lose something: their customisation, or a pod that no
/// controller would recreate.
pub(super) async fn remove_nodes(cluster: &Handle, names: &[Str]) -> Result<(), ApiError> {
    for name in names {
        let Some(node) = cluster.find::<Node>("", name).await? else { continue };
        let pods = cluster.list::<Pod>(&Query::all().field(&format!("spec.nodeName={name}"))).await?;
        if !is_customised(&node) && pods.iter().all(|pod| pod.metadata.controller().is_some()) {
            cluster.delete::<Node>("", name).await?;
        }
    }
    Ok(())
}
