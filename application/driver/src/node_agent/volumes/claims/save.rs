//! The stream with the archives of volumes and bind mounts, for backups.
//!
//! Volumes that are in use go through temporary standbys, which show one moment. All others are read in place, which
//! needs no room on the disk. So are those whose round fails: their archives are right if no file changes meanwhile.

use crate::api::saves::{EXIT_CHANGED, EXIT_TOO_BUSY, SaveNote};
use crate::node_agent::core::PodFiles;
use crate::node_agent::volumes::Storage;
use crate::node_agent::volumes::rounds::{self, RoundError};
use crate::replies;
use std::sync::Arc;
use steersman_domain::ports::{PodStream, RuntimeError, StreamOutput, StreamReceiver};
use tokio::sync::mpsc;

type Message = Result<StreamOutput, RuntimeError>;

/// Opens a stream that outputs one archive for each of `volumes`.
pub(super) fn open(storage: &Arc<Storage>, volumes: Vec<PodFiles>) -> PodStream {
    let (output, receiver) = mpsc::channel(1);
    let save = Save { storage: Arc::clone(storage), volumes, output };
    // The task ends with its reader, but must remove its standbys first.
    storage.core.spawner.spawn("agent-save", Box::pin(save.run())).detach();
    replies::from_output(Box::new(Output(receiver)))
}

struct Save {
    storage: Arc<Storage>,
    volumes: Vec<PodFiles>,
    output: mpsc::Sender<Message>,
}

impl Save {
    async fn run(self) {
        let result = self.save().await;
        let _no_reader = self.output.send(result.map(StreamOutput::End)).await;
    }

    /// Sends all archives, and returns the exit code.
    async fn save(&self) -> Result<i32, RuntimeError> {
        let mut failure = None;
        if rounds::is_in_use(&self.storage, &self.volumes).await? {
            failure = self.through_standbys().await?;
            if failure.is_none() {
                return Ok(0);
            }
        }
        let mut is_unchanged = true;
        for volume in &self.volumes {
            let directories = rounds::directories(&self.storage)?;
            let archive = match volume {
                PodFiles::Volume(volume) => directories.pack(&volume.metadata.name).await?,
                PodFiles::Host(path) => directories.pack_host(path).await?,
            };
            is_unchanged &= self.relay(archive).await?;
        }
        // Each archive is checked only while it is written, so several of them fit together only if no pod has run.
        if is_unchanged && self.volumes.len() > 1 {
            is_unchanged = failure.is_none() && !rounds::is_in_use(&self.storage, &self.volumes).await?;
        }
        if is_unchanged {
            return Ok(0);
        }
        let reason = failure.as_ref().map_or_else(|| "files changed during the copy".to_owned(), ToString::to_string);
        self.note(&SaveNote::NoMoment(reason)).await;
        let is_too_busy = matches!(failure, Some(RoundError::PauseTooLong(_)));
        Ok(if is_too_busy { EXIT_TOO_BUSY } else { EXIT_CHANGED })
    }

    /// Sends the archives of a round. Returns the error of the round, if it has failed before any archive was sent.
    async fn through_standbys(&self) -> Result<Option<RoundError>, RuntimeError> {
        let directories = rounds::directories(&self.storage)?;
        let mut copies = Vec::new();
        for volume in &self.volumes {
            copies.push((volume.clone(), rounds::temporary_name(&self.storage).await));
        }
        let result = tokio::select! {
            biased;
            () = self.output.closed() => Err(no_reader()),
            result = self.copy_and_relay(&copies) => result,
        };
        for (_, standby) in &copies {
            if let Err(error) = directories.remove_standby(standby).await {
                tracing::warn!(%standby, %error, "failed to remove a temporary standby; it will be removed when the agent restarts");
            }
        }
        result
    }

    async fn copy_and_relay(&self, copies: &[(PodFiles, String)]) -> Result<Option<RoundError>, RuntimeError> {
        let outcome = match rounds::copy(&self.storage, copies).await {
            Ok(outcome) => outcome,
            Err(error) => return Ok(Some(error)),
        };
        self.note(&SaveNote::Paused(outcome.pause)).await;
        for (_, standby) in copies {
            let archive = rounds::directories(&self.storage)?.pack_standby(standby).await?;
            if !self.relay(archive).await? {
                return Err(RuntimeError::Unavailable(format!("another program modified the standby {standby}")));
            }
        }
        Ok(None)
    }

    /// Sends one archive. Returns whether its files were unchanged meanwhile.
    async fn relay(&self, mut archive: PodStream) -> Result<bool, RuntimeError> {
        loop {
            match archive.output.next().await? {
                StreamOutput::End(code) => {
                    self.note(&SaveNote::EndOfArchive).await;
                    return Ok(code == 0);
                }
                data => self.output.send(Ok(data)).await.map_err(|_| no_reader())?,
            }
        }
    }

    async fn note(&self, note: &SaveNote) {
        let json = serde_json::json!(note).to_string();
        let _no_reader = self.output.send(Ok(StreamOutput::Stderr(json.into()))).await;
    }
}

fn no_reader() -> RuntimeError {
    RuntimeError::Unavailable("the client disconnected".into())
}

struct Output(mpsc::Receiver<Message>);

#[async_trait::async_trait]
impl StreamReceiver for Output {
    async fn next(&mut self) -> Message {
        self.0.recv().await.unwrap_or_else(|| Err(RuntimeError::Unavailable("the agent is stopping".into())))
    }
}
