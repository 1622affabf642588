//! Servers that replicate their store with Raft, in virtual time. Each server runs the production code, from the log
//! all the way up to its nodes. Only the disks, network and clock are simulated.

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
use futures_util::future::OptionFuture;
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
use steersman_driver::jobs::JobHost;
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
    /// Starts the same servers in virtual time. The run is fully determined by `seed`. Requires the `testing` feature.
    ///
    /// # Errors
    /// Fails if a setting requires a real machine. See [`ClusterBuilder::simulated_time`].
    pub fn simulated_time(self, seed: u64) -> Result<RaftSimulation, StartError> {
        RaftSimulation::start(self.options, self.count.max(1).into(), seed)
    }
}

impl RaftSimulation {
    fn start(mut options: ClusterBuilder, count: usize, seed: u64) -> Result<Self, StartError> {
        if options.repositories.is_some() {
            let problem = "`repositories` require a single server: remove either `servers` or the repositories";
            return Err(ApiError::BadRequest(problem.into()).into());
        }
        let own_nodes = !options.declared.is_empty() || options.provisioned.is_some();
        if let Some(setting) =
            options.needs_machine().or(own_nodes.then_some("a declared or provisioned node in a multi-server cluster"))
        {
            return Err(StartError::NeedsMachine(setting));
        }
        if options.consensus.is_some() {
            return Err(StartError::NeedsMachine("a consensus other than Raft in a multi-server cluster"));
        }
        options.controllers.check()?;
        let loans = options.lend_adapters();
        let mut simulation = hooks::simulation(options, seed, Executor::new(Order::Seeded(seed)), Arc::new(NoHooks));
        simulation._loans = loans;
        simulation.set_wait_limit(WAIT_LIMIT);
        simulation.run(async |servers| servers.bootstrap(count).await)??;
        Ok(simulation)
    }

    /// Sets how long a test may wait in virtual time. Sleeps and waits with their own timeout are exempt. Defaults to
    /// ten minutes.
    pub fn set_wait_limit(&mut self, limit: Duration) {
        self.executor.set_wait_limit(limit);
    }

    /// Runs a test to completion. Time only advances while every task is waiting.
    ///
    /// # Errors
    /// Fails if the test waits for something that never happens. See [`Self::set_wait_limit`].
    pub fn run<T: Send>(&mut self, test: impl AsyncFnOnce(&SimulatedServers) -> T + Send) -> Result<T, Stalled> {
        let RaftSimulation { servers, executor, .. } = self;
        on_large_stack(move || executor.run(test(servers)))
    }
}

/// The servers in a [`RaftSimulation`], numbered from 0. Methods panic if a server number is out of range. Clones refer
/// to the same servers.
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

    /// Returns a handle to a running server. Writes made through it are checked by [`Self::lost_writes`].
    ///
    /// # Panics
    /// Panics if the server has crashed or been removed.
    pub fn server(&self, number: usize) -> Handle {
        self.machines.lock()[number].host.as_ref().map_or_else(|| not_running(number), |host| host.handle.clone())
    }

    /// Returns a running server's Raft member, including its term and log. If the server crashes, call this again to
    /// get the new member.
    ///
    /// # Panics
    /// Panics if the server has crashed or been removed.
    pub fn consensus(&self, number: usize) -> Arc<dyn Consensus> {
        Arc::new(self.network.server(number).unwrap_or_else(|| not_running(number)).member)
    }

    /// Returns the functions that the nodes of all servers can run.
    pub(crate) fn functions(&self) -> &Registry {
        &self.options.functions
    }

    /// Returns the server that believes it is the leader, if any. It may have just been partitioned from the others.
    pub fn leader(&self) -> Option<usize> {
        self.network.running().iter().find(|server| server.member.leadership().is_self).map(|server| server.number)
    }

    /// Waits for a leader that can reach a majority, and returns it. If that never happens, the run fails.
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

    /// Returns the virtual time elapsed since the start.
    pub fn now(&self) -> Duration {
        self.clock.monotonic()
    }

    /// Partitions these servers from the rest, and restores all other links.
    pub fn cut_off(&self, numbers: &[usize]) {
        let others = self.numbers().filter(|number| !numbers.contains(number));
        self.cut_links(others.flat_map(|other| numbers.iter().flat_map(move |one| [(*one, other), (other, *one)])));
    }

    /// Blocks messages from the first server in each pair to the second, and restores all other links.
    pub fn cut_links(&self, links: impl IntoIterator<Item = (usize, usize)>) {
        self.network.block(links.into_iter().collect());
    }

    /// Delays each message by up to `max_delay`, which also reorders messages. Defaults to 5 ms.
    pub fn delay_messages(&self, max_delay: Duration) {
        self.network.change_quality(|quality| quality.max_delay = max_delay);
    }

    /// Drops each message with the given probability, from 0 to 1.
    pub fn lose_messages(&self, probability: f64) {
        self.network.change_quality(|quality| quality.loss = probability);
    }

    /// Delivers each Raft request twice with the given probability, from 0 to 1.
    pub fn duplicate_messages(&self, probability: f64) {
        self.network.change_quality(|quality| quality.duplication = probability);
    }

    /// Restores all links, stops dropping and duplicating messages, and resets the delay to its default.
    pub fn repair_network(&self) {
        self.cut_links([]);
        self.network.change_quality(|quality| *quality = Quality::HEALTHY);
    }

    /// Cuts the power to a server and its nodes. Its disk may lose any data that was not synced.
    pub fn crash(&self, number: usize) {
        let _host = self.machines.lock()[number].host.take();
        if let Some(server) = self.network.detach(number) {
            self.hooks.trace(format_args!("server {number} loses power"));
            server.tasks.kill();
        }
    }

    /// Shuts down a server gracefully, like [`Cluster::shutdown`](crate::Cluster::shutdown). Does nothing if the server is
    /// not running. Use [`Self::start`] to start it again.
    pub async fn shutdown(&self, number: usize, deadline: Duration) {
        let agents = self.machines.lock()[number].host.as_ref().map(|host| {
            host.drain.send_replace(Some(deadline));
            (host.agents.clone(), host.jobs.as_ref().map(JobHost::control))
        });
        let Some((agents, jobs)) = agents else { return };
        self.hooks.trace(format_args!("server {number} shuts down"));
        tokio::join!(biased; agents.closed(), OptionFuture::from(jobs.as_ref().map(|jobs| jobs.drain(deadline))));
        // The test may have restarted the server in the meantime.
        let is_same = self.machines.lock()[number].host.as_ref().is_some_and(|host| host.agents.same_channel(&agents));
        if is_same {
            self.crash(number);
        }
    }

    /// Suspends a running server and its nodes for `duration`, and returns immediately. The server's clock keeps
    /// running.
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

    /// Moves the wall clock of a server and its nodes ahead by `seconds`, or behind if the value is negative.
    pub fn skew_clock(&self, number: usize, seconds: f64) {
        self.hooks.trace(format_args!("the clock of server {number} is off by {seconds} s"));
        self.machines.lock()[number].clock.set_offset(seconds);
    }

    /// Sets how fast the timers of a server and its nodes run. For example, at 1.04 they run 4% too fast.
    ///
    /// # Panics
    /// Panics if the rate is not between 0.1 and 10.
    pub fn clock_rate(&self, number: usize, rate: f64) {
        assert!((0.1..=10.0).contains(&rate), "the clock rate must be between 0.1 and 10, not {rate}");
        self.machines.lock()[number].clock.set_rate(rate);
    }

    /// Makes each disk operation on a server take up to `delay`. Defaults to 5 ms.
    pub fn slow_disk(&self, number: usize, delay: Duration) {
        *self.machines.lock()[number].disk_delay.lock() = delay;
    }

    /// Makes a server's disk acknowledge syncs without performing them, until the server next crashes.
    ///
    /// No log can survive this on a majority of servers, so you can use it to prove that a test detects lost writes.
    pub fn ignore_syncs(&self, number: usize) {
        self.disk(number).iter().for_each(|disk| disk.inject(Fault::LyingSync));
    }

    /// Returns the objects whose last write was acknowledged through a handle but is missing from a running member.
    ///
    /// # Errors
    /// Fails if a running member cannot reach a leader. Reconnect the servers first.
    pub async fn lost_writes(&self) -> Result<Vec<Key>, ApiError> {
        let mut lost = std::collections::BTreeSet::new();
        let members = self.members();
        for server in self.network.running().into_iter().filter(|server| members.contains(&server.number)) {
            lost.extend(self.acknowledged.missing_in(&server.member).await?);
        }
        Ok(lost.into_iter().collect())
    }

    /// Returns a hash of all messages between the servers so far, including their timing. Running the same test with
    /// the same seed always gives the same hash.
    pub fn trace_hash(&self) -> u64 {
        self.network.trace_hash()
    }
}

fn not_running(number: usize) -> ! {
    panic!("server {number} is not running: it crashed or was removed")
}
