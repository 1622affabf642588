//! Admission steps that a test cluster turns on or off, as test suites do with kube-apiserver.

use crate::api::Api;
use std::sync::atomic::{AtomicBool, Ordering};

/// Deviations from the default steps. They are set before the first write.
#[derive(Debug, Default)]
pub(crate) struct AdmissionSwitches {
    no_service_accounts: AtomicBool,
    no_nodes: AtomicBool,
    token_volumes: AtomicBool,
    strict: AtomicBool,
}

impl Api {
    /// Accepts pods whose service account does not exist, and gives them no default account. It
    /// corresponds to `--disable-admission-plugins=ServiceAccount` of kube-apiserver.
    pub fn disable_service_account_admission(&self) {
        self.switches.no_service_accounts.store(true, Ordering::Relaxed);
    }

    /// Accepts pods on any node, whether or not it exists and has room, and creates no runtime
    /// classes. For an API without node agents. Call it before [`Api::bootstrap`].
    pub fn disable_node_admission(&self) {
        self.switches.no_nodes.store(true, Ordering::Relaxed);
    }

    /// Adds the volume with the token of its service account to the spec of each new pod, as
    /// Kubernetes does. Node agents of earlier releases reject such pods.
    pub fn enable_token_volumes(&self) {
        self.switches.token_volumes.store(true, Ordering::Relaxed);
    }

    /// Has the Kubernetes API follow kube-apiserver where earlier releases were lenient.
    pub fn enable_strict_mode(&self) {
        self.switches.strict.store(true, Ordering::Relaxed);
    }

    /// Returns whether [`Api::enable_strict_mode`] was called.
    pub fn is_strict(&self) -> bool {
        self.switches.strict.load(Ordering::Relaxed)
    }

    pub(crate) fn adds_token_volumes(&self) -> bool {
        self.switches.token_volumes.load(Ordering::Relaxed) && self.admits_service_accounts()
    }

    /// Returns whether pods need a service account.
    pub(crate) fn admits_service_accounts(&self) -> bool {
        !self.switches.no_service_accounts.load(Ordering::Relaxed)
    }

    /// Returns whether pods are checked against their node, and counted in its ledger.
    pub(crate) fn admits_to_nodes(&self) -> bool {
        !self.switches.no_nodes.load(Ordering::Relaxed)
    }
}
