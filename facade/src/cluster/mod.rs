//! The composition root: chooses the adapters behind the ports of a cluster, starts them, and stops
//! them in order.

mod access;
mod adapters;
mod addresses;
mod api_server;
mod backup;
mod backup_tasks;
mod builder;
mod cluster_cidr;
mod data_dir_lease;
mod endpoint;
mod former_nodes;
#[cfg(test)]
mod hang_tests;
pub(crate) mod host_ports;
mod kubeconfig;
mod lease;
mod listener;
#[cfg(feature = "raft")]
mod migration;
mod node_holders;
mod nodes;
mod old_state;
mod registration;
pub(crate) mod repositories;
mod restore;
#[cfg(feature = "raft")]
mod several_servers;
#[cfg(any(feature = "postgres", feature = "raft"))]
mod shared_config;
mod start;
mod storage;
mod storage_kind;
mod store_files;
mod tls_san;

use crate::Handle;
use crate::error::StartError;
use crate::functions::{Functions, Registry};
use crate::mocks::Loans;
use crate::network::HostNetwork;
use crate::nodes::local::{KILL_TIMEOUT, RunningNode};
use crate::nodes::provisioned::ProvisionedNodes;
pub use builder::ClusterBuilder;
use data_dir_lease::DataDirLease;
use listener::ApiListener;
pub use restore::Restored;
#[cfg(feature = "raft")]
pub use several_servers::{Servers, ServersBuilder};
use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::Str;
use steersman_domain::ports::{ClusterAdmin, Consensus, Membership};
use steersman_driver::api::Api;
use steersman_driver::node_agent::Stop;
use steersman_http::auth::pki::Authority;
use steersman_http::{ApiService, HttpApi};
pub use storage_kind::{InvalidStorage, Storage};
pub use tls_san::{InvalidTlsSan, TlsSan};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A running cluster.
///
/// It dereferences to [`Handle`], which has the operations on objects: `cluster.apply(…)`,
/// `cluster.list::<Pod>(…)`, `cluster.until(…)`.
///
/// [`Cluster::stop`] shuts it down in order. Dropping it ends everything in this process at once
/// and leaves the processes of pods running, as a crash would. With the feature `testing`, both panic if the
/// expectation of a mock among its adapters was violated or is not met.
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
    admin: Arc<dyn ClusterAdmin>,
    membership: Option<Arc<dyn Membership>>,
    service: ApiService,
    functions: Functions,
    nodes: Vec<RunningNode>,
    /// Names of the nodes of this process, without simulated ones.
    names: Vec<Str>,
    /// The provisioned nodes.
    provisioned: ProvisionedNodes,
    stop_nodes: watch::Sender<Stop>,
    loops: Vec<JoinHandle<()>>,
    data_path: Option<HostNetwork>,
    endpoint: Option<ApiEndpoint>,
    authority: Option<Arc<Authority>>,
    // Released last.
    storage: lease::StoreLease,
    data_dir: Option<DataDirLease>,
    loans: Loans,
}

/// The endpoint of a cluster's API.
struct ApiEndpoint {
    listener: ApiListener,
    /// IP address by which other hosts reach this one.
    host: IpAddr,
    /// The URL of the API for other hosts.
    url: String,
    /// `None` if the certificates are those of another authority.
    kubeconfig: Option<String>,
    kubeconfig_path: Option<PathBuf>,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster")
            .field("address", &self.address())
            .field("data_dir", &self.data_dir())
            .finish_non_exhaustive()
    }
}

impl std::ops::Deref for Cluster {
    type Target = Handle;

    fn deref(&self) -> &Handle {
        &self.handle
    }
}

impl Cluster {
    /// Returns a builder with the defaults: state in memory, no listener, and one node that runs
    /// functions.
    pub fn builder() -> ClusterBuilder {
        ClusterBuilder::new()
    }

    /// Returns the handle with the operations on objects. Clones are cheap and can be passed
    /// around.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Returns the listen address of the API, if it listens.
    pub fn address(&self) -> Option<SocketAddr> {
        self.endpoint.as_ref().map(|endpoint| endpoint.listener.address)
    }

    /// Returns the IP addresses by which clients reach another socket of this process, the one for
    /// other hosts first.
    pub fn addresses_of(&self, socket: SocketAddr) -> Vec<IpAddr> {
        if !socket.ip().is_unspecified() {
            return vec![socket.ip()];
        }
        let advertised = self.endpoint.as_ref().map(|endpoint| endpoint.host).filter(|host| !host.is_loopback());
        let mut all = vec![advertised.unwrap_or_else(|| addresses::host_address(socket))];
        all.extend(crate::nodes::machine::addresses());
        all.push(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST));
        all
    }

    /// Returns the URL of the API for other hosts, `https://HOST:PORT`, if it listens.
    pub fn url(&self) -> Option<String> {
        Some(self.endpoint.as_ref()?.url.clone())
    }

    /// Returns the kubeconfig of an administrator as YAML, if the API listens.
    ///
    /// It holds a private key: treat it as a secret. Its certificate is valid for one year from the
    /// start of the cluster, or until the authority is replaced. The one in the file ([`Cluster::kubeconfig_path`]) is renewed.
    pub fn kubeconfig(&self) -> Option<&str> {
        self.endpoint.as_ref()?.kubeconfig.as_deref()
    }

    /// Returns the path of the kubeconfig file, if there is one. Only the owner of the data
    /// directory can read it.
    pub fn kubeconfig_path(&self) -> Option<&Path> {
        self.endpoint.as_ref()?.kubeconfig_path.as_deref()
    }

    /// Returns the data directory, if the cluster has one.
    pub fn data_dir(&self) -> Option<&Path> {
        self.data_dir.as_ref().map(|data_dir| data_dir.dir.path())
    }

    /// Returns the HTTP API as a service without a socket. Mount it in a router of this process,
    /// behind the host program's own authentication; see [`HttpApi`].
    pub fn http(&self) -> HttpApi {
        HttpApi::new(self.service.clone())
    }

    /// Returns a client of the crate `kube` that calls this cluster in process, as an
    /// administrator. Operators that are written with `kube` run unchanged.
    ///
    /// Call it within a tokio runtime.
    ///
    /// Needs the feature `kube`.
    #[cfg(feature = "kube")]
    pub fn kube_client(&self) -> kube::Client {
        let api = self.http().as_user(steersman_http::User::master("steersman-kube-client"));
        kube::Client::new(steersman_http::InProcess(api), "default")
    }

    /// Returns the content of `/metrics`: all metrics in the Prometheus text format.
    ///
    /// # Errors
    /// When nodes and pods cannot be listed.
    pub async fn metrics_text(&self) -> Result<String, ApiError> {
        self.service.metrics_text().await
    }

    /// Returns the use cases behind the API.
    pub fn api(&self) -> &Arc<Api> {
        &self.api
    }

    /// Returns the leader election of this cluster.
    ///
    /// Servers of one PostgreSQL database and servers that replicate by Raft elect a leader among
    /// them. Any other server is a group of one, whose term and log are in the data directory if
    /// there is one.
    pub fn consensus(&self) -> &Arc<dyn Consensus> {
        &self.consensus
    }

    /// Issues a token with which one server can join this one within `lifetime`; see
    /// [`ClusterBuilder::join`].
    ///
    /// Needs the feature `raft`.
    ///
    /// # Errors
    /// When the store is not replicated ([`Storage::Raft`]), or the token cannot be written.
    #[cfg(feature = "raft")]
    pub async fn invite(&self, lifetime: std::time::Duration) -> Result<steersman_http::JoinToken, ApiError> {
        let authority = self.authority.as_deref().filter(|_| self.membership.is_some());
        let authority = authority.ok_or_else(|| {
            ApiError::NotSupported(
                "servers can only join a replicated store: use \
                Storage::Raft"
                    .into(),
            )
        })?;
        steersman_http::create_join_token(&self.api, authority, (steersman_http::Joins::Server, lifetime)).await
    }

    /// Returns the members of the Raft cluster, if the store is replicated.
    pub fn membership(&self) -> Option<&Arc<dyn Membership>> {
        self.membership.as_ref()
    }

    /// Completes when this server was removed from the Raft cluster, and never otherwise. The only
    /// thing left to do is to stop it.
    pub async fn removed(&self) {
        match &self.membership {
            Some(group) => group.dismissed().await,
            None => std::future::pending().await,
        }
    }

    /// Returns the reason why this server left the Raft cluster, once [`Cluster::removed`] has
    /// completed.
    ///
    /// Needs the feature `raft`.
    #[cfg(feature = "raft")]
    pub fn removal_reason(&self) -> StartError {
        let failure = self.membership.as_ref().and_then(|group| group.failure());
        failure.map_or(crate::GroupError::Dismissed, crate::GroupError::replaced).into()
    }

    /// Returns the port for backup, migration and key rotation. It works while the cluster runs.
    pub fn admin(&self) -> &Arc<dyn ClusterAdmin> {
        &self.admin
    }

    /// Returns the names of the nodes on this machine, whose pods end when the cluster stops.
    /// Simulated nodes are not included.
    pub fn local_nodes(&self) -> impl Iterator<Item = &str> {
        self.names.iter().chain(&self.provisioned.local_names).map(Str::as_str)
    }

    pub(crate) fn node_names(&self) -> &[Str] {
        &self.names
    }

    /// Returns the registry of functions that pods of the runtime `task` can run.
    pub fn functions(&self) -> &Registry {
        &self.functions.registry
    }

    /// Returns the certificate authority of the cluster, if the cluster listens or persists its
    /// state.
    pub fn authority(&self) -> Option<&Authority> {
        self.authority.as_deref()
    }

    /// Returns the certificate authority for programs that sign certificates while the cluster
    /// runs.
    pub fn shared_authority(&self) -> Option<Arc<Authority>> {
        self.authority.clone()
    }

    /// Shuts down in order: pods within their grace period, then the nodes, the API and the control
    /// loops.
    ///
    /// The objects of the pods stay, and the next start runs them again. If the future is dropped,
    /// everything else ends at once.
    pub async fn stop(mut self) {
        self.stop_nodes.send_replace(Stop::StopPods);
        self.stop_all_nodes().await;
        self.shutdown().await;
    }

    /// Shuts down as [`Cluster::stop`] does, until `force` completes: then kills all remaining pods
    /// and ends the rest at once.
    pub async fn stop_or_kill(mut self, force: impl Future<Output = ()>) {
        self.stop_nodes.send_replace(Stop::StopPods);
        let forced = tokio::select! {
            biased;
            () = self.stop_all_nodes() => false,
            () = force => true,
        };
        if !forced {
            return self.shutdown().await;
        }
        self.stop_nodes.send_replace(Stop::KillPods);
        if tokio::time::timeout(KILL_TIMEOUT, self.stop_all_nodes()).await.is_err() {
            tracing::warn!("some pods did not end; the next start adopts them");
        }
    }

    /// Ends this process's part of the cluster, and leaves the processes of pods running. The next
    /// start adopts them.
    pub async fn leave(mut self) {
        self.stop_nodes.send_replace(Stop::LeavePods);
        self.provisioned.leave_pods().await;
        wait_for_nodes(&mut self.nodes).await;
        self.shutdown().await;
    }

    /// Drops the cluster as a crash would, and waits until its store is free.
    #[cfg(feature = "raft")]
    pub(crate) async fn crash(mut self) {
        let mut storage = std::mem::take(&mut self.storage);
        drop(self);
        storage.release().await;
    }

    /// Stops the provisioned nodes and waits for them. Cancel safe. A second call makes them kill
    /// their pods.
    async fn stop_all_nodes(&mut self) {
        tokio::join!(wait_for_nodes(&mut self.nodes), self.provisioned.stop());
    }

    async fn shutdown(&mut self) {
        if let Some(group) = &self.membership {
            // Before the shutdown, while the others still reach this server: they need its vote.
            group.resign().await;
        }
        for task in &self.loops {
            task.abort();
        }
        self.service.stop();
        if let Some(endpoint) = &mut self.endpoint {
            endpoint.listener.close().await;
        }
        let leaves_pods = *self.stop_nodes.borrow() == Stop::LeavePods;
        match &self.data_path {
            Some(network) if leaves_pods => network.leave().await,
            Some(network) => network.shutdown().await,
            None => {}
        }
        self.storage.release().await;
    }
}

/// Waits for the nodes of this process. Cancel safe.
async fn wait_for_nodes(nodes: &mut [RunningNode]) {
    for node in nodes {
        node.ended().await;
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &self.nodes {
            node.abort();
        }
        for task in &self.loops {
            task.abort();
        }
        self.service.stop();
    }
}
