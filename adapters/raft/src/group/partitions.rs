//! Connections between the servers of one process, with simulated network partitions.

use crate::rpc::errors::Unreachable;
use crate::rpc::network::Peers;
use crate::types::{MemberId, Peer};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::Str;

/// The servers that are cut off. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct Partitions(Arc<Mutex<BTreeSet<Str>>>);

impl Partitions {
    /// Cuts these servers off from the rest, replacing any earlier partition.
    pub fn cut_off(&self, names: BTreeSet<Str>) {
        *self.0.lock() = names;
    }

    /// Returns whether two servers are on different sides of the partition.
    pub fn is_partitioned(&self, one: &Str, other: &Str) -> bool {
        let isolated = self.0.lock();
        isolated.contains(one) != isolated.contains(other)
    }
}

/// The connections of one server, which fail while it is cut off.
pub(super) struct PartitionedPeers<P> {
    pub(super) local_name: Str,
    pub(super) partitions: Option<Partitions>,
    pub(super) transport: Arc<P>,
}

impl<P: Peers> PartitionedPeers<P> {
    fn check_reachable(&self, peer: &Peer) -> Result<(), Unreachable> {
        match &self.partitions {
            Some(partitions) if partitions.is_partitioned(&self.local_name, &peer.name) => {
                Err(Unreachable(format!("{} is unreachable (simulated partition)", peer.name)))
            }
            Some(_) | None => Ok(()),
        }
    }
}

#[async_trait::async_trait]
impl<P: Peers> Peers for PartitionedPeers<P> {
    async fn call(&self, to: MemberId, peer: &Peer, request: Vec<u8>) -> Result<Vec<u8>, Unreachable> {
        self.check_reachable(peer)?;
        let response = self.transport.call(to, peer, request).await;
        // A partition also drops responses in flight.
        self.check_reachable(peer)?;
        response
    }
}
