//! Brings the volumes of a restored backup to their nodes. A restore needs a stopped server, and only
//! a running one reaches agents. So the archives wait in the data directory. For a backup in a repository, a file that
//! names the snapshot stands in for the archive, and a running server adds such files too.
//!
//! The extension of an archive is its [`Stage`]. A server that is interrupted at any point goes on
//! from there: it never leaves a volume blocked, and never restores one that pods have used again.

use super::repository::{BackupRepositoryError, SnapshotReader, SnapshotSource};
use super::restore_queue::{Progress, RestoreQueue};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Part, Selection, Write, WriteOptions, only};
use steersman_domain::ports::{Clock, PodStream, RuntimeError, Scope, StreamInput, StreamSender};
use steersman_domain::{Key, Kind, Object, ObjectMeta, PersistentVolume, Pod, Str};
use steersman_driver::api::streams::{RESTORING, mounts};
use steersman_http::{ApiService, open_volume_restore};

/// Name of the directory with the archives, within the data directory.
pub(crate) const PENDING: &str = "restore-volumes";

/// Delay between attempts. A node may return at any time, so waiting for it has no end.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of failed copies of a volume per start of the server. Each attempt may fill the node's disk.
const MAX_FAILURES: u32 = 3;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
const CHUNK_BYTES: u64 = 256 * 1024;

/// The progress of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Pods may still use the former files.
    Staged,
    /// The volume has the annotation that keeps pods from starting, and its pods were replaced.
    Blocked,
    /// The node has the files.
    Copied,
}

impl Stage {
    pub(super) const ALL: [Stage; 3] = [Stage::Staged, Stage::Blocked, Stage::Copied];

    fn extension(self) -> &'static str {
        match self {
            Stage::Staged => "staged",
            Stage::Blocked => "blocked",
            Stage::Copied => "copied",
        }
    }

    pub(super) fn file(self, directory: &Path, volume: &str) -> PathBuf {
        directory.join(format!("{volume}.{}", self.extension()))
    }
}

/// The reason why a volume did not reach its next stage.
#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(transparent)]
    Node(#[from] RuntimeError),
    #[error("its archive on the server: {0}")]
    Archive(#[from] io::Error),
    #[error(transparent)]
    Repository(#[from] BackupRepositoryError),
}

/// The archive of a volume, while it is read.
enum Archive {
    File { file: Arc<File>, size: u64 },
    Snapshot(Box<SnapshotReader>),
}

impl Archive {
    /// Opens the file of a stage. It is a [`SnapshotSource`] if it begins like JSON, which gzip never does.
    fn open(file: File) -> Result<Self, StepError> {
        let mut first = [0];
        file.read_exact_at(&mut first, 0)?;
        if first != *b"{" {
            return Ok(Archive::File { size: file.metadata()?.len(), file: Arc::new(file) });
        }
        let source: SnapshotSource = serde_json::from_str(&io::read_to_string(file)?).map_err(io::Error::from)?;
        Ok(Archive::Snapshot(Box::new(source.open()?)))
    }

    /// Returns the next part, which is empty at the end.
    async fn next(&mut self) -> Result<Vec<u8>, StepError> {
        match self {
            Archive::File { file, .. } => {
                let mut part = file.clone().take(CHUNK_BYTES);
                let mut chunk = Vec::new();
                let read = tokio::task::spawn_blocking(move || part.read_to_end(&mut chunk).map(|_| chunk));
                Ok(read.await.map_err(io::Error::from)??)
            }
            Archive::Snapshot(reader) => Ok(reader.next().await?),
        }
    }

    fn progress(&self, sent: u64) -> String {
        match self {
            Archive::File { size, .. } => format!("{} of {} MiB copied", sent >> 20, size.div_ceil(1 << 20)),
            Archive::Snapshot(_) => format!("{} MiB copied", sent >> 20),
        }
    }
}

/// The volumes that this server has yet to restore.
pub(crate) struct VolumeRestore {
    pub(crate) queue: Arc<RestoreQueue>,
    /// True if the running server may add volumes.
    pub(crate) waits_for_more: bool,
    pub(crate) client: Arc<dyn Client>,
    pub(crate) service: ApiService,
    pub(crate) clock: Arc<dyn Clock>,
}

/// Returns the options of the writes of a restore.
pub(super) fn options() -> WriteOptions {
    WriteOptions { field_manager: "restore".into(), ..WriteOptions::default() }
}

impl VolumeRestore {
    /// Blocks the volumes, so that no node starts a pod on the former files. [`Self::run`] repeats
    /// what fails here.
    pub(crate) async fn prepare(&self) {
        for (name, stage) in self.pending().into_iter().filter(|(_, stage)| *stage == Stage::Staged) {
            if let Err(error) = self.advance(&name, stage).await {
                tracing::warn!(volume = name, %error, "cannot begin the restore of a volume yet");
            }
        }
    }

    /// Restores one volume after the other, and returns when none is left to try and none can be added.
    pub(crate) async fn run(self) {
        let mut failures = BTreeMap::<String, u32>::new();
        let mut logged = BTreeMap::<String, String>::new();
        loop {
            let mut pending = self.pending();
            failures.retain(|name, _| pending.contains_key(name) && !self.queue.is_queued(name));
            logged.retain(|name, _| pending.contains_key(name));
            pending.retain(|name, _| failures.get(name) < Some(&MAX_FAILURES));
            if pending.is_empty() && self.waits_for_more {
                self.queue.added().await;
                continue;
            }
            if pending.is_empty() {
                let _absent_or_not_empty = fs::remove_dir(self.queue.directory());
                return;
            }
            let mut has_advanced = false;
            for (name, stage) in pending {
                let state = match self.advance(&name, stage).await {
                    Ok(()) => {
                        has_advanced = true;
                        continue;
                    }
                    Err(StepError::Api(error)) => format!("waiting: {error}"),
                    Err(error) => {
                        let count = failures.entry(name.clone()).or_default();
                        *count += 1;
                        let hint = if *count < MAX_FAILURES { "" } else { "; restart the server to try again" };
                        format!("failed: {error}{hint}")
                    }
                };
                self.report(&name, &state).await;
                if failures.get(&name) >= Some(&MAX_FAILURES) {
                    self.queue.set(&name, Progress::Failed(state.clone()));
                }
                if logged.insert(name.clone(), state.clone()).as_ref() != Some(&state) {
                    tracing::warn!("restore of volume {name}: {state}");
                }
            }
            if !has_advanced {
                self.clock.sleep(RETRY_INTERVAL).await;
            }
        }
    }

    fn pending(&self) -> BTreeMap<String, Stage> {
        let files = fs::read_dir(self.queue.directory()).into_iter().flatten().flatten();
        let parse = |name: &str| {
            let (volume, extension) = name.rsplit_once('.')?;
            Some((volume.to_owned(), Stage::ALL.into_iter().find(|stage| stage.extension() == extension)?))
        };
        files.filter_map(|file| parse(file.file_name().to_str()?)).collect()
    }

    /// Takes a volume to its next stage.
    async fn advance(&self, name: &str, stage: Stage) -> Result<(), StepError> {
        let directory = self.queue.directory();
        let file = stage.file(directory, name);
        let next = match (stage, self.volume(name).await?) {
            (Stage::Staged, Some(volume)) => {
                if !volume.metadata.annotations.contains_key(RESTORING) {
                    self.annotate(&volume, Some("waiting for its turn")).await?;
                }
                self.replace_pods(&volume).await?;
                Some(Stage::Blocked)
            }
            (Stage::Blocked, Some(volume)) if volume.metadata.annotations.contains_key(RESTORING) => {
                self.copy(&volume, File::open(&file)?).await?;
                Some(Stage::Copied)
            }
            (Stage::Copied, Some(volume)) => {
                self.annotate(&volume, None).await?;
                tracing::info!("restored volume {name}");
                self.queue.set(name, Progress::Done);
                None
            }
            // Deleting the volume or its annotation cancels the restore.
            (Stage::Blocked, Some(_)) | (_, None) => {
                self.queue.set(name, Progress::Failed("the restore was cancelled".into()));
                None
            }
        };
        match next {
            Some(next) => fs::rename(file, next.file(directory, name))?,
            None => fs::remove_file(file)?,
        }
        Ok(File::open(directory)?.sync_all()?)
    }

    async fn volume(&self, name: &str) -> Result<Option<Arc<PersistentVolume>>, ApiError> {
        match self.client.get(&Key::cluster(Kind::PersistentVolume, name)).await {
            Err(ApiError::NotFound(_)) => Ok(None),
            stored => Ok(stored?.typed().cloned()),
        }
    }

    async fn annotate(&self, volume: &PersistentVolume, state: Option<&str>) -> Result<(), ApiError> {
        let mut volume = volume.clone();
        match state {
            Some(state) => drop(volume.metadata.annotations.insert(RESTORING, state.into())),
            None => drop(volume.metadata.annotations.remove(RESTORING)),
        }
        self.client.update(Object::PersistentVolume(Arc::new(volume)), Part::Main, &options()).await.map(drop)
    }

    /// Shows the state of a blocked volume in its annotation, and so in the status of its pods.
    async fn report(&self, name: &str, state: &str) {
        self.queue.set(name, Progress::Running(state.to_owned()));
        if let Ok(Some(volume)) = self.volume(name).await
            && volume.metadata.annotations.get(RESTORING).is_some_and(|shown| shown != state)
        {
            let _shown_by_the_next_report = self.annotate(&volume, Some(state)).await;
        }
    }

    /// Replaces the pods of a volume by equal ones. A node then ends an old pod that still runs with the
    /// former files, instead of adopting it.
    async fn replace_pods(&self, volume: &PersistentVolume) -> Result<(), ApiError> {
        let namespace = volume.spec.claim_ref.as_ref().map(|claim| claim.namespace.clone());
        let scope = Scope { namespace, ..Scope::kind(Kind::Pod) };
        let page = self.client.list(&Selection { scope, ..Selection::default() }).await?;
        for stored in &page.items {
            let is_affected = |pod: &Pod| mounts(pod, volume) && !pod.is_terminal() && !pod.metadata.is_deleting();
            let Some(pod) = stored.typed::<Pod>().filter(|pod| is_affected(pod)) else { continue };
            let metadata =
                ObjectMeta { uid: Default::default(), resource_version: Default::default(), ..pod.metadata.clone() };
            let mut new = Pod { metadata, spec: pod.spec.clone(), ..Pod::default() };
            new.spec.clear_ephemeral_containers();
            // The volume of a deleted node is restored on another one.
            if volume.made_by() != Some(&pod.spec.node_name) {
                new.spec.node_name = Str::default();
            }
            let write = Write::Replace(Object::Pod(Arc::new(new)), pod.metadata.uid.clone());
            only(self.client.write(vec![write], &options()).await)?;
        }
        Ok(())
    }

    async fn copy(&self, volume: &PersistentVolume, archive: File) -> Result<(), StepError> {
        let PodStream { mut input, mut output } = open_volume_restore(&self.service, volume).await?;
        let archive = Archive::open(archive)?;
        // The only message from the node is the result of the restore. If the restore fails, that result arrives before
        // the whole archive is sent, so the server waits for the result while it sends.
        let mut result = output.next();
        tokio::select! {
            biased;
            result = &mut result => return Ok(result.map(drop)?),
            sent = self.send(&volume.metadata.name, archive, &mut *input) => sent?,
        }
        Ok(result.await.map(drop)?)
    }

    async fn send(&self, name: &str, mut archive: Archive, to: &mut dyn StreamSender) -> Result<(), StepError> {
        let mut sent = 0;
        let mut next_report = self.clock.monotonic();
        loop {
            if self.clock.monotonic() >= next_report {
                let state = archive.progress(sent);
                tracing::info!("restore of volume {name}: {state}");
                self.report(name, &state).await;
                next_report = self.clock.monotonic() + PROGRESS_INTERVAL;
            }
            let chunk = archive.next().await?;
            if chunk.is_empty() {
                to.send(StreamInput::End).await;
                return Ok(());
            }
            sent += chunk.len() as u64;
            to.send(StreamInput::Data(chunk.into())).await;
        }
    }
}
