//! The volumes of CSI drivers. One task registers the drivers of the node. Each volume of a pod has a task of its own,
//! which outlasts the worker of the pod: no call of a driver is cut short, and all are undone in the end.

mod error;
mod expansion;
mod mounter;
pub(super) mod registration;
mod report;
mod set_up;
mod state;
mod tear_down;

use crate::node_agent::core::{Context, Core, EventRecord};
use crate::supervision::within;
pub(super) use error::MountError;
use state::{Actual, CsiState, Desired, Mount, MountName};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, WriteOptions};
use steersman_application::csi::{CsiVolume, check_volume_mode, csi_volume};
use steersman_application::pod::config::Sources;
use steersman_domain::csi::{Driver, DriverError, DriverSpec, KUBELET_DIRECTORY, VolumeDrivers};
use steersman_domain::dynamic::builtin::CSI_DRIVER;
use steersman_domain::ports::VolumeContent;
use steersman_domain::{Pod, Uid, Volume};

/// Timeout of a call for a volume, as in the kubelet. A driver may have to format a disk.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);

fn options() -> WriteOptions {
    WriteOptions { field_manager: "node-agent".into(), ..WriteOptions::default() }
}

/// A node that can have drivers.
#[derive(Clone)]
pub(super) struct CsiNode {
    core: Arc<Core>,
    pub(super) state: Arc<CsiState>,
}

impl CsiNode {
    pub(super) fn new(core: Arc<Core>, drivers: Arc<dyn VolumeDrivers>) -> Self {
        CsiNode { core, state: Arc::new(CsiState::new(drivers)) }
    }

    /// Takes over the records of earlier agents. Their volumes stay as they are until a pod asks for them, or they are
    /// released.
    pub(super) async fn adopt(&self) {
        let records = self.call(CALL_TIMEOUT, self.state.port.records()).await.unwrap_or_else(|error| {
            tracing::error!(%error, "failed to read the CSI volume records: volumes of deleted pods will stay mounted");
            Vec::new()
        });
        for record in records {
            let names =
                MountName { pod: &record.pod, name: &record.name, driver: &record.driver, handle: &record.handle };
            let mount = self.mount(&names);
            mount.set_record(Some(record));
        }
    }

    fn mount(&self, names: &MountName<'_>) -> Arc<Mount> {
        self.state.mount(names, |mount| {
            self.core.spawner.spawn("agent-csi-volume", Box::pin(mounter::run(self.clone(), mount)))
        })
    }

    /// Asks for a volume, and waits for the result of the first attempt. Later results wake the pod.
    async fn provide(&self, pod: &Arc<Pod>, volume: CsiVolume) -> Result<VolumeContent, MountError> {
        let source = &volume.source;
        let names =
            MountName { pod: &pod.metadata.uid, name: &volume.name, driver: &source.driver, handle: &source.handle };
        let mount = self.mount(&names);
        if mount.volume.driver != source.driver || mount.volume.handle != source.handle {
            return Err(MountError::NameTaken(volume.name));
        }
        mount.desired.send_if_modified(|desired| {
            let is_new = match &*desired {
                Desired::Unknown => true,
                Desired::Mounted { volume: known, .. } => **known != volume,
                Desired::Unmounted => false,
            };
            if is_new {
                *desired = Desired::Mounted { pod: Arc::clone(pod), volume: Arc::new(volume) };
            }
            is_new
        });
        self.state.wake.notify_one();
        let mut changes = mount.actual.subscribe();
        loop {
            let actual = changes.borrow_and_update().clone();
            match actual {
                Actual::Published(content) => return Ok(content),
                Actual::Failed(message) => return Err(MountError::Reported(message)),
                Actual::Unpublished => return Err(MountError::Released),
                // The sender outlives the wait, which therefore cannot fail.
                Actual::Pending => _ = changes.changed().await,
            }
        }
    }

    fn driver(&self, name: &str) -> Result<Arc<Driver>, MountError> {
        let node = &self.core.config.node_name;
        self.state.driver(name).ok_or_else(|| MountError::Unregistered { driver: name.into(), node: node.clone() })
    }

    /// Reads the CSIDriver of a driver, which need not have one.
    async fn spec_of(&self, driver: &Driver) -> Result<DriverSpec, ApiError> {
        match self.core.client.get(&CSI_DRIVER.key("", &driver.name)).await {
            Ok(stored) => Ok(DriverSpec::of(&stored.object).unwrap_or_default()),
            Err(ApiError::NotFound(_)) => Ok(DriverSpec::default()),
            Err(error) => Err(error),
        }
    }

    /// Runs a call of the port. A timeout or a panic leaves its outcome unknown.
    async fn call<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = Result<T, DriverError>>,
    ) -> Result<T, DriverError> {
        let result = within(&*self.core.clock, limit, "VolumeDrivers", call).await;
        result.unwrap_or_else(|| Err(DriverError::Unavailable(format!("no answer within {} s", limit.as_secs()))))
    }

    /// Records an event about a pod, unless the pod is gone.
    fn record_event(&self, pod: &Uid, event: EventRecord) {
        if let Some(view) = self.core.registry.view(pod) {
            self.core.record_event(&view.pod, event);
        }
    }
}

/// Returns whether a volume lets its pod register a driver.
fn reaches_registry(volume: &Volume) -> bool {
    let Some(host) = &volume.host_path else { return false };
    Path::new(host.path.as_str()).starts_with(KUBELET_DIRECTORY)
}

/// Returns the content of a pod's volume if a driver provides it, and `None` for all other volumes.
pub(super) async fn content(
    context: &Context,
    node: Option<&CsiNode>,
    volume: &Volume,
    sources: &Sources,
) -> Result<Option<VolumeContent>, MountError> {
    let Context { core, pod, .. } = context;
    if reaches_registry(volume)
        && let Some(node) = node
    {
        node.state.wake.notify_one();
    }
    let name = &core.config.node_name;
    let Some(wanted) = csi_volume(pod, volume, sources, name) else { return Ok(None) };
    check_volume_mode(pod, &volume.name, wanted.is_block())?;
    let node = node.ok_or_else(|| MountError::NoDrivers(name.clone()))?;
    Box::pin(node.provide(pod, wanted)).await.map(Some)
}
