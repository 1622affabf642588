//! Streams into pods: selects the container, and opens the stream on the pod's node. The files of
//! volumes take the same way, with the key of the volume in place of that of a pod.

use super::Api;
use super::logs::select_container;
use steersman_application::client::ApiError;
use steersman_domain::ports::{PodStream, StdioOptions, StreamRequest, StreamTarget};
use steersman_domain::{Key, PersistentVolume, Pod, Str};

/// The annotation of a volume that keeps its pods from starting until its files are restored. The
/// value is the progress.
#[doc(hidden)]
pub const RESTORING: &str = "steersman.io/restoring";

/// A stream of the files of a volume. It is a command that the node runs itself.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum VolumeTransfer {
    /// The output is an archive of the volume.
    Save,
    /// The input is an archive that replaces the volume.
    Restore,
}

impl VolumeTransfer {
    /// Returns the words of the command.
    pub fn command(self) -> Vec<String> {
        match self {
            Self::Save => vec!["save".into()],
            Self::Restore => vec!["restore".into()],
        }
    }

    /// Returns the target of the stream.
    pub fn target(self) -> StreamTarget {
        let stdio =
            StdioOptions { stdin: self == Self::Restore, stdout: self == Self::Save, ..StdioOptions::default() };
        StreamTarget::Exec { container: Str::default(), command: self.command(), stdio }
    }

    pub(crate) fn of(target: &StreamTarget) -> Option<Self> {
        [Self::Save, Self::Restore].into_iter().find(|transfer| transfer.target() == *target)
    }
}

/// Returns whether a pod has the claim of a volume.
#[doc(hidden)]
pub fn mounts(pod: &Pod, volume: &PersistentVolume) -> bool {
    let claim = volume.spec.claim_ref.as_ref().filter(|claim| claim.namespace == pod.metadata.namespace);
    claim.is_some_and(|claim| pod.claims().any(|(_, name)| name == claim.name))
}

/// Returns the node of a pod.
///
/// # Errors
/// If the pod is not scheduled.
pub fn node_of(pod: &Pod) -> Result<&Str, ApiError> {
    match pod.spec.node_name.is_empty() {
        true => Err(ApiError::BadRequest(format!("pod {} does not have a host assigned", pod.metadata.name))),
        false => Ok(&pod.spec.node_name),
    }
}

/// Returns the name of the requested container, or of the default one if `requested` is empty.
///
/// # Errors
/// If the pod has no such container, or several and no default.
pub fn container_of(pod: &Pod, requested: &str) -> Result<Str, ApiError> {
    select_container(pod, requested)
}

impl Api {
    /// Opens a stream into a pod on a node. Returns `Unavailable` if the node's agent is not
    /// connected to this server.
    pub async fn open_stream(&self, node: &str, pod: &Key, request: &StreamRequest) -> Result<PodStream, ApiError> {
        self.logs.open_stream(node, pod, request).await
    }
}
