//! Admission steps that a test cluster turns off, as test suites do with kube-apiserver.

use crate::api::Api;
use std::sync::atomic::{AtomicBool, Ordering};

/// Steps that are turned off. They are set before the first write.
#[derive(Debug, Default)]
pub(crate) struct DisabledAdmission {
    service_accounts: AtomicBool,
    nodes: AtomicBool,
}

impl Api {
    /// Accepts pods whose service account does not exist, and gives them no default account. It
    /// corresponds to `--disable-admission-plugins=ServiceAccount` of kube-apiserver.
    pub fn disable_service_account_admission(&self) {
        self.disabled.service_accounts.store(true, Ordering::Relaxed);
    }

    /// Accepts pods on any node, whether or not it exists and has room, and creates no runtime
    /// classes. For an API without node agents. Call it before [`Api::bootstrap`].
    pub fn disable_node_admission(&self) {
        self.disabled.nodes.store(true, Ordering::Relaxed);
    }

    /// Returns whether pods need a service account.
    pub(crate) fn admits_service_accounts(&self) -> bool {
        !self.disabled.service_accounts.load(Ordering::Relaxed)
    }

    /// Returns whether pods are checked against their node, and counted in its ledger.
    pub(crate) fn admits_to_nodes(&self) -> bool {
        !self.disabled.nodes.load(Ordering::Relaxed)
    }
}
