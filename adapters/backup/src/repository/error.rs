//! The errors of backups in a repository.

use std::io;
use std::path::PathBuf;
use steersman_application::client::ApiError;
use steersman_domain::backups::StoreFailure;
use steersman_domain::ports::ClusterAdminError;
use steersman_store::StateFileError;

/// The reason why a backup cannot be written to a [`BackupRepository`](super::BackupRepository), or restored from it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupRepositoryError {
    /// The address of the repository has a password, which logs and messages would show.
    #[error("the repository URL contains a password: move it to the file set by backup-env-file")]
    PasswordInAddress,
    /// The program `restic` cannot be started.
    #[error("cannot run restic ({0}): install version 0.14 or later and make sure it is on PATH")]
    NoProgram(io::Error),
    /// The program `restic` has failed.
    #[error("restic {command} failed for {repository}: {message}")]
    Restic {
        /// The subcommand, such as `backup`.
        command: &'static str,
        /// The address of the repository.
        repository: String,
        /// The end of its error output.
        message: String,
    },
    /// The program `restic` has printed something other than the expected JSON.
    #[error("cannot read the output of restic: {0}")]
    Output(serde_json::Error),
    /// A local file cannot be read or written.
    #[error("{}: {error}", path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The system's error.
        error: io::Error,
    },
    /// A line of the file of variables is malformed.
    #[error("{}, line {line}: expected NAME=VALUE", path.display())]
    Variable {
        /// The path of the file.
        path: PathBuf,
        /// The number of the line, from 1.
        line: usize,
    },
    /// The repository has no such backup, or the backup lacks what was asked for.
    #[error("{0}: see `steer backup repository list`")]
    NotFound(String),
    /// The request cannot be carried out as it is. Nothing has changed.
    #[error("{0}")]
    Refused(String),
    /// A part has failed, and the rest is done.
    #[error("{0}")]
    Incomplete(String),
    /// The saved objects are unusable.
    #[error(transparent)]
    State(#[from] StateFileError),
    /// The objects of the cluster cannot be saved.
    #[error(transparent)]
    Admin(#[from] ClusterAdminError),
    /// A request to the cluster has failed.
    #[error(transparent)]
    Api(#[from] ApiError),
    /// An archive or a stream is broken.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl BackupRepositoryError {
    pub(super) fn file(path: impl Into<PathBuf>, error: io::Error) -> Self {
        BackupRepositoryError::File { path: path.into(), error }
    }
}

impl From<BackupRepositoryError> for StoreFailure {
    fn from(error: BackupRepositoryError) -> Self {
        StoreFailure::Unusable(error.to_string())
    }
}
