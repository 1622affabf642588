//! The error that stops a migration.

use std::io;
use std::path::PathBuf;

/// The error when a store cannot be saved before its migration. The store stays unchanged.
#[derive(Debug, thiserror::Error)]
#[error(
    "the store uses the older format {format} and must be backed up before it is migrated, but writing {path} failed: \
     {source}"
)]
pub(crate) struct MigrationBackupError {
    /// Format of the store.
    pub(crate) format: u32,
    /// Path of the copy.
    pub(crate) path: PathBuf,
    /// System error.
    pub(crate) source: io::Error,
}
