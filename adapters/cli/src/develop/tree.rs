//! The state of watched files, and the differences between two states.
//!
//! The files are polled. Notifications of the kernel do not arrive from the shared folders of virtual machines, are
//! limited for each user, and would still need such a comparison after an overflow.

use super::rules::Rule;
use anyhow::Context as _;
use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The files and directories that a rule selects, by their absolute paths. Its own directory is not among them, so
/// that the target of a rule is never removed as a whole.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tree(BTreeMap<PathBuf, Entry>);

#[derive(Debug, PartialEq, Eq)]
enum Entry {
    Directory,
    /// A file or a symbolic link. The time of its last change also moves with its mode, and no program can set it back.
    File {
        inode: u64,
        size: u64,
        changed_seconds: i64,
        changed_nanos: i64,
    },
}

/// A difference between two trees.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Change {
    Removed(PathBuf),
    Written(PathBuf),
}

impl Entry {
    fn file(meta: &Metadata) -> Self {
        Entry::File {
            inode: meta.ino(),
            size: meta.size(),
            changed_seconds: meta.ctime(),
            changed_nanos: meta.ctime_nsec(),
        }
    }
}

impl Tree {
    /// Reads the files of a rule. Links below its path are not followed. Blocks.
    pub(super) fn read(rule: &Rule) -> anyhow::Result<Self> {
        let root = &rule.watch.path;
        if !root.is_dir() {
            return Ok(Self::of_files(std::slice::from_ref(root)));
        }
        let mut tree = Tree::default();
        let mut directories = vec![root.clone()];
        while let Some(directory) = directories.pop() {
            let added = tree.add_entries(rule, &directory, &mut directories);
            // Any other error must not look like the removal of the files.
            unless_out_of_reach(added).with_context(|| format!("cannot watch {}", directory.display()))?;
        }
        Ok(tree)
    }

    /// Reads single files. Blocks.
    pub(super) fn of_files(files: &[PathBuf]) -> Self {
        let found = files.iter().filter_map(|file| Some((file.clone(), Entry::file(&fs::metadata(file).ok()?))));
        Tree(found.collect())
    }

    fn add_entries(&mut self, rule: &Rule, directory: &Path, directories: &mut Vec<PathBuf>) -> io::Result<()> {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let path = entry.path();
            let Some(meta) = unless_out_of_reach(entry.metadata())? else { continue };
            if meta.is_dir() && !rule.skips(&path) {
                directories.push(path.clone());
            }
            if !rule.selects(&path) {
                continue;
            }
            if meta.is_dir() {
                self.0.insert(path, Entry::Directory);
            } else if meta.is_file() || meta.is_symlink() {
                self.0.insert(path, Entry::file(&meta));
            }
        }
        Ok(())
    }

    /// Returns the changes from an earlier tree to this one, the removals first. A new directory is no change.
    pub(super) fn since(&self, earlier: &Tree) -> Vec<Change> {
        let mut changes = Vec::new();
        for (path, old) in &earlier.0 {
            if self.0.get(path).is_none_or(|new| std::mem::discriminant(new) != std::mem::discriminant(old)) {
                changes.push(Change::Removed(path.clone()));
            }
        }
        for (path, new) in &self.0 {
            if *new != Entry::Directory && earlier.0.get(path) != Some(new) {
                changes.push(Change::Written(path.clone()));
            }
        }
        changes
    }
}

/// Passes over what has vanished meanwhile, and over what belongs to another user, such as the data of a database.
fn unless_out_of_reach<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) => match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied => Ok(None),
            _ => Err(error),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::develop::rules::tests::rules;

    #[test]
    fn saves_removals_and_changes_of_the_type_are_found() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        for name in ["gone/a", "kept", "modules/a", "renamed over", "was a file"] {
            fs::create_dir_all(path(name).parent().unwrap()).unwrap();
            fs::write(path(name), "1").unwrap();
        }
        let rules = rules(dir.path(), "{path: ., action: sync, target: /app, ignore: [modules/]}").unwrap();
        let before = Tree::read(&rules[0]).unwrap();

        fs::write(path("new"), "2").unwrap();
        fs::rename(path("new"), path("renamed over")).unwrap();
        fs::remove_dir_all(path("gone")).unwrap();
        fs::remove_file(path("was a file")).unwrap();
        fs::create_dir(path("was a file")).unwrap();
        std::os::unix::fs::symlink("..", path("was a file/circle")).unwrap();
        fs::write(path("modules/b"), "2").unwrap();

        let after = Tree::read(&rules[0]).unwrap();
        let removed = ["gone", "gone/a", "was a file"].map(|name| Change::Removed(path(name)));
        let written = ["renamed over", "was a file/circle"].map(|name| Change::Written(path(name)));
        assert_eq!(after.since(&before), removed.into_iter().chain(written).collect::<Vec<_>>());
        assert_eq!(after, Tree::read(&rules[0]).unwrap());
    }
}
