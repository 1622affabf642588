//! The seam between the features of a node and the tasks that use them. A feature is a folder that owns its state. It
//! has a field here, and one in [`PodState`] if it keeps something for each pod.

use super::core::Core;
use super::fence::LeaseFence;
use super::functions::FunctionOffers;
use super::health::Monitors;
use super::images::PodImages;
use super::metrics::Metrics;
use super::network::{RouterLink, TrafficDrain};
use super::pod_logs::PodLogs;
use super::pressure::NodePressure;
use super::volumes::{PodCertificates, Storage};
use parking_lot::Mutex;
use std::sync::Arc;
use steersman_application::pod::config::Sources;
use steersman_application::sandbox::AllowedSysctl;
use steersman_domain::Map;

#[derive(Clone)]
pub(super) struct Features {
    pub(super) core: Arc<Core>,
    pub(super) fence: Arc<LeaseFence>,
    pub(super) functions: Arc<FunctionOffers>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) monitors: Arc<Monitors>,
    pub(super) pod_logs: Arc<PodLogs>,
    pub(super) pressure: Arc<NodePressure>,
    pub(super) storage: Arc<Storage>,
    pub(super) traffic: Arc<dyn TrafficDrain>,
    /// The unsafe sysctls that pods may set.
    pub(super) unsafe_sysctls: Vec<AllowedSysctl>,
}

/// The state that the tasks of one pod share. It is kept only in memory.
pub(super) struct PodState {
    pub(super) certificates: PodCertificates,
    pub(super) images: PodImages,
    pub(super) link: RouterLink,
    /// The last start configuration of each container, for restarts while the API is unreachable.
    pub(super) last_sources: Mutex<Map<Sources>>,
}

impl PodState {
    /// `is_attached` is false while the sandbox may lack its link to the router.
    pub(super) fn new(is_attached: bool) -> Self {
        PodState {
            certificates: PodCertificates::default(),
            images: PodImages::default(),
            link: RouterLink::new(is_attached),
            last_sources: Mutex::default(),
        }
    }
}
