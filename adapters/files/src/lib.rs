//! The atomic replacement of a file. The new content is written to a temporary file, which is then
//! renamed, so a reader sees either the old content or all of the new content. [`rotate_in_place`]
//! limits the size of a log.

#![warn(missing_docs)]

mod rotation;

pub use rotation::rotate_in_place;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// Number of symbolic links that are followed, as by the kernel.
const MAX_LINKS: usize = 40;

/// The state of a replaced file after a power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Durability {
    /// Nothing is synced. The file may be old, new or damaged.
    Unsynced,
    /// The content is synced before the rename. The file is old or new, but complete.
    Content,
    /// The directory is synced too, after the rename. The file is new.
    Full,
}

/// The settings for replacing or creating one file. A symbolic link at the path is replaced itself:
/// see [`follow_links`].
#[derive(Debug)]
#[must_use = "nothing is written before `write` or `begin`"]
pub struct Replacement {
    path: PathBuf,
    temporary: PathBuf,
    mode: u32,
    durability: Durability,
}

impl Replacement {
    /// Prepares a file that only its owner can read. The temporary file is `NAME.PID.new`, since
    /// several processes may write the same file, and `NAME.new` may belong to the user.
    pub fn new(path: &Path, durability: Durability) -> Self {
        let temporary = path.with_added_extension(format!("{}.new", std::process::id()));
        Replacement { path: path.to_owned(), temporary, mode: 0o600, durability }
    }

    /// Sets the temporary file, which must be in the same file system. With a fixed name, the next
    /// replacement removes what a crash has left, but there must be only one writer at a time.
    pub fn temporary(self, temporary: PathBuf) -> Self {
        Replacement { temporary, ..self }
    }

    /// Leaves the permissions to the umask, as [`File::create`] does.
    pub fn with_default_permissions(self) -> Self {
        Replacement { mode: 0o666, ..self }
    }

    /// Replaces the file with these bytes.
    ///
    /// # Errors
    /// As [`NewFile::commit`], and when the temporary file cannot be written.
    pub fn write(self, bytes: &[u8]) -> io::Result<()> {
        let mut new = self.begin()?;
        new.file().write_all(bytes)?;
        new.commit()
    }

    /// Creates the temporary file, for a caller that writes piece by piece or sets the owner.
    ///
    /// # Errors
    /// When the temporary file cannot be created.
    pub fn begin(self) -> io::Result<NewFile> {
        // An existing file is never opened: it may have other permissions, or be a link.
        let mut options = OpenOptions::new();
        options.write(true).create_new(true).mode(self.mode);
        let file = match options.open(&self.temporary) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                fs::remove_file(&self.temporary)?;
                options.open(&self.temporary)?
            }
            opened => opened?,
        };
        Ok(NewFile { file, replacement: self, is_renamed: false })
    }
}

/// The temporary file of a [`Replacement`]. It is removed if it is dropped without a commit.
#[derive(Debug)]
#[must_use = "the old file stays until `commit`"]
pub struct NewFile {
    file: File,
    replacement: Replacement,
    is_renamed: bool,
}

impl NewFile {
    /// Returns the file to write to.
    pub fn file(&mut self) -> &mut File {
        &mut self.file
    }

    /// Puts the new file in the place of the old one.
    ///
    /// # Errors
    /// When a sync or the rename fails. The old file stays, unless only the sync of the directory has failed.
    pub fn commit(mut self) -> io::Result<()> {
        let Replacement { path, temporary, durability, .. } = &self.replacement;
        if *durability != Durability::Unsynced {
            self.file.sync_all()?;
        }
        fs::rename(temporary, path)?;
        self.is_renamed = true;
        if *durability == Durability::Full {
            File::open(directory_of(path))?.sync_all()?;
        }
        Ok(())
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if !self.is_renamed {
            // The write may have failed because the disk is full, so the space is given back.
            let _removed = fs::remove_file(&self.replacement.temporary);
        }
    }
}

fn directory_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// Returns the path at which a chain of symbolic links ends. Unlike with [`fs::canonicalize`], no
/// file has to exist there.
pub fn follow_links(path: &Path) -> PathBuf {
    let mut path = path.to_owned();
    for _ in 0..MAX_LINKS {
        let Ok(target) = fs::read_link(&path) else { break };
        path = path.with_file_name(target);
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    fn file_count(directory: &Path) -> usize {
        fs::read_dir(directory).unwrap().count()
    }

    #[test]
    fn the_old_content_stays_until_the_commit() {
        for durability in [Durability::Unsynced, Durability::Content, Durability::Full] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("file");
            Replacement::new(&path, durability).write(b"old").unwrap();
            let mut new = Replacement::new(&path, durability).begin().unwrap();
            new.file().write_all(b"new").unwrap();
            assert_eq!(fs::read(&path).unwrap(), b"old");
            new.commit().unwrap();
            assert_eq!(fs::read(&path).unwrap(), b"new");
            assert_eq!(file_count(directory.path()), 1);
        }
    }

    #[test]
    fn a_failure_leaves_no_temporary_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        drop(Replacement::new(&path, Durability::Full).begin().unwrap());
        assert_eq!(file_count(directory.path()), 0);

        fs::create_dir(&path).unwrap();
        assert!(Replacement::new(&path, Durability::Full).write(b"text").is_err());
        assert_eq!(file_count(directory.path()), 1);
    }

    #[test]
    fn a_leftover_is_removed_and_not_written_to() {
        let directory = tempfile::tempdir().unwrap();
        let [path, temporary, other] = ["file", "file.new", "other"].map(|name| directory.path().join(name));
        fs::write(&other, "other").unwrap();
        symlink(&other, &temporary).unwrap();
        Replacement::new(&path, Durability::Full).temporary(temporary).write(b"secret").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"secret");
        assert_eq!(fs::read(&other).unwrap(), b"other");
        assert_eq!(file_count(directory.path()), 2);
    }

    #[test]
    fn a_file_is_private_unless_the_caller_asks_for_the_default_permissions() {
        let directory = tempfile::tempdir().unwrap();
        let [path, plain] = ["file", "plain"].map(|name| directory.path().join(name));
        Replacement::new(&path, Durability::Unsynced).write(b"").unwrap();
        assert_eq!(mode(&path), 0o600);
        Replacement::new(&path, Durability::Unsynced).with_default_permissions().write(b"").unwrap();
        File::create(&plain).unwrap();
        assert_eq!(mode(&path), mode(&plain));
    }

    #[test]
    fn links_are_followed_to_a_missing_file() {
        let directory = tempfile::tempdir().unwrap();
        let [first, second, missing] = ["first", "second", "missing"].map(|name| directory.path().join(name));
        symlink("second", &first).unwrap();
        symlink(&missing, second).unwrap();
        assert_eq!(follow_links(&first), missing);
    }
}
