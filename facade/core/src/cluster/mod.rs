//! The composition root: picks an adapter for each of the cluster's ports, starts the adapters, and stops them in
//! order. Everything that the `server` feature adds lives in the `server` module.

mod adapters;
mod api_server;
mod builder;
mod departure;
#[cfg(test)]
mod hang_tests;
pub(crate) mod host_ports;
mod jobs;
mod node_holders;
mod nodes;
mod registration;
#[cfg_attr(not(feature = "server"), path = "no_server.rs")]
pub(crate) mod server;
#[cfg(feature = "server")]
mod server_options;
#[cfg(any(feature = "raft", feature = "replication"))]
mod servers_builder;
mod start;
mod storage;
mod storage_kind;
#[cfg(feature = "server")]
pub(crate) mod tls_san;

use crate::Handle;
use crate::error::StartError;
use crate::functions::{Functions, Registry};
use crate::mocks::Loans;
use crate::nodes::local::{KILL_TIMEOUT, RunningNode};
pub use builder::ClusterBuilder;
use server::Server;
#[cfg(any(feature = "raft", feature = "replication"))]
pub use servers_builder::ServersBuilder;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::ports::{Consensus, Membership};
use steersman_driver::api::Api;
use steersman_driver::jobs::JobHost;
use steersman_driver::node_agent::Stop;
use steersman_store::StoreLease;
pub use storage_kind::{InvalidStorage, Storage};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// How long a background job may continue after [`Cluster::stop`] has signalled it. Pods get the same time by default.
const JOB_GRACE: Duration = Duration::from_secs(30);

/// How long [`Cluster::shutdown`] waits for a database after its deadline.
const SHUTDOWN_MARGIN: Duration = Duration::from_millis(1800);

/// A running cluster.
///
/// `Cluster` dereferences to [`Handle`], so you can work with objects directly: `cluster.apply(…)`,
/// `cluster.list::<Pod>(…)`, `cluster.until(…)`.
///
/// Call [`Cluster::shutdown`] or [`Cluster::stop`] to exit gracefully. Dropping the cluster behaves like a crash: everything in this
/// process stops immediately, and pod processes keep running. With the `testing` feature, both stopping and dropping
/// panic if a mock adapter has a violated or unmet expectation, or if a function called a mock against its
/// expectations.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
/// let cluster = steersman::Cluster::builder().start().await?;
/// cluster.apply("{apiVersion: v1, kind: Namespace, metadata: {name: shop}}").await?;
/// cluster.stop().await;
/// # Ok(()) }
/// ```
pub struct Cluster {
    handle: Handle,
    api: Arc<Api>,
    consensus: Arc<dyn Consensus>,
    membership: Option<Arc<dyn Membership>>,
    functions: Functions,
    /// `None` if this process has no node for functions.
    job_host: Option<JobHost>,
    /// True if the nodes cannot run containers or processes, and so keep nothing on this machine.
    has_only_functions: bool,
    shares_database: bool,
    nodes: Vec<RunningNode>,
    /// Names of the nodes of this process, without simulated ones.
    names: Vec<Str>,
    stop_nodes: watch::Sender<Stop>,
    loops: Vec<JoinHandle<()>>,
    // Released last.
    storage: StoreLease,
    server: Server,
    loans: Loans,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").field("server", &self.server).finish_non_exhaustive()
    }
}

impl std::ops::Deref for Cluster {
    type Target = Handle;

    fn deref(&self) -> &Handle {
        &self.handle
    }
}

impl Cluster {
    /// Returns a builder with the default settings: in-memory state, no listener, and one node that runs functions.
    pub fn builder() -> ClusterBuilder {
        ClusterBuilder::new()
    }

    /// Returns the handle for working with objects. It is cheap to clone and pass around.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Returns the use cases that implement the API.
    pub fn api(&self) -> &Arc<Api> {
        &self.api
    }

    /// Returns this cluster's leader election.
    ///
    /// Servers that share a PostgreSQL database or replicate with Raft elect a leader among themselves. Any other
    /// server forms a single-member group, and keeps its term and log in the data directory if it has one.
    pub fn consensus(&self) -> &Arc<dyn Consensus> {
        &self.consensus
    }

    /// Returns the members of the Raft cluster, if the store is replicated.
    pub fn membership(&self) -> Option<&Arc<dyn Membership>> {
        self.membership.as_ref()
    }

    /// Completes only if this server is removed from the Raft cluster. After that, all you can do is stop it.
    pub async fn removed(&self) {
        match &self.membership {
            Some(group) => group.dismissed().await,
            None => std::future::pending().await,
        }
    }

    /// Returns the names of the nodes on this machine, excluding simulated nodes. Their pods stop when the cluster
    /// stops.
    pub fn local_nodes(&self) -> impl Iterator<Item = &str> {
        self.names.iter().chain(self.server.local_nodes()).map(Str::as_str)
    }

    pub(crate) fn node_names(&self) -> &[Str] {
        &self.names
    }

    /// Returns the registry of functions available to pods that use the `task` runtime.
    pub fn functions(&self) -> &Registry {
        &self.functions.registry
    }

    /// Stops taking new jobs, waits up to `deadline` for the running ones to finish, and then stops the cluster like
    /// [`Cluster::stop`]. Workers get the stop signal immediately, and are replaced on other hosts.
    ///
    /// A function that is still running at the deadline is dropped. Its job runs again, on another host or after a
    /// restart, without using up an attempt. Queued jobs stay in the store, and you can keep submitting jobs until this
    /// method returns. If the store is in memory, it keeps starting queued jobs until the deadline, and warns about the rest.
    ///
    /// If a PostgreSQL store is unreachable, this still returns within two seconds of the deadline, unless pods with
    /// containers or processes need longer to stop. Without a data directory, the host's nodes are deleted, unless they have
    /// been labelled, tainted or cordoned, or have pods without a controller.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let cluster = steersman::Cluster::builder().start().await?;
    /// cluster.shutdown(std::time::Duration::from_secs(30)).await;
    /// # Ok(()) }
    /// ```
    pub async fn shutdown(mut self, deadline: Duration) {
        let mut cutoff = std::pin::pin!(tokio::time::sleep(deadline.saturating_add(SHUTDOWN_MARGIN)));
        let may_hang = self.shares_database;
        // Whatever is left of the functions stops when the cluster is dropped, but processes would keep running.
        let can_abandon_nodes = may_hang && self.has_only_functions;
        tokio::select! {
            biased;
            () = self.drain(deadline) => {}
            () = &mut cutoff, if can_abandon_nodes => return warn_of_unfinished_shutdown(),
        }
        let margin = tokio::time::Instant::now() + SHUTDOWN_MARGIN;
        if !can_abandon_nodes && cutoff.deadline() < margin {
            cutoff.as_mut().reset(margin);
        }
        tokio::select! {
            biased;
            () = self.close() => {}
            () = cutoff, if may_hang => warn_of_unfinished_shutdown(),
        }
    }

    /// Lets jobs finish, stops the nodes, and removes those that will not come back.
    async fn drain(&mut self, deadline: Duration) {
        let is_in_memory = self.handle.job_client().is_ok_and(|jobs| jobs.ports().store.is_in_memory());
        self.functions.drain.send_replace(Some(deadline));
        let jobs = async {
            match &self.job_host {
                Some(host) if is_in_memory => host.control().empty_queues(deadline).await,
                Some(host) => host.control().drain(deadline).await,
                None => {}
            }
        };
        tokio::join!(jobs, wait_for_nodes(&mut self.nodes));
        self.stop_nodes.send_replace(Stop::StopPods);
        self.stop_all_nodes(Duration::ZERO).await;
        if self.has_only_functions
            && !is_in_memory
            && let Err(error) = departure::remove_nodes(&self.handle, &self.names).await
        {
            tracing::warn!(%error, "failed to remove this host's nodes");
        }
    }

    /// Stops the cluster. Pods get the stop signal and their grace period first, and then the nodes, the API and the
    /// control loops stop. To let running jobs finish without a stop signal, use [`Cluster::shutdown`].
    ///
    /// A job that finishes within its grace period keeps its result. Other pods run again on the next start. If you drop
    /// the future, whatever is left stops immediately.
    pub async fn stop(mut self) {
        self.stop_nodes.send_replace(Stop::StopPods);
        self.stop_all_nodes(JOB_GRACE).await;
        self.close().await;
    }

    /// Shuts down like [`Cluster::stop`], but if `force` completes first, kills the remaining pods and stops everything
    /// else immediately.
    pub async fn stop_or_kill(mut self, force: impl Future<Output = ()>) {
        self.stop_nodes.send_replace(Stop::StopPods);
        let forced = tokio::select! {
            biased;
            () = self.stop_all_nodes(JOB_GRACE) => false,
            () = force => true,
        };
        if !forced {
            return self.close().await;
        }
        self.stop_nodes.send_replace(Stop::KillPods);
        if tokio::time::timeout(KILL_TIMEOUT, self.stop_all_nodes(Duration::ZERO)).await.is_err() {
            tracing::warn!("some pods did not stop; they will be adopted on the next start");
        }
    }

    /// Stops this process's part of the cluster but leaves pod processes running. The next start adopts them.
    pub async fn leave(mut self) {
        self.stop_nodes.send_replace(Stop::LeavePods);
        stop_jobs(self.job_host.as_ref(), Duration::ZERO).await;
        self.server.leave_pods().await;
        wait_for_nodes(&mut self.nodes).await;
        self.close().await;
    }

    /// Stops the provisioned nodes and waits for them. Cancel safe. A second call makes them kill
    /// their pods. Background jobs get `job_grace` to finish.
    async fn stop_all_nodes(&mut self, job_grace: Duration) {
        tokio::join!(
            stop_jobs(self.job_host.as_ref(), job_grace),
            wait_for_nodes(&mut self.nodes),
            self.server.stop_nodes()
        );
    }

    async fn close(&mut self) {
        if let Some(group) = &self.membership {
            // Before the shutdown, while the others still reach this server: they need its vote.
            group.resign().await;
        }
        for task in &self.loops {
            task.abort();
        }
        self.handle.mark_stopped();
        let leaves_pods = *self.stop_nodes.borrow() == Stop::LeavePods;
        self.server.close(leaves_pods).await;
        self.storage.release().await;
    }
}

async fn stop_jobs(host: Option<&JobHost>, grace: Duration) {
    if let Some(host) = host {
        host.control().stop(grace).await;
    }
}

fn warn_of_unfinished_shutdown() {
    tracing::warn!(
        "the store did not respond during the shutdown: other hosts will take over once this host's leases expire"
    );
}

/// Waits for the nodes of this process. Cancel safe.
async fn wait_for_nodes(nodes: &mut [RunningNode]) {
    for node in nodes {
        node.ended().await;
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.job_host = None;
        self.handle.mark_stopped();
        for node in &self.nodes {
            node.abort();
        }
        for task in &self.loops {
            task.abort();
        }
        // The function's own panic only failed its pod or its job, so the test would pass.
        if let Some(failure) = self.functions.registry.take_mock_failure()
            && !std::thread::panicking()
        {
            panic!("a function called a mock against its expectations: {failure}");
        }
    }
}
