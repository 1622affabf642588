//! Helper processes: short runs of the shim's program, for work that needs another root directory or
//! the user namespace of containers. `process/shim/tasks.rs` performs it.

use crate::id_map::IdMap;
use crate::tree_removal::remove_tree;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The work of a helper process.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum HelperTask {
    /// Unpacks the layer on standard input.
    Unpack {
        into: PathBuf,
        diff_id: String,
        #[serde(default)]
        max_bytes: Option<u64>,
    },
    /// Removes a directory tree.
    Remove(PathBuf),
    /// Returns the size of a directory tree.
    Measure(PathBuf),
    /// Gives a volume to a pod's `fsGroup`.
    SetGroup { path: PathBuf, group: u32, is_writable: bool },
    /// Gives a file to a user of containers.
    SetUser { path: PathBuf, user: u32 },
    /// Tests whether containers can have their mounts, in a directory that does not exist yet.
    Probe(PathBuf),
    /// Works on a volume or a standby, with the task's socket as standard input. The result is `Invalid` if the task's
    /// exit code is not 0.
    Round(crate::volume_task::Task),
    /// Only enters the user namespace.
    Enter,
}

/// The reason why a task failed.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum HelperError {
    /// Its input is at fault.
    #[error("{0}")]
    Invalid(String),
    /// The disk is full.
    #[error("{0}")]
    NoSpace(String),
    #[error("{0}")]
    Failed(String),
}

impl From<io::Error> for HelperError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => HelperError::NoSpace(error.to_string()),
            _ => HelperError::Failed(error.to_string()),
        }
    }
}

/// Starts helper processes.
#[derive(Clone, Debug)]
pub(crate) struct Helper {
    shim: Vec<OsString>,
    ids: IdMap,
}

impl Helper {
    pub(crate) fn new(shim: Vec<OsString>) -> Self {
        Helper { shim, ids: IdMap::detect() }
    }

    pub(crate) fn ids(&self) -> &IdMap {
        &self.ids
    }

    /// Returns whether tasks run in a user namespace: one is needed, and the host allows it. Blocks.
    pub(crate) fn enters_namespace(&self) -> bool {
        self.ids != IdMap::Host && self.run(&HelperTask::Enter, None).is_ok()
    }

    /// Runs a task, and blocks until it has ended.
    pub(crate) fn run(&self, task: &HelperTask, input: Option<File>) -> Result<(), HelperError> {
        self.query(task, input)
    }

    /// Runs a task, and returns its result.
    pub(crate) fn query<T: DeserializeOwned>(&self, task: &HelperTask, input: Option<File>) -> Result<T, HelperError> {
        let (program, args) = self.shim.split_first().ok_or_else(|| HelperError::Failed("no shim command".into()))?;
        let mut command = Command::new(program);
        command.args(args).arg("task").arg(serde_json::to_string(task).map_err(io::Error::from)?);
        let output = command.env_clear().stdin(input.map_or_else(Stdio::null, Stdio::from)).output();
        let output = output.map_err(|error| HelperError::Failed(format!("{}: {error}", program.display())))?;
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| {
            let status = output.status;
            let text = String::from_utf8_lossy(&output.stderr);
            Err(HelperError::Failed(format!("{} exited with {status}: {}", program.display(), text.trim())))
        })
    }

    /// Removes a directory tree that may have files of a container's users. Succeeds if it is missing.
    pub(crate) fn remove_tree(&self, path: &Path) -> io::Result<()> {
        match remove_tree(path) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && self.ids != IdMap::Host => {
                self.run(&HelperTask::Remove(path.to_owned()), None).map_err(io::Error::other)
            }
            other => other,
        }
    }
}
