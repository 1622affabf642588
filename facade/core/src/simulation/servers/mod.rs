//! Servers that replicate their store by Raft, in virtual time. Each has the production code from the
//! log up to its nodes. Only disks, network and clock are simulated.

mod acknowledged;
mod clock;
mod heartbeats;
#[doc(hidden)]
pub mod hooks;
mod machine;
mod members;
mod network;
mod server;

use super::{StartError, on_large_stack};
use crate::functions::Registry;
use crate::mocks::Loans;
use crate::{ClusterBuilder, Handle, ServersBuilder};
use acknowledged::Acknowledged;
use hooks::{Hooks, NoHooks};
use machine::Machine;
use network::{Network, Quality};
use parking_lot::Mutex;
use server::{member_id, peer};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::Key;
use steersman_domain::ports::{Clock as _, Consensus, Spawner as _};
use steersman_driver::virtual_time::{Executor, Order, Stalled, TaskSpawner, VirtualClock};
use steersman_raft::testing::Fault;
use tokio::sync::oneshot;

/// Interval at which a wait looks at the servers.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Default limit of a wait without a timeout. It is above the time until the pods of a lost node have moved.
const WAIT_LIMIT: Duration = Duration::from_secs(600);

/// Several servers in virtual time; see [`ServersBuilder::simulated_time`].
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
    servers: SimulatedServers,
    executor: Executor,
    _loans: Loans,
}

impl Drop for RaftSimulation {
    fn drop(&mut self) {
        self.servers.numbers().for_each(|number| self.servers.crash(number));
    }
}

impl ServersBuilder {
    /// Starts the same servers in virtual time, as a deterministic function of `seed`. It needs the
    /// feature `testing`.
    ///
    /// # Errors
    /// When a setting needs the machine: see [`ClusterBuilder::simulated_time`].
    pub fn simulated_time(self, seed: u64) -> Result<RaftSimulation, StartError> {
        RaftSimulation::start(self.options, self.count.max(1).into(), seed)
    }
}

impl RaftSimulation {
    fn start(mut options: ClusterBuilder, count: usize, seed: u64) -> Result<Self, StartError> {
        if options.repositories.is_some() {
            let problem = "`repositories` are for a single server: leave out `servers`, or the repositories";
            return Err(ApiError::BadRequest(problem.into()).into());
        }
        let own_nodes = !options.declared.is_empty() || options.provisioned.is_some();
        if let Some(setting) =
            options.needs_machine().or(own_nodes.then_some("a declared or provisioned node of several servers"))
        {
            return Err(StartError::NeedsMachine(setting));
        }
        if options.consensus.is_some() {
            return Err(StartError::NeedsMachine("a consensus other than Raft for several servers"));
        }
        options.controllers.check()?;
        let loans = options.lend_adapters();
        let mut simulation = hooks::simulation(options, seed, Executor::new(Order::Seeded(seed)), Arc::new(NoHooks));
        simulation._loans = loans;
        simulation.set_wait_limit(WAIT_LIMIT);
        simulation.run(async |servers| servers.bootstrap(count).await)??;
        Ok(simulation)
    }

    /// Sets how long a test may wait in virtual time, unless it sleeps or the wait has a timeout. By default ten
    /// minutes.
    pub fn set_wait_limit(&mut self, limit: Duration) {
        self.executor.set_wait_limit(limit);
    }

    /// Runs a test until it returns. Time passes only while every task waits.
    ///
    /// # Errors
    /// When the test waits for something that does not happen; see [`Self::set_wait_limit`].
    pub fn run<T: Send>(&mut self, test: impl AsyncFnOnce(&SimulatedServers) -> T + Send) -> Result<T, Stalled> {
        let RaftSimulation { servers, executor, .. } = self;
        on_large_stack(move || executor.run(test(servers)))
    }
}

/// The servers of a [`RaftSimulation`], numbered from 0. Methods panic for a number out of range.
/// Clones share the servers.
#[derive(Clone)]
pub struct SimulatedServers {
    options: Arc<ClusterBuilder>,
    machines: Arc<Mutex<Vec<Machine>>>,
    hooks: Arc<dyn Hooks>,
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

impl SimulatedServers {
    fn numbers(&self) -> std::ops::Range<usize> {
        0..self.machines.lock().len()
    }

    async fn bootstrap(&self, count: usize) -> Result<(), ApiError> {
        for _ in 0..count {
            self.start(self.add_server()).await?;
        }
        let first = self.network.running().remove(0);
        let peers = self.numbers().map(|number| (member_id(number), peer(number))).collect();
        first.member.bootstrap(peers).await.map_err(|error| ApiError::Unavailable(error.to_string()))?;
        self.wait_for_leader().await;
        first.api.bootstrap().await
    }

    /// Returns the handle of a running server. [`Self::lost_writes`] checks the writes through it.
    ///
    /// # Panics
    /// When the server has crashed or was removed.
    pub fn server(&self, number: usize) -> Handle {
        self.machines.lock()[number].handle.clone().unwrap_or_else(|| not_running(number))
    }

    /// Returns the Raft member of a running server, with its term and its log. After a crash of the server, ask again.
    ///
    /// # Panics
    /// When the server has crashed or was removed.
    pub fn consensus(&self, number: usize) -> Arc<dyn Consensus> {
        Arc::new(self.network.server(number).unwrap_or_else(|| not_running(number)).member)
    }

    /// Returns the functions that the nodes of all servers can run.
    pub(crate) fn functions(&self) -> &Registry {
        &self.options.functions
    }

    /// Returns the server that takes itself for the leader, if one does. It may have been cut off a moment ago.
    pub fn leader(&self) -> Option<usize> {
        self.network.running().iter().find(|server| server.member.leadership().is_self).map(|server| server.number)
    }

    /// Waits until a server leads and reaches a majority, and returns it. If none ever does, the run ends with an
    /// error.
    pub async fn wait_for_leader(&self) -> usize {
        let began = self.now();
        loop {
            if let Some(leader) = self.leader_with_majority() {
                return leader;
            }
            // A hopeless wait reaches its limit sooner with fewer polls.
            let interval = POLL_INTERVAL.max((self.now() - began) / 100);
            // Another task sleeps, because the wait limit does not apply while the test has a timer of its own.
            let (sender, slept) = oneshot::channel();
            let clock = self.clock.clone();
            let pause = async move {
                clock.sleep(interval).await;
                let _cancelled = sender.send(());
            };
            let _pause = self.spawner.spawn("wait-for-leader", Box::pin(pause));
            let _ended = slept.await;
        }
    }

    fn leader_with_majority(&self) -> Option<usize> {
        let leader = self.network.server(self.leader()?)?;
        (self.network.reach(&leader) > members::members_of(&leader).len() / 2).then_some(leader.number)
    }

    /// Lets virtual time pass.
    pub async fn sleep(&self, duration: Duration) {
        self.clock.sleep(duration).await;
    }

    /// Returns the virtual time since the start.
    pub fn now(&self) -> Duration {
        self.clock.monotonic()
    }

    /// Cuts these servers off from the others, and restores all other links.
    pub fn cut_off(&self, numbers: &[usize]) {
        let others = self.numbers().filter(|number| !numbers.contains(number));
        self.cut_links(others.flat_map(|other| numbers.iter().flat_map(move |one| [(*one, other), (other, *one)])));
    }

    /// Blocks the messages from the first to the second server of each pair, and restores all other links.
    pub fn cut_links(&self, links: impl IntoIterator<Item = (usize, usize)>) {
        self.network.block(links.into_iter().collect());
    }

    /// Has each message take up to this long, which also reorders them. By default 5 ms.
    pub fn delay_messages(&self, max_delay: Duration) {
        self.network.change_quality(|quality| quality.max_delay = max_delay);
    }

    /// Loses each message with a probability from 0 to 1.
    pub fn lose_messages(&self, probability: f64) {
        self.network.change_quality(|quality| quality.loss = probability);
    }

    /// Delivers each request of Raft twice with a probability from 0 to 1.
    pub fn duplicate_messages(&self, probability: f64) {
        self.network.change_quality(|quality| quality.duplication = probability);
    }

    /// Restores all links, ends loss and duplication, and sets the default delay.
    pub fn repair_network(&self) {
        self.cut_links([]);
        self.network.change_quality(|quality| *quality = Quality::HEALTHY);
    }

    /// Cuts the power of a server and its nodes. Its disk loses any part of what was not synced.
    pub fn crash(&self, number: usize) {
        let _handle = self.machines.lock()[number].handle.take();
        if let Some(server) = self.network.detach(number) {
            self.hooks.trace(format_args!("server {number} loses its power"));
            server.tasks.kill();
        }
    }

    /// Suspends a running server and its nodes for a while, and returns at once. Its clock continues.
    pub fn pause(&self, number: usize, duration: Duration) {
        let Some(server) = self.network.server(number) else { return };
        self.hooks.trace(format_args!("server {number} pauses for {duration:?}"));
        server.tasks.pause();
        let servers = self.clone();
        let resume = async move {
            servers.sleep(duration).await;
            servers.hooks.trace(format_args!("server {number} resumes"));
            server.tasks.resume();
        };
        self.spawner.spawn("pause", Box::pin(resume)).detach();
    }

    /// Sets the wall clock of a server and its nodes this many seconds ahead, or behind if negative.
    pub fn skew_clock(&self, number: usize, seconds: f64) {
        self.hooks.trace(format_args!("the clock of server {number} is wrong by {seconds} s"));
        self.machines.lock()[number].clock.set_offset(seconds);
    }

    /// Has the timers of a server and its nodes run at this rate: at 1.04 they are 4 % too fast.
    ///
    /// # Panics
    /// When the rate is not between 0.1 and 10.
    pub fn clock_rate(&self, number: usize, rate: f64) {
        assert!((0.1..=10.0).contains(&rate), "the rate of a clock must be between 0.1 and 10, not {rate}");
        self.machines.lock()[number].clock.set_rate(rate);
    }

    /// Has each operation of a server's disk take up to this long. By default 5 ms.
    pub fn slow_disk(&self, number: usize, delay: Duration) {
        *self.machines.lock()[number].disk_delay.lock() = delay;
    }

    /// Has the disk of a server confirm syncs without doing them, until its next crash. No log survives
    /// that on a majority, so it shows that a test notices lost writes.
    pub fn ignore_syncs(&self, number: usize) {
        self.disk(number).iter().for_each(|disk| disk.inject(Fault::LyingSync));
    }

    /// Returns the objects for which a running member lacks the last write that a handle has
    /// acknowledged.
    ///
    /// # Errors
    /// When a running member cannot reach a leader: reconnect them first.
    pub async fn lost_writes(&self) -> Result<Vec<Key>, ApiError> {
        let mut lost = std::collections::BTreeSet::new();
        let members = self.members();
        for server in self.network.running().into_iter().filter(|server| members.contains(&server.number)) {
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

fn not_running(number: usize) -> ! {
    panic!("server {number} is not running: it crashed or was removed")
}
