//! Builder methods that configure the server components.

use super::ClusterBuilder;
use crate::Backups;
use crate::cluster::tls_san::TlsSan;
use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::sandbox::AllowedSysctl;
use steersman_backup::BackupRepository;
use steersman_data_path::NetworkSettings;
use steersman_domain::Cidr;
use steersman_domain::pod_logs::LogRetention;
use steersman_gateway::acme::AcmeSettings;
#[cfg(feature = "replication")]
use steersman_http::JoinToken;
use steersman_http::auth::pki::ServingTls;
use steersman_http::{AuditLog, Authentication, BuilderSettings, FindingsSettings, Mirrored, TokenTable};
use steersman_runtime::{DeviceSetting, ImageSettings};

impl ClusterBuilder {
    /// Joins the cluster that the server at `https://HOST:PORT` belongs to, and replicates its store with Raft.
    ///
    /// To get a token, run `steer cluster add` or call [`Cluster::invite`](crate::Cluster::invite) on that server. The
    /// data directory must be empty, and this server must listen on an address that the others can reach. Once a server
    /// has joined, it rejoins on every start without a token, whether or not you call this method.
    ///
    /// Requires the `raft` feature.
    #[cfg(feature = "replication")]
    #[must_use]
    pub fn join(mut self, server: &str, token: impl Into<Option<JoinToken>>) -> Self {
        self.server.join = Some((server.to_owned(), token.into()));
        self
    }

    /// Sets the directory in which the cluster persists its state.
    ///
    /// A data directory enables nodes that run containers and processes, and gives Services addresses. Without one,
    /// state is kept in memory and lost when the cluster stops, and nodes can only run functions.
    #[must_use]
    pub fn data_dir(mut self, data_dir: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(data_dir.into());
        self
    }

    /// Serves the API over HTTPS on this address, for `kubectl` and other clients. Port 0 picks a
    /// free port. By default the API is available only inside this process.
    ///
    /// ```
    /// use steersman::Cluster;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let cluster = Cluster::builder().listen("127.0.0.1:0".parse()?).start().await?;
    /// assert!(cluster.url().is_some_and(|url| url.starts_with("https://127.0.0.1:")));
    /// assert!(cluster.kubeconfig().is_some());
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.listen = Some(address);
        self
    }

    /// Sets the IP address that other nodes use to reach the nodes in this process.
    ///
    /// Defaults to the API's address. If the API listens on all addresses, defaults to the address of the default
    /// route, or failing that, the host's only address.
    ///
    /// You can use a NAT address, such as a cloud machine's public address. The nodes then listen on the default
    /// address and publish this one as their `ExternalIP`.
    #[must_use]
    pub fn address(mut self, address: IpAddr) -> Self {
        self.address = Some(address);
        self
    }

    /// Sets the port on the [advertised address](Self::address) that accepts pod traffic from other nodes over mutual
    /// TLS.
    ///
    /// Defaults to 6450. If that port is in use, or the address is a loopback address, defaults to a free port.
    #[must_use]
    pub fn tunnel_port(mut self, port: u16) -> Self {
        self.tunnel_port = port;
        self
    }

    /// Configures this host's networking. By default, containers are not routed, so those that a NetworkPolicy
    /// selects do not start.
    ///
    /// ```
    /// let mut network = steersman::NetworkSettings::default();
    /// network.is_routed = true;
    /// let builder = steersman::Cluster::builder().network(network);
    /// ```
    #[must_use]
    pub fn network(mut self, network: NetworkSettings) -> Self {
        self.server.network = network;
        self
    }

    /// Sets the bearer tokens that the API accepts. There are none by default. Members of the `system:monitoring` group
    /// may read `/metrics`.
    ///
    /// ```
    /// use steersman::Cluster;
    /// use steersman::http::{TokenTable, User};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// # let secret = "of-an-example".to_owned();
    /// let tokens = TokenTable::new([(secret, User::master("admin"))]);
    /// let cluster = Cluster::builder().listen("127.0.0.1:0".parse()?).tokens(tokens).start().await?;
    /// cluster.stop().await;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn tokens(mut self, tokens: TokenTable) -> Self {
        self.server.tokens = tokens;
        self
    }

    /// Records HTTP API requests in an audit log. Disabled by default.
    #[must_use]
    pub fn audit_log(mut self, log: AuditLog) -> Self {
        self.server.audit_log = Some(Arc::new(log));
        self
    }

    /// Sets how often diagnosis runs for `/metrics`, and which webhooks receive its findings as alerts.
    ///
    /// A server with no webhook inherits another server's settings, as it does for [`Self::acme`] and
    /// [`Self::backup_repository`].
    ///
    /// ```
    /// let mut findings = steersman::http::FindingsSettings::default();
    /// findings.webhooks.push("http://127.0.0.1:9093/api/v2/alerts".parse()?);
    /// findings.webhooks.push("ntfy+https://ntfy.example/alerts".parse()?);
    /// let builder = steersman::Cluster::builder().findings(findings);
    /// # Ok::<(), steersman::http::InvalidFindingsSetting>(())
    /// ```
    #[must_use]
    pub fn findings(mut self, settings: FindingsSettings) -> Self {
        *self.server.findings = settings;
        self
    }

    /// Limits the number of concurrent HTTP requests. Defaults to 600.
    ///
    /// A list request counts as ten. A single user can take at most half of the limit. Nodes and servers are exempt.
    #[must_use]
    pub fn max_requests(mut self, requests: usize) -> Self {
        self.server.max_requests = Some(requests);
        self
    }

    /// Accepts API connections only from this host and from these networks, which must include the other servers and the
    /// agents. By default, any host that reaches the API's address may connect.
    #[must_use]
    pub fn api_allow_from(mut self, networks: Vec<Cidr>) -> Self {
        self.server.api_clients = networks;
        self
    }

    /// Sets the image and the limits of the BuildKit pods that build images for clients.
    #[must_use]
    pub fn image_builder(mut self, settings: BuilderSettings) -> Self {
        *self.server.builder = settings;
        self
    }

    /// Uses ACME to obtain and renew missing certificates for Ingresses and Gateways. By default, no certificates are
    /// ordered.
    ///
    /// ```
    /// let acme = steersman::AcmeSettings::new("https://acme.example.com/directory");
    /// let builder = steersman::Cluster::builder().acme(acme);
    /// ```
    #[must_use]
    pub fn acme(mut self, settings: AcmeSettings) -> Self {
        self.server.acme = Some(settings);
        self
    }

    /// Sets the certificate lifetime for joined nodes. Defaults to one year. Nodes renew their certificates about two
    /// thirds of the way through.
    #[must_use]
    pub fn node_certificate_lifetime(mut self, lifetime: Duration) -> Self {
        self.node_certificate_lifetime = lifetime;
        self
    }

    /// Enables scheduled backups, which are off by default. Use [`ClusterBuilder::restore_state`] to restore one.
    #[must_use]
    pub fn backups(mut self, backups: Backups) -> Self {
        self.server.backups = Some(backups);
        self
    }

    /// Sets the repository that the leader backs up objects and volumes to, on the [`ClusterBuilder::backups`]
    /// schedule. Requires a data directory. There is no repository by default.
    ///
    /// ```
    /// use steersman::{BackupRepository, Backups, Cluster};
    ///
    /// let repository = BackupRepository::new("s3:https://s3.example.com/backups", "/etc/shop/backup.key")?
    ///     .env_file("/etc/shop/s3.env")
    ///     .retention("last=4,daily=14".parse()?);
    /// let builder =
    ///     Cluster::builder().data_dir("/var/lib/shop").backups(Backups::at("@hourly")?).backup_repository(repository);
    /// # let _ = builder;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn backup_repository(mut self, repository: BackupRepository) -> Self {
        self.server.backup_repository = Some(repository);
        self
    }

    /// Sets the name that pods use to run this program, regardless of its file name. Defaults to the file name.
    #[must_use]
    pub fn program_name(mut self, name: &str) -> Self {
        self.program_name = Some(name.into());
        self
    }

    /// Limits the number of processes and threads per container on the nodes in this process. Defaults to 4,096. Use 0
    /// for no limit.
    #[must_use]
    pub fn pod_max_pids(mut self, pids: u32) -> Self {
        self.pod_max_pids = Some(pids);
        self
    }

    /// Sets how long each node in this process keeps the logs of deleted pods, and how much space they may use.
    /// Defaults to one week and 1 GiB.
    #[must_use]
    pub fn log_retention(mut self, retention: LogRetention) -> Self {
        self.server.log_retention = retention;
        self
    }

    /// Allows containers on the nodes in this process to set these sysctls, in addition to the safe ones.
    #[must_use]
    pub fn allowed_unsafe_sysctls(mut self, allowed: impl IntoIterator<Item = AllowedSysctl>) -> Self {
        self.allowed_unsafe_sysctls = allowed.into_iter().collect();
        self
    }

    /// Exposes host devices as extended resources to containers on the first node.
    ///
    /// ```
    /// # fn main() -> Result<(), steersman::InvalidDeviceSetting> {
    /// let builder = steersman::Cluster::builder().devices(["example.com/dri:4=/dev/dri".parse()?]);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn devices(mut self, devices: impl IntoIterator<Item = DeviceSetting>) -> Self {
        self.server.devices = devices.into_iter().collect();
        self
    }

    /// Sets how the nodes in this process reach registries, and where they keep images.
    #[must_use]
    pub fn images(mut self, settings: ImageSettings) -> Self {
        self.server.images = settings;
        self
    }

    /// Sets the command that starts the shim, the process that supervises a pod. The program it runs must call
    /// [`crate::init`] first. Defaults to the current program with the `__shim` argument.
    #[must_use]
    pub fn shim(mut self, command: Vec<OsString>) -> Self {
        self.shim = command;
        self
    }

    /// Serves the [store](Self::store) as a read-only copy of another cluster. Nothing else writes objects to it.
    #[doc(hidden)]
    #[must_use]
    pub fn mirror(mut self, source: Mirrored, history_bytes: u64) -> Self {
        self.server.mirror = Some(source);
        self.history.size = Some(history_bytes);
        // The nodes of Kubernetes announce no runtimes, and may have devices.
        for profile in &mut self.scheduling.profiles {
            for filter in ["RuntimeOffered", "DynamicResources"] {
                *profile = profile.clone().without(filter).unwrap_or_else(|_| profile.clone());
            }
        }
        self.api_server_only()
    }

    /// Sets the OIDC providers that users can sign in with, and the issuer and keys for service account tokens.
    #[must_use]
    pub fn authentication(mut self, settings: Authentication) -> Self {
        self.server.authentication = settings;
        self
    }

    /// Adds DNS names and IP addresses to the API's certificate, for example those of a load balancer.
    ///
    /// The certificate always includes the host's name and addresses, and the [advertised address](Self::address).
    /// Every server has its own certificate, so call this on each of them.
    ///
    /// ```
    /// let builder = steersman::Cluster::builder().tls_sans(["k8s.example.com".parse()?]);
    /// # Ok::<(), steersman::InvalidTlsSan>(())
    /// ```
    #[must_use]
    pub fn tls_sans(mut self, sans: impl IntoIterator<Item = TlsSan>) -> Self {
        self.server.tls_sans.extend(sans);
        self
    }

    /// Serves the API with certificates from an external authority. The cluster then has no kubeconfig, and no node or
    /// server can join it.
    #[must_use]
    pub fn serving_tls(mut self, tls: ServingTls) -> Self {
        self.server.tls = Some(tls);
        self
    }
}
