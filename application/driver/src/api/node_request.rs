//! The requests that a server sends to a node.
//!
//! Each request opens a stream, whose output carries the reply. The server writes results to the objects itself, and
//! joins two streams to copy data between nodes. That way, nodes need neither write access to volumes nor access to
//! each other's files.

use super::saves::FilesCommand;
use serde::{Deserialize, Serialize};
use steersman_application::client::ApiError;
use steersman_application::image_sharing::ImageCommand;
use steersman_application::network::trial::TrialRequest;
use steersman_application::volume_jobs::{RoundKind, VolumeStep};
use steersman_domain::inspection::Query;
use steersman_domain::pod_logs::{PageQuery, RunFilter};
use steersman_domain::ports::{HeldImage, ImageBlob, StreamRequest};
use steersman_domain::volume_copies::Cleanup;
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

/// Asks a node for the logs that it keeps for a namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunCommand {
    /// The namespace's UID.
    pub namespace: Uid,
    /// What to read.
    pub request: RunRequest,
}

/// What a [`RunCommand`] reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunRequest {
    /// The reply is a list of `LogRun`.
    List(RunFilter),
    /// The reply is a `LogPage`, or null if the node does not have the run.
    Page(PageQuery),
}

/// Asks a node to inspect a pod. The reply is an `Inspection`, or null if the pod's runtime cannot inspect pods.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectCommand {
    /// The pod's UID.
    pub pod: Uid,
    /// What to inspect.
    pub query: Query,
}

/// A command about the images that were uploaded to a namespace. Images are identified by their stored names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SentCommand {
    /// Replies with the namespaces of which the node has images.
    Namespaces,
    /// Replies with the images of a namespace.
    List { namespace: Str },
    /// Replies with the details of a listed image.
    Details { image: HeldImage },
    /// The input is a `Lookup` as JSON. Replies with the image, if the node has it.
    Lookup,
    /// Replies with the blobs to write.
    Begin { namespace: Str, blobs: Vec<ImageBlob>, quota: u64 },
    /// The input is a part of a blob.
    Write { namespace: Str, blob: ImageBlob, offset: u64 },
    /// Adds an image whose blobs are complete.
    Finish { image: HeldImage },
    /// Removes a listed image.
    Remove { image: HeldImage },
}

/// A step in the work on a standby. `Send`, `Activate` and `Tidy` reply with one `JobResult` as JSON.
///
/// A node rereads the volume's record, and runs a command only if the record still asks for it. Commands from a former
/// leader therefore have no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum StandbyCommand {
    /// To the node of the standby: the stream receives one round.
    Receive { step: u64 },
    /// To the node of the volume: the stream leads to the standby, and the next `Send` uses it.
    Connect { step: u64 },
    /// To the node of the volumes: one round on their connected streams.
    Send { volumes: Vec<VolumeStep>, kind: RoundKind, max_pause_millis: u64 },
    /// To the node of the standbys: they become the directories of their volumes.
    Activate { volumes: Vec<VolumeStep>, accepts_mixed_moments: bool },
    /// To a node with a leftover.
    Tidy(Cleanup),
}
