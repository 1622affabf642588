//! The volumes of a node: their preparation for pods, the directories of claims with their copies and standbys, CSI
//! drivers, and the tokens and certificates in volumes.

mod certificates;
mod claims;
mod credentials;
mod csi;
mod departure;
mod prepare;
pub(crate) mod rounds;
mod standbys;
mod token_renewal;

use super::core::Core;
use crate::api::node_request::StandbyCommand;
use crate::api::saves::FilesCommand;
use crate::spawner::SpawnHandle;
pub(crate) use certificates::PodCertificates;
use claims::ClaimDirectories;
pub(crate) use claims::usage::ClaimReading;
pub(crate) use credentials::{CredentialsReady, keep_credentials, provides_credentials};
use csi::CsiNode;
pub(crate) use departure::{await_departure, may_depart};
pub(crate) use prepare::prepare_volumes;
use standbys::StandbyState;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use steersman_application::authority::NODE_AUTHORITIES;
use steersman_application::client::ApiError;
use steersman_application::pod_certificates::KeyGenerator;
use steersman_domain::csi::VolumeDrivers;
use steersman_domain::ports::{PodStream, VolumeDirectories};
use steersman_domain::{Condition, Key, Node, Str, Uid};
use tokio::sync::{OnceCell, watch};

/// The ports of [`Storage`]. A pod whose volume needs a missing one waits.
#[derive(Clone, Default)]
pub(crate) struct StoragePorts {
    pub(crate) directories: Option<Arc<dyn VolumeDirectories>>,
    pub(crate) drivers: Option<Arc<dyn VolumeDrivers>>,
    /// Generates the keys for the certificates of pods.
    pub(crate) keys: Option<Arc<dyn KeyGenerator>>,
}

/// The state of all volumes of a node.
pub(crate) struct Storage {
    core: Arc<Core>,
    claims: Option<Arc<ClaimDirectories>>,
    csi: Option<CsiNode>,
    keys: Option<Arc<dyn KeyGenerator>>,
    /// The authorities that the Node has confirmed. The tokens and certificates of pods are replaced after each change.
    authorities: watch::Sender<Option<Str>>,
    standbys: StandbyState,
    /// Set once the temporary standbys of earlier agents are removed.
    leftover_standbys: OnceCell<()>,
}

impl Storage {
    pub(crate) fn new(core: &Arc<Core>, ports: StoragePorts) -> Self {
        let claims = ports.directories.map(|directories| {
            ClaimDirectories::new(core.config.node_name.clone(), core.client.clone(), core.clock.clone(), directories)
        });
        Storage {
            core: Arc::clone(core),
            claims: claims.map(Arc::new),
            csi: ports.drivers.map(|drivers| CsiNode::new(Arc::clone(core), drivers)),
            keys: ports.keys,
            authorities: watch::Sender::default(),
            standbys: StandbyState::default(),
            leftover_standbys: OnceCell::new(),
        }
    }

    /// Starts the task that removes, measures and clones the directories of claims.
    pub(crate) fn start_directories(self: &Arc<Self>) -> Option<SpawnHandle> {
        let claims = self.claims.clone()?;
        let storage = Arc::clone(self);
        let task = async move {
            rounds::remove_leftovers(&storage).await;
            tokio::select! {
                biased;
                () = Arc::clone(&claims).run(storage.core.registry.clone()) => {}
                () = claims::clone::run(&storage, &claims) => {}
            }
        };
        Some(self.core.spawner.spawn("agent-directories", Box::pin(task)))
    }

    /// Adopts the volumes of CSI drivers, and starts to register the drivers. In the other order, the node would report
    /// that it uses none of the volumes.
    pub(crate) async fn start_drivers(&self) -> Option<SpawnHandle> {
        let node = self.csi.clone()?;
        node.adopt().await;
        Some(self.core.spawner.spawn("agent-csi", Box::pin(csi::registration::run(node))))
    }

    /// Begins to unmount the CSI volumes of the selected pods. Returns whether one of them is not unpublished yet.
    pub(crate) fn release_mounts(&self, is_selected: impl Fn(&Uid) -> bool) -> bool {
        self.csi.as_ref().is_some_and(|csi| csi.state.release(is_selected))
    }

    /// Aborts the tasks of all CSI volumes.
    pub(crate) fn abort_mounts(&self) {
        if let Some(csi) = &self.csi {
            csi.state.clear();
        }
    }

    /// Takes the authorities that the stored Node has confirmed.
    pub(crate) fn confirm_authorities(&self, node: &Node) {
        let authorities = node.metadata.annotations.get(NODE_AUTHORITIES).cloned();
        if *self.authorities.borrow() != authorities {
            self.authorities.send_replace(authorities);
        }
    }

    /// Returns the directory that has those of the claims.
    pub(crate) fn root(&self) -> Option<&Path> {
        self.claims.as_ref().map(|claims| claims.root())
    }

    /// Returns the node's condition about directories that a restore has kept aside.
    pub(crate) fn kept_aside(&self) -> Option<Condition> {
        self.claims.as_ref()?.stray.condition()
    }

    /// Returns the last measurement of each claim, by its key.
    pub(crate) fn readings(&self) -> BTreeMap<Key, ClaimReading> {
        let mut readings = self.claims.as_ref().map(|claims| claims.readings.all()).unwrap_or_default();
        readings.extend(self.csi.iter().flat_map(|csi| csi.state.readings()));
        readings
    }

    /// Runs a command on a volume's standby.
    pub(crate) async fn open_standby(
        self: &Arc<Self>,
        volume: &Str,
        command: StandbyCommand,
    ) -> Result<PodStream, ApiError> {
        standbys::open(self, volume, command).await
    }

    /// Opens a stream that replaces a volume's files in place.
    pub(crate) async fn open_restore(&self, volume: &Str) -> Result<PodStream, ApiError> {
        claims::transfer::open_restore(self, volume).await
    }

    /// Carries out a command of a backup or a restore.
    pub(crate) async fn open_files(self: &Arc<Self>, command: FilesCommand) -> Result<PodStream, ApiError> {
        Box::pin(claims::commands::open(self, command)).await
    }
}
