//! Actions on a running container that Docker has and Kubernetes' `exec` lacks, such as running a command as another user.
//!
//! A client passes an [`Action`] as JSON in the `action` parameter of `pods/exec`, instead of `command`. The server
//! authorizes it, and sends an [`ActionRequest`] to the pod's node.

use crate::Str;
use serde::{Deserialize, Serialize};

/// The query parameter of `pods/exec` that holds an [`Action`].
pub const ACTION_PARAMETER: &str = "action";

/// An operation on a running container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum Action {
    /// Does nothing. It succeeds if the server, the node and the pod all support actions.
    Check,
    /// Runs a command.
    Run(Command),
    /// Sends a signal, such as `HUP` or `10`, to the main process.
    Signal(String),
    /// Freezes all processes.
    Pause,
    /// Resumes all processes.
    Unpause,
    /// Prints the container's processes as a JSON list of [`Process`].
    ListProcesses,
}

/// A command, and how its settings differ from the container's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Command {
    /// The program and its arguments.
    pub words: Vec<String>,
    /// `USER` or `USER:GROUP`, as numbers or as names from the container's files.
    pub user: Option<String>,
    /// Additional variables, as `NAME=VALUE`.
    pub variables: Vec<String>,
    /// The working directory.
    pub working_dir: Option<String>,
    /// Whether the command keeps running in the background, without standard streams.
    pub is_detached: bool,
}

/// A process in a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Process {
    /// The user's name in the container, or else the user's ID.
    pub user: String,
    /// The process ID inside the container.
    pub id: u32,
    /// The parent's ID, or 0 if the parent is outside the container.
    pub parent: u32,
    /// The CPU time that the process has used.
    pub cpu_seconds: u64,
    /// The start of the command line.
    pub command: String,
}

/// An action that a server has authorized.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ActionRequest {
    /// The name of the container.
    pub container: Str,
    /// The action to perform.
    pub action: Action,
    /// Why the client may not choose the command's user. The node still allows it if that gains the client nothing,
    /// because the container already runs as that user or as root.
    pub user_refusal: Option<String>,
}

impl Action {
    /// Returns the equivalent command line, which is what webhooks and admission policies see.
    pub fn command_line(&self) -> Vec<String> {
        match self {
            Action::Check => vec!["true".into()],
            Action::Run(command) if command.variables.is_empty() => command.words.clone(),
            Action::Run(command) => [&["env".to_owned()][..], &command.variables, &command.words].concat(),
            Action::Signal(signal) => vec!["kill".into(), format!("-{signal}"), "1".into()],
            Action::Pause => vec!["pause".into()],
            Action::Unpause => vec!["unpause".into()],
            Action::ListProcesses => vec!["ps".into()],
        }
    }
}

impl ActionRequest {
    /// Creates a request.
    pub fn new(container: Str, action: Action, user_refusal: Option<String>) -> Self {
        ActionRequest { container, action, user_refusal }
    }
}
