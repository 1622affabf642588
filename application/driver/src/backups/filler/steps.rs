//! The steps between the stages of one entry of the queue.

use super::missing::ask_all;
use super::{Filler, StepError};
use crate::api::node_request::NodeRequest;
use crate::api::saves::FilesCommand;
use crate::api::streams::mounts;
use crate::backups::fills::Progress;
use crate::backups::nodes::{Source as _, reply};
use crate::backups::server::{Server, change, options};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::backups::binds;
use steersman_application::backups::health::{RESTORE_FAILED, RESTORE_SKIPPED, RESTORED};
use steersman_application::backups::restore::locate::{self, Location};
use steersman_application::claims::last_backup::{BackupPlace, LastBackup};
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Part, Write, WriteOptions, only};
use steersman_domain::backups::{ArchiveReader, Bind, Fill, FillStage, Place, Swap};
use steersman_domain::ports::{PodStream, RuntimeError, StreamInput, StreamOutput, StreamSender};
use steersman_domain::volume_copies::{Copies, RESTORING};
use steersman_domain::volume_settings::Setting;
use steersman_domain::{Key, Kind, Object, ObjectMeta, ObjectReference, PersistentVolume, Pod, Str};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The interval for a standby whose setting was lost with the server.
const FOUND_STANDBY_INTERVAL: &str = "5m";
/// Maximum size of the warnings of a node that are kept.
const MAX_WARNING_BYTES: usize = 4096;

/// The end of an entry.
enum End {
    Restored,
    /// The files stay as they are, for this reason.
    Skipped(String),
    /// Neither the backup nor the node has the files of a bind mount. Its pods wait until the user decides.
    Lost,
    Cancelled,
}

/// The result of a step.
enum Next {
    Stage(FillStage),
    End(End),
}

/// A selection among the pods of some files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pods {
    All,
    /// The pods on another node than the files.
    Elsewhere,
}

pub(super) struct Steps<'a> {
    pub(super) filler: &'a Filler,
    pub(super) fill: &'a Fill,
}

impl Steps<'_> {
    fn server(&self) -> &Server {
        &self.filler.server
    }

    fn key(&self) -> Key {
        Key::cluster(Kind::PersistentVolume, &self.fill.volume)
    }

    pub(super) fn title(&self) -> String {
        self.fill.bind.as_ref().map_or_else(|| format!("volume {}", self.fill.volume), binds::title)
    }

    fn place(&self) -> Place {
        match &self.fill.bind {
            Some(bind) => Place::Host(bind.path.as_str().into()),
            None => Place::Volume(self.fill.volume.clone()),
        }
    }

    fn node<'v>(&'v self, volume: &'v PersistentVolume) -> &'v str {
        self.fill.bind.as_ref().map(|bind| &bind.node).or(volume.made_by()).map_or("", Str::as_str)
    }

    /// Takes the entry to its next stage. `remarks` collects the additions to the last message.
    pub(super) async fn advance(&self, stage: FillStage, remarks: &mut Vec<String>) -> Result<(), StepError> {
        if stage == FillStage::Staged {
            self.mark().await?;
        }
        if stage == FillStage::IfMissing && self.fill.bind.is_none() {
            self.note_backup().await?;
        }
        let volume = self.server().find::<PersistentVolume>(&self.key()).await?;
        let is_marked = volume.as_ref().is_some_and(|volume| volume.metadata.annotations.contains_key(RESTORING));
        let next = match (stage, volume.as_deref()) {
            (FillStage::Copied, _) => Next::End(End::Restored),
            // Deleting the volume or its annotation cancels the restore.
            (_, None) => Next::End(End::Cancelled),
            (FillStage::IfMissing, Some(volume)) => self.unless_present(volume).await?,
            (_, Some(_)) if !is_marked => Next::End(End::Cancelled),
            (FillStage::Staged, Some(_)) => Next::Stage(FillStage::Marked),
            (FillStage::Marked, Some(volume)) => Next::Stage(self.unpack(volume, remarks).await?),
            (FillStage::Unpacked, Some(volume)) => {
                self.replace_pods(volume, Pods::All).await?;
                Next::Stage(FillStage::Stopped)
            }
            (FillStage::Stopped, Some(volume)) => Next::Stage(self.swap(volume, remarks).await?),
            (FillStage::Blocked, Some(volume)) => {
                let request = NodeRequest::RestoreVolume(volume.into());
                self.copy(self.server().api.dial(self.node(volume), &request).await?, stage).await?;
                Next::Stage(FillStage::Copied)
            }
        };
        match next {
            Next::Stage(next) => Ok(self.filler.fills.queue.advance(&self.fill.volume, stage, Some(next)).await?),
            Next::End(end) => self.end(stage, volume.as_deref(), end, remarks).await,
        }
    }

    /// Keeps further pods from starting.
    pub(super) async fn mark(&self) -> Result<(), ApiError> {
        let api = &*self.server().api;
        let exists = change(api, &self.key(), Part::Main, &options("restore"), &mark_as_waiting).await?;
        if let (false, Some(bind)) = (exists, &self.fill.bind) {
            api.create(Object::PersistentVolume(Arc::new(binds::stand_in(bind))), &options("restore")).await?;
        }
        Ok(())
    }

    /// Lets pods start again.
    async fn release(&self) -> Result<(), ApiError> {
        let api = &*self.server().api;
        let unmark = |volume: &mut Object| drop(volume.meta_mut().annotations.remove(RESTORING));
        let exists = change(api, &self.key(), Part::Main, &options("restore"), &unmark).await?;
        if exists && self.fill.bind.is_some() {
            api.delete(&self.key(), &DeleteOptions::default()).await?;
        }
        Ok(())
    }

    /// Shows the state of a marked volume in its annotation, and so in the status of the pods that wait for it. The
    /// diagnosis looks for `waiting: REASON` and `failed: PROBLEM; REMEDY`.
    pub(super) async fn show(&self, state: &str) {
        self.set_progress(Progress::Running(state.to_owned()));
        let _shown_by_the_next_call =
            change(&*self.server().api, &self.key(), Part::Main, &options("restore"), &|volume| {
                update_progress(volume, state)
            })
            .await;
    }

    /// Sets the progress, unless a later request has replaced this entry.
    fn set_progress(&self, progress: Progress) {
        if !self.filler.fills.is_replaced(&self.fill.volume) {
            self.filler.fills.set(&self.fill.volume, progress);
        }
    }

    /// Goes on only if no node has data that may be newer than the backup.
    async fn unless_present(&self, volume: &PersistentVolume) -> Result<Next, StepError> {
        let node = self.node(volume);
        let found = match &self.fill.bind {
            Some(_) if self.server().look(node, self.place()).await?.has_files => Location::Recorded,
            Some(_) => Location::Backup,
            None => locate::find(volume, &ask_all(self.server(), volume).await?, self.fill.time),
        };
        let reason = match found {
            Location::Backup if self.fill.lacks_archive() => return Ok(Next::End(End::Lost)),
            Location::Backup => return Ok(Next::Stage(FillStage::Staged)),
            Location::Recorded => {
                // An interrupted correction of the record may have left them.
                self.replace_pods(volume, Pods::Elsewhere).await?;
                format!("node {node} has its files, and they may be newer than the backup")
            }
            Location::Unprotected(unprotected) => {
                self.correct_record(&unprotected).await?;
                format!(
                    "node {node} has its files, and they may be newer than the backup; the volume's standby will be recreated"
                )
            }
            Location::Moved(moved) => {
                self.correct_record(&moved).await?;
                format!("the volume moved after the backup was taken, and node {} has its files", self.node(&moved))
            }
            Location::Standby(lost) => {
                self.record_standby(&lost).await?;
                let holder = Copies::of(&lost).and_then(|copies| copies.standby).unwrap_or_default().node;
                format!("its standby on node {holder} is newer than the backup: promote it")
            }
            Location::Unknown(node) => {
                let problem = format!(
                    "node {node} may have newer files than the backup: start that node, or delete the node if it is gone for good"
                );
                return Err(ApiError::Unavailable(problem).into());
            }
        };
        Ok(Next::End(End::Skipped(reason)))
    }

    /// Records a standby, and lets its claim ask for one if it did so only after the backup. That is one transaction: the
    /// controller would remove a standby without the request, and begin another one for the request alone.
    async fn record_standby(&self, volume: &PersistentVolume) -> Result<(), ApiError> {
        let has_setting = Copies::of(volume).is_some_and(|copies| copies.interval().is_some());
        let (false, Some(claim)) = (has_setting, &volume.spec.claim_ref) else {
            return self.correct_record(volume).await;
        };
        let api = &*self.server().api;
        let key = Key::new(Kind::PersistentVolumeClaim, &claim.namespace, &claim.name);
        let mut claim = match api.get(&key).await {
            Err(ApiError::NotFound(_)) => return self.correct_record(volume).await,
            stored => stored?.object.clone(),
        };
        claim.meta_mut().annotations.insert(Setting::Standby.annotation(), FOUND_STANDBY_INTERVAL.into());
        let objects = [Object::PersistentVolume(Arc::new(volume.clone())), claim];
        let writes = objects.map(|object| Write::Update(object, Part::Main)).into();
        for result in api.write(writes, &WriteOptions { atomic: true, ..options("restore") }).await {
            result?;
        }
        self.replace_pods(volume, Pods::Elsewhere).await
    }

    /// Records the backup in its volume. The restored object is older than that record.
    async fn note_backup(&self) -> Result<(), ApiError> {
        let Fill { volume, snapshot, backup, time, .. } = self.fill;
        let is_file = snapshot.starts_with('/');
        let place =
            if is_file { BackupPlace::Archive(snapshot.clone()) } else { BackupPlace::Repository(backup.clone()) };
        self.server().note_backup(volume, &LastBackup::new(*time, place)).await
    }

    /// Writes what the nodes have into the restored record. Pods that the backup had on another node are replaced.
    async fn correct_record(&self, present: &PersistentVolume) -> Result<(), ApiError> {
        let object = Object::PersistentVolume(Arc::new(present.clone()));
        self.server().api.update(object, Part::Main, &options("restore")).await?;
        self.replace_pods(present, Pods::Elsewhere).await
    }

    async fn unpack(&self, volume: &PersistentVolume, remarks: &mut Vec<String>) -> Result<FillStage, StepError> {
        match self.server().send(self.node(volume), FilesCommand::Unpack(self.place())).await {
            Ok(stream) => {
                *remarks = Vec::from_iter(self.copy(stream, FillStage::Marked).await?);
                Ok(FillStage::Unpacked)
            }
            Err(ApiError::NotSupported(_)) if self.fill.bind.is_some() => {
                Err(RuntimeError::Refused("its node cannot restore bind mounts".into()).into())
            }
            // A host program's volume directories may only be able to unpack in place, which requires stopping the pods.
            Err(ApiError::NotSupported(_)) => {
                // Read the whole archive first, so that no pod is stopped for a damaged one.
                let mut archive = self.filler.fills.queue.read_archive(&self.fill.volume, FillStage::Marked).await?;
                while archive.next().await?.is_some() {}
                self.replace_pods(volume, Pods::All).await?;
                Ok(FillStage::Blocked)
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn swap(&self, volume: &PersistentVolume, remarks: &mut Vec<String>) -> Result<FillStage, StepError> {
        let node = self.node(volume);
        let stream = self.server().send(node, FilesCommand::Swap(self.place())).await?;
        match reply(stream).await? {
            Swap::NotUnpacked => return Ok(FillStage::Marked),
            Swap::Filled => {}
            Swap::Replaced(aside) => {
                remarks.push(format!("node {node} keeps the previous files in {}", aside.display()))
            }
        }
        Ok(FillStage::Copied)
    }

    /// Replaces the pods of the files by equal ones. A node then ends an old pod that still runs with the former files,
    /// instead of adopting it.
    async fn replace_pods(&self, volume: &PersistentVolume, which: Pods) -> Result<(), ApiError> {
        let node = self.node(volume);
        let claim = if self.fill.bind.is_none() { volume.spec.claim_ref.as_ref() } else { None };
        for pod in self.server().all::<Pod>(claim.map(|claim| claim.namespace.clone())).await? {
            let has_files = match &self.fill.bind {
                Some(bind) => pod.spec.node_name == node && binds::holds(&pod, Path::new(&bind.path)),
                None => mounts(&pod, volume),
            };
            let is_elsewhere = !pod.spec.node_name.is_empty() && pod.spec.node_name != node;
            if !has_files
                || which == Pods::Elsewhere && !is_elsewhere
                || pod.is_terminal()
                || pod.metadata.is_deleting()
            {
                continue;
            }
            let metadata =
                ObjectMeta { uid: Default::default(), resource_version: Default::default(), ..pod.metadata.clone() };
            let mut new = Pod { metadata, spec: pod.spec.clone(), ..Pod::default() };
            new.spec.clear_ephemeral_containers();
            // The volume of a deleted node is restored on another one.
            if is_elsewhere {
                new.spec.node_name = Str::default();
            }
            let write = Write::Replace(Object::Pod(Arc::new(new)), pod.metadata.uid.clone());
            only(self.server().api.write(vec![write], &options("restore")).await)?;
        }
        Ok(())
    }

    /// Sends the archive to a node. Returns the node's warning, if it has one.
    async fn copy(&self, stream: PodStream, stage: FillStage) -> Result<Option<String>, StepError> {
        let PodStream { mut input, mut output } = stream;
        let mut archive = self.filler.fills.queue.read_archive(&self.fill.volume, stage).await?;
        let mut result = std::pin::pin!(async {
            let mut warning = Vec::new();
            while let StreamOutput::Data(text) | StreamOutput::Stderr(text) = output.next().await? {
                warning.extend_from_slice(&text);
                warning.truncate(MAX_WARNING_BYTES);
            }
            Ok((!warning.is_empty()).then(|| String::from_utf8_lossy(&warning).into_owned()))
        });
        // If the node fails, its result arrives before the whole archive is sent.
        tokio::select! {
            biased;
            result = &mut result => return result,
            sent = self.send(&mut *archive, &mut *input) => sent?,
        }
        result.await
    }

    async fn send(&self, archive: &mut dyn ArchiveReader, to: &mut dyn StreamSender) -> Result<(), StepError> {
        let clock = &self.server().clock;
        let mut sent = 0;
        let mut next_report = clock.monotonic();
        loop {
            if clock.monotonic() >= next_report {
                self.show(&format!("{} MiB copied", sent >> 20)).await;
                next_report = clock.monotonic() + PROGRESS_INTERVAL;
            }
            let Some(chunk) = archive.next().await? else {
                to.send(StreamInput::End).await;
                return Ok(());
            };
            sent += chunk.len() as u64;
            to.send(StreamInput::Data(chunk.into())).await;
        }
    }

    async fn end(
        &self,
        stage: FillStage,
        volume: Option<&PersistentVolume>,
        end: End,
        remarks: &[String],
    ) -> Result<(), StepError> {
        // A later request has replaced the entry, and needs the mark.
        if self.filler.fills.is_replaced(&self.fill.volume) {
            return Ok(());
        }
        match end {
            End::Lost => self.show(&format!("failed: {}", self.lost_files())).await,
            _ => self.release().await?,
        }
        self.filler.fills.queue.advance(&self.fill.volume, stage, None).await?;
        let (reason, result) = match end {
            End::Restored => (RESTORED, [&["is restored".to_owned()], remarks].concat().join("; ")),
            End::Skipped(cause) => (RESTORE_SKIPPED, format!("was left unchanged, because {cause}")),
            End::Lost => {
                let state = self.lost_files();
                self.announce(volume, "Warning", RESTORE_FAILED, &format!("was not restored: {state}")).await;
                self.set_progress(Progress::Failed(state));
                return Ok(());
            }
            End::Cancelled => {
                self.discard(volume).await;
                self.set_progress(Progress::Failed("the restore was cancelled".into()));
                return Ok(());
            }
        };
        self.announce(volume, "Normal", reason, &result).await;
        self.set_progress(Progress::Done(result));
        Ok(())
    }

    /// Returns the state and the remedy for [`End::Lost`].
    fn lost_files(&self) -> String {
        format!(
            "the directory is missing or empty, and the backup does not contain its files; restore them from another \
             backup, or copy them there and run `steer delete pv {}`. To start empty, run only that command",
            self.fill.volume
        )
    }

    /// Asks the node to remove what it has unpacked. A node that is away does so at the next restore.
    async fn discard(&self, volume: Option<&PersistentVolume>) {
        let node = self.fill.bind.as_ref().map(|bind| &bind.node).or(volume.and_then(PersistentVolume::made_by));
        if let Some(node) = node
            && let Ok(stream) = self.server().send(node, FilesCommand::Discard(self.place())).await
        {
            let _only_takes_room = reply::<()>(stream).await;
        }
    }

    /// Logs the end of a restore, and records it as an Event of the claim, or of the namespace of a bind mount.
    async fn announce(
        &self,
        volume: Option<&PersistentVolume>,
        kind: &'static str,
        reason: &'static str,
        result: &str,
    ) {
        let message = format!("{} {result}", self.title());
        tracing::info!(target: "steersman::events", "{message}");
        let about = match (&self.fill.bind, volume.and_then(|volume| volume.spec.claim_ref.clone())) {
            (Some(Bind { namespace, .. }), _) => ObjectReference {
                kind: "Namespace".into(),
                name: namespace.clone(),
                namespace: namespace.clone(),
                ..ObjectReference::default()
            },
            (None, Some(claim)) => ObjectReference { kind: "PersistentVolumeClaim".into(), ..claim },
            (None, None) => return,
        };
        self.server().event(about, kind, reason, &message).await;
    }

    /// Ends a restore that keeps failing. If the former files are still there, pods go on with them. Otherwise the entry
    /// and the mark stay, so that no pod begins with an empty directory.
    pub(super) async fn give_up(&self, stage: FillStage, error: &str) {
        let volume = self.server().find::<PersistentVolume>(&self.key()).await.ok().flatten();
        let mut is_released = false;
        if let Some(volume) = &volume
            && self.server().look(self.node(volume), self.place()).await.is_ok_and(|state| state.has_files)
            && self.release().await.is_ok()
        {
            self.discard(Some(volume)).await;
            is_released = self.filler.fills.queue.advance(&self.fill.volume, stage, None).await.is_ok();
        }
        let state = if is_released {
            format!("{error}; its pods keep using the previous files")
        } else {
            format!(
                "{error}; run the restore again, restart the server to try again, or delete the claim to abandon \
                 the restore"
            )
        };
        self.show(&format!("failed: {state}")).await;
        self.announce(volume.as_deref(), "Warning", RESTORE_FAILED, &format!("was not restored: {state}")).await;
        self.set_progress(Progress::Failed(state));
    }
}

/// Updates the progress in a volume's annotation, unless the restore has already removed it.
fn update_progress(volume: &mut Object, state: &str) {
    if volume.meta().annotations.contains_key(RESTORING) {
        volume.meta_mut().annotations.insert(RESTORING, state.into());
    }
}

/// Marks a volume as waiting to be restored, unless it is already marked.
fn mark_as_waiting(volume: &mut Object) {
    if !volume.meta().annotations.contains_key(RESTORING) {
        volume.meta_mut().annotations.insert(RESTORING, "waiting for its turn".into());
    }
}
