//! Checks a disk by a write of one block.

use async_trait::async_trait;
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use steersman_domain::ports::DiskCheck;

const FILE: &str = "disk-check";
const CONTENT: &[u8] = b"Steersman rewrites this file to see whether the disk works.\n";
/// Errors that show a shortage, and no fault of the disk.
const SHORTAGES: [Errno; 5] = [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE, Errno::NOMEM];

/// A directory in which the check keeps its file.
pub(super) struct CheckedDirectory(pub(super) PathBuf);

#[async_trait]
impl DiskCheck for CheckedDirectory {
    fn directory(&self) -> &Path {
        &self.0
    }

    async fn check(&self) -> io::Result<()> {
        let path = self.0.join(FILE);
        match tokio::task::spawn_blocking(move || write(&path)).await? {
            Err(error) if Errno::from_io_error(&error).is_some_and(|code| SHORTAGES.contains(&code)) => Ok(()),
            written => written,
        }
    }
}

/// Overwrites the file in place. Without a change of its size, the sync need not wait for the journal, and so for the
/// writes of all other programs.
fn write(path: &Path) -> io::Result<()> {
    let mut file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path)?;
    file.write_all(CONTENT)?;
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_file_does_not_grow_and_a_lost_directory_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let disk = CheckedDirectory(directory.path().to_owned());
        disk.check().await.unwrap();
        disk.check().await.unwrap();
        assert_eq!(std::fs::read(directory.path().join(FILE)).unwrap(), CONTENT);
        directory.close().unwrap();
        assert_eq!(disk.check().await.unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
