//! Admission steps that a test cluster turns on or off, as test suites do with kube-apiserver.

use crate::api::Api;
use steersman_domain::Pod;

/// Deviations from the default steps.
#[derive(Debug, Default)]
pub(crate) struct AdmissionSwitches {
    pub(crate) no_service_accounts: bool,
    pub(crate) no_host_loopback: bool,
    pub(crate) no_nodes: bool,
    pub(crate) token_volumes: bool,
    pub(crate) strict: bool,
}

impl Api {
    /// Returns whether the API is [strict](crate::api::ApiBuilder::strict).
    pub fn is_strict(&self) -> bool {
        self.switches.strict
    }

    /// Returns whether a pod shows its token volume. Every agent that runs containers knows such volumes.
    pub(crate) fn adds_token_volume(&self, pod: &Pod) -> bool {
        let class = &pod.spec.runtime_class_name;
        let has_containers = "container" == if class.is_empty() { self.runtime_of(&pod.spec) } else { class.clone() };
        let is_provided = has_containers && self.token_signer().is_some_and(|signer| !signer.authority().is_empty());
        (is_provided || self.switches.token_volumes) && self.admits_service_accounts()
    }

    /// Returns whether pods need a service account.
    #[doc(hidden)]
    pub fn admits_service_accounts(&self) -> bool {
        !self.switches.no_service_accounts
    }

    /// Returns whether pods are checked against their node, and counted in its ledger.
    pub(crate) fn admits_to_nodes(&self) -> bool {
        !self.switches.no_nodes
    }
}
