//! The messages between `steer backup repository` and a server, at `POST /apis/steersman.io/v1/backups`.

use serde::{Deserialize, Serialize};
use steersman_domain::backups::RepositoryBackup;

/// The body of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum RepositoryRequest {
    /// Writes a backup of the series with this name.
    Save(String),
    /// Lists all backups.
    List,
    /// Removes the expired backups of all series.
    Prune,
    /// Restores a claim or a namespace.
    Restore(RestoreRequest),
    /// Reads all data of the repository.
    Check,
    /// Like `Save`, but treats the volumes that have lost all their files as empty on purpose.
    SaveAcceptingEmpty(String),
    /// Removes the snapshots that cannot be read, and the damaged data.
    Repair,
}

/// A restore into the running cluster. A server refuses fields that it does not know, since they may limit the restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct RestoreRequest {
    /// The name of the backup, or `latest`.
    pub backup: String,
    /// The namespace in the backup.
    pub namespace: String,
    /// The only claim to restore; `None` restores the whole namespace.
    pub claim: Option<String>,
    /// Another name for the claim, or for the namespace.
    pub new_name: Option<String>,
    /// The node for the volumes.
    pub node: Option<String>,
    /// True to replace the files of claims that exist.
    pub replace: bool,
    /// The only bind mount to restore, by its path on the host. `new_name` is then another path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// True to only show the plan.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// A line of the response. A response without `Done` or `Failed` was interrupted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum RepositoryReply {
    /// A step that is done.
    Note(String),
    /// A step that has failed, or has left something to do.
    Warning(String),
    /// One of the listed backups.
    Backup(RepositoryBackup),
    /// The end of a request that has succeeded.
    Done,
    /// The end of a request that has failed.
    Failed(String),
}
