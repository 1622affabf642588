//! Device files as the host has them now.

use super::error::DeviceError;
use crate::device_setting::DeviceFile;
use crate::process::wire::Link;
use serde::{Deserialize, Serialize};
use std::fs::{self, FileType, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// A device file at one moment. The kernel creates a new file for a device that is plugged in again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::process) struct SeenFile {
    pub(in crate::process) path: PathBuf,
    inode: u64,
    number: u64,
}

impl SeenFile {
    /// Returns whether the path still leads to the same device.
    pub(in crate::process) fn is_current(&self) -> bool {
        fs::metadata(&self.path).is_ok_and(|now| now.ino() == self.inode && now.rdev() == self.number)
    }
}

/// The files of a device, with directories replaced by their content.
#[derive(Clone, Debug, Default)]
pub(super) struct Found {
    pub(super) files: Vec<DeviceFile>,
    pub(super) seen: Vec<SeenFile>,
    /// The links in those directories, such as `/dev/dri/by-path/…`.
    pub(super) links: Vec<Link>,
    /// The groups that may open the files.
    pub(super) groups: Vec<u32>,
}

/// Finds the files of a device. Fails unless each one is a device, or a directory with at least one.
pub(super) fn find(wanted: &[DeviceFile]) -> Result<Found, DeviceError> {
    let mut found = Found::default();
    for DeviceFile { source, target } in wanted {
        let before = found.files.len();
        let added = fs::metadata(source).and_then(|metadata| found.add(source, target, &metadata));
        added.map_err(|error| DeviceError::Unreadable { path: source.clone(), source: error })?;
        if found.files.len() == before {
            return Err(DeviceError::NotADevice(source.clone()));
        }
    }
    Ok(found)
}

fn is_device(kind: FileType) -> bool {
    kind.is_char_device() || kind.is_block_device()
}

impl Found {
    fn add(&mut self, source: &Path, target: &Path, metadata: &Metadata) -> io::Result<()> {
        if is_device(metadata.file_type()) {
            self.files.push(DeviceFile { source: source.to_owned(), target: target.to_owned() });
            self.seen.push(SeenFile { path: source.to_owned(), inode: metadata.ino(), number: metadata.rdev() });
            self.groups.push(metadata.gid());
        } else if metadata.is_symlink() {
            self.links.push(Link { path: target.to_owned(), target: fs::read_link(source)? });
        } else if metadata.is_dir() {
            for entry in fs::read_dir(source)? {
                let entry = entry?;
                self.add(&entry.path(), &target.join(entry.file_name()), &entry.metadata()?)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_link_is_followed_until_it_leads_to_another_device() {
        let dir = tempfile::tempdir().unwrap();
        let stick = dir.path().join("stick");
        let wanted = [DeviceFile { source: stick.clone(), target: "/dev/stick".into() }];
        assert!(matches!(find(&wanted), Err(DeviceError::Unreadable { .. })));
        symlink("/dev/null", &stick).unwrap();
        let found = find(&wanted).unwrap();
        assert_eq!(found.files, wanted);
        assert!(found.seen[0].is_current());
        fs::remove_file(&stick).unwrap();
        assert!(!found.seen[0].is_current());
        symlink("/dev/zero", &stick).unwrap();
        assert!(!found.seen[0].is_current());
    }

    #[test]
    fn other_files_are_no_devices() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file"), "").unwrap();
        for source in [dir.path().to_owned(), dir.path().join("file")] {
            let found = find(&[DeviceFile { source, target: "/dev/a".into() }]);
            assert!(matches!(found, Err(DeviceError::NotADevice(_))));
        }
    }
}
