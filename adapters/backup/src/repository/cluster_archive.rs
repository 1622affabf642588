//! The file `cluster.tar` of a backup: all that a new machine needs besides the volumes.
//!
//! Its Secrets are in plain text, since restic encrypts the whole. So a restore needs no `encryption.keys`.

use super::error::BackupRepositoryError;
use super::restic::Session;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::Path;
use steersman_store::{StateFile, write_whole};

/// The name of the archive in its snapshot.
pub(super) const FILE: &str = "cluster.tar";
/// The saved state in the archive.
const STATE: &str = "cluster.state";
/// The certificate of the authority, which every server's data directory has.
const CERTIFICATE: &str = "ca.crt";
/// The files of the authority, in the order in which they are restored. The first exists only during a replacement.
const AUTHORITY: [&str; 3] = ["ca.rotation", "ca.key", CERTIFICATE];

/// The objects and the certificate authority of a backup.
#[non_exhaustive]
pub struct ClusterArchive {
    /// The objects.
    pub state: StateFile,
    authority: BTreeMap<String, String>,
}

impl std::fmt::Debug for ClusterArchive {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterArchive").finish_non_exhaustive()
    }
}

/// Returns the archive of a saved state, and of the authority in a data directory.
pub(super) fn pack(state: &[u8], data_dir: Option<&Path>) -> Result<Vec<u8>, BackupRepositoryError> {
    let mut archive = tar::Builder::new(Vec::new());
    append(&mut archive, STATE, state)?;
    for name in AUTHORITY {
        let Some(path) = data_dir.map(|data_dir| data_dir.join(name)) else { break };
        match fs::read(&path) {
            Ok(content) => append(&mut archive, name, &content)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(BackupRepositoryError::file(path, error)),
        }
    }
    Ok(archive.into_inner()?)
}

fn append(archive: &mut tar::Builder<Vec<u8>>, name: &str, content: &[u8]) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Regular);
    header.set_size(content.len() as u64);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    archive.append_data(&mut header, name, content)
}

impl ClusterArchive {
    /// Reads the archive of a snapshot.
    pub(super) async fn download(session: &Session, snapshot: &str) -> Result<Self, BackupRepositoryError> {
        let mut download = session.download(snapshot, FILE)?;
        let mut archive = Vec::new();
        while let Some(chunk) = download.next().await? {
            archive.extend_from_slice(&chunk);
        }
        crate::blocking(move || Self::unpack(&archive)).await
    }

    fn unpack(archive: &[u8]) -> Result<Self, BackupRepositoryError> {
        let mut files = BTreeMap::new();
        let mut archive = tar::Archive::new(archive);
        for entry in archive.entries()? {
            let mut entry = entry?;
            let mut content = String::new();
            entry.read_to_string(&mut content)?;
            files.insert(entry.path()?.display().to_string(), content);
        }
        let state = StateFile::read(&files.remove(STATE).unwrap_or_default())?;
        Ok(ClusterArchive { state, authority: files })
    }

    /// Returns whether a data directory has an authority, as it does after the first start of a server.
    pub fn has_authority(data_dir: &Path) -> bool {
        data_dir.join(CERTIFICATE).exists()
    }

    /// Returns whether a data directory has a different authority from the backup's.
    pub fn differs_from_authority_in(&self, data_dir: &Path) -> bool {
        let own = self.authority.get(CERTIFICATE);
        own.is_some()
            && Self::has_authority(data_dir)
            && fs::read_to_string(data_dir.join(CERTIFICATE)).ok().as_ref() != own
    }

    /// Moves a data directory's authority into the directory `aside`, so that [`Self::install_authority`] replaces it.
    ///
    /// # Errors
    /// When a file cannot be moved.
    pub fn set_authority_aside(data_dir: &Path, aside: &Path) -> Result<(), BackupRepositoryError> {
        fs::create_dir_all(aside).map_err(|error| BackupRepositoryError::file(aside, error))?;
        for path in AUTHORITY.map(|name| data_dir.join(name)).iter().filter(|path| path.exists()) {
            let to = aside.join(path.file_name().unwrap_or_default());
            fs::rename(path, to).map_err(|error| BackupRepositoryError::file(path, error))?;
        }
        Ok(())
    }

    /// Gives its authority to a data directory without one. Returns whether the directory now has that authority.
    ///
    /// Another authority stays, since it may have replaced that of the backup for a reason.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn install_authority(&self, data_dir: &Path) -> Result<bool, BackupRepositoryError> {
        if Self::has_authority(data_dir) {
            return Ok(fs::read_to_string(data_dir.join(CERTIFICATE)).ok().as_ref() == self.authority.get(CERTIFICATE));
        }
        for name in AUTHORITY {
            let Some(content) = self.authority.get(name) else { continue };
            let path = data_dir.join(name);
            write_whole(&path, |file| file.write_all(content.as_bytes()))
                .map_err(|error| BackupRepositoryError::file(&path, error))?;
        }
        Ok(true)
    }
}
