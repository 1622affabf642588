//! The files around the volumes of drivers: sockets, records, and the directories at which drivers mount. All functions
//! may block, for example on a mount whose server is gone. None descends into a volume.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use steersman_domain::csi::{Publication, RegistrationSocket};
use steersman_files::{Durability, Replacement};

/// The number of leading parts that stay of a path below `plugins`, such as `plugins/kubernetes.io/csi/DRIVER`. Pods of
/// drivers mount these directories.
const KEPT_PLUGIN_PARTS: usize = 4;

/// Lists the sockets in a directory. A name with a leading dot belongs to a socket that is not ready.
pub(super) fn sockets(registry: &Path) -> io::Result<Vec<RegistrationSocket>> {
    let mut sockets = Vec::new();
    for entry in fs::read_dir(registry)? {
        let entry = entry?;
        let (Ok(name), Ok(metadata)) = (entry.file_name().into_string(), entry.metadata()) else { continue };
        if metadata.file_type().is_socket() && !name.starts_with('.') {
            // A file system may give a new socket the inode of the former one.
            let created = metadata.mtime().wrapping_mul(1_000_000_000).wrapping_add(metadata.mtime_nsec());
            sockets.push(RegistrationSocket { name: name.into(), instance: created.cast_unsigned() ^ metadata.ino() });
        }
    }
    sockets.sort();
    Ok(sockets)
}

/// Creates a directory. An existing one may be a broken mount, which only its driver can repair.
pub(super) fn make_directory(path: &Path) -> io::Result<()> {
    match DirBuilder::new().recursive(true).mode(0o750).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

/// Removes the place of a former mount. Fails if something is still mounted there.
pub(super) fn remove_mount_point(path: &Path) -> io::Result<()> {
    let removed = match fs::remove_dir(path) {
        Err(error) if error.kind() == ErrorKind::NotADirectory => fs::remove_file(path),
        result => result,
    };
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => {
            tracing::warn!(path = %path.display(), "a CSI driver left files on the node's disk; they were not deleted");
            Ok(())
        }
        result => result,
    }
}

/// Removes a path below the kubelet's directory and its parents, as far as they are empty directories.
pub(super) fn prune(root: &Path, path: &Path) {
    let Ok(below) = path.strip_prefix(root) else { return };
    let kept = if below.starts_with("pods") { 1 } else { KEPT_PLUGIN_PARTS };
    for directory in below.ancestors().take_while(|directory| directory.components().count() > kept) {
        if fs::remove_dir(root.join(directory)).is_err_and(|error| error.kind() != ErrorKind::NotFound) {
            return;
        }
    }
}

/// Returns the file of a record. The names of its pod and its volume together could be too long for one.
fn record_file(records: &Path, record: &Publication) -> PathBuf {
    let digest = ring::digest::digest(&ring::digest::SHA256, record.target.as_os_str().as_encoded_bytes());
    let mut number = [0; 16];
    number.copy_from_slice(&digest.as_ref()[..16]);
    records.join(format!("{:032x}.json", u128::from_be_bytes(number)))
}

/// Reads the records. A damaged one must not hide the others.
pub(super) fn records(directory: &Path) -> io::Result<Vec<Publication>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut records = Vec::new();
    for entry in entries {
        let path = entry?.path();
        if path.extension().is_none_or(|extension| extension != "json") {
            // A crash has interrupted a replacement.
            let _stays = fs::remove_file(&path);
            continue;
        }
        match serde_json::from_slice(&fs::read(&path)?) {
            Ok(record) => records.push(record),
            Err(error) => tracing::error!(file = %path.display(), %error, "the record of a CSI volume is damaged"),
        }
    }
    Ok(records)
}

pub(super) fn save(records: &Path, record: &Publication) -> io::Result<()> {
    if !records.is_dir() {
        make_directory(records)?;
        File::open(records.join(".."))?.sync_all()?;
    }
    Replacement::new(&record_file(records, record), Durability::Full).write(&serde_json::to_vec(record)?)
}

/// Removes a record. After a power cut it may be back, which only repeats the calls that undo it.
pub(super) fn forget(records: &Path, record: &Publication) -> io::Result<()> {
    match fs::remove_file(record_file(records, record)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
