//! The host ports of a stopped Compose container. It keeps its pod, but frees its ports until it starts again.
//!
//! The annotation [`PORTS_RELEASED`] changes in the same transaction as the node's ledger. It therefore always tells
//! whether the ledger counts the pod's ports, even for a pod that an earlier release has stopped.

use super::batch::WriteBatch;
use super::open_ledger::OpenLedger;
use std::sync::Arc;
use steersman_application::client::{ApiError, Part};
use steersman_application::rollout::stage::Stage;
use steersman_domain::compose::{PORTS_RELEASED, RunRequest, has_released_ports, keeps_containers};
use steersman_domain::ledger::{counts, host_port_conflict, host_port_keys};
use steersman_domain::{Pod, Resource as _};

fn is_resting(pod: &Pod) -> bool {
    let has_one_container = pod.spec.containers.len() == 1 && pod.spec.init_containers.is_empty();
    has_one_container && (keeps_containers(pod) || RunRequest::of(pod).is_some()) && Stage::of(pod).is_at_rest()
}

fn set_released(pod: &mut Arc<Pod>, is_released: bool) {
    if has_released_ports(pod) == is_released {
        return;
    }
    let annotations = &mut Arc::make_mut(pod).metadata.annotations;
    if is_released {
        annotations.insert(PORTS_RELEASED, "true".into());
    } else {
        annotations.remove(PORTS_RELEASED);
    }
}

impl WriteBatch<'_> {
    /// Counts the requests and the host ports of an updated pod. Returns the index of its node's ledger if that has
    /// changed.
    pub(super) async fn update_node_ledger(
        &mut self,
        new: &mut Arc<Pod>,
        old: &Pod,
        part: Part,
    ) -> Result<Option<usize>, ApiError> {
        if old.host_ports().next().is_none() {
            return self.recount_pod(new, old).await;
        }
        set_released(new, has_released_ports(old));
        let resized = self.recount_pod(new, old).await?;
        Ok(Box::pin(self.update_host_ports(new, old, part)).await?.or(resized))
    }

    async fn update_host_ports(
        &mut self,
        new: &mut Arc<Pod>,
        old: &Pod,
        part: Part,
    ) -> Result<Option<usize>, ApiError> {
        let was_released = has_released_ports(old);
        if !counts(old) || !self.api.admits_to_nodes() || is_resting(new) == was_released {
            return Ok(None);
        }
        let index = self.open_node_ledger(&old.spec.node_name).await?;
        let Some((ledger, _)) = self.ledger_mut(index).and_then(OpenLedger::node) else { return Ok(None) };
        let mut changed = Arc::clone(new);
        set_released(&mut changed, !was_released);
        if let Some(port) = host_port_keys(&changed).iter().find(|port| host_port_conflict(&ledger.host_ports, port)) {
            if part == Part::Main && is_resting(old) {
                let message = format!("host port {port} is in use on node \"{}\"", old.spec.node_name);
                return Err(ApiError::Forbidden { key: old.key(), message });
            }
            // A node's report must not be lost. The pod gets its ports with a later update, once they are free.
            return Ok(None);
        }
        ledger.leave(new);
        ledger.enter(&changed);
        // The host's report on these ports is out of date, and a start waits for the next one.
        Arc::make_mut(&mut changed).status.conditions.retain(|condition| condition.kind != "PortsBound");
        *new = changed;
        Ok(Some(index))
    }
}
