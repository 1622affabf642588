//! Streams into pods: a new command, the main process of a container, or a TCP port.
//!
//! All three have the same shape, so everything between a client and a runtime handles one type.
//! Input and output are independent, and each applies back pressure. Dropping both ends the
//! stream, and kills the command that it has started.

use super::runtime::RuntimeError;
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

/// The end of a stream inside a pod.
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
    /// The main process of a container. Its specification decides on input and terminal.
    Attach {
        /// Name of the running container.
        container: Str,
        /// Standard streams to connect.
        stdio: StdioOptions,
    },
    /// A TCP port of the pod.
    Port(u16),
}

impl StreamTarget {
    /// Returns the name of the container, unless the target belongs to the whole pod.
    pub fn container(&self) -> Option<&Str> {
        match self {
            StreamTarget::Exec { container, .. } | StreamTarget::Attach { container, .. } => Some(container),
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

/// The standard streams that a container's main process starts with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerStdio {
    /// If true, standard input stays open for attached clients. Otherwise it is empty.
    pub stdin: bool,
    /// If true, standard input ends with that of the first attached client.
    pub stdin_once: bool,
    /// If true, the process has a terminal.
    pub tty: bool,
}

/// A message into a pod.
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
    /// The last message, with the exit code of a command; 0 for other targets.
    End(i32),
}

/// The input of a stream.
#[async_trait::async_trait]
pub trait StreamSender: Send {
    /// Sends a message, and waits while the pod does not read. Input that can no longer arrive is
    /// discarded: only the output reports the end of a stream. Not cancel safe.
    async fn send(&mut self, input: StreamInput);
}

/// The output of a stream.
#[async_trait::async_trait]
pub trait StreamReceiver: Send {
    /// Returns the next message. [`StreamOutput::End`] or an error is the last one. Cancel safe.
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
