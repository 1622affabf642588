//! How backups and restores reach the files on nodes.

use super::server::{Server, change, options};
use crate::api::node_request::NodeRequest;
use crate::api::saves::FilesCommand;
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

/// The cluster whose files a backup saves: as its server reaches it, or as a client does.
#[async_trait]
pub trait Source: Send + Sync {
    /// Returns the node that has a volume now.
    async fn node_of(&self, volume: &PersistentVolume) -> Result<Str, ApiError>;

    /// Returns whether a volume is gone, or its files are being removed.
    async fn is_deleted(&self, volume: &PersistentVolume) -> bool {
        matches!(self.node_of(volume).await, Err(ApiError::NotFound(_)))
    }

    /// Sends a command to a node. Returns `None` if the cluster is stopped.
    async fn command(&self, node: &str, command: &FilesCommand) -> Result<Option<PodStream>, ApiError>;

    /// Reads a volume's archive from the data directory of a stopped cluster. Returns `None` if the cluster is running.
    async fn read_archive(&self, _volume: &PersistentVolume) -> Result<Option<PodStream>, ApiError> {
        Ok(None)
    }

    /// Notes the last backup of a volume in its object, for `steer why`.
    async fn note_backup(&self, volume: &str, backup: &LastBackup) -> Result<(), ApiError>;
}

#[async_trait]
impl Source for Server {
    async fn node_of(&self, volume: &PersistentVolume) -> Result<Str, ApiError> {
        let key = volume.key();
        let present = self.find::<PersistentVolume>(&key).await?.ok_or(ApiError::NotFound(key))?;
        Ok(present.made_by().cloned().unwrap_or_default())
    }

    async fn is_deleted(&self, volume: &PersistentVolume) -> bool {
        let is_going = |it: &PersistentVolume| it.status.phase == "Released" && it.spec.reclaim_policy == "Delete";
        self.find::<PersistentVolume>(&volume.key()).await.is_ok_and(|present| present.is_none_or(|it| is_going(&it)))
    }

    async fn command(&self, node: &str, command: &FilesCommand) -> Result<Option<PodStream>, ApiError> {
        self.send(node, command.clone()).await.map(Some)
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
    /// Sends a command to a node.
    pub(super) async fn send(&self, node: &str, command: FilesCommand) -> Result<PodStream, ApiError> {
        self.api.dial(node, &NodeRequest::Files(command)).await
    }

    /// Asks a node what it has at a place.
    pub(super) async fn look(&self, node: &str, place: Place) -> Result<PlaceState, ApiError> {
        let look = async {
            let stream = self.send(node, FilesCommand::Look(place)).await?;
            reply(stream).await.map_err(|error| ApiError::Unavailable(format!("node {node}: {error}")))
        };
        tokio::select! {
            biased;
            state = look => state,
            () = self.clock.sleep(LOOK_TIMEOUT) => Err(ApiError::Unavailable(format!("node {node} does not answer"))),
        }
    }
}
