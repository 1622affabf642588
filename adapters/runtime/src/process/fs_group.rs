//! Gives volumes to the `fsGroup` of a pod.

use rustix::fs::{AtFlags, Dir, FileType, Gid, Mode, OFlags};
use rustix::io::Errno;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::Path;

/// Permissions of the group, as in Kubernetes (`pkg/volume/volume_linux.go`). New files in such
/// directories belong to the group, too.
const WRITABLE_DIR_MODE: u32 = 0o2770;
const READ_ONLY_DIR_MODE: u32 = 0o2550;
const READ_ONLY_FILE_MODE: u32 = 0o440;
const WRITABLE_FILE_MODE: u32 = 0o660;
/// Each level takes two descriptors. Deeper entries keep their group.
const MAX_DEPTH: u32 = 128;

/// Assigns a directory and its content to a group. A writable one is skipped if it belongs to the
/// group already, since large trees take long.
pub(super) fn apply(dir: &Path, group: u32, is_writable: bool) -> io::Result<()> {
    let top = rustix::fs::open(dir, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    Ok(assign(&top, Gid::from_raw(group), is_writable, MAX_DEPTH)?)
}

/// Works on descriptors, since a running pod may replace an entry by a link to a file of the host.
fn assign(entry: &OwnedFd, group: Gid, is_writable: bool, depth: u32) -> rustix::io::Result<()> {
    let stat = rustix::fs::fstat(entry)?;
    let kind = FileType::from_raw_mode(stat.st_mode);
    let mode = match (kind.is_dir(), is_writable) {
        (true, true) => WRITABLE_DIR_MODE,
        (true, false) => READ_ONLY_DIR_MODE,
        (false, true) => WRITABLE_FILE_MODE,
        (false, false) => READ_ONLY_FILE_MODE,
    };
    if kind.is_symlink() || is_writable && stat.st_gid == group.as_raw() && stat.st_mode & mode == mode {
        return Ok(());
    }
    if kind.is_dir() && depth > 0 {
        for child in Dir::new(rustix::fs::openat(entry, ".", OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?)? {
            let child = child?;
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            if !matches!(child.file_name().to_bytes(), b"." | b"..") {
                match rustix::fs::openat(entry, child.file_name(), flags, Mode::empty()) {
                    Err(Errno::NOENT) => {}
                    opened => assign(&opened?, group, is_writable, depth - 1)?,
                }
            }
        }
    }
    // A directory is changed last, as that marks its content as done.
    rustix::fs::chownat(entry, "", None, Some(group), AtFlags::EMPTY_PATH)?;
    let mode = Mode::from_raw_mode(rustix::fs::fstat(entry)?.st_mode | mode);
    rustix::fs::chmod(format!("/proc/self/fd/{}", entry.as_raw_fd()), mode)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

    #[test]
    fn persistent_volumes_get_the_fs_group_once() {
        let dir = tempfile::tempdir().unwrap();
        let group = fs::metadata(dir.path()).unwrap().gid();
        fs::create_dir_all(dir.path().join("deep")).unwrap();
        fs::write(dir.path().join("deep/file"), "x").unwrap();
        std::os::unix::fs::symlink("/etc/passwd", dir.path().join("away")).unwrap();
        let passwd = fs::metadata("/etc/passwd").unwrap().permissions().mode();
        apply(dir.path(), group, true).unwrap();
        let mode = |path: &str| fs::metadata(dir.path().join(path)).unwrap().permissions().mode() & 0o7777;
        assert_eq!(
            (mode("") & WRITABLE_DIR_MODE, mode("deep") & WRITABLE_DIR_MODE, mode("deep/file") & WRITABLE_FILE_MODE),
            (WRITABLE_DIR_MODE, WRITABLE_DIR_MODE, WRITABLE_FILE_MODE)
        );
        assert_eq!(fs::metadata("/etc/passwd").unwrap().permissions().mode(), passwd, "links are left alone");
        fs::set_permissions(dir.path().join("deep/file"), Permissions::from_mode(0o600)).unwrap();
        apply(dir.path(), group, true).unwrap();
        assert_eq!(mode("deep/file"), 0o600, "it has been done");
    }
}
