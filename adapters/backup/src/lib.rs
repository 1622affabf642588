//! The adapters of `steersman_domain::backups`.
//!
//! - [`ResticStore`]: encrypted, incremental backups in a restic repository, with the settings of [`BackupRepository`].
//! - [`FolderStore`]: plain files in a [`BackupFolder`].
//! - [`DiskQueue`]: the files that a server has yet to bring to their nodes, in its data directory.

#![warn(missing_docs)]

mod file_reader;
mod folder;
mod objects;
mod queue;
mod repository;
mod reserve;

pub use folder::{Backup, BackupFolder, FolderStore, VolumeArchives};
pub use objects::objects_of;
pub use queue::DiskQueue;
pub use repository::{BackupRepository, BackupRepositoryError, ClusterArchive, ResticStore, SharedRepository};

use std::io;
use std::path::Path;

/// Removes a directory with its files.
fn remove_if_present(directory: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Runs blocking work on a thread for it, or directly in virtual time.
async fn blocking<T, E>(work: impl FnOnce() -> Result<T, E> + Send + 'static) -> Result<T, E>
where
    T: Send + 'static,
    E: From<io::Error> + Send + 'static,
{
    match tokio::runtime::Handle::try_current() {
        Ok(runtime) => runtime.spawn_blocking(work).await.map_err(io::Error::from)?,
        Err(_) => work(),
    }
}
