//! The optional parts of an [`Api`].

use super::{Api, ApiConfig, ApiPorts, Explainer};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::pod_security::PodSecurity;
use steersman_domain::{KubernetesVersion, Str};

/// An [`Api`] before its first request.
#[derive(Debug)]
#[must_use]
pub struct ApiBuilder(Api);

impl ApiBuilder {
    /// Sets the component that explains objects.
    pub fn explainer(mut self, explainer: Arc<dyn Explainer>) -> Self {
        self.0.explainer = Some(explainer);
        self
    }

    /// Sets how long pods tolerate a node that is not ready, unless they have their own toleration.
    /// Default: as long as an unreachable one.
    pub fn not_ready_toleration(mut self, toleration: Duration) -> Self {
        let [not_ready, _] = super::write::create::default_tolerations(toleration);
        self.0.not_ready_toleration = Some(not_ready);
        self
    }

    /// Sets the runtime of pods that specify neither a runtime nor an image. `None` is the default one. If the default
    /// runtime is `container`, only workloads that are already stored can have such pods.
    pub fn imageless_runtime(mut self, handler: Option<&str>) -> Self {
        self.0.imageless_runtime = handler.map(Str::from);
        self
    }

    /// Gives the runtime `task` to pods without a runtime whose images all name functions.
    pub fn function_images(mut self, is_function: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        self.0.is_function = Some(Box::new(is_function));
        self
    }

    /// With `false`, accepts pods whose service account does not exist, and gives them no default
    /// account, as `--disable-admission-plugins=ServiceAccount` of kube-apiserver does.
    pub fn service_account_admission(mut self, is_on: bool) -> Self {
        self.0.switches.no_service_accounts = !is_on;
        self
    }

    /// With `false`, accepts pods on any node, whether or not it exists and has room, and creates no
    /// runtime classes. For an API without node agents.
    pub fn node_admission(mut self, is_on: bool) -> Self {
        self.0.switches.no_nodes = !is_on;
        self
    }

    /// Adds the volume with the token of its service account to the spec of each new pod, and not only to those
    /// with containers. Node agents of release 790b5b7 reject such pods.
    pub fn token_volumes(mut self, is_on: bool) -> Self {
        self.0.switches.token_volumes = is_on;
        self
    }

    /// Makes the API as strict as kube-apiserver, including where it is lenient by default.
    pub fn strict(mut self, is_on: bool) -> Self {
        self.0.switches.strict = is_on;
        self
    }

    /// With `false`, no new container reaches the listeners on the loopback of its host.
    pub fn host_loopback(mut self, is_open: bool) -> Self {
        self.0.switches.no_host_loopback = !is_open;
        self
    }

    /// Sets the default levels and the exemptions of Pod Security admission.
    pub fn pod_security(mut self, settings: PodSecurity) -> Self {
        self.0.pod_security = settings;
        self
    }

    /// Sets the time for which a list can be continued after its first page. Default: five minutes.
    pub fn continue_token_lifetime(mut self, lifetime: Duration) -> Self {
        self.0.continue_token_lifetime = lifetime;
        self
    }

    /// Sets the version of Kubernetes whose API is served. Default: the latest.
    pub fn kubernetes_version(mut self, version: KubernetesVersion) -> Self {
        self.0.kubernetes_version = version;
        self
    }

    /// Returns the API. Call [`Api::bootstrap`] as soon as the store is writable.
    pub fn build(self) -> Api {
        self.0
    }
}

impl Api {
    /// Begins an API with optional parts.
    pub fn builder(ports: ApiPorts, config: ApiConfig) -> ApiBuilder {
        ApiBuilder(Api::new(ports, config))
    }
}
