//! The size of a directory tree, and the room that its file system has left.

use crate::helper::{Helper, HelperTask};
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use steersman_domain::ports::{Supply, TreeSize};

/// The space of a file system. Some file systems have no fixed size, or no fixed number of inodes.
#[derive(Default)]
pub(crate) struct FileSystemSpace {
    pub(crate) bytes: Option<Supply>,
    pub(crate) inodes: Option<Supply>,
}

/// Returns the space of the file system of a directory.
pub(crate) fn room(directory: &Path) -> FileSystemSpace {
    let Ok(system) = rustix::fs::statvfs(directory) else { return FileSystemSpace::default() };
    let bytes = |blocks: u64| blocks.saturating_mul(system.f_frsize);
    FileSystemSpace {
        bytes: (system.f_blocks > 0).then(|| Supply::new(bytes(system.f_blocks), bytes(system.f_bavail))),
        inodes: (system.f_files > 0).then(|| Supply::new(system.f_files, system.f_favail)),
    }
}

/// Returns the size of a tree without the entries named `skip`. If some directories belong to the users of containers,
/// the helper measures the whole tree.
pub(crate) fn measure(tree: &Path, skip: Option<&str>, helper: Option<&Helper>) -> TreeSize {
    let (size, is_complete) = of_tree(tree, skip);
    match helper {
        Some(helper) if !is_complete => helper.query(&HelperTask::Measure(tree.to_owned()), None).unwrap_or(size),
        _ => size,
    }
}

/// Returns the size of a tree without the entries named `skip`, and whether all directories were
/// readable. Symbolic links are not followed, hard links count once, and other file systems are left out.
pub(crate) fn of_tree(root: &Path, skip: Option<&str>) -> (TreeSize, bool) {
    let mut size = TreeSize::default();
    let mut is_complete = true;
    let device = fs::metadata(root).ok().map(|meta| meta.dev());
    let mut linked = BTreeSet::new();
    let mut next = vec![root.to_owned()];
    while let Some(path) = next.pop() {
        let listed = fs::read_dir(path);
        is_complete &= !listed.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied);
        for entry in listed.into_iter().flatten().flatten().filter(|entry| skip.is_none_or(|s| entry.file_name() != s))
        {
            // Entries that were deleted in the meantime use no space.
            let Ok(meta) = entry.metadata() else { continue };
            if meta.is_dir() && Some(meta.dev()) != device {
                continue;
            }
            if meta.is_dir() {
                next.push(entry.path());
            } else if meta.nlink() > 1 && !linked.insert(meta.ino()) {
                continue;
            }
            // The kernel counts blocks of 512 bytes, independent of the file system.
            size.bytes = size.bytes.saturating_add(meta.blocks().saturating_mul(512));
            size.inodes += 1;
        }
    }
    (size, is_complete)
}
