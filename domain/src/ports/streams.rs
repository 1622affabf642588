//! Streams into pods: a new command, a container's main process, an action on a container, or a TCP port.
//!
//! They all have the same shape, so everything between a client and a runtime only has to handle one type. Input and
//! output are independent, and each applies backpressure. Dropping both ends the stream and kills any command it
//! started.

use super::runtime::RuntimeError;
use crate::container_action::ActionRequest;
pub use crate::container_stdio::ContainerStdio;
use crate::{Str, Uid};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A stream to open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamRequest {
    /// UID of the pod.
    pub pod: Uid,
    /// Other end of the stream.
    pub target: StreamTarget,
}

/// What a stream connects to inside a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamTarget {
    /// A new process with the environment, directory, identity, mounts and limits of a container.
    Exec {
        /// Name of the running container.
        container: Str,
        /// Program and arguments.
        command: Vec<String>,
        /// Standard streams to connect.
        stdio: StdioOptions,
    },
    /// A container's main process. The container's spec determines whether it has input and a terminal.
    Attach {
        /// Name of the running container.
        container: Str,
        /// Standard streams to connect.
        stdio: StdioOptions,
    },
    /// A TCP port of the pod.
    Port(u16),
    /// An [action](crate::container_action) on a running container.
    Action {
        /// The action, as authorized by the server.
        request: Box<ActionRequest>,
        /// Standard streams to connect.
        stdio: StdioOptions,
    },
}

impl StreamTarget {
    /// Returns the container's name, or `None` if the target belongs to the whole pod.
    pub fn container(&self) -> Option<&Str> {
        match self {
            StreamTarget::Exec { container, .. } | StreamTarget::Attach { container, .. } => Some(container),
            StreamTarget::Action { request, .. } => Some(&request.container),
            StreamTarget::Port(_) => None,
        }
    }

    /// Returns the standard streams to connect, or `None` for a port.
    pub fn stdio_mut(&mut self) -> Option<&mut StdioOptions> {
        match self {
            StreamTarget::Exec { stdio, .. }
            | StreamTarget::Attach { stdio, .. }
            | StreamTarget::Action { stdio, .. } => Some(stdio),
            StreamTarget::Port(_) => None,
        }
    }
}

/// The standard streams that a client uses. Other output is discarded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StdioOptions {
    /// If true, the client sends input.
    pub stdin: bool,
    /// If true, the client receives standard output.
    pub stdout: bool,
    /// If true, the client receives standard error.
    pub stderr: bool,
    /// Initial size of the terminal, if there is one. A terminal has only standard output.
    pub terminal: Option<TerminalSize>,
}

/// Size of a terminal in characters; zero if it is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalSize {
    /// Number of columns.
    pub width: u16,
    /// Number of rows.
    pub height: u16,
}

/// A message sent to a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamInput {
    /// Bytes for standard input or the port.
    Data(Bytes),
    /// End of the data. Output continues.
    End,
    /// New size of the terminal.
    Resize(TerminalSize),
}

/// A message from a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamOutput {
    /// Bytes from standard output or the port.
    Data(Bytes),
    /// Bytes from standard error.
    Stderr(Bytes),
    /// The final message. Contains the exit code for a command, and 0 for other targets.
    End(i32),
}

/// The input of a stream.
#[async_trait::async_trait]
pub trait StreamSender: Send {
    /// Sends a message, waiting if the pod is not reading. Input that can no longer be delivered is discarded, because
    /// only the output side reports the end of a stream. This method is not cancel safe.
    async fn send(&mut self, input: StreamInput);
}

/// The output of a stream.
#[async_trait::async_trait]
pub trait StreamReceiver: Send {
    /// Returns the next message. The stream finishes with [`StreamOutput::End`] or an error. This method is cancel
    /// safe.
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError>;
}

/// An open stream into a pod.
pub struct PodStream {
    /// Messages into the pod.
    pub input: Box<dyn StreamSender>,
    /// Messages from the pod.
    pub output: Box<dyn StreamReceiver>,
}

impl std::fmt::Debug for PodStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PodStream").finish_non_exhaustive()
    }
}
