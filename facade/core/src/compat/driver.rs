//! The cluster behind the synchronous interface: a live one on threads of its own, or a simulated
//! one that runs only during calls.
//!
//! Callers wait on a channel or a lock and never enter an executor, so they can be on any thread.

use super::{AsyncOrchestrator, StartError};
use crate::simulation::{SimulatedCluster, Simulation, SimulationBuilder};
use crate::{Cluster, ClusterBuilder, Snapshot};
use parking_lot::Mutex;
use std::future::Future;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, ThreadId};
use std::time::Duration;
use steersman_domain::Node;
use steersman_driver::node_agent::Stop;
use steersman_driver::spawner::Task;
use tokio::runtime::{Builder, Handle};
use tokio::sync::watch;

/// Time that the nodes of a new cluster have to become ready. It normally takes milliseconds.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// Grace period of pods when an orchestrator is dropped.
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// Maximum time that a drop blocks, for pods that must be killed and functions that block their
/// thread.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Unoptimised builds of deeply nested async code need more than the default stack.
const STACK_SIZE: usize = 16 << 20;

/// A cluster and its executor.
pub(super) enum ClusterDriver {
    Live(Live),
    Simulated(Simulated),
}

impl ClusterDriver {
    /// Runs a task in the cluster and returns its result. `None` if the cluster has ended, or the
    /// caller is one of its own tasks.
    pub(super) fn call<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> Option<T> {
        match self {
            ClusterDriver::Live(live) => live.call(task),
            ClusterDriver::Simulated(simulated) => simulated.call(task),
        }
    }
}

/// A cluster on threads of its own. One runs the cluster and the others its functions, so that a
/// function which blocks here does not block what it waits for.
pub(super) struct Live {
    runtime: Handle,
    /// `StopPods` after a request to stop, and `KillPods` after a drop. Its receiver lives until everything has ended.
    stop: watch::Sender<Stop>,
    /// Closed when everything has ended, for callers that block.
    ended: Mutex<Receiver<()>>,
}

type StartResult = Result<(AsyncOrchestrator, Handle), StartError>;

impl Live {
    pub(super) fn start(cluster: ClusterBuilder) -> Result<(AsyncOrchestrator, Self), StartError> {
        Self::spawn(move |started, stopped| run_cluster(cluster, started, stopped))
    }

    /// Starts a thread for the connection to an existing cluster.
    #[cfg(feature = "kube")]
    pub(super) fn connect(
        kubeconfig: Option<std::path::PathBuf>,
        context: Option<String>,
    ) -> Result<(AsyncOrchestrator, Self), StartError> {
        Self::spawn(move |started, stopped| match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime.block_on(async {
                let handle = crate::Handle::connect(kubeconfig.as_deref(), context.as_deref()).await;
                let handle = handle.map_err(|error| StartError::Cluster(error.into()));
                let _ = started.send(handle.map(|it| (AsyncOrchestrator::on_existing(&it), Handle::current())));
                let _ = stopped.wait_for(|stop| *stop != Stop::Run).await;
            }),
            Err(error) => drop(started.send(Err(StartError::Threads(error)))),
        })
    }

    fn spawn(
        run: impl FnOnce(&Sender<StartResult>, &mut watch::Receiver<Stop>) + Send + 'static,
    ) -> Result<(AsyncOrchestrator, Self), StartError> {
        let (started_tx, started_rx) = channel::<StartResult>();
        let (stop, mut stopped) = watch::channel(Stop::Run);
        let (end, ended) = channel();
        let body = move || {
            run(&started_tx, &mut stopped);
            drop::<Sender<()>>(end);
        };
        let thread = thread::Builder::new().name("orchestrator".into()).stack_size(STACK_SIZE);
        thread.spawn(body).map_err(StartError::Threads)?;
        let lost = || Err(StartError::Threads(std::io::Error::other("the cluster thread exited")));
        let (orchestrator, runtime) = started_rx.recv().unwrap_or_else(|_| lost())?;
        Ok((orchestrator, Live { runtime, stop, ended: Mutex::new(ended) }))
    }

    fn call<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let (output, receiver) = channel();
        let task: Task = Box::pin(async move {
            // The caller waits for the result, unless its thread has ended.
            let _ = output.send(task.await);
        });
        self.runtime.spawn(task);
        receiver.recv().ok()
    }

    pub(super) fn stop(&self) {
        self.stop.send_replace(Stop::StopPods);
        // The channel closes without a message.
        let _ = self.ended.lock().recv();
    }

    pub(super) async fn stop_async(&self) {
        self.stop.send_replace(Stop::StopPods);
        self.stop.closed().await;
    }
}

/// Runs a cluster from start to stop.
fn run_cluster(cluster: ClusterBuilder, started_tx: &Sender<StartResult>, stopped: &mut watch::Receiver<Stop>) {
    let executors = Builder::new_current_thread().enable_all().build().and_then(|runtime| {
        let functions = Builder::new_multi_thread().thread_name("functions").enable_all().build()?;
        Ok((runtime, functions))
    });
    let (runtime, functions) = match executors {
        Ok(executors) => executors,
        Err(error) => {
            let _ = started_tx.send(Err(StartError::Threads(error)));
            return;
        }
    };
    runtime.block_on(async {
        let cluster = match start(cluster.functions_on(functions.handle().clone())).await {
            Ok(cluster) => cluster,
            Err(error) => {
                let _ = started_tx.send(Err(error));
                return;
            }
        };
        let _ = started_tx.send(Ok((AsyncOrchestrator::from(&cluster), Handle::current())));
        // A dropped sender also means stop.
        let _ = stopped.wait_for(|stop| *stop != Stop::Run).await;
        let force = async {
            let _ = stopped.wait_for(|stop| *stop == Stop::KillPods).await;
            tokio::time::sleep(STOP_GRACE_PERIOD).await;
            tracing::warn!("killing the pods of a dropped orchestrator: call `stop` to give them their grace period");
        };
        cluster.stop_or_kill(force).await;
    });
    functions.shutdown_timeout(STOP_GRACE_PERIOD);
}

/// Starts a cluster, and waits until its nodes are ready.
async fn start(cluster: ClusterBuilder) -> Result<Cluster, StartError> {
    let cluster = cluster.start().await?;
    let names = cluster.node_names();
    let ready = |snapshot: &Snapshot| {
        names.iter().all(|name| snapshot.get::<Node>("", name).is_some_and(|node| node.is_ready()))
    };
    cluster.until("all nodes are ready", READY_TIMEOUT, ready).await?;
    Ok(cluster)
}

impl Drop for Live {
    fn drop(&mut self) {
        self.stop.send_replace(Stop::KillPods);
        let ended = self.ended.get_mut();
        // The channel closes without a message. A slower shutdown completes in the background.
        let _ = ended.recv_timeout(STOP_TIMEOUT);
    }
}

/// A cluster in virtual time.
pub(super) struct Simulated {
    /// `None` once it is stopped.
    simulation: Mutex<Option<Simulation>>,
    cluster: SimulatedCluster,
    /// The thread that runs the cluster during a call.
    running_on: Arc<Mutex<Option<ThreadId>>>,
}

impl Simulated {
    pub(super) fn start(simulation: SimulationBuilder) -> Result<(AsyncOrchestrator, Self), StartError> {
        let simulation = simulation.start()?;
        let cluster = simulation.cluster().clone();
        let orchestrator = AsyncOrchestrator::from(&cluster);
        Ok((orchestrator, Simulated { simulation: Mutex::new(Some(simulation)), cluster, running_on: Arc::default() }))
    }

    pub(super) fn stop(&self) {
        if self.call(self.cluster.stop_agents()).is_some() {
            self.simulation.lock().take();
        }
    }

    fn call<T: Send>(&self, task: impl Future<Output = T> + Send) -> Option<T> {
        let running_on = || self.running_on.lock();
        if *running_on() == Some(thread::current().id()) {
            tracing::error!(
                "a simulated cluster cannot be called synchronously from its own tasks: use \
                    KubernetesOrchestrator::as_async there"
            );
            return None;
        }
        let mut simulation = self.simulation.lock();
        let output = simulation.as_mut()?.run(async move |_| {
            *running_on() = Some(thread::current().id());
            let output = task.await;
            *running_on() = None;
            output
        });
        output.map_err(|stalled| tracing::error!(%stalled, "the simulated cluster returned no result")).ok()
    }
}
