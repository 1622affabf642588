//! The settings of an audit log, and the open log.

use super::event::Event;
use super::file::RotatingFile;
use super::policy::Policy;
use parking_lot::Mutex;
use std::io::{self, Write as _};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

/// Settings of an audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditOptions {
    path: PathBuf,
    policy: Option<PathBuf>,
    max_bytes: u64,
    max_backups: u16,
}

/// Reason why an audit log cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AuditError {
    /// The log or the policy cannot be opened.
    #[error("cannot open {path}: {reason}")]
    File {
        /// Path of the file.
        path: PathBuf,
        /// The system's error.
        reason: io::Error,
    },
    /// The policy is invalid.
    #[error("invalid audit policy {path}: {reason}")]
    Policy {
        /// Path of the policy.
        path: PathBuf,
        /// The mistake.
        reason: String,
    },
}

impl AuditOptions {
    /// Creates the settings of a log in a file; `-` is standard output. By default it has the
    /// metadata of all requests except health checks and heartbeats, and keeps 5 files of 100 MiB
    /// besides the current one.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        AuditOptions { path: path.into(), policy: None, max_bytes: 100 << 20, max_backups: 5 }
    }

    /// Selects requests and their detail by a file with an `audit.k8s.io/v1` Policy.
    #[must_use]
    pub fn policy_file(self, path: impl Into<PathBuf>) -> Self {
        AuditOptions { policy: Some(path.into()), ..self }
    }

    /// Starts a new file before one exceeds `max_bytes`, and keeps `max_backups` earlier ones.
    #[must_use]
    pub fn rotation(self, max_bytes: u64, max_backups: u16) -> Self {
        AuditOptions { max_bytes, max_backups, ..self }
    }

    /// Reads the policy and opens the log for appending.
    ///
    /// # Errors
    /// If a file cannot be opened, or the policy is invalid.
    pub fn open(&self) -> Result<AuditLog, AuditError> {
        let policy = match self.policy.clone() {
            None => Policy::standard(),
            Some(path) => match std::fs::read_to_string(&path) {
                Ok(text) => Policy::parse(&text).map_err(|reason| AuditError::Policy { path, reason })?,
                Err(reason) => return Err(AuditError::File { path, reason }),
            },
        };
        let open = || RotatingFile::open(self.path.clone(), self.max_bytes, self.max_backups).map(Mutex::new);
        let file = (self.path.as_os_str() != "-").then(open).transpose();
        let file = file.map_err(|reason| AuditError::File { path: self.path.clone(), reason })?;
        Ok(AuditLog { policy, file, is_failing: AtomicBool::new(false) })
    }
}

/// An open audit log.
#[derive(Debug)]
pub struct AuditLog {
    pub(super) policy: Policy,
    /// `None`: standard output.
    file: Option<Mutex<RotatingFile>>,
    is_failing: AtomicBool,
}

// This type was released with both traits, which `parking_lot`'s locks do not provide.
impl UnwindSafe for AuditLog {}
impl RefUnwindSafe for AuditLog {}

impl AuditLog {
    /// Appends an event. A full disk loses events, and does not stop the API.
    pub(super) fn write(&self, event: &Event<'_>) {
        let line = serde_json::to_string(event).expect("an event has only text keys") + "\n";
        let result = match &self.file {
            Some(file) => file.lock().append(line.as_bytes()),
            None => io::stdout().write_all(line.as_bytes()),
        };
        match (self.is_failing.swap(result.is_err(), Ordering::Relaxed), result) {
            (false, Err(error)) => tracing::error!(%error, "failed to write the audit log; events are being dropped"),
            (true, Ok(())) => tracing::warn!("audit logging resumed"),
            (true, Err(_)) | (false, Ok(())) => {}
        }
    }
}
