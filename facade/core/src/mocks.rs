//! Lets the mocks of a test fail that test.
//!
//! mockall checks a mock when its last reference is dropped, and reports by a panic. On a task of the cluster, that
//! panic would only be logged. So with the feature `testing`, a cluster merely borrows the adapters of the host program,
//! and [`Loans`] ends all loans in the thread that drops the cluster.

#[cfg(feature = "testing")]
mod loans;
#[cfg(feature = "testing")]
mod ports;

use crate::host_repositories::HostRepositories;
use crate::nodes::adapters::NodeAdapters;
use crate::{Autoscaling, Healing, Metrics, Scheduling};
#[cfg(feature = "testing")]
pub(crate) use loans::Loans;
use std::sync::Arc;
use steersman_domain::ports::{Consensus, NodeProvisioner};

/// The places of a builder that can have adapters of the host program.
#[cfg_attr(not(feature = "testing"), allow(dead_code, reason = "nothing is lent"))]
pub(crate) struct HostAdapters<'a> {
    pub(crate) scheduling: &'a mut Scheduling,
    pub(crate) autoscaling: &'a mut Autoscaling,
    pub(crate) healing: &'a mut Healing,
    pub(crate) metrics: &'a mut Metrics,
    pub(crate) nodes: &'a mut NodeAdapters,
    pub(crate) repositories: Option<&'a mut HostRepositories>,
    pub(crate) consensus: Option<&'a mut Arc<dyn Consensus>>,
    pub(crate) provisioner: Option<&'a mut Arc<dyn NodeProvisioner>>,
}

/// Without mocks, a cluster owns its adapters.
#[cfg(not(feature = "testing"))]
#[derive(Debug, Default)]
pub(crate) struct Loans(());

#[cfg(not(feature = "testing"))]
impl Loans {
    pub(crate) fn of(_: HostAdapters<'_>) -> Self {
        Loans(())
    }

    pub(crate) fn end_quietly(self) {}
}
