//! The zone and region of a node, which its pods get as labels since Kubernetes 1.35. Programs read them through the
//! downward API, without access to nodes.

use crate::api::write::batch::WriteBatch;
use steersman_application::client::ApiError;
use steersman_domain::{Key, Kind, Object, Pod};

const LABELS: [&str; 2] = ["topology.kubernetes.io/region", "topology.kubernetes.io/zone"];

impl WriteBatch<'_> {
    /// Copies the labels of its node to a pod that has just got one.
    ///
    /// Kubernetes overwrites a label that the pod already has. Here it stays, since a selector may rely on it.
    pub(crate) async fn add_topology_labels(&mut self, pod: &mut Pod) -> Result<(), ApiError> {
        if self.api.kubernetes_version().minor() < 35 {
            return Ok(());
        }
        let Some(node) = self.get_cached(&Key::cluster(Kind::Node, &pod.spec.node_name)).await? else { return Ok(()) };
        for label in LABELS {
            let Some(value) = node.object.meta().labels.get(label) else { continue };
            if !pod.metadata.labels.contains_key(label) {
                pod.metadata.labels.insert(label, value.clone());
            }
        }
        Ok(())
    }

    /// Removes the labels of an earlier node from a pod that healing moves. Those of its template stay.
    pub(crate) async fn remove_topology_labels(&mut self, pod: &mut Pod) -> Result<(), ApiError> {
        let meta = &mut pod.metadata;
        if !LABELS.iter().any(|label| meta.labels.contains_key(label)) {
            return Ok(());
        }
        let Some(key) = meta.controller().and_then(|owner| owner.key(&meta.namespace)) else { return Ok(()) };
        let Some(owner) = self.get_cached(&key).await? else { return Ok(()) };
        let template = match &owner.object {
            Object::ReplicaSet(set) => &set.spec.template,
            Object::StatefulSet(set) => &set.spec.template,
            _ => return Ok(()),
        };
        for label in LABELS {
            if !template.metadata.labels.contains_key(label) {
                meta.labels.remove(label);
            }
        }
        Ok(())
    }
}
