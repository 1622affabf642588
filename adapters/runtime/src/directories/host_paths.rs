//! The paths of the host that backups read and restores write, as the bind mounts of Compose projects are.

use super::places::if_present;
use super::restore::free_name;
use crate::volume_task::Source;
use std::fs;
use std::io;
use std::path::{Component, Path, PathBuf};

/// The files by which an empty directory is kept in version control.
pub(super) const PLACEHOLDERS: [&str; 3] = [".gitignore", ".gitkeep", ".keep"];

fn unsupported(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, reason)
}

/// Returns the path that a bind mount leads to, which need not exist. `volumes` is the root of the node's volumes.
pub(super) fn resolve(path: &Path, volumes: &Path) -> io::Result<PathBuf> {
    if !path.is_absolute() || path.components().any(|part| part == Component::ParentDir) {
        return Err(unsupported("the path must be absolute and must not contain `..`"));
    }
    let real = match if_present(path.canonicalize())? {
        Some(real) => real,
        // Its target may be a disk that is not mounted.
        None if path.ancestors().any(|part| part.is_symlink() && !part.exists()) => {
            return Err(io::Error::other("the path contains a symbolic link whose target is missing"));
        }
        None => path.to_owned(),
    };
    // A round would copy its own standby without an end.
    if volumes.starts_with(&real) {
        return Err(unsupported("the path contains the node's data directory"));
    }
    Ok(real)
}

/// Returns the files of a resolved path.
pub(super) fn source(path: &Path) -> io::Result<Source> {
    let metadata = path.symlink_metadata()?;
    match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) if metadata.is_dir() || metadata.is_file() => {
            Ok(Source { top: parent.to_owned(), only: Some(name.into()) })
        }
        _ => Err(unsupported("the path is neither a directory nor a regular file")),
    }
}

/// Returns whether a path exists, and is no empty directory. A pod's start creates such a directory, and so does a checkout.
pub(super) fn has_files(path: &Path) -> io::Result<bool> {
    match if_present(path.metadata())? {
        None => Ok(false),
        Some(metadata) if !metadata.is_dir() => Ok(true),
        Some(_) => match fs::read_dir(path) {
            // It belongs to a user of containers, so a pod has worked on it.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(true),
            entries => {
                Ok(entries?.any(|entry| !entry.is_ok_and(|it| PLACEHOLDERS.iter().any(|name| it.file_name() == *name))))
            }
        },
    }
}

/// Remembers files that a restore has kept aside, by a link among the volumes.
pub(super) fn note_aside(aside: &Path, volumes: &Path) -> io::Result<()> {
    std::os::unix::fs::symlink(aside, free_name(&volumes.join("bind-mount")))
}

/// Returns the files that such a link leads to, or removes the link if they are gone.
pub(super) fn noted_aside(link: &Path) -> io::Result<Option<PathBuf>> {
    let aside = fs::read_link(link)?;
    if if_present(aside.symlink_metadata())?.is_some() {
        return Ok(Some(aside));
    }
    fs::remove_file(link).map(|()| None)
}

/// Returns whether a name among the volumes is such a link.
pub(super) fn is_note(name: &str) -> bool {
    name.starts_with("bind-mount.before-restore-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_from_a_checkout_counts_as_empty() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join(".gitkeep"), "").expect("written");
        assert!(!has_files(dir.path()).expect("readable"));
        fs::write(dir.path().join(".env"), "").expect("written");
        assert!(has_files(dir.path()).expect("readable"));
    }

    #[test]
    fn a_path_may_be_missing_but_not_behind_a_dangling_link() {
        let dir = tempfile::tempdir().expect("a directory");
        let volumes = dir.path().join("volumes");
        std::os::unix::fs::symlink(dir.path().join("unmounted"), dir.path().join("disk")).expect("linked");
        assert_eq!(resolve(&dir.path().join("data"), &volumes).expect("allowed"), dir.path().join("data"));
        let error = resolve(&dir.path().join("disk/data"), &volumes).expect_err("the disk may be away");
        assert!(error.to_string().contains("target is missing"), "{error}");
    }
}
