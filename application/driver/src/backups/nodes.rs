//! The way from a backup or a restore to the files on nodes.

use super::server::{Server, change, options};
use crate::api::node_request::NodeRequest;
use crate::api::saves::{FilesCommand, SaveVolumes};
use crate::replies;
use async_trait::async_trait;
use serde::de::DeserializeOwned;
use std::time::Duration;
use steersman_application::claims::last_backup::{LAST_BACKUP, LastBackup};
use steersman_application::client::{ApiError, Part};
use steersman_domain::backups::{Place, PlaceState};
use steersman_domain::ports::{PodStream, RuntimeError};
use steersman_domain::{Key, Kind, Object, PersistentVolume, Resource as _, Str};

/// Maximum wait for a node to say whether it has files.
const LOOK_TIMEOUT: Duration = Duration::from_secs(10);

/// Far more than the reply for the volumes of a pod.
const MAX_REPLY_BYTES: usize = 1 << 20;

/// The requests for archives that nodes of earlier releases know.
#[derive(Clone, Debug)]
pub enum VolumeRequest {
    /// Several volumes at one moment, since 0.1.3.
    Together(SaveVolumes),
    /// One volume, without a pause in 0.1.2.
    Single,
}

/// The cluster whose files a backup saves: as its server reaches it, or as a client does.
#[async_trait]
pub trait Source: Send + Sync {
    /// Returns the node that has a volume now.
    async fn node_of(&self, volume: &PersistentVolume) -> Result<Str, ApiError>;

    /// Sends a command to a node. Returns `None` if that node or its server is of a release that does not know it.
    async fn command(&self, node: &str, command: &FilesCommand) -> Result<Option<PodStream>, ApiError>;

    /// Like [`Source::command`], for the node of a volume.
    async fn request(&self, volume: &PersistentVolume, request: &VolumeRequest) -> Result<Option<PodStream>, ApiError>;

    /// Notes the last backup of a volume in its object, for `steer why`.
    async fn note_backup(&self, volume: &str, backup: &LastBackup) -> Result<(), ApiError>;
}

/// Turns the refusal of an unknown stream into `None`.
fn if_known(opened: Result<PodStream, ApiError>) -> Result<Option<PodStream>, ApiError> {
    match opened {
        Err(ApiError::BadRequest(_)) => Ok(None),
        opened => opened.map(Some),
    }
}

#[async_trait]
impl Source for Server {
    async fn node_of(&self, volume: &PersistentVolume) -> Result<Str, ApiError> {
        let key = volume.key();
        let present = self.find::<PersistentVolume>(&key).await?.ok_or(ApiError::NotFound(key))?;
        Ok(present.made_by().cloned().unwrap_or_default())
    }

    async fn command(&self, node: &str, command: &FilesCommand) -> Result<Option<PodStream>, ApiError> {
        if_known(self.api.dial(node, &NodeRequest::Files(command.clone())).await)
    }

    async fn request(&self, volume: &PersistentVolume, request: &VolumeRequest) -> Result<Option<PodStream>, ApiError> {
        let node = self.node_of(volume).await?;
        match request {
            VolumeRequest::Together(request) => {
                if_known(self.api.dial(&node, &NodeRequest::SaveVolumes(volume.into(), request.clone())).await)
            }
            VolumeRequest::Single => self.api.dial(&node, &NodeRequest::SaveVolume(volume.into())).await.map(Some),
        }
    }

    async fn note_backup(&self, volume: &str, backup: &LastBackup) -> Result<(), ApiError> {
        let key = Key::cluster(Kind::PersistentVolume, volume);
        let value = Str::from(backup.to_annotation());
        let edit = |object: &mut Object| {
            object.meta_mut().annotations.insert(LAST_BACKUP, value.clone());
        };
        change(&*self.api, &key, Part::Main, &options("backup"), &edit).await.map(drop)
    }
}

/// Reads the reply to a command.
pub(super) async fn reply<T: DeserializeOwned>(stream: PodStream) -> Result<T, RuntimeError> {
    replies::decode(stream, MAX_REPLY_BYTES).await
}

impl Server {
    /// Asks a node what it has at a place. Returns `None` for a node of an earlier release.
    pub(super) async fn look(&self, node: &str, place: Place) -> Result<Option<PlaceState>, ApiError> {
        let look = async {
            let Some(stream) = self.command(node, &FilesCommand::Look(place)).await? else { return Ok(None) };
            reply(stream).await.map(Some).map_err(|error| ApiError::Unavailable(format!("node {node}: {error}")))
        };
        tokio::select! {
            biased;
            state = look => state,
            () = self.clock.sleep(LOOK_TIMEOUT) => Err(ApiError::Unavailable(format!("node {node} does not answer"))),
        }
    }
}
