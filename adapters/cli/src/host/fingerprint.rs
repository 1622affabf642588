//! Detects changes to the files in a service's bind mounts.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use steersman_application::controllers::fnv64;

/// The files and directories of one service that are compared. A mount may be the whole host.
const MAX_ENTRIES: usize = 10_000;

/// Returns a checksum of the names, sizes and times of all files. A missing source equals an empty directory, which a
/// node makes of it.
pub(super) fn of_files(sources: &[&Path]) -> Option<String> {
    let mut files = BTreeSet::new();
    let mut open: Vec<(PathBuf, _)> =
        sources.iter().map(|source| (source.to_path_buf(), fs::metadata(source))).collect();
    let mut count = open.len();
    while let Some((path, metadata)) = open.pop() {
        let Ok(metadata) = metadata else { continue };
        if !metadata.is_dir() {
            let modified = format!("{}.{}", metadata.mtime(), metadata.mtime_nsec());
            files.insert(format!("{} {} {modified}", path.display(), metadata.len()));
            continue;
        }
        for entry in fs::read_dir(&path).into_iter().flatten().flatten() {
            count += 1;
            if count > MAX_ENTRIES {
                return None;
            }
            open.push((entry.path(), entry.metadata()));
        }
    }
    Some(format!("{:016x}", fnv64(&files.iter().map(String::as_str).collect::<Vec<_>>())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_of_a_file_changes_the_of_files() {
        let folder = tempfile::tempdir().unwrap();
        let scripts = folder.path().join("scripts");
        let missing = of_files(&[&scripts]);
        fs::create_dir_all(scripts.join("empty")).unwrap();
        assert_eq!(of_files(&[&scripts]), missing);
        std::os::unix::fs::symlink(&scripts, scripts.join("loop")).unwrap();
        fs::write(scripts.join("1.sql"), "one").unwrap();
        let first = of_files(&[&scripts]);
        assert!(first != missing && first == of_files(&[&scripts]));
        fs::write(scripts.join("1.sql"), "one more").unwrap();
        assert_ne!(of_files(&[&scripts]), first);
    }
}
