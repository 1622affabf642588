//! Settings by which a cluster stands in for a kube-apiserver in tests: no controllers, given
//! certificates, and fewer admission steps.

use super::{Cluster, ClusterBuilder, TlsSan};
use std::time::Duration;
use steersman_application::pod_security::PodSecurity;
use steersman_application::snapshot::Snapshot;
use steersman_domain::{KubernetesVersion, Service};
use steersman_driver::api::{ApiBuilder, ServiceCidr};
use steersman_http::auth::pki::ServingTls;
use steersman_http::{Authentication, Mirrored};

/// Maximum wait for the Service `kubernetes`. It is below the timeout of the TLS handshakes that
/// wait with it.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(5);

/// The settings of this module.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApiServerSettings {
    pub(super) is_alone: bool,
    pub(super) tls: Option<ServingTls>,
    pub(super) tls_sans: Vec<TlsSan>,
    pub(super) service_cidr: Option<ServiceCidr>,
    pub(super) simulated_handlers: Vec<&'static str>,
    ignores_service_accounts: bool,
    adds_token_volumes: bool,
    is_strict: bool,
    closes_host_loopback: bool,
    pod_security: PodSecurity,
    continue_token_lifetime: Option<Duration>,
    kubernetes_version: KubernetesVersion,
    pub(crate) exempts_host: bool,
    pub(super) authentication: Authentication,
    /// The source of a mirror, and the limit of its history in bytes.
    pub(super) mirror: Option<(Mirrored, u64)>,
}

impl ApiServerSettings {
    /// Turns admission steps on or off.
    pub(super) fn configure(&self, api: ApiBuilder) -> ApiBuilder {
        let api = api.node_admission(!self.is_alone).service_account_admission(!self.ignores_service_accounts);
        let mut api = api.host_loopback(!self.closes_host_loopback).kubernetes_version(self.kubernetes_version);
        if let Some(lifetime) = self.continue_token_lifetime {
            api = api.continue_token_lifetime(lifetime);
        }
        api.token_volumes(self.adds_token_volumes).strict(self.is_strict).pod_security(self.pod_security.clone())
    }
}

impl ClusterBuilder {
    /// Runs only what kube-apiserver runs: no nodes, scheduler, workload controllers, garbage
    /// collector or namespace controller. Objects stay as a test writes them, and pods may name any
    /// node. Not for a store that a full cluster uses: pods are not counted on their nodes.
    #[must_use]
    pub fn api_server_only(mut self) -> Self {
        self.api_server.is_alone = true;
        self.nodes(0).simulated_nodes(0).default_runtime("")
    }

    /// Serves the [store](Self::store) as the read-only copy of another cluster: nothing else writes an object to it.
    #[doc(hidden)]
    #[must_use]
    pub fn mirror(mut self, source: Mirrored, history_bytes: u64) -> Self {
        self.api_server.mirror = Some((source, history_bytes));
        // The nodes of Kubernetes announce no runtimes, and may have devices.
        for profile in &mut self.scheduling.profiles {
            for filter in ["RuntimeOffered", "DynamicResources"] {
                *profile = profile.clone().without(filter).unwrap_or_else(|_| profile.clone());
            }
        }
        self.api_server_only()
    }

    /// Accepts pods whose service account does not exist, and gives them no default account.
    #[must_use]
    pub fn without_service_account_admission(mut self) -> Self {
        self.api_server.ignores_service_accounts = true;
        self
    }

    /// Exempts the writes of this program's [`Handle`](crate::Handle) and of its functions from admission webhooks,
    /// admission policies and the schemas of custom resources. Requests to the API and controllers still pass admission.
    #[must_use]
    pub fn without_host_admission(mut self) -> Self {
        self.api_server.exempts_host = true;
        self
    }

    /// Sets the time for which clients can continue a list after its first page, within the
    /// [history](Self::retention). Default: five minutes, as in Kubernetes.
    #[must_use]
    pub fn continue_token_lifetime(mut self, lifetime: Duration) -> Self {
        self.api_server.continue_token_lifetime = Some(lifetime);
        self
    }

    /// Shows the volume with the token of a service account in the spec of each pod, not only of those
    /// with containers. For clusters whose pods are simulated or do not run.
    #[must_use]
    pub fn token_volumes_in_specs(mut self) -> Self {
        self.api_server.adds_token_volumes = true;
        self
    }

    /// Has the Kubernetes API reject more of what kube-apiserver rejects, such as a container without
    /// an image, and orphan the pods of a Job that is deleted without a propagation policy. For tests
    /// of programs that will run on Kubernetes.
    #[must_use]
    pub fn strict_api(mut self) -> Self {
        self.api_server.is_strict = true;
        self
    }

    /// Serves the API of an earlier version of Kubernetes: its `/version`, kinds, fields and messages. For tests of
    /// programs that will run on that version. Not for a store that a cluster of a later version has used.
    #[must_use]
    pub fn kubernetes_version(mut self, version: KubernetesVersion) -> Self {
        self.api_server.kubernetes_version = version;
        self
    }

    /// Sets the levels of namespaces without Pod Security labels, and the exemptions. By default such namespaces
    /// admit every pod. All servers of a cluster need the same.
    #[must_use]
    pub fn pod_security(mut self, settings: PodSecurity) -> Self {
        self.api_server.pod_security = settings;
        self
    }

    /// With `false`, no new container reaches the listeners on the loopback of its host. By default only
    /// Pod Security closes them.
    #[must_use]
    pub fn host_loopback(mut self, is_open: bool) -> Self {
        self.api_server.closes_host_loopback = !is_open;
        self
    }

    /// Sets the OIDC providers whose users may sign in, and the issuer and keys of the tokens of service accounts.
    #[must_use]
    pub fn authentication(mut self, settings: Authentication) -> Self {
        self.api_server.authentication = settings;
        self
    }

    /// Lets simulated nodes also take the pods of a RuntimeClass with this handler.
    #[must_use]
    pub fn simulated_handler(mut self, handler: &'static str) -> Self {
        if handler != "simulated" && !self.api_server.simulated_handlers.contains(&handler) {
            self.api_server.simulated_handlers.push(handler);
        }
        self
    }

    /// Sets the range of cluster IPs of a cluster without a data directory. By default
    /// `10.96.0.0/12`.
    #[must_use]
    pub fn service_cidr(mut self, range: ServiceCidr) -> Self {
        self.api_server.service_cidr = Some(range);
        self
    }

    /// Adds DNS names and IP addresses to the certificate of the API, such as those of a load balancer. The
    /// certificate always has the name and the addresses of the host, and the [advertised one](Self::address).
    /// Each server of a cluster has a certificate of its own, so each needs this call.
    ///
    /// ```
    /// let builder = steersman::Cluster::builder().tls_sans(["k8s.example.com".parse()?]);
    /// # Ok::<(), steersman::InvalidTlsSan>(())
    /// ```
    #[must_use]
    pub fn tls_sans(mut self, sans: impl IntoIterator<Item = TlsSan>) -> Self {
        self.api_server.tls_sans.extend(sans);
        self
    }

    /// Serves the API with certificates of another authority. The cluster then has no kubeconfig,
    /// and no node or server can join it.
    #[must_use]
    pub fn serving_tls(mut self, tls: ServingTls) -> Self {
        self.api_server.tls = Some(tls);
        self
    }
}

impl Cluster {
    /// Starts to serve the API with given certificates, once the Service `kubernetes` exists: test
    /// suites begin at the first response.
    pub(super) async fn serve_with(&self, tls: &ServingTls) {
        let Some(endpoint) = &self.endpoint else { return };
        let exists = |snapshot: &Snapshot| snapshot.get::<Service>("default", "kubernetes").is_some();
        // The Service is only created for servers with an IPv4 address.
        if endpoint.listener.address.is_ipv4()
            && let Err(error) = self.until("the Service kubernetes exists", SERVICE_TIMEOUT, exists).await
        {
            tracing::warn!(%error, "the API is served without its Service");
        }
        endpoint.listener.router.open(tls.config(), self.service.clone());
    }
}
