//! Removes directory trees that pods have written.
//!
//! The standard library takes a stack frame and a descriptor for each level, and a pod can nest more
//! directories than there are of either.

use rustix::fs::{AtFlags, CWD, Dir, Mode, OFlags};
use rustix::io::Errno;
use std::ffi::CString;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

/// Deeper directories are moved to the top, and removed in another pass.
const MAX_DEPTH: u32 = 32;

/// Removes a file or a tree, without following links. Succeeds if it is missing, and fails at a mount point
/// without touching what is mounted there.
pub(crate) fn remove_tree(path: &Path) -> io::Result<()> {
    let top = match open(CWD, path) {
        Err(Errno::NOENT) => return Ok(()),
        Err(Errno::NOTDIR | Errno::LOOP) => return std::fs::remove_file(path),
        opened => opened?,
    };
    if remove_if_empty(CWD, path)? {
        return Ok(());
    }
    let mut removal = Removal { top: top.as_fd(), moved: 0 };
    loop {
        let before = removal.moved;
        removal.empty(top.as_fd(), 0)?;
        if removal.moved == before {
            return Ok(or_gone(rustix::fs::rmdir(path))?);
        }
    }
}

fn open(parent: BorrowedFd<'_>, name: impl rustix::path::Arg) -> rustix::io::Result<OwnedFd> {
    rustix::fs::openat(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

/// Returns whether a directory is gone. A mount point is an error, empty or not, so callers never enter one.
fn remove_if_empty(parent: BorrowedFd<'_>, name: impl rustix::path::Arg) -> rustix::io::Result<bool> {
    match rustix::fs::unlinkat(parent, name, AtFlags::REMOVEDIR) {
        Ok(()) | Err(Errno::NOENT) => Ok(true),
        Err(Errno::NOTEMPTY | Errno::EXIST) => Ok(false),
        Err(error) => Err(error),
    }
}

fn or_gone(result: rustix::io::Result<()>) -> rustix::io::Result<()> {
    result.or_else(|error| if error == Errno::NOENT { Ok(()) } else { Err(error) })
}

struct Removal<'a> {
    top: BorrowedFd<'a>,
    moved: u64,
}

impl Removal<'_> {
    fn empty(&mut self, directory: BorrowedFd<'_>, depth: u32) -> rustix::io::Result<()> {
        for entry in Dir::read_from(directory)? {
            let name = entry?.file_name().to_owned();
            if !matches!(name.to_bytes(), b"." | b"..") {
                or_gone(self.remove(directory, &name, depth))?;
            }
        }
        Ok(())
    }

    fn remove(&mut self, directory: BorrowedFd<'_>, name: &CString, depth: u32) -> rustix::io::Result<()> {
        match rustix::fs::unlinkat(directory, name, AtFlags::empty()) {
            Err(Errno::ISDIR) if depth < MAX_DEPTH => {
                if remove_if_empty(directory, name)? {
                    return Ok(());
                }
                self.empty(open(directory, name)?.as_fd(), depth + 1)?;
                rustix::fs::unlinkat(directory, name, AtFlags::REMOVEDIR)
            }
            Err(Errno::ISDIR) => loop {
                self.moved += 1;
                match rustix::fs::renameat(directory, name, self.top, format!(".deep-{}", self.moved)) {
                    // The name is taken.
                    Err(Errno::EXIST | Errno::NOTEMPTY | Errno::NOTDIR | Errno::INVAL) => {}
                    renamed => return renamed,
                }
            },
            unlinked => unlinked,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    #[ignore = "needs root"]
    fn what_is_mounted_in_a_tree_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let outside = dir.path().join("outside");
        let point = dir.path().join("tree/point");
        std::fs::create_dir_all(outside.join("kept")).unwrap();
        std::fs::create_dir_all(&point).unwrap();
        rustix::mount::mount_bind(&outside, &point).unwrap();
        let results = [remove_tree(&point), remove_tree(&dir.path().join("tree"))];
        rustix::mount::unmount(&point, rustix::mount::UnmountFlags::DETACH).unwrap();
        assert_eq!(results.map(|result| result.unwrap_err().kind()), [io::ErrorKind::ResourceBusy; 2]);
        assert!(outside.join("kept").exists());
    }

    #[test]
    fn a_tree_of_any_depth_is_removed_and_links_are_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let tree = dir.path().join("tree");
        let kept = dir.path().join("kept/file");
        std::fs::create_dir_all(&kept).unwrap();
        std::fs::create_dir_all(tree.join(".deep-1/taken")).unwrap();
        std::os::unix::fs::symlink("../kept", tree.join("link")).unwrap();
        (0..5000).fold(open(CWD, &tree).unwrap(), |parent, _| {
            rustix::fs::mkdirat(&parent, "d", Mode::RWXU).unwrap();
            open(parent.as_fd(), "d").unwrap()
        });
        for _ in 0..2 {
            remove_tree(&tree).unwrap();
            assert!(!tree.exists() && kept.exists());
        }
    }
}
