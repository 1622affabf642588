//! Settings that let a cluster stand in for kube-apiserver in tests, with no controllers and fewer admission steps.

use super::ClusterBuilder;
use std::time::Duration;
use steersman_application::pod_security::PodSecurity;
use steersman_domain::KubernetesVersion;
use steersman_driver::api::ServiceCidr;

impl ClusterBuilder {
    /// Runs only what kube-apiserver runs: no nodes, scheduler, workload controllers, garbage collector or namespace
    /// controller.
    ///
    /// Objects stay exactly as your test writes them, and pods may refer to any node. Don't use this on a store that a
    /// full cluster also uses, because pods are not counted against their nodes.
    #[must_use]
    pub fn api_server_only(mut self) -> Self {
        self.api_server.is_alone = true;
        self.nodes(0).simulated_nodes(0).default_runtime("")
    }

    /// Accepts pods whose service account does not exist, and does not assign them a default service account.
    #[must_use]
    pub fn without_service_account_admission(mut self) -> Self {
        self.api_server.ignores_service_accounts = true;
        self
    }

    /// Exempts writes made by this program's [`Handle`](crate::Handle) and functions from admission webhooks, admission
    /// policies and custom resource schemas. API requests and controllers still go through admission.
    #[must_use]
    pub fn without_host_admission(mut self) -> Self {
        self.api_server.exempts_host = true;
        self
    }

    /// Sets how long after the first page a client can continue a paginated list, as long as the
    /// [history](Self::retention) still covers it. Defaults to five minutes, as in Kubernetes.
    #[must_use]
    pub fn continue_token_lifetime(mut self, lifetime: Duration) -> Self {
        self.api_server.continue_token_lifetime = Some(lifetime);
        self
    }

    /// Shows the service account token volume in every pod's spec, not just for pods that run containers. Use this when
    /// pods are simulated or never run.
    #[must_use]
    pub fn token_volumes_in_specs(mut self) -> Self {
        self.api_server.adds_token_volumes = true;
        self
    }

    /// Makes the Kubernetes API behave more like kube-apiserver, for testing programs that will run on Kubernetes.
    ///
    /// The API rejects more of what kube-apiserver rejects, such as a container without an image. It also orphans a
    /// Job's pods if the Job is deleted without a propagation policy.
    #[must_use]
    pub fn strict_api(mut self) -> Self {
        self.api_server.is_strict = true;
        self
    }

    /// Serves the API of an earlier Kubernetes version, including its `/version`, kinds, fields and messages.
    ///
    /// Use this to test programs that will run on that version. Don't use it on a store that has been used with a later
    /// version.
    #[must_use]
    pub fn kubernetes_version(mut self, version: KubernetesVersion) -> Self {
        self.api_server.kubernetes_version = version;
        self
    }

    /// Sets the Pod Security exemptions, and the levels for namespaces that have no Pod Security labels. By default,
    /// those namespaces admit every pod. All servers in a cluster must use the same settings.
    #[must_use]
    pub fn pod_security(mut self, settings: PodSecurity) -> Self {
        self.api_server.pod_security = settings;
        self
    }

    /// Pass `false` to stop new containers from reaching listeners on their host's loopback interface. By default, only
    /// Pod Security blocks that access.
    #[must_use]
    pub fn host_loopback(mut self, is_open: bool) -> Self {
        self.api_server.closes_host_loopback = !is_open;
        self
    }

    /// Lets simulated nodes also accept pods whose RuntimeClass uses this handler.
    #[must_use]
    pub fn simulated_handler(mut self, handler: &'static str) -> Self {
        if handler != "simulated" && !self.api_server.simulated_handlers.contains(&handler) {
            self.api_server.simulated_handlers.push(handler);
        }
        self
    }

    /// Sets the cluster IP range for a cluster that has no data directory. Defaults to `10.96.0.0/12`.
    #[must_use]
    pub fn service_cidr(mut self, range: ServiceCidr) -> Self {
        self.api_server.service_cidr = Some(range);
        self
    }
}
