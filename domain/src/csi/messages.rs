//! The inputs and results of driver calls.

use crate::{Map, Str, Uid};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

/// A socket through which a driver requests registration.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RegistrationSocket {
    /// The socket's file name.
    pub name: Str,
    /// A number that changes when a restarted driver replaces the file.
    pub instance: u64,
}

/// An optional part of a driver's node service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Capability {
    /// The driver stages a volume once per node, before it publishes the volume for pods.
    Stage,
    /// The driver reports the usage of volumes.
    Usage,
    /// The driver can expand file systems.
    Expand,
    /// The driver distinguishes one writer on a node from several.
    MultiWriter,
    /// The driver applies a pod's `fsGroup` itself.
    MountGroup,
}

/// What a driver reports about itself when it registers on a node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Driver {
    /// The name that volumes use to refer to the driver.
    pub name: Str,
    /// The socket of the driver's node service.
    pub endpoint: PathBuf,
    /// The driver's own ID for this node.
    pub node_id: Str,
    /// The maximum number of volumes that the driver can provide on this node, or 0 for no limit.
    pub max_volumes: i64,
    /// The labels that volumes use to select this node.
    pub topology: Map<Str>,
    /// The optional features that the driver supports.
    pub capabilities: BTreeSet<Capability>,
}

impl Driver {
    /// Returns whether the driver has a capability.
    pub fn has(&self, capability: Capability) -> bool {
        self.capabilities.contains(&capability)
    }
}

/// The record for one pod's use of one volume.
///
/// The record is saved before each call that may have to be undone, and contains everything needed to undo the call
/// without the API server. Its paths are the ones that drivers see. Its field names are part of the storage format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Publication {
    /// The UID of the pod.
    pub pod: Uid,
    /// The name of the persistent volume, or of the pod's inline volume.
    pub name: Str,
    /// The name of the driver.
    pub driver: Str,
    /// The driver's own ID for the volume.
    pub handle: Str,
    /// The path at which the driver publishes the volume for the pod.
    pub target: PathBuf,
    /// The path at which the driver stages the volume for all pods, or `None` if it does not stage volumes.
    pub staging: Option<PathBuf>,
    /// True if the volume has a VolumeAttachment, which must outlast this record.
    pub needs_attachment: bool,
    /// True if the volume may be staged, and so has to be unstaged once its last pod is gone.
    pub may_be_staged: bool,
    /// True if the volume may be published, and so has to be unpublished.
    pub may_be_published: bool,
}

/// Who may use a volume at the same time. The numbers match the CSI specification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AccessMode {
    /// Writers on one node, for drivers without [`Capability::MultiWriter`].
    #[default]
    SingleNodeWriter = 1,
    /// Readers on any nodes.
    MultiNodeReaderOnly = 3,
    /// Writers on any nodes.
    MultiNodeMultiWriter = 5,
    /// One writer.
    SingleNodeSingleWriter = 6,
    /// Writers on one node.
    SingleNodeMultiWriter = 7,
}

/// The parameters for staging, publishing or expanding a volume.
#[derive(Clone, Default, PartialEq)]
pub struct MountRequest {
    /// True for a block device, which has no file system type, mount flags or group.
    pub is_block: bool,
    /// The file system type, or empty to let the driver choose.
    pub fs_type: Str,
    /// The mount options.
    pub mount_flags: Vec<Str>,
    /// The group that the driver assigns to the files.
    pub group: Option<i64>,
    /// Who may use the volume at the same time.
    pub mode: AccessMode,
    /// True if the pod mounts the volume read-only.
    pub read_only: bool,
    /// The metadata that the attacher returned when it attached the volume.
    pub publish_context: Map<Str>,
    /// The volume's attributes. They may include tokens.
    pub volume_context: Map<Str>,
    /// The content of the Secret for this call.
    pub secrets: Map<Str>,
}

impl fmt::Debug for MountRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MountRequest").field("mode", &self.mode).finish_non_exhaustive()
    }
}

/// The names of the gRPC status codes, indexed by code.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

fn code_name(code: usize) -> &'static str {
    CODES.get(code).copied().unwrap_or("Unknown")
}

/// An error from a driver call, or from the file operations around it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DriverError {
    /// The driver returned an error.
    #[error("rpc error: code = {} desc = {message}", code_name(*code))]
    Status {
        /// The gRPC status code.
        code: usize,
        /// The driver's error message.
        message: String,
    },
    /// The plugin behind the socket is not a CSI driver that a node can use.
    #[error("{0}")]
    Unsupported(String),
    /// There was no response, so the call may or may not have taken effect.
    #[error("{0}")]
    Unavailable(String),
}

impl DriverError {
    fn has_code(&self, names: &[&str]) -> bool {
        matches!(self, DriverError::Status { code, .. } if names.contains(&code_name(*code)))
    }

    /// Returns whether the call finished without any effect, so there is nothing to undo.
    pub fn is_final(&self) -> bool {
        let may_go_on = ["Canceled", "DeadlineExceeded", "Unavailable", "ResourceExhausted", "Aborted"];
        matches!(self, DriverError::Status { .. }) && !self.has_code(&may_go_on)
    }

    /// Returns whether retrying an expansion with the same size can never succeed.
    pub fn is_infeasible(&self) -> bool {
        self.has_code(&["InvalidArgument", "OutOfRange", "NotFound"])
    }

    /// Returns whether the driver does not know the volume.
    pub fn is_not_found(&self) -> bool {
        self.has_code(&["NotFound"])
    }
}
