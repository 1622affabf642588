//! Servers that replicate their store by Raft, in virtual time. Each has the production code from the
//! log up to its nodes. Only disks, network and clock are simulated.

mod acknowledged;
mod network;
mod server;

use super::ClusterBuilder;
use crate::Handle;
use crate::simulation::{StartError, on_large_stack};
use acknowledged::Acknowledged;
use network::Network;
use parking_lot::Mutex;
use server::{Machine, Server};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::Key;
use steersman_domain::ports::{Clock as _, Consensus as _};
use steersman_driver::virtual_time::{Executor, Order, Stalled, TaskSpawner, VirtualClock};
use steersman_raft::testing::Fault;

/// Interval at which a wait looks at the servers.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Several servers in virtual time; see [`ServersBuilder::simulated_time`](crate::ServersBuilder::simulated_time).
///
/// ```
/// use std::time::Duration;
///
/// let mut simulation = steersman::Cluster::builder().servers(3).simulated_time(7)?;
/// simulation.run(async |servers| {
///     let first = servers.wait_for_leader().await;
///     servers.crash(first);
///     servers.sleep(Duration::from_secs(5)).await;
///     assert_ne!(servers.wait_for_leader().await, first);
/// })?;
/// # Ok::<(), steersman::simulation::StartError>(())
/// ```
#[derive(Debug)]
pub struct RaftSimulation {
    // Dropped first, since it ends tasks of the executor.
    servers: SimulatedServers,
    executor: Executor,
}

impl RaftSimulation {
    pub(crate) fn start(options: ClusterBuilder, count: usize, seed: u64) -> Result<Self, StartError> {
        let own_nodes = !options.declared.is_empty() || options.provisioned.is_some();
        if let Some(setting) =
            options.needs_machine().or(own_nodes.then_some("a declared or provisioned node of several servers"))
        {
            return Err(StartError::NeedsMachine(setting));
        }
        let executor = Executor::new(Order::Seeded(seed));
        let servers = SimulatedServers {
            network: Arc::new(Network::new(executor.clock().clone(), seed)),
            machines: Mutex::new((0..count).map(|_| Machine::default()).collect()),
            acknowledged: Arc::default(),
            clock: executor.clock().clone(),
            spawner: executor.spawner(),
            options,
            seed,
        };
        let mut simulation = RaftSimulation { servers, executor };
        simulation.run(async |servers| servers.bootstrap().await)??;
        Ok(simulation)
    }

    /// Runs a test until it returns. Time passes only while every task waits.
    ///
    /// # Errors
    /// When the test waits for something that does not happen.
    pub fn run<T: Send>(&mut self, test: impl AsyncFnOnce(&SimulatedServers) -> T + Send) -> Result<T, Stalled> {
        let RaftSimulation { servers, executor } = self;
        on_large_stack(move || executor.run(test(servers)))
    }
}

/// The servers of a [`RaftSimulation`], numbered from 0. Methods panic for a number out of range.
pub struct SimulatedServers {
    options: ClusterBuilder,
    machines: Mutex<Vec<Machine>>,
    network: Arc<Network>,
    acknowledged: Arc<Acknowledged>,
    clock: VirtualClock,
    spawner: TaskSpawner,
    seed: u64,
}

impl std::fmt::Debug for SimulatedServers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SimulatedServers").field("seed", &self.seed).finish_non_exhaustive()
    }
}

impl Drop for SimulatedServers {
    fn drop(&mut self) {
        self.numbers().for_each(|number| self.crash(number));
    }
}

impl SimulatedServers {
    fn numbers(&self) -> std::ops::Range<usize> {
        0..self.machines.lock().len()
    }

    fn running(&self) -> Vec<(usize, Server)> {
        let machines = self.machines.lock();
        machines.iter().enumerate().filter_map(|(number, machine)| Some((number, machine.server.clone()?))).collect()
    }

    async fn bootstrap(&self) -> Result<(), ApiError> {
        for number in self.numbers() {
            self.start(number).await?;
        }
        let (_, first) = self.running().remove(0);
        let peers = self.numbers().map(|number| (network::id(number), server::peer(number))).collect();
        first.member.bootstrap(peers).await.map_err(|error| ApiError::Unavailable(error.to_string()))?;
        self.wait_for_leader().await;
        first.core.api.bootstrap().await
    }

    /// Returns the handle of a running server. [`Self::lost_writes`] checks the writes through it.
    ///
    /// # Panics
    /// When the server has crashed.
    pub fn server(&self, number: usize) -> Handle {
        self.machines.lock()[number].server.as_ref().expect("the server is running").handle.clone()
    }

    /// Returns the server that leads, if one does.
    pub fn leader(&self) -> Option<usize> {
        self.running().into_iter().find(|(_, server)| server.member.leadership().is_self).map(|(number, _)| number)
    }

    /// Waits until a server leads, and returns it.
    pub async fn wait_for_leader(&self) -> usize {
        loop {
            match self.leader() {
                Some(leader) => return leader,
                None => self.sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Lets virtual time pass.
    pub async fn sleep(&self, duration: Duration) {
        self.clock.sleep(duration).await;
    }

    /// Returns the virtual time since the start.
    pub fn now(&self) -> Duration {
        self.clock.monotonic()
    }

    /// Cuts these servers off from the others, and reconnects all that an earlier call has named.
    pub fn cut_off(&self, numbers: &[usize]) {
        self.network.cut_off(numbers);
    }

    /// Cuts the power of a server and its nodes. Its disk loses any part of what was not synced.
    pub fn crash(&self, number: usize) {
        let server = self.machines.lock()[number].server.take();
        self.network.detach(number);
        server.into_iter().for_each(|server| server.tasks.kill());
    }

    /// Has each operation of a server's disk take up to this long. By default 5 ms.
    pub fn slow_disk(&self, number: usize, delay: Duration) {
        *self.machines.lock()[number].disk_delay.lock() = Some(delay);
    }

    /// Has the disk of a server confirm syncs without doing them, until its next crash. No log survives
    /// that on a majority, so it shows that a test notices lost writes.
    pub fn ignore_syncs(&self, number: usize) {
        self.machines.lock()[number].disk.iter().for_each(|disk| disk.inject(Fault::LyingSync));
    }

    /// Returns the objects for which a running server lacks the last write that a handle has
    /// acknowledged.
    ///
    /// # Errors
    /// When a running server cannot reach a leader: reconnect them first.
    pub async fn lost_writes(&self) -> Result<Vec<Key>, ApiError> {
        let mut lost = std::collections::BTreeSet::new();
        for (_, server) in self.running() {
            lost.extend(self.acknowledged.missing_in(&server.member).await?);
        }
        Ok(lost.into_iter().collect())
    }

    /// Returns a hash of all messages between the servers so far, with their times. It is the same in
    /// every run of a test with the same seed.
    pub fn trace_hash(&self) -> u64 {
        self.network.trace_hash()
    }
}
