//! The requests that a server sends to a node.
//!
//! Each request opens a stream, whose output carries the reply. The server writes results to the objects itself, and
//! joins two streams to copy data between nodes. That way, nodes need neither write access to volumes nor access to
//! each other's files.

pub use super::inspection::InspectCommand;
pub use super::logs::runs::{RunCommand, RunRequest};
use super::saves::FilesCommand;
pub use super::sent_images::command::SentCommand;
pub use crate::volume_jobs::command::StandbyCommand;
use steersman_application::client::ApiError;
use steersman_application::image_sharing::ImageCommand;
use steersman_application::network::trial::TrialRequest;
use steersman_domain::ports::StreamRequest;
use steersman_domain::{Key, PersistentVolume, Str, Uid};

/// The message of [`unknown_request`]. Peers recognize the error by this text, so it must not change.
pub const UNKNOWN_REQUEST: &str = "this version of steer does not know the requested stream";

/// Returns the error for a request that a node, or a server on the way to it, does not know.
pub fn unknown_request() -> ApiError {
    ApiError::NotSupported(UNKNOWN_REQUEST.into())
}

/// A request from a server to a node. If the node does not know the request, opening it fails with [`unknown_request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeRequest {
    /// Opens a stream into a pod: exec, attach, a container action or a TCP port.
    Pod {
        /// The pod.
        key: Key,
        /// What to connect to.
        stream: StreamRequest,
    },
    /// Reads or replaces files for a backup or a restore.
    Files(FilesCommand),
    /// Reads the logs that the node keeps.
    Logs(RunCommand),
    /// Inspects a running pod.
    Inspect(InspectCommand),
    /// Manages the images that were uploaded to a namespace.
    SentImage(SentCommand),
    /// Describes or sends an image that another node needs.
    Image(ImageCommand),
    /// Tests network connections.
    Trials(TrialRequest),
    /// Works on a volume's standby. The node need not be the one that holds the volume.
    Standby(VolumeId, StandbyCommand),
    /// Replaces a volume's files in place with the archive in the input, on a node that cannot stage them first.
    RestoreVolume(VolumeId),
}

impl NodeRequest {
    /// Returns the volume that the request is addressed to, if any.
    pub fn volume(&self) -> Option<&VolumeId> {
        match self {
            NodeRequest::Standby(volume, _) | NodeRequest::RestoreVolume(volume) => Some(volume),
            NodeRequest::Pod { .. }
            | NodeRequest::Files(_)
            | NodeRequest::Logs(_)
            | NodeRequest::Inspect(_)
            | NodeRequest::SentImage(_)
            | NodeRequest::Image(_)
            | NodeRequest::Trials(_) => None,
        }
    }
}

/// Identifies a PersistentVolume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeId {
    /// The volume's name.
    pub name: Str,
    /// The volume's UID.
    pub uid: Uid,
}

impl From<&PersistentVolume> for VolumeId {
    fn from(volume: &PersistentVolume) -> Self {
        VolumeId { name: volume.metadata.name.clone(), uid: volume.metadata.uid.clone() }
    }
}
