//! Options by which a cluster stands in for a kube-apiserver in tests.

use std::time::Duration;
use steersman_application::pod_security::PodSecurity;
use steersman_domain::KubernetesVersion;
use steersman_driver::api::{ApiBuilder, ServiceCidr};

#[derive(Clone, Debug, Default)]
pub(crate) struct ApiServerSettings {
    pub(crate) is_alone: bool,
    pub(crate) service_cidr: Option<ServiceCidr>,
    pub(crate) simulated_handlers: Vec<&'static str>,
    pub(crate) ignores_service_accounts: bool,
    pub(crate) adds_token_volumes: bool,
    pub(crate) is_strict: bool,
    pub(crate) closes_host_loopback: bool,
    pub(crate) pod_security: PodSecurity,
    pub(crate) continue_token_lifetime: Option<Duration>,
    pub(crate) kubernetes_version: KubernetesVersion,
    pub(crate) exempts_host: bool,
}

impl ApiServerSettings {
    /// Turns admission steps on or off.
    pub(crate) fn configure(&self, api: ApiBuilder) -> ApiBuilder {
        let api = api.node_admission(!self.is_alone).service_account_admission(!self.ignores_service_accounts);
        let mut api = api.host_loopback(!self.closes_host_loopback).kubernetes_version(self.kubernetes_version);
        if let Some(lifetime) = self.continue_token_lifetime {
            api = api.continue_token_lifetime(lifetime);
        }
        api.token_volumes(self.adds_token_volumes).strict(self.is_strict).pod_security(self.pod_security.clone())
    }
}
