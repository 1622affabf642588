//! The parts of a server: the HTTP API with its certificates, the data directory, nodes with processes and
//! containers, their network, and backups.

mod access;
mod addresses;
mod backup;
mod backup_tasks;
mod cluster_cidr;
mod cluster_settings;
mod data_dir_lease;
mod endpoint;
mod former_nodes;
mod kubeconfig;
mod listener;
mod nodes;
mod options;
mod repository_task;
mod restore;
#[cfg(feature = "replication")]
mod several_servers;
#[cfg(any(feature = "postgres", feature = "replication"))]
mod shared_config;
mod start;
mod storage;
mod store_files;

use super::{Cluster, ClusterBuilder, StartError, Storage};
use crate::nodes::provisioned::ProvisionedNodes;
use data_dir_lease::DataDirLease;
use listener::ApiListener;
pub use restore::Restored;
#[cfg(feature = "replication")]
pub use several_servers::Servers;
pub(super) use start::start;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::snapshot::Snapshot;
use steersman_domain::ports::ClusterAdmin;
use steersman_domain::{Service, Str};
use steersman_driver::host_network::HostNetwork;
use steersman_http::auth::pki::{Authority, ServingTls};
use steersman_http::{ApiService, HttpApi};

/// Maximum wait for the Service `kubernetes`. It is below the timeout of the TLS handshakes that
/// wait with it.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(5);

/// These parts of a running cluster.
pub(super) struct Server {
    admin: Arc<dyn ClusterAdmin>,
    service: ApiService,
    provisioned: ProvisionedNodes,
    data_path: Option<Box<dyn HostNetwork>>,
    endpoint: Option<ApiEndpoint>,
    authority: Option<Arc<Authority>>,
    // Released last.
    data_dir: Option<DataDirLease>,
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

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server")
            .field("address", &self.endpoint.as_ref().map(|endpoint| endpoint.listener.address))
            .field("data_dir", &self.data_dir.as_ref().map(|data_dir| data_dir.dir.path()))
            .finish_non_exhaustive()
    }
}

impl Server {
    /// Returns the provisioned nodes on this machine.
    pub(super) fn local_nodes(&self) -> &[Str] {
        &self.provisioned.local_names
    }

    /// Stops those nodes and waits for them. Cancel safe. A second call makes them kill their pods.
    pub(super) async fn stop_nodes(&mut self) {
        self.provisioned.stop().await;
    }

    /// Stops those nodes, and leaves their pods running.
    pub(super) async fn leave_pods(&mut self) {
        self.provisioned.leave_pods().await;
    }

    /// Ends the API and the network.
    pub(super) async fn close(&mut self, leaves_pods: bool) {
        self.service.stop();
        steersman_http::save_trends(&self.service).await;
        if let Some(endpoint) = &mut self.endpoint {
            endpoint.listener.close().await;
        }
        match &self.data_path {
            Some(network) if leaves_pods => network.leave().await,
            Some(network) => network.shutdown().await,
            None => {}
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.service.stop();
    }
}

impl Cluster {
    /// Returns the API's listen address, if it is listening.
    pub fn address(&self) -> Option<SocketAddr> {
        self.server.endpoint.as_ref().map(|endpoint| endpoint.listener.address)
    }

    /// Returns the IP addresses at which clients can reach another socket in this process. The address for other hosts
    /// comes first.
    pub fn addresses_of(&self, socket: SocketAddr) -> Vec<IpAddr> {
        if !socket.ip().is_unspecified() {
            return vec![socket.ip()];
        }
        let advertised = self.server.endpoint.as_ref().map(|endpoint| endpoint.host).filter(|host| !host.is_loopback());
        let mut all = vec![advertised.unwrap_or_else(|| addresses::host_address(socket))];
        all.extend(crate::nodes::machine::addresses());
        all.push(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST));
        all
    }

    /// Returns the URL that other hosts use to reach the API, as `https://HOST:PORT`, if it is listening.
    pub fn url(&self) -> Option<String> {
        Some(self.server.endpoint.as_ref()?.url.clone())
    }

    /// Returns an admin kubeconfig as YAML, if the API is listening.
    ///
    /// It contains a private key, so treat it as a secret. Its certificate is valid for one year from when the cluster
    /// started, or until the certificate authority is replaced. The certificate in the file at
    /// [`Cluster::kubeconfig_path`] is renewed automatically.
    pub fn kubeconfig(&self) -> Option<&str> {
        self.server.endpoint.as_ref()?.kubeconfig.as_deref()
    }

    /// Returns the path of the kubeconfig file, if there is one. Only the owner of the data
    /// directory can read it.
    pub fn kubeconfig_path(&self) -> Option<&Path> {
        self.server.endpoint.as_ref()?.kubeconfig_path.as_deref()
    }

    /// Returns the data directory, if the cluster has one.
    pub fn data_dir(&self) -> Option<&Path> {
        self.server.data_dir.as_ref().map(|data_dir| data_dir.dir.path())
    }

    /// Returns the HTTP API as a service without a socket. Mount it in a router of this process,
    /// behind the host program's own authentication; see [`HttpApi`].
    pub fn http(&self) -> HttpApi {
        HttpApi::new(self.server.service.clone())
    }

    /// Returns a `kube` client that calls this cluster in-process, as an administrator. Operators written with `kube`
    /// run unchanged.
    ///
    /// Must be called from within a tokio runtime.
    ///
    /// Requires the `kube` feature.
    #[cfg(feature = "kube")]
    pub fn kube_client(&self) -> kube::Client {
        let api = self.http().as_user(steersman_http::User::master("steersman-kube-client"));
        kube::Client::new(steersman_http::InProcess(api), "default")
    }

    /// Returns the content of `/metrics`: all metrics in the Prometheus text format.
    ///
    /// # Errors
    /// Fails if nodes and pods cannot be listed.
    pub async fn metrics_text(&self) -> Result<String, ApiError> {
        self.server.service.metrics_text().await
    }

    /// Issues a token that lets one server join this one within `lifetime`. See [`ClusterBuilder::join`].
    ///
    /// Requires the `raft` feature.
    ///
    /// # Errors
    /// Fails if the store is not replicated (see [`Storage::Raft`]) or the token cannot be written.
    #[cfg(feature = "replication")]
    pub async fn invite(&self, lifetime: std::time::Duration) -> Result<steersman_http::JoinToken, ApiError> {
        let authority = self.server.authority.as_deref().filter(|_| self.membership.is_some());
        let authority = authority.ok_or_else(|| {
            ApiError::NotSupported(
                "servers can only join a replicated store: use \
                Storage::Raft"
                    .into(),
            )
        })?;
        steersman_http::create_join_token(&self.api, authority, (steersman_http::Joins::Server, lifetime)).await
    }

    /// Returns why this server left the Raft cluster. Call it after [`Cluster::removed`] completes.
    ///
    /// Requires the `raft` feature.
    #[cfg(feature = "replication")]
    pub fn removal_reason(&self) -> StartError {
        let failure = self.membership.as_ref().and_then(|group| group.failure());
        failure.map_or(crate::GroupError::Dismissed, crate::GroupError::replaced).into()
    }

    /// Returns the interface for backups, migration and key rotation. It works while the cluster is running.
    pub fn admin(&self) -> &Arc<dyn ClusterAdmin> {
        &self.server.admin
    }

    /// Returns the cluster's certificate authority, if the cluster is listening or persists its state.
    pub fn authority(&self) -> Option<&Authority> {
        self.server.authority.as_deref()
    }

    /// Returns the certificate authority for programs that sign certificates while the cluster
    /// runs.
    pub fn shared_authority(&self) -> Option<Arc<Authority>> {
        self.server.authority.clone()
    }

    /// Drops the cluster as a crash would, and waits until its store is free.
    #[cfg(feature = "replication")]
    pub(crate) async fn crash(mut self) {
        let mut storage = std::mem::take(&mut self.storage);
        drop(self);
        storage.release().await;
    }

    /// Starts to serve the API with given certificates, once the Service `kubernetes` exists: test
    /// suites begin at the first response.
    async fn serve_with(&self, tls: &ServingTls) {
        let Some(endpoint) = &self.server.endpoint else { return };
        let exists = |snapshot: &Snapshot| snapshot.get::<Service>("default", "kubernetes").is_some();
        // The Service is only created for servers with an IPv4 address.
        if endpoint.listener.address.is_ipv4()
            && let Err(error) = self.until("the Service kubernetes exists", SERVICE_TIMEOUT, exists).await
        {
            tracing::warn!(%error, "serving the API before the kubernetes Service exists");
        }
        endpoint.listener.router.open(tls.config(), self.server.service.clone());
    }
}
