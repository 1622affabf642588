//! Directories for persistent volume claims. A directory is created for the first pod that uses it,
//! and removed after its volume is deleted and no pod uses it.
//!
//! A finalizer on the volume records that the directory exists. So an empty directory never
//! replaces a lost one, and no volume is removed before its directory.

pub(super) mod clone;
pub(super) mod commands;
mod save;
mod stray;
pub(super) mod transfer;
pub(super) mod usage;

use crate::api::streams::RESTORING;
use crate::events::Recorder;
use crate::node_agent::core::Registry;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::backups::binds::{STAND_IN, restored_path};
use steersman_application::claims::source::awaited_original;
use steersman_application::client::{ApiError, Client, Part, Selection, WriteOptions};
use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::ports::{Change, Clock, RuntimeError, Scope, VolumeDirectories};
use steersman_domain::selector::{Requirement, Selector};
use steersman_domain::volume_copies::Copies;
use steersman_domain::{DIRECTORY, Key, Kind, Object, PersistentVolume, Pod, Revision, Stored, Str, VOLUME_NODE};
use tokio::sync::watch;

/// Delay before a retry if the API is unreachable or a directory cannot be removed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of attempts to update a volume that changes concurrently, before its pod has to
/// wait.
const MAX_ATTEMPTS: usize = 5;

/// Maximum wait for the list of the restores that keep a pod from starting.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum wait for a pod to terminate before the next directory is processed.
const TERMINATION_TIMEOUT: Duration = Duration::from_secs(5);

type Volume = Arc<PersistentVolume>;

fn options() -> WriteOptions {
    WriteOptions { field_manager: "node-agent".into(), ..WriteOptions::default() }
}

fn with_finalizers(volume: &Volume, change: impl FnOnce(&mut Vec<Str>)) -> Object {
    let mut volume = PersistentVolume::clone(volume);
    change(&mut volume.metadata.finalizers);
    Object::PersistentVolume(Arc::new(volume))
}

/// Makes and removes the directories of a node.
pub(super) struct ClaimDirectories {
    /// Name of the node.
    pub(super) node: Str,
    pub(super) client: Arc<dyn Client>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) directories: Arc<dyn VolumeDirectories>,
    /// The volumes of the node by name, as last seen.
    pub(super) volumes: watch::Sender<BTreeMap<Str, Volume>>,
    pub(super) readings: usage::Readings,
    pub(super) stray: stray::Stray,
}

impl ClaimDirectories {
    pub(super) fn new(
        node: Str,
        client: Arc<dyn Client>,
        clock: Arc<dyn Clock>,
        directories: Arc<dyn VolumeDirectories>,
    ) -> Self {
        let volumes = watch::Sender::default();
        ClaimDirectories {
            node,
            client,
            clock,
            directories,
            volumes,
            readings: usage::Readings::default(),
            stray: stray::Stray::default(),
        }
    }

    fn events(&self) -> Recorder<'_> {
        let host = self.node.clone();
        Recorder { client: &*self.client, clock: &*self.clock, options: options(), component: "kubelet", host }
    }

    /// Selects the volumes of this node that meet further requirements.
    fn own_volumes(&self, mut requirements: Vec<Requirement>) -> Selection {
        requirements.push(Requirement::In(VOLUME_NODE.into(), vec![self.node.clone()]));
        Selection { scope: Scope::kind(Kind::PersistentVolume), labels: Selector(requirements), ..Selection::default() }
    }

    /// Reads the volumes that stand in for bind mounts of this node.
    async fn stand_ins(&self) -> Result<Vec<Volume>, ApiError> {
        let page = self.client.list(&self.own_volumes(vec![Requirement::Exists(STAND_IN.into())])).await?;
        Ok(page.items.iter().filter_map(|stored| stored.typed::<PersistentVolume>().cloned()).collect())
    }

    /// Fails while a restore brings the files for the `hostPath` of a Compose project's pod, or for a part of it.
    pub(super) async fn ensure_not_restoring(&self, pod: &Pod, path: &Path) -> Result<(), RuntimeError> {
        if !pod.metadata.labels.contains_key(PROJECT_LABEL) {
            return Ok(());
        }
        // The watch may be behind. But a pod must also start while no server answers.
        let listed = tokio::select! {
            biased;
            listed = self.stand_ins() => listed.ok(),
            () = self.clock.sleep(LIST_TIMEOUT) => None,
        };
        for volume in listed.unwrap_or_else(|| self.volumes.borrow().values().cloned().collect()) {
            if let Some(restored) = restored_path(&volume).filter(|it| it.starts_with(path) || path.starts_with(it)) {
                let progress = volume.metadata.annotations.get(RESTORING).map_or("", Str::as_str);
                return Err(RuntimeError::Unavailable(format!(
                    "{} is being restored from a backup ({progress}); to cancel the restore, delete volume {}",
                    restored.display(),
                    volume.metadata.name
                )));
            }
        }
        Ok(())
    }

    /// Returns the directory that contains all others.
    pub(super) fn root(&self) -> &Path {
        self.directories.root()
    }

    /// Ensures that the directory of a volume exists. The error says why it does not.
    pub(super) async fn ensure(&self, volume: &Volume) -> Result<(), RuntimeError> {
        let name = &volume.metadata.name;
        let mut volume = Arc::clone(volume);
        for _ in 0..MAX_ATTEMPTS {
            if let Some(progress) = volume.metadata.annotations.get(RESTORING) {
                return Err(RuntimeError::Unavailable(format!(
                    "volume {name} is being restored from a backup ({progress}); to cancel the restore, remove the \
                     volume's {RESTORING} annotation"
                )));
            }
            if Copies::stage_of(&volume).is_sealed() {
                return Err(RuntimeError::Unavailable(format!("volume {name} is moving to another node")));
            }
            if volume.metadata.has_finalizer(DIRECTORY) {
                let lost = || {
                    let path = self.directories.root().join(name.as_str());
                    let hint = "restore it, or delete the claim to start with an empty volume";
                    RuntimeError::Unavailable(format!("volume {name}: directory {} is missing: {hint}", path.display()))
                };
                return if self.directories.exists(name).await? { Ok(()) } else { Err(lost()) };
            }
            if volume.metadata.is_deleting() {
                return Err(RuntimeError::Unavailable(format!("volume {name} is being deleted")));
            }
            // A pod must not start on a clone that does not have its files yet.
            if let Some(original) = awaited_original(&volume) {
                return Err(RuntimeError::Unavailable(format!("volume {name} is still being copied from {original}")));
            }
            self.directories.make(name).await?;
            let updated = with_finalizers(&volume, |finalizers| finalizers.push(DIRECTORY.into()));
            match self.client.update(updated, Part::Main, &options()).await {
                Ok(_) => return Ok(()),
                // The directory is still empty.
                Err(ApiError::NotFound(_)) => return self.directories.remove(name).await,
                Err(ApiError::Conflict { .. }) => {}
                Err(error) => return Err(RuntimeError::Unavailable(error.to_string())),
            }
            let read = self.client.get(&Key::cluster(Kind::PersistentVolume, name)).await;
            let read = read.map_err(|error| RuntimeError::Unavailable(error.to_string()))?;
            volume = read.typed::<PersistentVolume>().cloned().unwrap_or(volume);
        }
        Err(RuntimeError::Unavailable(format!("volume {name} keeps changing: too many conflicts")))
    }

    /// Measures the volumes, and removes the directories of deleted ones. Never returns.
    pub(super) async fn run(self: Arc<Self>, registry: Arc<Registry>) {
        tokio::select! {
            biased;
            () = self.follow_volumes(&registry) => {}
            () = usage::run(&self) => {}
        }
    }

    async fn follow_volumes(&self, registry: &Registry) {
        let selection = self.own_volumes(Vec::new());
        loop {
            if let Err(error) = self.list_and_watch(registry, &selection).await {
                tracing::debug!(node = %self.node, %error, "relisting the node's volumes");
            }
            self.clock.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Lists and watches until an error occurs.
    async fn list_and_watch(&self, registry: &Registry, selection: &Selection) -> Result<(), ApiError> {
        let page = self.client.list(selection).await?;
        let mut terminating: BTreeMap<Str, Volume> = BTreeMap::new();
        let track = |volume: &Volume, terminating: &mut BTreeMap<Str, Volume>| match awaits_directory_removal(volume) {
            true => drop(terminating.insert(volume.metadata.name.clone(), Arc::clone(volume))),
            false => drop(terminating.remove(&volume.metadata.name)),
        };
        let mut listed = BTreeMap::new();
        for volume in page.items.iter().filter_map(|stored| stored.typed::<PersistentVolume>()) {
            track(volume, &mut terminating);
            listed.insert(volume.metadata.name.clone(), Arc::clone(volume));
        }
        self.volumes.send_replace(listed);
        let after: Revision = page.revision;
        let mut changes = self.client.watch(selection, after).await?;
        // The time at which stray directories are reported next.
        let mut report_at = Some(self.clock.monotonic());
        loop {
            if report_at.is_some_and(|at| at <= self.clock.monotonic()) {
                let has_stray = stray::report(self, selection).await?;
                report_at = has_stray.then(|| self.clock.monotonic() + stray::CHECK_INTERVAL);
            }
            let mut failed = false;
            for volume in std::mem::take(&mut terminating).into_values() {
                if let Err(error) = self.remove(registry, &volume).await {
                    tracing::warn!(volume = %volume.metadata.name, %error, "failed to remove a volume's directory");
                    terminating.insert(volume.metadata.name.clone(), volume);
                    failed = true;
                }
            }
            let wake_at = report_at;
            let timer = async {
                match (failed, wake_at) {
                    (true, _) => self.clock.sleep(RETRY_INTERVAL).await,
                    (false, Some(at)) => self.clock.sleep(at.saturating_sub(self.clock.monotonic())).await,
                    (false, None) => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                changes = changes.next() => for change in changes? {
                    if let Change::Put { after, .. } = &change && let Some(volume) = after.typed() {
                        track(volume, &mut terminating);
                    }
                    self.volumes.send_modify(|volumes| apply(&change, volumes));
                    if leaves_directory(&change) {
                        report_at = Some(self.clock.monotonic());
                    }
                },
                () = timer => {}
            }
        }
    }

    async fn remove(&self, registry: &Registry, volume: &Volume) -> Result<(), String> {
        if volume.made_by() != Some(&self.node) {
            return Ok(());
        }
        if let Some(claim) = &volume.spec.claim_ref {
            let claim = Key::new(Kind::PersistentVolumeClaim, &claim.namespace, &claim.name);
            tokio::select! {
                biased;
                () = registry.wait_for_unused_claim(&claim) => {}
                () = self.clock.sleep(TERMINATION_TIMEOUT) => return Err("a deleted pod is still using it".into()),
            }
        }
        // With the policy `Retain` the data stays, even if the object is deleted.
        if volume.spec.reclaim_policy != "Retain" {
            self.directories.remove(&volume.metadata.name).await.map_err(|error| error.to_string())?;
        }
        let finalized = with_finalizers(volume, |finalizers| finalizers.clear());
        match self.client.update(finalized, Part::Main, &options()).await {
            Ok(_) | Err(ApiError::NotFound(_)) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }
}

fn apply(change: &Change, volumes: &mut BTreeMap<Str, Volume>) {
    let name = &change.key().name;
    volumes.remove(name);
    if let Change::Put { after, .. } = change
        && let Some(volume) = after.typed::<PersistentVolume>()
    {
        volumes.insert(name.clone(), Arc::clone(volume));
    }
}

/// Returns whether a change may leave a directory without a volume: a deletion, the end of a restore, or the
/// arrival of a volume that has moved.
fn leaves_directory(change: &Change) -> bool {
    let is_restoring = |stored: &Stored| stored.object.meta().annotations.contains_key(RESTORING);
    let generation =
        |stored: &Stored| stored.typed().and_then(|volume| Copies::of(volume)).map_or(0, |it| it.generation);
    match change {
        Change::Put { before: Some(before), after } if is_restoring(before) => !is_restoring(after),
        Change::Put { before, after } => generation(after) > before.as_deref().map_or(0, generation),
        Change::Delete { .. } => true,
    }
}

/// Returns whether only the removal of its directory still blocks the deletion of a volume.
fn awaits_directory_removal(volume: &PersistentVolume) -> bool {
    volume.metadata.is_deleting() && volume.metadata.finalizers == [DIRECTORY]
}
