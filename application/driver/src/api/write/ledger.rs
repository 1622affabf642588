//! The ledgers of nodes and of cluster IPs in a write round.

use super::batch::WriteBatch;
use super::open_ledger::OpenLedger;
use steersman_application::client::ApiError;
use steersman_domain::ledger::Resources;
use steersman_domain::{Key, Kind, Node};

/// Returns the key of the address ledger.
fn address_key() -> Key {
    Key::cluster(Kind::AddressLedger, "services")
}

impl WriteBatch<'_> {
    /// Opens the ledger of a node for a new pod. A precondition on the node object prevents that it
    /// is deleted or shrinks meanwhile. `None`: the node does not exist.
    pub(crate) async fn node_ledger_for_bind(&mut self, node: &str) -> Result<Option<usize>, ApiError> {
        let Some(stored) = self.get_cached(&Key::cluster(Kind::Node, node)).await? else { return Ok(None) };
        let Some(typed) = stored.typed::<Node>() else { return Ok(None) };
        let status = &typed.status;
        let allocatable =
            Resources::of_list(if status.allocatable.is_empty() { &status.capacity } else { &status.allocatable });
        let index = self.open_node_ledger(node).await?;
        if let Some(ledger) = self.ledger_mut(index) {
            ledger.guard_node(&stored, allocatable);
        }
        Ok(Some(index))
    }

    /// Opens the ledger of a node, even if the node does not exist. A missing ledger is empty.
    pub(crate) async fn open_node_ledger(&mut self, node: &str) -> Result<usize, ApiError> {
        let key = Key::cluster(Kind::NodeLedger, node);
        if let Some(index) = self.ledger_indexes.get(&key) {
            return Ok(*index);
        }
        let existing = self.api.store.get(&key, None).await?;
        Ok(self.add_ledger(key.clone(), OpenLedger::of_node(key, existing)))
    }

    /// Opens the ledger of cluster IPs.
    pub(crate) async fn open_address_ledger(&mut self) -> Result<usize, ApiError> {
        let key = address_key();
        if let Some(index) = self.ledger_indexes.get(&key) {
            return Ok(*index);
        }
        let existing = self.api.store.get(&key, None).await?;
        Ok(self.add_ledger(key.clone(), OpenLedger::of_addresses(key, existing)))
    }

    /// Removes a pod from its node's ledger. Returns the index of the ledger if the pod was
    /// counted.
    pub(crate) async fn release_pod(&mut self, pod: &steersman_domain::Pod) -> Result<Option<usize>, ApiError> {
        if !steersman_domain::ledger::counts(pod) || !self.api.admits_to_nodes() {
            return Ok(None);
        }
        let node = &pod.spec.node_name;
        let index = self.open_node_ledger(node).await?;
        let empty = match self.ledger_mut(index).and_then(OpenLedger::node) {
            Some((ledger, _)) => {
                ledger.leave(pod);
                ledger.allocated.pods == 0
            }
            None => false,
        };
        // The ledger of a deleted node stays until its last pod is removed.
        if empty
            && self.get_cached(&Key::cluster(Kind::Node, node)).await?.is_none()
            && let Some(ledger) = self.ledger_mut(index)
        {
            ledger.discard(true);
        }
        Ok(Some(index))
    }
}
