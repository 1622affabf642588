//! The ways from `steer backup save` to the files of a cluster, and its messages.

use anyhow::{Context as _, bail};
use async_trait::async_trait;
use serde_json::json;
use std::path::PathBuf;
use std::process::ExitCode;
use steersman_application::backups::health::{self, Health};
use steersman_application::claims::last_backup::{LAST_BACKUP, LastBackup};
use steersman_application::client::ApiError;
use steersman_cli::client::{Api, ApiRequest, ChannelReceiver, ChannelSender, has_status};
use steersman_cli::container_streams::{RESULT, STDERR, STDOUT, exit_code};
use steersman_cli::out;
use steersman_domain::backups::Report;
use steersman_domain::ports::{
    PodStream, RuntimeError, StreamInput, StreamOutput, StreamReceiver, StreamSender, VolumeDirectories as _,
};
use steersman_domain::{ConfigMap, PersistentVolume, Resource as _, Str, Time};
use steersman_driver::api::saves::{EXIT_CHANGED, EXIT_TOO_BUSY, FilesCommand};
use steersman_driver::backups::Source;
use steersman_runtime::Directories;

/// Prints the messages of an operation to standard error.
pub(super) struct Terminal;

impl Report for Terminal {
    fn note(&self, text: String) {
        out::eprintln(text);
    }

    fn warn(&self, text: String) {
        out::eprintln(text);
    }
}

fn unavailable(error: impl Into<anyhow::Error>) -> ApiError {
    ApiError::Unavailable(format!("{:#}", error.into()))
}

/// The nodes of a running cluster, through its API.
pub(super) struct RunningCluster(pub(super) Api);

impl RunningCluster {
    /// Records for `steer why` that a backup is incomplete, or with no `problem`, that it is complete.
    pub(super) async fn record_backup(&self, problem: Option<&str>, now: Time) -> anyhow::Result<()> {
        let key = health::key();
        let collection = format!("/api/v1/namespaces/{}/configmaps", key.namespace);
        let path = format!("{collection}/{}", key.name);
        let stored = self.0.find(ApiRequest::get(&path)).await?.map(serde_json::from_value::<ConfigMap>).transpose()?;
        let before = stored.clone().unwrap_or_default();
        let mut map = before.clone();
        Health::edit(&mut map, &|health| health.add_on_demand_backup(problem, now));
        let call = match stored {
            _ if map == before => return Ok(()),
            Some(_) => ApiRequest::patch(path, "application/merge-patch+json", &json!(map)),
            None => ApiRequest::post(collection, &json!(map)),
        };
        self.0.json(call).await?;
        Ok(())
    }
}

#[async_trait]
impl Source for RunningCluster {
    async fn node_of(&self, volume: &PersistentVolume) -> Result<Str, ApiError> {
        let found = self.0.find(ApiRequest::get(format!("/api/v1/persistentvolumes/{}", volume.metadata.name))).await;
        let json = found.map_err(unavailable)?.ok_or_else(|| ApiError::NotFound(volume.key()))?;
        let present = serde_json::from_value::<PersistentVolume>(json).map_err(unavailable)?;
        Ok(present.made_by().cloned().unwrap_or_default())
    }

    async fn command(&self, node: &str, command: &FilesCommand) -> Result<Option<PodStream>, ApiError> {
        let files = json!(command).to_string();
        let call = ApiRequest::get("/apis/steersman.io/v1/state").query("node", node).query("files", files);
        let (sender, receiver) = match self.0.channels(&call, "v5.channel.k8s.io").await {
            // A server that does not know these parameters sends the objects instead.
            Err(error) if has_status(&error, 200) => {
                return Err(ApiError::NotSupported("the server is older than 0.1.5: update steer on it".into()));
            }
            opened => opened.map_err(unavailable)?,
        };
        Ok(Some(PodStream { input: Box::new(KeptOpen { _sender: sender }), output: Box::new(Channels { receiver }) }))
    }

    async fn note_backup(&self, volume: &str, backup: &LastBackup) -> Result<(), ApiError> {
        let patch = json!({"metadata": {"annotations": {LAST_BACKUP: backup.to_annotation()}}});
        let call =
            ApiRequest::patch(format!("/api/v1/persistentvolumes/{volume}"), "application/merge-patch+json", &patch);
        self.0.json(call).await.map(drop).map_err(unavailable)
    }
}

/// The input of a stream that takes none. The server would take its end for the end of the client.
struct KeptOpen {
    _sender: ChannelSender,
}

#[async_trait]
impl StreamSender for KeptOpen {
    async fn send(&mut self, _: StreamInput) {}
}

/// The output of a stream, from the channels of a WebSocket.
struct Channels {
    receiver: ChannelReceiver,
}

impl Channels {
    async fn read(&mut self) -> anyhow::Result<StreamOutput> {
        loop {
            match self.receiver.next().await?.context("the server closed the connection")? {
                (STDOUT, data) if !data.is_empty() => return Ok(StreamOutput::Data(data)),
                (STDERR, data) if !data.is_empty() => return Ok(StreamOutput::Stderr(data)),
                (RESULT, data) => {
                    return Ok(StreamOutput::End(match exit_code(&serde_json::from_slice(&data)?)? {
                        code if code == ExitCode::SUCCESS => 0,
                        code if code == ExitCode::from(EXIT_TOO_BUSY as u8) => EXIT_TOO_BUSY,
                        _ => EXIT_CHANGED,
                    }));
                }
                _ => {}
            }
        }
    }
}

#[async_trait]
impl StreamReceiver for Channels {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        self.read().await.map_err(|error| RuntimeError::Refused(format!("{error:#}")))
    }
}

/// The data directory of a stopped cluster. It gives one volume at a time, and cannot pause pods.
pub(super) struct StoppedCluster(pub(super) PathBuf);

impl StoppedCluster {
    fn directories(&self, node: &str) -> anyhow::Result<Directories> {
        // Nodes that run as processes have data directories of their own.
        let homes = [self.0.clone(), self.0.join("agents").join(node)];
        let mut roots = homes.iter().map(|home| home.join("nodes").join(node).join("volumes"));
        let Some(root) = roots.find(|root| root.is_dir()) else {
            bail!(
                "the volume's node has no data in {}: start the cluster, and save without --data-dir and --store",
                self.0.display()
            );
        };
        let program = std::env::current_exe().context("cannot find the path of this program")?;
        Ok(Directories::open(&root)?.with_shim(vec![program.into(), "__shim".into()]))
    }
}

#[async_trait]
impl Source for StoppedCluster {
    async fn node_of(&self, volume: &PersistentVolume) -> Result<Str, ApiError> {
        Ok(volume.made_by().cloned().unwrap_or_default())
    }

    async fn command(&self, _: &str, _: &FilesCommand) -> Result<Option<PodStream>, ApiError> {
        Ok(None)
    }

    async fn read_archive(&self, volume: &PersistentVolume) -> Result<Option<PodStream>, ApiError> {
        let node = self.node_of(volume).await?;
        let opened = async { anyhow::Ok(self.directories(&node)?.pack(&volume.metadata.name).await?) };
        opened.await.map(Some).map_err(|error| ApiError::BadRequest(format!("{error:#}")))
    }

    /// The objects of a stopped cluster stay as they are.
    async fn note_backup(&self, _: &str, _: &LastBackup) -> Result<(), ApiError> {
        Ok(())
    }
}
