//! A CSI driver in memory, which checks the order of its calls and fails on request.

use super::fixture::Journal;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use steersman_domain::csi::{
    Capability, Driver, DriverError, MountRequest, Publication, RegistrationSocket, VolumeDrivers,
};
use steersman_domain::ports::{Supply, VolumeUsage};
use steersman_domain::{Map, Str};

#[derive(Default)]
pub(super) struct DriverState {
    pub(super) is_absent: bool,
    pub(super) max_volumes: i64,
    pub(super) topology: Map<Str>,
    /// The error of each call with this name. The call has its effect unless the error is final.
    pub(super) failures: BTreeMap<&'static str, DriverError>,
    /// The call that has its effect and never returns.
    pub(super) hangs_in: Option<&'static str>,
    pub(super) records: BTreeMap<PathBuf, Publication>,
    /// The staged and the published paths.
    pub(super) mounted: BTreeSet<PathBuf>,
    pub(super) last_publish: MountRequest,
    size: u64,
}

#[derive(Default)]
pub(super) struct ScriptedDriver {
    state: Mutex<DriverState>,
    pub(super) calls: Journal,
}

pub(super) fn status(code: usize) -> DriverError {
    DriverError::Status { code, message: "injected".into() }
}

impl ScriptedDriver {
    pub(super) fn state(&self) -> MutexGuard<'_, DriverState> {
        self.state.lock()
    }

    async fn perform(&self, call: &'static str, effect: impl FnOnce(&mut DriverState)) -> Result<(), DriverError> {
        let (failure, hangs) = {
            let mut state = self.state();
            let failure = state.failures.get(call).cloned();
            if !failure.as_ref().is_some_and(DriverError::is_final) {
                effect(&mut state);
            }
            (failure, state.hangs_in == Some(call))
        };
        if !["save", "forget"].contains(&call) {
            self.calls.record(call);
        }
        if hangs {
            std::future::pending::<()>().await;
        }
        failure.map_or(Ok(()), Err)
    }
}

#[async_trait::async_trait]
impl VolumeDrivers for ScriptedDriver {
    fn on_host(&self, path: &Path) -> PathBuf {
        path.to_owned()
    }

    async fn sockets(&self) -> Result<Vec<RegistrationSocket>, DriverError> {
        let socket = RegistrationSocket { name: "d.sock".into(), instance: 1 };
        Ok(if self.state().is_absent { Vec::new() } else { vec![socket] })
    }

    async fn describe(&self, _: &RegistrationSocket) -> Result<Driver, DriverError> {
        let state = self.state();
        Ok(Driver {
            name: "d".into(),
            node_id: "id".into(),
            max_volumes: state.max_volumes,
            topology: state.topology.clone(),
            capabilities: [Capability::Stage, Capability::Expand, Capability::Usage].into(),
            ..Driver::default()
        })
    }

    async fn answer(&self, _: &RegistrationSocket, refusal: Option<&str>) -> Result<(), DriverError> {
        if let Some(refusal) = refusal {
            self.calls.record(refusal);
        }
        Ok(())
    }

    async fn stage(&self, _: &Driver, volume: &Publication, _: &MountRequest) -> Result<(), DriverError> {
        if volume.handle == "missing" {
            return Err(status(5));
        }
        self.perform("stage", |state| state.mounted.extend(volume.staging.clone())).await
    }

    async fn unstage(&self, _: &Driver, volume: &Publication) -> Result<(), DriverError> {
        self.perform("unstage", |state| {
            state.mounted.retain(|path| Some(path) != volume.staging.as_ref());
            assert!(state.mounted.is_empty(), "unstaged while it is published: {:?}", state.mounted);
        })
        .await
    }

    async fn publish(&self, _: &Driver, volume: &Publication, request: &MountRequest) -> Result<(), DriverError> {
        self.perform("publish", |state| {
            assert!(volume.staging.iter().all(|path| state.mounted.contains(path)), "published before it is staged");
            state.mounted.insert(volume.target.clone());
            state.last_publish = request.clone();
        })
        .await
    }

    async fn unpublish(&self, _: &Driver, volume: &Publication) -> Result<(), DriverError> {
        self.perform("unpublish", |state| _ = state.mounted.remove(&volume.target)).await
    }

    async fn expand(&self, _: &Driver, _: &Publication, _: &MountRequest, size: i64) -> Result<(), DriverError> {
        self.perform("expand", |state| state.size = size.unsigned_abs()).await
    }

    async fn usage(&self, _: &Driver, _: &Publication) -> Result<VolumeUsage, DriverError> {
        let mut usage = VolumeUsage::default();
        usage.disk = Some(Supply::new(self.state().size, 0));
        Ok(usage)
    }

    async fn records(&self) -> Result<Vec<Publication>, DriverError> {
        Ok(self.state().records.values().cloned().collect())
    }

    async fn save(&self, record: &Publication) -> Result<(), DriverError> {
        self.perform("save", |state| drop(state.records.insert(record.target.clone(), record.clone()))).await
    }

    async fn forget(&self, record: &Publication) -> Result<(), DriverError> {
        self.perform("forget", |state| drop(state.records.remove(&record.target))).await
    }
}

#[tokio::test]
async fn passes_the_conformance_suite() {
    steersman_domain::testing::volume_drivers::conformance(&ScriptedDriver::default()).await;
}
