//! Searches all files below a directory for a text, like an attacker with access to the disk.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// Returns the files below a directory that contain a text. Mounts are excluded, since they are not
/// part of the disk. Unreadable and removed files are skipped.
#[must_use]
pub fn files_containing(dir: &Path, text: &str) -> Vec<PathBuf> {
    let finder = memchr::memmem::Finder::new(text);
    let device = |path: &Path| path.symlink_metadata().map(|found| found.dev()).ok();
    let disk = device(dir);
    let mut pending = vec![dir.to_path_buf()];
    let mut found = Vec::new();
    while let Some(path) = pending.pop() {
        if device(&path) != disk {
            continue;
        }
        if path.is_dir() && !path.is_symlink() {
            pending.extend(std::fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
        } else if path.is_file() && std::fs::read(&path).is_ok_and(|bytes| finder.find(&bytes).is_some()) {
            found.push(path);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_found_at_any_depth() {
        let dir = tempfile::tempdir().expect("a folder");
        let deep = dir.path().join("a/b");
        std::fs::create_dir_all(&deep).expect("writable");
        std::fs::write(deep.join("c"), b"\0\xffneedle\0").expect("writable");
        assert_eq!(files_containing(dir.path(), "needle"), [deep.join("c")]);
        assert!(files_containing(dir.path(), "needles").is_empty());
    }
}
