//! Settings by which a cluster stands in for a kube-apiserver in tests: no controllers, and fewer admission steps.

use super::ClusterBuilder;
use std::time::Duration;
use steersman_application::pod_security::PodSecurity;
use steersman_domain::KubernetesVersion;
use steersman_driver::api::ServiceCidr;

impl ClusterBuilder {
    /// Runs only what kube-apiserver runs: no nodes, scheduler, workload controllers, garbage
    /// collector or namespace controller. Objects stay as a test writes them, and pods may name any
    /// node. Not for a store that a full cluster uses: pods are not counted on their nodes.
    #[must_use]
    pub fn api_server_only(mut self) -> Self {
        self.api_server.is_alone = true;
        self.nodes(0).simulated_nodes(0).default_runtime("")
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
}
