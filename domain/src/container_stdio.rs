//! A container's standard streams, which its spec requests and its runtime provides.

use serde::{Deserialize, Serialize};

/// The standard streams that a container's main process starts with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerStdio {
    /// If true, standard input stays open for attached clients. Otherwise it is empty.
    pub stdin: bool,
    /// If true, standard input closes when the first attached client closes its input.
    pub stdin_once: bool,
    /// If true, the process has a terminal.
    pub tty: bool,
}
