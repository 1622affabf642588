//! Hooks that only the simulator of this project needs: to observe the parts of servers, and to plant bugs in
//! them. It is no part of the public API.

pub use super::network::Network;
pub use super::server::{Server, member_id, peer};
use super::{RaftSimulation, SimulatedServers};
use crate::ClusterBuilder;
use std::collections::BTreeMap;
use std::fmt::Arguments;
use std::sync::Arc;
use steersman_application::client::Client;
use steersman_application::controllers::Reconciler;
use steersman_domain::ports::{Clock, Consensus, Store};
use steersman_driver::api::logs::LogSource;
use steersman_driver::virtual_time::Executor;
use steersman_raft::testing::SimulatedDisk;
use steersman_raft::{Member, Timing};

/// Observes and changes the parts of each server. By default they stay as they are.
pub trait Hooks: Send + Sync {
    /// Records a message or a fault.
    fn trace(&self, _event: Arguments<'_>) {}

    /// Answers a member's request in place of its receiver.
    fn intercept(&self, _request: &[u8]) -> Option<Vec<u8>> {
        None
    }

    /// Returns the timing of members.
    fn timing(&self) -> Timing {
        Timing::default()
    }

    /// Changes the disk of a server that is about to start.
    fn prepare_disk(&self, _disk: &SimulatedDisk) {}

    /// Returns the store below the API.
    fn store(&self, member: Member) -> Arc<dyn Store> {
        Arc::new(member)
    }

    /// Returns the consensus that starts and stops the tasks of the leader.
    fn consensus(&self, member: Member, _clock: Arc<dyn Clock>) -> Arc<dyn Consensus> {
        Arc::new(member)
    }

    /// Wraps the client of the controllers, the scheduler or the jobs for volumes of a term.
    fn leader_client(&self, client: Arc<dyn Client>, _term: u64) -> Arc<dyn Client> {
        client
    }

    /// Wraps a controller.
    fn reconciler(&self, reconciler: Box<dyn Reconciler>) -> Box<dyn Reconciler> {
        reconciler
    }

    /// Returns a server's links to the agents with volumes, by node. Without any, it runs no jobs for volumes.
    fn agent_links(&self, _server: usize, _network: &Arc<Network>) -> BTreeMap<String, Arc<dyn LogSource>> {
        BTreeMap::new()
    }
}

pub(super) struct NoHooks;

impl Hooks for NoHooks {}

/// Returns servers that have never started, and are not a group yet.
pub fn simulation(options: ClusterBuilder, seed: u64, executor: Executor, hooks: Arc<dyn Hooks>) -> RaftSimulation {
    let servers = SimulatedServers {
        options: Arc::new(options),
        machines: Arc::default(),
        network: Arc::new(Network::new(executor.clock().clone(), seed, hooks.clone())),
        acknowledged: Arc::default(),
        clock: executor.clock().clone(),
        spawner: executor.spawner(),
        hooks,
        seed,
    };
    RaftSimulation { servers, executor, _loans: Default::default() }
}

#[doc(hidden)]
impl RaftSimulation {
    pub fn servers(&self) -> &SimulatedServers {
        &self.servers
    }
}

#[doc(hidden)]
impl SimulatedServers {
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Returns the disk of a server that has ever started.
    pub fn disk(&self, number: usize) -> Option<Arc<SimulatedDisk>> {
        self.machines.lock()[number].disk.clone()
    }

    /// Gives a server another disk for its next start.
    pub fn replace_disk(&self, number: usize, disk: SimulatedDisk) {
        self.machines.lock()[number].disk = Some(Arc::new(disk));
    }
}
