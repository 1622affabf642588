//! The errors of backups and restores.

use steersman_application::backups::Refusal;
use steersman_application::client::ApiError;
use steersman_domain::backups::StoreFailure;
use steersman_domain::ports::ClusterAdminError;

/// The reason why an operation on backups has failed.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The request is not carried out. Nothing has changed.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// A part has failed, and the rest is done.
    #[error("{0}")]
    Incomplete(String),
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreFailure),
    /// The objects of the cluster cannot be saved.
    #[error(transparent)]
    Admin(#[from] ClusterAdminError),
    /// A request to the cluster has failed.
    #[error(transparent)]
    Api(#[from] ApiError),
}
