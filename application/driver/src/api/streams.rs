//! Streams into pods: selects the container, and opens the stream on the pod's node. The files of
//! volumes take the same way, with the key of the volume in place of that of a pod.
//!
//! Such a stream is also the way in which a server asks a node to do something with a volume: a [`VolumeCommand`] says
//! what, and the output reports the result. The server writes that result to the objects, and joins two streams to
//! copy between nodes. So nodes need no right to write volumes, or to reach each other's files.

use super::Api;
use super::logs::select_container;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::{PodStream, StdioOptions, StreamRequest, StreamTarget};
use steersman_domain::{Key, Kind, PersistentVolume, Pod, Str};

/// The annotation of a volume that keeps its pods from starting until its files are restored. The
/// value is the progress.
#[doc(hidden)]
pub const RESTORING: &str = steersman_domain::volume_copies::RESTORING;

/// The text by which a node refuses a stream that only later releases know.
#[doc(hidden)]
pub const UNKNOWN_STREAM: &str = "this version of steer does not know the requested stream";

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

/// A request with arguments that a node carries out on a volume. [`Api::open_volume`] sends it, and
/// `node_agent/claim_directories/transfer.rs` receives it. A node of an earlier release refuses it.
#[doc(hidden)]
pub trait VolumeCommand: Serialize + DeserializeOwned {
    /// The first word of the command, which no other type has. The second word is the value as JSON.
    const VERB: &'static str;

    /// Returns the target of a stream with input and output.
    fn target(&self) -> StreamTarget {
        let command = vec![Self::VERB.to_owned(), serde_json::json!(self).to_string()];
        let stdio = StdioOptions { stdin: true, stdout: true, ..StdioOptions::default() };
        StreamTarget::Exec { container: Str::default(), command, stdio }
    }

    /// Reverses [`VolumeCommand::target`].
    fn of(target: &StreamTarget) -> Option<Self> {
        let StreamTarget::Exec { command, .. } = target else { return None };
        match command.as_slice() {
            [verb, arguments] if verb == Self::VERB => serde_json::from_str(arguments).ok(),
            _ => None,
        }
    }
}

/// The other servers of a cluster, for the streams of the nodes that are connected to them.
#[doc(hidden)]
#[async_trait::async_trait]
pub trait OtherServers: Send + Sync {
    /// Opens a stream through the server that the node is connected to. Returns `None` if no server reaches the node.
    async fn relay(&self, node: &str, key: &Key, request: &StreamRequest) -> Option<Result<PodStream, ApiError>>;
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

    /// Sets the other servers. Later calls have no effect.
    #[doc(hidden)]
    pub fn set_other_servers(&self, servers: Arc<dyn OtherServers>) {
        self.other_servers.get_or_init(|| servers);
    }

    /// Like [`Api::open_stream`], through whichever server the node's agent is connected to.
    #[doc(hidden)]
    pub async fn dial(&self, node: &str, key: &Key, request: &StreamRequest) -> Result<PodStream, ApiError> {
        match (self.open_stream(node, key, request).await, self.other_servers.get()) {
            (Err(unavailable @ ApiError::Unavailable(_)), Some(servers)) => {
                servers.relay(node, key, request).await.unwrap_or(Err(unavailable))
            }
            (result, _) => result,
        }
    }

    /// Asks a node to do something with a volume. The node need not be the one that has the volume.
    #[doc(hidden)]
    pub async fn open_volume(
        &self,
        node: &str,
        volume: &PersistentVolume,
        target: StreamTarget,
    ) -> Result<PodStream, ApiError> {
        let key = Key::cluster(Kind::PersistentVolume, &volume.metadata.name);
        self.dial(node, &key, &StreamRequest { pod: volume.metadata.uid.clone(), target }).await
    }
}
