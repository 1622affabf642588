//! State shared by clients and failures: the running servers and how to call them.

use crate::hooks::SimulatorHooks;
use crate::machines::Machines;
use crate::oracle::Oracle;
use crate::plan::Bug;
use crate::revisions;
use crate::trace::Trace;
use crate::volumes::links::Agents;
use parking_lot::{Mutex, MutexGuard};
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use steersman::simulation::SimulatedServers;
use steersman::simulation::hooks::Network;
pub(crate) use steersman::simulation::hooks::Server;
use steersman_domain::ports::Clock as _;
use steersman_driver::virtual_time::{SeededRng, VirtualClock};
use steersman_raft::testing::TaskGroup;

/// Shared state of a simulation.
pub(crate) struct Sim {
    pub(crate) clock: VirtualClock,
    pub(crate) trace: Trace,
    pub(crate) bug: Option<Bug>,
    pub(crate) servers: SimulatedServers,
    pub(crate) agents: Arc<Agents>,
    oracle: Arc<Mutex<Oracle>>,
    machines: Mutex<Option<Arc<Machines>>>,
    over: Mutex<bool>,
}

impl Sim {
    pub(crate) fn new(clock: VirtualClock, hooks: &SimulatorHooks, servers: SimulatedServers) -> Arc<Self> {
        let trace = hooks.trace.clone();
        let oracle = hooks.oracle.clone();
        let agents = hooks.agents.clone();
        let machines = Mutex::default();
        Arc::new(Sim { clock, trace, bug: hooks.bug, servers, agents, oracle, machines, over: Mutex::default() })
    }

    /// Sets the machines that the oracle checks; `None` checks none.
    pub(crate) fn observe(&self, machines: Option<Arc<Machines>>) {
        *self.machines.lock() = machines;
    }

    pub(crate) fn oracle(&self) -> MutexGuard<'_, Oracle> {
        self.oracle.lock()
    }

    /// Reports a violation.
    pub(crate) fn violation(&self, message: String) {
        self.trace.record(format_args!("VIOLATION: {message}"));
        self.oracle().violations.push(message);
    }

    pub(crate) fn network(&self) -> &Network {
        self.servers.network()
    }

    /// Returns the running servers.
    pub(crate) fn running(&self) -> Vec<Server> {
        self.network().running()
    }

    /// Returns a random running server.
    pub(crate) fn random_server(&self, rng: &SeededRng) -> Option<Server> {
        let servers = self.running();
        let at = rng.below(servers.len());
        servers.into_iter().nth(at)
    }

    /// Lets the oracle check all running servers and all new revisions.
    pub(crate) async fn check(&self) {
        let running = self.running();
        self.oracle().check_members(&running);
        revisions::catch_up(self, &running).await;
        let machines = self.machines.lock().clone();
        if let Some(machines) = machines {
            let pods = machines.running_pods().await;
            for (pod, instances) in &pods {
                if pod.starts_with("db-") && instances.len() > 1 {
                    self.violation(format!("{pod} is unique, and runs on several nodes"));
                }
            }
            let violations = self.oracle().databases.check_and_commit(&pods, &machines.disks);
            violations.into_iter().for_each(|violation| self.violation(violation));
        }
    }

    /// Calls a server in its own task, so that a crash cancels the call. `None` means that the
    /// server crashed or timed out.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        tasks: &TaskGroup,
        request: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        self.network().run_on(tasks, request).await
    }

    /// Ends all clients.
    pub(crate) fn end(&self) {
        *self.over.lock() = true;
    }

    pub(crate) fn is_over(&self) -> bool {
        *self.over.lock()
    }
}

/// Returns the output of a future, or `None` after a timeout.
pub(crate) async fn timeout<T>(clock: &VirtualClock, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    let mut end = clock.sleep(limit);
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(value) => Poll::Ready(Some(value)),
        Poll::Pending => end.as_mut().poll(context).map(|()| None),
    })
    .await
}
