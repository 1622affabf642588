//! A repository as one server hands it to the others: with the contents of its files in place of their paths.

use super::restic::Restic;
use super::{BackupRepository, BackupRepositoryError};
use serde::{Deserialize, Serialize};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use steersman_store::write_whole;

/// Maximum size of the file with the key, and of the one with variables. Those of all servers must fit into one Secret.
const MAX_FILE_BYTES: usize = 16 * 1024;

/// The settings of a repository. Servers of other releases read this format, so it only gains fields.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SharedRepository {
    address: String,
    key: Vec<u8>,
    variables: Option<Vec<u8>>,
    keep: String,
    bind_mounts: Option<bool>,
}

impl std::fmt::Debug for SharedRepository {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedRepository").field("address", &self.address).finish_non_exhaustive()
    }
}

impl SharedRepository {
    /// Reads the files of a repository.
    ///
    /// # Errors
    /// When one is unreadable or too large.
    pub fn of(repository: &BackupRepository) -> Result<Self, BackupRepositoryError> {
        let restic = &repository.restic;
        Ok(SharedRepository {
            address: restic.address.clone(),
            key: read_file(&restic.key_file)?,
            variables: restic.env_file.as_deref().map(read_file).transpose()?,
            keep: repository.retention.to_string(),
            bind_mounts: repository.binds,
        })
    }

    /// Writes the files into a directory that only this user can enter, and returns the repository that uses them.
    ///
    /// # Errors
    /// When a file cannot be written, or the retention has a rule of a later release.
    pub fn install(&self, directory: &Path) -> Result<BackupRepository, BackupRepositoryError> {
        let retention = self.keep.parse().map_err(|_| {
            BackupRepositoryError::Refused(format!(
                "this version of steer does not support the retention policy {}",
                self.keep
            ))
        })?;
        let restic = Restic {
            address: self.address.clone(),
            key_file: install_file(directory, "key", &self.key)?,
            env_file: self
                .variables
                .as_ref()
                .map(|variables| install_file(directory, "variables", variables))
                .transpose()?,
            cache: None,
        };
        Ok(BackupRepository { restic, retention, binds: self.bind_mounts, data_dir: None })
    }
}

/// Writes a file in a private directory, unless it already has this content. Returns its path.
fn install_file(directory: &Path, name: &str, content: &[u8]) -> Result<PathBuf, BackupRepositoryError> {
    let path = directory.join(name);
    if !fs::read(&path).is_ok_and(|present| present == content) {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
        let written = created.and_then(|()| write_whole(&path, |file| file.write_all(content)));
        written.map_err(|error| BackupRepositoryError::file(&path, error))?;
    }
    Ok(path)
}

fn read_file(path: &Path) -> Result<Vec<u8>, BackupRepositoryError> {
    read_small(path).map_err(|error| BackupRepositoryError::file(path, error))
}

fn read_small(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut content)?;
    if content.len() > MAX_FILE_BYTES {
        return Err(io::Error::other(format!(
            "files larger than {MAX_FILE_BYTES} bytes cannot be shared with other servers"
        )));
    }
    Ok(content)
}
