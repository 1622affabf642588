//! The task of a node: it runs the agent, and replaces an agent that has panicked.

use super::{NodePorts, NodeRuntimes};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::Meter;
use steersman_domain::{Backoff, Str};
use steersman_driver::api::logs::LogSource;
use steersman_driver::node_agent::{Agent, AgentConfig, AgentPorts, Ended, Stop};
use steersman_system::spawn;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// Delay before an agent that panicked is restarted.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// Time without a panic after which the delay is reset.
const BACKOFF_RESET_TIME: Duration = Duration::from_secs(600);

/// A running agent.
pub(crate) struct RunningNode {
    pub(crate) name: Str,
    task: JoinHandle<()>,
    ended: bool,
}

impl RunningNode {
    /// Waits until the agent has ended. Cancel safe.
    pub(crate) async fn ended(&mut self) {
        if self.ended {
            return;
        }
        let outcome = (&mut self.task).await;
        self.ended = true;
        if let Err(error) = outcome
            && error.is_panic()
        {
            tracing::error!(%error, "a node agent panicked");
        }
    }

    /// Ends the agent at once. Its pods keep running.
    pub(crate) fn abort(&self) {
        self.task.abort();
    }
}

impl NodePorts {
    /// Starts the agent of a node.
    pub(super) fn start(&self, config: AgentConfig, node: NodeRuntimes, stop: watch::Receiver<Stop>) -> RunningNode {
        let name = config.node_name.clone();
        let ports = AgentPorts {
            client: self.client.clone(),
            runtimes: self.adapters.runtimes_of(&name, node.runtimes),
            metrics: self.metrics.source(),
            clock: self.clock.clone(),
            entropy: self.entropy.clone(),
            spawner: Arc::new(self.spawner.clone()),
            traffic: node.traffic,
            directories: node.directories,
        };
        // Created before the node can get requests.
        let eviction = self.eviction.clone();
        let sysctls = self.allowed_unsafe_sysctls.clone();
        let adapters = self.adapters.clone();
        let clock = self.clock.clone();
        let supervisor = self.supervisor.clone();
        let drivers = node.drivers;
        let node_logs = node.logs;
        let start_turns = self.start_turns.clone();
        let keys = self.keys.clone();
        let process_metrics = self.process_metrics.clone();
        let functions =
            self.functions.as_ref().map(|all| all.for_agent(&ports.runtimes, &all.drain)).unwrap_or_default();
        let new_agent = move || {
            let agent = Agent::supervised(
                config.clone(),
                ports.clone(),
                &|built_in| adapters.monitor(built_in),
                supervisor.clone(),
            )
            .with_functions(functions.clone())
            .with_eviction(eviction.clone())
            .with_start_turns(start_turns.clone())
            .with_unsafe_sysctls(sysctls.clone())
            .with_node_logs(node_logs.clone())
            .with_volume_drivers(drivers.clone());
            keys.iter().cloned().fold(agent, Agent::with_key_generator)
        };
        let first = new_agent();
        let first_logs: Arc<dyn LogSource> = log_source(&first, process_metrics.clone());
        let logs = self.logs.clone();
        logs.register(&name, first_logs.clone());
        let supervisor = self.supervisor.clone();
        let node = name.clone();
        let task = spawn(async move {
            let mut agent = first;
            let mut source = first_logs;
            let mut pause = BACKOFF.first;
            loop {
                let started = clock.monotonic();
                let mut running = JoinSet::new();
                running.spawn(supervisor.watch_polls("agent", Box::pin(run(agent, stop.clone()))));
                // An agent whose main task panicked returns no result.
                let ended = running.join_next().await.and_then(Result::ok).unwrap_or(Ended::Panicked);
                logs.unregister(&name, &source);
                if ended == Ended::Asked || *stop.borrow() != Stop::Run {
                    return;
                }
                if clock.monotonic().saturating_sub(started) > BACKOFF_RESET_TIME {
                    pause = BACKOFF.first;
                }
                tracing::error!(node = %name, ?pause, "a node agent panicked: restarting it, its pods keep running");
                // After a stop request, the next agent has to stop the pods at once.
                let mut requests = stop.clone();
                tokio::select! {
                    biased;
                    _ = requests.wait_for(|request| *request != Stop::Run) => {}
                    () = clock.sleep(pause) => {}
                }
                pause = BACKOFF.after(pause);
                agent = new_agent();
                source = log_source(&agent, process_metrics.clone());
                logs.register(&name, source.clone());
            }
        });
        RunningNode { name: node, task, ended: false }
    }
}

fn log_source(agent: &Agent, process_metrics: Option<Arc<dyn Meter>>) -> Arc<dyn LogSource> {
    match process_metrics {
        Some(metrics) => Arc::new(agent.logs().with_process_metrics(metrics)),
        None => Arc::new(agent.logs()),
    }
}

async fn run(agent: Agent, stop: watch::Receiver<Stop>) -> Ended {
    agent.run(stop).await
}
