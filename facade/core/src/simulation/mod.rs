//! Runs a whole cluster in virtual time. The API, controllers, scheduler, compaction and any number of node agents all
//! share one thread, and use no sockets, processes or files.
//!
//! Time skips ahead whenever no task can run, so an hour of rollouts and backoffs takes milliseconds. Runs are
//! deterministic: the same seed produces the same revisions at the same times, and a different seed interleaves
//! concurrent tasks differently.
//!
//! Use it to test operators, platforms or Steersman itself. Tests are ordinary async code, and use the same
//! [`Handle`](crate::Handle) as a live cluster.
//!
//! ```
//! use std::time::Duration;
//! use steersman::domain::{Pod, ports::Clock};
//! use steersman::simulation::{Simulation, size};
//!
//! const WEB: &str = "
//! apiVersion: apps/v1
//! kind: Deployment
//! metadata: {name: web}
//! spec:
//!   replicas: 3
//!   selector: {matchLabels: {app: web}}
//!   template:
//!     metadata: {labels: {app: web}}
//!     spec: {containers: [{name: main, image: web}]}
//! ";
//!
//! let mut simulation = Simulation::builder().seed(7).nodes(3, size(8, 16)).start()?;
//! simulation.run(async |cluster| {
//!     cluster.apply(WEB).await?;
//!     let serves = |snapshot: &steersman::Snapshot| {
//!         snapshot.all::<Pod>().filter(|pod| pod.is_ready()).count() == 3
//!     };
//!     cluster.until("all pods are ready", Duration::from_secs(60), serves).await?;
//!     cluster.lose_node("node-1")?;
//!     cluster.until("a pod is missing", Duration::from_secs(60), |snapshot| !serves(snapshot)).await?;
//!     cluster.until("it is replaced", Duration::from_secs(600), serves).await?;
//!     Ok::<(), Box<dyn std::error::Error + Send + Sync>>(())
//! })??;
//! println!("{}", simulation.cluster().trace());
//! # Ok::<(), Box<dyn std::error::Error + Send + Sync>>(())
//! ```
//!
//! Limitations:
//!
//! - Containers are simulated ([`SimulationBuilder::life`]); real programs do not run.
//! - Code in a simulation must not await real sockets, timers or threads.
//! - `tokio::select!` must be `biased`, because the seed does not control its random polling order.

mod builder;
mod cluster;
mod from_cluster;
mod lines;
mod link;
mod linked_agent;
mod linked_jobs;
mod names;
mod nodes;
mod provisioner;
mod record;
#[cfg(any(feature = "raft", all(feature = "replication", feature = "testing")))]
mod servers;
mod trace;

use crate::Timeout;
pub use crate::nodes::declared::SimulatedNode;
pub use builder::{SimulationBuilder, StartError, size};
pub use cluster::SimulatedCluster;
pub use nodes::{FaultError, Life, RuntimeFactory, RuntimeSeat};
#[cfg(any(feature = "raft", all(feature = "replication", feature = "testing")))]
pub use servers::{RaftSimulation, SimulatedServers, hooks};
use std::time::Duration;
use steersman_application::snapshot::Snapshot;
pub use steersman_driver::node_agent::SimulatedLife;
use steersman_driver::virtual_time::Executor;
pub use steersman_driver::virtual_time::{Order, SeededRng, Stalled};
pub use trace::{Entry, Names, Trace, TraceHash};

/// Stack size of a run. Unoptimised builds of deeply nested async code need more than the default
/// of a test thread.
const STACK_SIZE: usize = 16 << 20;

/// A simulated cluster and its executor. The cluster only makes progress while you are calling one of these methods.
///
/// ```
/// use std::time::Duration;
///
/// let mut simulation = steersman::simulation::Simulation::builder().seed(7).start()?;
/// simulation.run_for(Duration::from_secs(600))?;
/// assert!(simulation.cluster().now() >= Duration::from_secs(600));
/// # Ok::<(), steersman::simulation::StartError>(())
/// ```
pub struct Simulation {
    // Dropped first, since its tasks belong to the cluster.
    executor: Executor,
    cluster: SimulatedCluster,
    _repositories: Option<crate::host_repositories::OpenRepositories>,
    _loans: crate::mocks::Loans,
}

impl Drop for Simulation {
    fn drop(&mut self) {
        self.cluster.disconnect_agents();
    }
}

impl std::fmt::Debug for Simulation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Simulation").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

/// An error returned when a simulation does not reach the requested state.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// No task can run any more, or the run never ends.
    #[error(transparent)]
    Stalled(#[from] Stalled),
    /// The condition was not met in time.
    #[error(transparent)]
    Timeout(#[from] Timeout),
}

/// Runs a closure on a thread with room for deeply nested futures, and passes on its panic.
fn on_large_stack<T: Send>(run: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("simulation".into()).stack_size(STACK_SIZE);
        let thread = thread.spawn_scoped(scope, run).expect("a thread can be started");
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

impl Simulation {
    /// Returns a builder that defaults to three nodes and a seed of 0.
    pub fn builder() -> SimulationBuilder {
        SimulationBuilder::new()
    }

    /// Returns the cluster.
    pub fn cluster(&self) -> &SimulatedCluster {
        &self.cluster
    }

    /// Runs a test, or part of one, against the cluster and returns its result. The cluster only makes progress during
    /// this call, and the next run picks up where this one left off.
    ///
    /// The test runs on a separate thread while the caller blocks, so you can call this from `main`, a `#[test]` or a
    /// `#[tokio::test]`. If the test panics, the panic propagates to the caller.
    ///
    /// # Errors
    /// Fails if the test cannot finish, either because no task can run or because the virtual time limit is reached.
    ///
    /// # Panics
    /// Panics if the thread cannot be spawned.
    pub fn run<T: Send>(&mut self, test: impl AsyncFnOnce(&SimulatedCluster) -> T + Send) -> Result<T, Stalled> {
        let Simulation { executor, cluster, .. } = self;
        on_large_stack(move || executor.run(test(cluster)))
    }

    /// Runs the cluster for `duration` of virtual time.
    ///
    /// # Errors
    /// Same as [`Simulation::run`].
    pub fn run_for(&mut self, duration: Duration) -> Result<(), Stalled> {
        self.run(async |cluster| cluster.sleep(duration).await)
    }

    /// Runs the cluster until a condition holds. `timeout` is in virtual time.
    ///
    /// # Errors
    /// Same as [`SimulatedCluster::until`] and [`Simulation::run`].
    pub fn run_until(
        &mut self,
        description: &str,
        timeout: Duration,
        condition: impl Fn(&Snapshot) -> bool + Send + Sync,
    ) -> Result<Snapshot, RunError> {
        Ok(self.run(async |cluster| cluster.until(description, timeout, &condition).await)??)
    }

    /// Returns the history so far. Its [`hash`](Trace::hash) depends only on the seed and the test.
    pub fn trace(&self) -> Trace {
        self.cluster.trace()
    }

    /// Returns the number of executor steps so far.
    pub fn steps(&self) -> u64 {
        self.executor.steps()
    }
}
