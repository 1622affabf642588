//! Shared data of an agent's tasks: its settings, the ports, and the state that several tasks
//! change.

use super::claim_directories::ClaimDirectories;
use super::config::AgentConfig;
use super::csi_state::CsiState;
use super::disk_state::DiskState;
use super::events::EventRecord;
use super::lease_fence::LeaseFence;
use super::pauses::Pauses;
use super::registry::Registry;
use super::source_watches::SourceWatches;
use super::standby_state::StandbyState;
use super::statistics::DiskScan;
use super::traffic::TrafficDrain;
use super::write_queue::WriteQueue;
use crate::spawner::Spawner;
use crate::supervision::Supervisor;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use steersman_application::client::Client;
use steersman_application::eviction::Pressure;
use steersman_application::pod_certificates::KeyGenerator;
use steersman_application::sandbox::AllowedSysctl;
use steersman_domain::ports::{Clock, Entropy, HealthMonitor, MetricsSource, Runtime};
use steersman_domain::usage::NodeUsage;
use steersman_domain::{Pod, Str};
use tokio::sync::{OnceCell, watch};

/// Runtimes by handler.
pub(super) type Runtimes = BTreeMap<&'static str, Arc<dyn Runtime>>;

pub(super) struct Shared {
    pub(super) config: AgentConfig,
    /// Generates the keys for the certificates of pods.
    pub(super) keys: OnceLock<Arc<dyn KeyGenerator>>,
    /// The CSI drivers and their volumes, if the node can have any.
    pub(super) csi: OnceLock<Arc<CsiState>>,
    /// The unsafe sysctls that pods may set.
    pub(super) unsafe_sysctls: Mutex<Vec<AllowedSysctl>>,
    pub(super) client: Arc<dyn Client>,
    pub(super) runtimes: Runtimes,
    /// The monitors that run the probes, by the handler of their runtime.
    pub(super) monitors: BTreeMap<&'static str, Arc<dyn HealthMonitor>>,
    pub(super) metrics: Option<Arc<dyn MetricsSource>>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) entropy: Arc<dyn Entropy>,
    pub(super) spawner: Arc<dyn Spawner>,
    pub(super) supervisor: Supervisor,
    pub(super) traffic: Arc<dyn TrafficDrain>,
    pub(super) directories: Option<Arc<ClaimDirectories>>,
    pub(super) writes: Arc<WriteQueue>,
    pub(super) sources: Arc<SourceWatches>,
    pub(super) registry: Arc<Registry>,
    /// The usage within the last completed window.
    pub(super) last_usage: Mutex<Option<NodeUsage>>,
    pub(super) disks: watch::Sender<DiskScan>,
    pub(super) disk_state: DiskState,
    /// The authorities that the Node has confirmed. The tokens of pods are replaced after each change.
    pub(super) authorities: watch::Sender<Option<Str>>,
    pub(super) fence: LeaseFence,
    pub(super) pressure: watch::Sender<Pressure>,
    pub(super) pauses: Arc<Pauses>,
    pub(super) standbys: StandbyState,
    /// Set once the temporary standbys of earlier agents are removed.
    pub(super) leftover_standbys: OnceCell<()>,
}

impl Shared {
    pub(super) fn unsafe_sysctls(&self) -> Vec<AllowedSysctl> {
        self.unsafe_sysctls.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records an event about a pod.
    pub(super) fn record_event(&self, pod: &Pod, event: EventRecord) {
        self.writes.push_event(&self.config.node_name, pod, event, self.clock.now(), self.entropy.random());
    }
}
