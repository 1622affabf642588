//! The streams from servers to agents, which carry the commands and the data of rounds across the network.
//!
//! A message travels in a task of the agent. So it still arrives after its server has given up the job, lost the
//! leadership or crashed.

use crate::machines::{Machines, name};
use crate::plan::Bug;
use async_trait::async_trait;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use steersman::simulation::hooks::Network;
use steersman_application::client::ApiError;
use steersman_domain::ports::{
    Clock as _, LogQuery, LogStream, PodStream, RuntimeError, Spawner as _, StreamInput, StreamOutput, StreamReceiver,
    StreamSender,
};
use steersman_domain::{Key, Kind};
use steersman_driver::api::logs::LogSource;
use steersman_driver::api::node_request::NodeRequest;
use steersman_driver::node_agent::AgentLogs;
use steersman_driver::virtual_time::{SeededRng, VirtualClock};
use steersman_raft::testing::TaskGroup;
use tokio::sync::mpsc;

/// One of this many messages stalls. Otherwise each step would take milliseconds, and few failures would meet it.
const STALL_ONE_IN: usize = 40;
const MAX_STALL: Duration = Duration::from_secs(6);

type Output = Result<StreamOutput, RuntimeError>;

/// A running agent.
struct Agent {
    source: AgentLogs,
    /// The tasks of its streams.
    tasks: TaskGroup,
    /// For each volume, the number of rounds that its standby has received. A simulated round is one message.
    rounds: Mutex<BTreeMap<Key, u64>>,
}

/// The running agents.
pub(crate) struct Agents {
    by_address: Mutex<BTreeMap<usize, Arc<Agent>>>,
    clock: VirtualClock,
    rng: SeededRng,
    bug: Option<Bug>,
    has_stalls: AtomicBool,
}

impl Agents {
    pub(crate) fn new(clock: VirtualClock, rng: SeededRng, bug: Option<Bug>) -> Arc<Self> {
        Arc::new(Agents { by_address: Mutex::default(), clock, rng, bug, has_stalls: AtomicBool::new(true) })
    }

    /// Lets the servers reach an agent, whose streams run in `tasks`.
    pub(crate) fn connect(&self, address: usize, source: AgentLogs, tasks: TaskGroup) {
        self.by_address.lock().insert(address, Arc::new(Agent { source, tasks, rounds: Mutex::default() }));
    }

    /// Breaks the streams of an agent that has ended.
    pub(crate) fn disconnect(&self, address: usize) {
        let removed = self.by_address.lock().remove(&address);
        if let Some(agent) = removed {
            agent.tasks.kill();
        }
    }

    pub(crate) fn end_stalls(&self) {
        self.has_stalls.store(false, Ordering::Relaxed);
    }

    /// Returns the links of a server, by node.
    pub(crate) fn links(
        self: &Arc<Self>,
        server: usize,
        network: &Arc<Network>,
    ) -> BTreeMap<String, Arc<dyn LogSource>> {
        let mut links = BTreeMap::<String, Arc<dyn LogSource>>::new();
        for machine in Machines::addresses() {
            let link = Link { agents: self.clone(), network: network.clone(), server, machine };
            links.insert(name(machine), Arc::new(link));
        }
        links
    }

    /// Waits for a while in one of this many calls.
    async fn stall(&self, one_in: usize) {
        if self.has_stalls.load(Ordering::Relaxed) && self.rng.below(one_in) == 0 {
            self.clock.sleep(self.rng.duration(MAX_STALL)).await;
        }
    }
}

/// The way from one server to one machine.
#[derive(Clone)]
struct Link {
    agents: Arc<Agents>,
    network: Arc<Network>,
    server: usize,
    machine: usize,
}

fn not_connected() -> ApiError {
    ApiError::Unavailable("the agent is not connected".into())
}

impl Link {
    /// Transfers a message. Returns `None` if the connection breaks.
    async fn transmit(&self, from: usize, to: usize) -> Option<()> {
        self.network.transmit(from, to).await?;
        self.agents.stall(STALL_ONE_IN).await;
        Some(())
    }

    /// Opens a stream, and returns the server's end.
    async fn open(self, agent: Arc<Agent>, volume: Key, request: NodeRequest) -> Result<PodStream, ApiError> {
        self.transmit(self.server, self.machine).await.ok_or_else(not_connected)?;
        let opened = agent.source.open_stream(&name(self.machine), &request).await;
        let opened = opened.map(|stream| self.clone().relay(agent, volume, stream));
        self.transmit(self.machine, self.server).await.ok_or_else(not_connected)?;
        opened
    }

    /// Carries the messages of a stream until either side ends it, and returns the server's end.
    fn relay(self, agent: Arc<Agent>, volume: Key, stream: PodStream) -> PodStream {
        let (input, from_server) = mpsc::channel(1);
        let (to_server, output) = mpsc::channel(1);
        let tasks = agent.tasks.clone();
        let relay = async move {
            tokio::select! {
                biased;
                _ = self.carry_input(from_server, stream.input, &agent, &volume) => {}
                _ = self.carry_output(stream.output, to_server) => {}
            }
        };
        tasks.spawn("stream", Box::pin(relay)).detach();
        PodStream { input: Box::new(ServerInput(input)), output: Box::new(ServerOutput(output)) }
    }

    /// Carries messages to the agent. A real standby is locked from before a round reads the volume until its commit.
    /// A simulated standby has no lock, so of two rounds that overlap, the second one to arrive fails here.
    async fn carry_input(
        &self,
        mut messages: mpsc::Receiver<StreamInput>,
        mut input: Box<dyn StreamSender>,
        agent: &Agent,
        volume: &Key,
    ) -> Option<()> {
        let rounds_before = agent.rounds.lock().get(volume).copied().unwrap_or(0);
        loop {
            let message = messages.recv().await;
            // The end of the stream takes time too.
            self.transmit(self.server, self.machine).await?;
            let message = message?;
            if matches!(message, StreamInput::Data(_)) {
                if self.agents.bug == Some(Bug::UnlockedStandbys) {
                    // Only slow rounds expose this bug.
                    self.agents.stall(2).await;
                } else if agent.rounds.lock().get(volume).is_some_and(|rounds| *rounds > rounds_before) {
                    return None;
                }
                agent.rounds.lock().insert(volume.clone(), rounds_before + 1);
            }
            input.send(message).await;
        }
    }

    async fn carry_output(&self, mut output: Box<dyn StreamReceiver>, server: mpsc::Sender<Output>) -> Option<()> {
        loop {
            let message = output.next().await;
            let is_last = matches!(message, Ok(StreamOutput::End(_)) | Err(_));
            self.transmit(self.machine, self.server).await?;
            server.send(message).await.ok()?;
            if is_last {
                return Some(());
            }
        }
    }
}

#[async_trait]
impl LogSource for Link {
    async fn logs(&self, node: &str, _: &Key, _: LogQuery) -> Result<Box<dyn LogStream>, ApiError> {
        Err(ApiError::NotSupported(format!("the link to node {node} carries only the streams of volumes")))
    }

    async fn open_stream(&self, node: &str, request: &NodeRequest) -> Result<PodStream, ApiError> {
        let agent = self.agents.by_address.lock().get(&self.machine).cloned().ok_or_else(not_connected)?;
        let subject = match request.volume() {
            Some(volume) => Key::cluster(Kind::PersistentVolume, &volume.name),
            None => Key::cluster(Kind::Node, node),
        };
        let open = self.clone().open(agent.clone(), subject, request.clone());
        self.network.run_on(&agent.tasks, open).await.ok_or_else(not_connected)?
    }
}

struct ServerInput(mpsc::Sender<StreamInput>);

#[async_trait]
impl StreamSender for ServerInput {
    async fn send(&mut self, input: StreamInput) {
        let _reported_by_the_output = self.0.send(input).await;
    }
}

struct ServerOutput(mpsc::Receiver<Output>);

#[async_trait]
impl StreamReceiver for ServerOutput {
    async fn next(&mut self) -> Output {
        self.0.recv().await.unwrap_or_else(|| Err(RuntimeError::Unavailable("the connection is broken".into())))
    }
}
