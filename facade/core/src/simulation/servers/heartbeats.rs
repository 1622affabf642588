//! The heartbeats of nodes, which simulated servers share through their leader instead of the log.

use super::network::Network;
use super::server::{Server, number_of_name};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{Client as _, Part, Selection, WriteOptions};
use steersman_application::controllers::nodes::node_lifecycle::{HeartbeatTracker, LEASE_NAMESPACE};
use steersman_domain::ports::{Clock, Consensus as _, Scope, StoreError};
use steersman_domain::{Kind, Lease, Stored};
use steersman_raft::Member;
use steersman_store::{HeartbeatStore, LeaseObserver};

/// Interval at which a server requests the heartbeats from the leader. Live servers use a watch.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The connection of one server to the leader.
pub(super) struct LeaderLink {
    pub(super) number: usize,
    pub(super) member: Member,
    pub(super) network: Arc<Network>,
}

impl LeaderLink {
    /// Calls the leader. Returns `None` if there is none, or no response.
    async fn call<T, F>(&self, request: impl FnOnce(Server) -> F + Send) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let leader = number_of_name(&self.member.leadership().leader?.name)?;
        self.network.call(self.number, leader, request).await
    }

    /// Receives heartbeats from the leader while that is another server.
    pub(super) async fn poll(
        self: Arc<Self>,
        heartbeats: Arc<HeartbeatStore>,
        tracker: Arc<HeartbeatTracker>,
        clock: Arc<dyn Clock>,
    ) {
        let list = |server: Server| async move {
            let scope = Scope::namespaced(Kind::Lease, LEASE_NAMESPACE);
            server.api.list(&Selection { scope, ..Selection::default() }).await.ok().map(|page| page.items)
        };
        let mut listening = None;
        loop {
            let leads = self.member.leadership().is_self;
            match if leads { Some(Vec::new()) } else { self.call(list).await.flatten() } {
                None => drop(listening.take()),
                Some(leases) => {
                    listening.get_or_insert_with(|| tracker.listen(&*clock));
                    for stored in &leases {
                        heartbeats.apply_renewal(stored);
                        if let Some(lease) = stored.typed::<Lease>() {
                            tracker.on_renewal(lease, clock.monotonic());
                        }
                    }
                }
            }
            clock.sleep(POLL_INTERVAL).await;
        }
    }
}

#[async_trait::async_trait]
impl LeaseObserver for LeaderLink {
    async fn on_renewal(&self, lease: &Arc<Stored>) -> Result<(), StoreError> {
        if self.member.leadership().is_self {
            return Ok(());
        }
        let lease = lease.object.clone();
        let forward = |server: Server| async move {
            let options = WriteOptions { field_manager: "node-agent".into(), ..WriteOptions::default() };
            server.api.update(lease, Part::Main, &options).await
        };
        match self.call(forward).await {
            Some(result) => result.map(drop).map_err(|error| StoreError::Unavailable(error.to_string())),
            None => Err(StoreError::Unavailable("cannot forward the heartbeat to the leader".into())),
        }
    }
}
