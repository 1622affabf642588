//! The network between simulated servers. It delays, reorders, loses and duplicates messages, and
//! blocks links in one or both directions.
//!
//! The address of a server is its number. Clients may use any other address.

use super::hooks::Hooks;
use super::server::{Server, number_of};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{Clock as _, Spawner as _};
use steersman_driver::virtual_time::{SeededRng, VirtualClock};
use steersman_raft::testing::TaskGroup;
use steersman_raft::{MemberId, Peer, Peers, Unreachable};
use tokio::sync::oneshot;

/// Retransmission delay on a connection.
const RETRANSMIT_DELAY: Duration = Duration::from_millis(200);
/// Time without a response until a connection counts as broken.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// The treatment of messages on links that are not blocked.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quality {
    pub(super) max_delay: Duration,
    /// Probability that a message is lost.
    pub(super) loss: f64,
    /// Probability that a request arrives twice.
    pub(super) duplication: f64,
}

impl Quality {
    pub(super) const HEALTHY: Quality = Quality { max_delay: Duration::from_millis(5), loss: 0.0, duplication: 0.0 };
}

struct State {
    running: BTreeMap<usize, Server>,
    quality: Quality,
    /// Blocked links, as sender and receiver.
    blocked: BTreeSet<(usize, usize)>,
    trace: DefaultHasher,
}

/// The running servers, and the links to them.
pub struct Network {
    clock: VirtualClock,
    rng: SeededRng,
    hooks: Arc<dyn Hooks>,
    state: Mutex<State>,
}

impl std::fmt::Debug for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Network").finish_non_exhaustive()
    }
}

impl Network {
    /// Timeout of clients. It is above that of members, so that later responses are impossible.
    pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

    pub(super) fn new(clock: VirtualClock, seed: u64, hooks: Arc<dyn Hooks>) -> Self {
        let state = State {
            running: BTreeMap::new(),
            quality: Quality::HEALTHY,
            blocked: BTreeSet::new(),
            trace: DefaultHasher::new(),
        };
        Network { clock, rng: SeededRng::of(seed, 0), hooks, state: Mutex::new(state) }
    }

    pub(super) fn attach(&self, server: Server) {
        self.state.lock().running.insert(server.number, server);
    }

    pub(super) fn detach(&self, number: usize) -> Option<Server> {
        self.state.lock().running.remove(&number)
    }

    /// Returns a server if it runs.
    pub fn server(&self, number: usize) -> Option<Server> {
        self.state.lock().running.get(&number).cloned()
    }

    /// Returns the running servers, in the order of their numbers.
    pub fn running(&self) -> Vec<Server> {
        self.state.lock().running.values().cloned().collect()
    }

    pub(super) fn block(&self, links: BTreeSet<(usize, usize)>) {
        self.hooks.trace(format_args!("cut: {links:?}"));
        self.state.lock().blocked = links;
    }

    pub(super) fn change_quality(&self, change: impl FnOnce(&mut Quality)) {
        change(&mut self.state.lock().quality);
        self.hooks.trace(format_args!("network: {:?}", self.quality()));
    }

    pub(super) fn trace_hash(&self) -> u64 {
        self.state.lock().trace.finish()
    }

    fn quality(&self) -> Quality {
        self.state.lock().quality
    }

    fn is_blocked(&self, from: usize, to: usize) -> bool {
        self.state.lock().blocked.contains(&(from, to))
    }

    /// Returns the number of servers that can answer a server now, including itself. A paused one has none.
    pub(super) fn reach(&self, from: &Server) -> usize {
        if from.tasks.is_paused() {
            return 0;
        }
        let mut others = self.running();
        others.retain(|other| other.number != from.number && !other.tasks.is_paused());
        others.retain(|other| !self.is_blocked(from.number, other.number));
        others.retain(|other| !self.is_blocked(other.number, from.number));
        if self.quality().loss < 1.0 { 1 + others.len() } else { 1 }
    }

    fn happens(&self, probability: f64) -> bool {
        const STEPS: usize = 1 << 20;
        probability > 0.0 && (self.rng.below(STEPS) as f64) < probability * STEPS as f64
    }

    /// Transfers a message between members. Returns `None` if it is lost.
    async fn send(&self, from: usize, to: usize, message: &[u8]) -> Option<()> {
        let quality = self.quality();
        let is_lost = self.happens(quality.loss);
        self.clock.sleep(self.rng.duration(quality.max_delay)).await;
        let arrives = !is_lost && !self.is_blocked(from, to);
        let size = message.len();
        // The type follows the version of the format.
        let kind = message.get(1).unwrap_or(&0);
        (self.clock.monotonic(), from, to, size).hash(&mut self.state.lock().trace);
        let fate = if arrives { "" } else { ", lost" };
        self.hooks.trace(format_args!("{from} -> {to} type {kind}, {size} bytes{fate}"));
        arrives.then_some(())
    }

    /// Transfers the request of a member and its response. Returns `None` if either is lost.
    async fn deliver(&self, from: usize, to: usize, request: Vec<u8>) -> Option<Vec<u8>> {
        self.send(from, to, &request).await?;
        let Server { member, tasks, .. } = self.server(to)?;
        let response = spawn(&tasks, async move { member.handle_rpc(&request).await }).await.ok()?;
        self.send(to, from, &response).await.map(|()| response)
    }

    /// Transfers data on a connection, which retransmits it. Returns `None` if the connection breaks.
    pub async fn transmit(&self, from: usize, to: usize) -> Option<()> {
        let quality = self.quality();
        let retransmit = if self.happens(quality.loss) { RETRANSMIT_DELAY } else { Duration::ZERO };
        self.clock.sleep(self.rng.duration(quality.max_delay) + retransmit).await;
        if self.is_blocked(from, to) {
            self.clock.sleep(CONNECTION_TIMEOUT).await;
        }
        (!self.is_blocked(from, to)).then_some(())
    }

    /// Calls a server over a connection. Returns `None` without a response: the outcome is then unknown.
    pub async fn call<T, F>(&self, from: usize, to: usize, request: impl FnOnce(Server) -> F + Send) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        self.transmit(from, to).await?;
        let server = self.server(to)?;
        let tasks = server.tasks.clone();
        let response = self.run_on(&tasks, request(server)).await?;
        self.transmit(to, from).await.map(|()| response)
    }

    /// Runs a request among the tasks of a server. Returns `None` after a crash or a timeout.
    pub async fn run_on<T: Send + 'static>(
        &self,
        tasks: &TaskGroup,
        request: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        tokio::select! {
            biased;
            response = spawn(tasks, request) => response.ok(),
            () = self.clock.sleep(Self::REQUEST_TIMEOUT) => None,
        }
    }
}

/// Handles a request in a task of the receiver, so that its crash cancels the response.
fn spawn<T: Send + 'static>(
    tasks: &TaskGroup,
    request: impl Future<Output = T> + Send + 'static,
) -> oneshot::Receiver<T> {
    let (sender, response) = oneshot::channel();
    tasks.spawn("request", Box::pin(async move { drop(sender.send(request.await)) })).detach();
    response
}

/// The network as one member sees it.
pub(super) struct Link {
    pub(super) network: Arc<Network>,
    pub(super) from: usize,
    pub(super) tasks: TaskGroup,
}

#[async_trait::async_trait]
impl Peers for Link {
    async fn call(&self, to: MemberId, _: &Peer, request: Vec<u8>) -> Result<Vec<u8>, Unreachable> {
        let from = self.from;
        let to = number_of(to);
        if let Some(response) = self.network.hooks.intercept(&request) {
            return Ok(response);
        }
        if self.network.happens(self.network.quality().duplication) {
            let network = self.network.clone();
            let request = request.clone();
            let duplicate = async move { drop(network.deliver(from, to, request).await) };
            self.tasks.spawn("duplicate", Box::pin(duplicate)).detach();
        }
        match self.network.deliver(from, to, request).await {
            Some(response) => Ok(response),
            // The sender has a timeout.
            None => pending().await,
        }
    }
}
