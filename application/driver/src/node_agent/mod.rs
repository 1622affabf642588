//! The node agent: runs the pods that are bound to its node. It watches them, determines the next
//! step of each with a pure state machine (`next`), executes it through a [`Runtime`], and writes
//! the result into the pod status.
//!
//! The agent uses the regular API and stores nothing on disk. After a restart or crash it recovers
//! from the objects and from the containers that the runtimes still run. It runs the probes of
//! containers. Without a readiness probe, the declared ports must accept connections, with a time
//! limit. If a runtime has images, the agent pulls them and has unused ones collected.
//!
//! | Modules | Job |
//! |---|---|
//! | `core` | the pods of the node and the writes of their statuses; it knows no feature |
//! | `fence`, `health`, `images`, `metrics`, `network`, `pod_logs`, `pressure`, `volumes` | the features, each with its state |
//! | `features` | the list of the features, through which the tasks reach them |
//! | `pods`, `worker`, `heartbeat`, `requests`, `shutdown` | the tasks, which `agent` starts |

mod agent;
mod config;
mod core;
mod features;
mod fence;
mod functions;
mod health;
mod heartbeat;
mod images;
mod metrics;
mod network;
mod panic_monitor;
mod pod_logs;
mod pods;
mod pressure;
mod requests;
mod shutdown;
mod volumes;
mod worker;

pub(crate) mod simulated;
#[cfg(test)]
mod tests;

pub use crate::node_agent::simulated::behavior::{
    CPU, EXIT_CODE, MEMORY, READY_AFTER, RUN_FOR, STOP_AFTER, SimulatedLife, UNWELL_AFTER,
};
pub use crate::node_agent::simulated::directories::SimulatedDirectories;
pub use crate::node_agent::simulated::images::{PublishedImage, SimulatedImages};
pub use crate::node_agent::simulated::runtime::{Script, SimulatedConfig, SimulatedRuntime};
use crate::spawner::Spawner;
pub use agent::Agent;
pub use config::AgentConfig;
pub use functions::HostFunctions;
pub(crate) use health::probe_action;
pub use heartbeat::LEASE_NAMESPACE;
pub use metrics::Unmeasured;
pub use network::{NoTraffic, TrafficDrain};
pub use requests::AgentLogs;
use std::sync::Arc;
use steersman_application::client::Client;
pub use steersman_application::pod::config::expand;
use steersman_domain::ports::{Clock, Entropy, MetricsSource, Runtime, VolumeDirectories};

/// Stop request for an agent, sent through a watch channel with the initial value `Run`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stop {
    /// Keep running.
    #[default]
    Run,
    /// Stop all pods gracefully and keep their objects, so that the next agent restarts them. Then
    /// return.
    StopPods,
    /// Like `StopPods`, but without a grace period, also for pods that are already stopping.
    KillPods,
    /// Return at once and leave all pods running for the next agent to adopt.
    LeavePods,
}

/// Cause of an agent's exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// By request.
    Asked,
    /// One of its tasks panicked. Its pods keep running; a new agent on the same ports adopts them.
    Panicked,
}

/// Ports that an agent depends on.
#[derive(Clone)]
pub struct AgentPorts {
    /// The API.
    pub client: Arc<dyn Client>,
    /// One per handler; the last one wins.
    pub runtimes: Vec<Arc<dyn Runtime>>,
    /// Source of pod usage; `None`: each runtime measures its own pods.
    pub metrics: Option<Arc<dyn MetricsSource>>,
    /// Clock.
    pub clock: Arc<dyn Clock>,
    /// Random source.
    pub entropy: Arc<dyn Entropy>,
    /// Spawner for its tasks.
    pub spawner: Arc<dyn Spawner>,
    /// Removes pods from the proxies before they stop.
    pub traffic: Arc<dyn TrafficDrain>,
    /// Creates directories for claims; `None`: unsupported on this node.
    pub directories: Option<Arc<dyn VolumeDirectories>>,
}

impl std::fmt::Debug for AgentPorts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let handlers: Vec<&str> = self.runtimes.iter().map(|r| r.handler()).collect();
        f.debug_struct("AgentPorts").field("runtimes", &handlers).finish_non_exhaustive()
    }
}
