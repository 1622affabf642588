//! Replaces a kubeconfig atomically: readers see the old text or the new one.

use super::merge::Merged;
use crate::out;
use anyhow::{Context as _, bail};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, fchown};
use std::path::{Path, PathBuf};
use steersman_compose::decode_text;
use steersman_files::{Durability, Replacement, follow_links};

/// The lock that `kubectl` takes too while it changes the file.
struct Lock(PathBuf);

impl Lock {
    fn acquire(path: &Path) -> anyhow::Result<Self> {
        let mut name = path.as_os_str().to_owned();
        name.push(".lock");
        let lock = PathBuf::from(name);
        match OpenOptions::new().write(true).create_new(true).open(&lock) {
            Ok(_) => Ok(Lock(lock)),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                bail!(
                    "another program is changing {}: try again, or remove {} if the lock is stale",
                    path.display(),
                    lock.display()
                )
            }
            Err(error) => Err(error).with_context(|| format!("cannot write {}", lock.display())),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // A lock that stays is reported by the next program, with its path.
        let _removed = fs::remove_file(&self.0);
    }
}

/// Replaces the text of a file, which keeps its mode and owner, or creates the file.
///
/// # Errors
/// Those of `change`, and when the file cannot be read or written. It is unchanged then.
pub(super) fn replace(path: &Path, change: impl FnOnce(&str) -> anyhow::Result<Merged>) -> anyhow::Result<Merged> {
    if path.exists() && !path.is_file() {
        bail!("{} is not a regular file: set KUBECONFIG to the file to merge into", path.display());
    }
    // The target of a link is replaced, not the link. It may be missing.
    let path = &follow_links(path);
    let dir = path.parent().with_context(|| format!("{} is not a file", path.display()))?;
    let context = || format!("cannot replace {}", path.display());
    if !dir.exists() {
        DirBuilder::new().recursive(true).mode(0o700).create(dir).with_context(context)?;
        copy_owner(&File::open(dir).with_context(context)?, dir.parent().unwrap_or(dir)).with_context(context)?;
    }
    let _lock = Lock::acquire(path)?;
    let old = match fs::read(path) {
        Ok(bytes) => Some(decode_text(&bytes).with_context(|| format!("cannot read {}", path.display()))?),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let merged = change(old.as_deref().unwrap_or_default())?;
    if old.as_ref() == Some(&merged.text) {
        return Ok(merged);
    }
    if merged.lost_comments {
        let mut copy = path.as_os_str().to_owned();
        copy.push(".bak");
        fs::copy(path, &copy).with_context(context)?;
        out::eprintln(format!("note: comments could not be kept: the old file is {}", Path::new(&copy).display()));
    }
    // Readable by its owner alone until it has the mode of the old one.
    let mut new = Replacement::new(path, Durability::Content).begin().with_context(context)?;
    new.file().write_all(merged.text.as_bytes()).with_context(context)?;
    copy_owner(new.file(), if old.is_some() { path } else { dir }).with_context(context)?;
    if old.is_some() {
        new.file().set_permissions(fs::metadata(path).with_context(context)?.permissions()).with_context(context)?;
    }
    new.commit().with_context(context)?;
    Ok(merged)
}

/// Gives a file to the owner of another one: with `sudo`, the user's files must stay the user's.
fn copy_owner(file: &File, like: &Path) -> std::io::Result<()> {
    let new = file.metadata()?;
    let like = fs::metadata(like)?;
    if new.uid() == like.uid() {
        return Ok(());
    }
    fchown(file, Some(like.uid()), Some(like.gid()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    fn write(path: &Path, text: &str) -> anyhow::Result<Merged> {
        let merged = |_: &str| {
            Ok(Merged { text: text.to_owned(), context: String::new(), is_current: true, lost_comments: false })
        };
        replace(path, merged)
    }

    #[test]
    fn the_mode_and_links_stay() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("new/config");
        let link = dir.path().join("link");
        let mode = |path: &Path| fs::metadata(path).expect("exists").permissions().mode() & 0o777;
        write(&file, "one").expect("created");
        assert_eq!((mode(&file), mode(&dir.path().join("new"))), (0o600, 0o700));
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).expect("changed");
        std::os::unix::fs::symlink(&file, &link).expect("linked");
        write(&link, "two").expect("replaced");
        assert_eq!((fs::read_to_string(&file).expect("readable").as_str(), mode(&file)), ("two", 0o640));
        assert!(fs::symlink_metadata(&link).expect("exists").is_symlink());
        assert_eq!(fs::read_dir(dir.path().join("new")).expect("readable").count(), 1, "nothing else is left");
    }

    #[test]
    fn only_regular_files_are_replaced() {
        let dir = tempfile::tempdir().expect("a folder");
        let link = dir.path().join("link");
        std::os::unix::fs::symlink("missing", &link).expect("linked");
        write(&link, "one").expect("created");
        assert!(link.is_symlink() && dir.path().join("missing").is_file());
        let socket = dir.path().join("socket");
        let _listener = std::os::unix::net::UnixListener::bind(&socket).expect("bound");
        assert!(write(&socket, "x").expect_err("refused").to_string().contains("not a regular file"));
    }

    #[test]
    fn a_file_that_another_program_changes_is_left_alone() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("config");
        fs::write(dir.path().join("config.lock"), "").expect("written");
        assert!(write(&file, "x").expect_err("locked").to_string().contains("config.lock if the lock is stale"));
        assert!(!file.exists());
        fs::remove_file(dir.path().join("config.lock")).expect("removed");
        write(&file, "x").expect("free");
    }
}
