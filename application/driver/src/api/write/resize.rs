//! The subresource `resize` of pods. The node decides whether a resize fits, so its ledger counts
//! the larger of the old and the new requests until the status tells the outcome.

use super::batch::WriteBatch;
use super::open_ledger::OpenLedger;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::{Container, Object, Pod, RESIZE_PENDING, Resource as _, Shared, ledger};

/// Reduces an update of a pod to the change of its resources. Another list of containers is kept,
/// for validation to reject it.
pub(super) fn keep_only_resources(new: &mut Object, old: &Object) {
    let (Object::Pod(new), Object::Pod(old)) = (new, old) else { return };
    let mut merged = Pod::clone(old);
    copy_resources(&mut merged.spec.containers, &new.spec.containers);
    copy_resources(&mut merged.spec.init_containers, &new.spec.init_containers);
    super::parts::copy_managed_fields(&mut merged.metadata, &new.metadata);
    *new = Arc::new(merged);
}

fn copy_resources(to: &mut Vec<Shared<Container>>, from: &[Shared<Container>]) {
    if !to.iter().map(|c| &c.name).eq(from.iter().map(|c| &c.name)) {
        return *to = from.to_vec();
    }
    for (to, from) in to.iter_mut().zip(from).filter(|(to, from)| **to != **from) {
        Shared::make_mut(to).copy_resources(from);
    }
}

impl WriteBatch<'_> {
    /// Counts other requests of a pod in the ledger of its node, and returns the index of the ledger.
    pub(super) async fn recount_pod(&mut self, new: &mut Arc<Pod>, old: &Pod) -> Result<Option<usize>, ApiError> {
        let is_resized =
            new.metadata.generation != old.metadata.generation && new.desired_requests() != old.desired_requests();
        if is_resized {
            // The node's verdict was about the former requests.
            Arc::make_mut(new).status.conditions.retain(|condition| condition.kind != RESIZE_PENDING);
        }
        if !ledger::counts(old) || !self.api.admits_to_nodes() || new.has_same_requests(old) {
            return Ok(None);
        }
        let node = &old.spec.node_name;
        // An agent that has not reported the pod yet would start it with the new requests unchecked.
        let checked = match is_resized && old.status.container_statuses.is_empty() {
            true => self.node_ledger_for_bind(node).await?,
            false => None,
        };
        let index = self.open_node_ledger(node).await?;
        let Some((ledger, allocatable)) = self.ledger_mut(index).and_then(OpenLedger::node) else { return Ok(None) };
        let mut growth = new.requests();
        growth.subtract(&old.requests());
        if let Some(short) = checked.and(ledger.allocated.shortages(allocatable, &growth).first()) {
            let message = format!(
                "node \"{node}\" has insufficient {} for this resize: retry once the pod is running",
                short.resource
            );
            return Err(ApiError::Forbidden { key: old.key(), message });
        }
        ledger.leave(old);
        ledger.enter(new);
        Ok(Some(index))
    }
}
