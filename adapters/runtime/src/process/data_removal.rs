//! Deletes what nodes have left in a data directory. `rm` cannot do that without root, since the files of
//! containers belong to subordinate IDs, and with root it would descend into whatever is mounted there.

use super::helper::Helper;
use super::layout::MEMORY_VOLUME_SOURCE;
use rustix::mount::{UnmountFlags, unmount};
use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

/// Deletes the entries of a directory in which no pod runs, except those named in `kept`. It follows no links.
/// `shim` is the command of [`ProcessConfig::shim`](super::ProcessConfig::shim). Blocks.
///
/// # Errors
/// When an entry cannot be deleted. When anything but a pod's memory volume is mounted in the directory; then
/// nothing is deleted.
pub fn empty_data_dir(directory: &Path, kept: &[&str], shim: Vec<OsString>) -> io::Result<()> {
    let directory = directory.canonicalize()?;
    let mounts = mounts_below(&directory, &fs::read("/proc/self/mounts")?);
    if let Some(foreign) = mounts.iter().find(|mount| !mount.is_memory_volume) {
        let message = format!("a file system is mounted at {}: unmount it first", foreign.path.display());
        return Err(io::Error::new(io::ErrorKind::ResourceBusy, message));
    }
    for Mount { path, .. } in &mounts {
        unmount(path, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW).map_err(|error| at(path, &error.into()))?;
    }
    let helper = Helper::new(shim);
    for entry in fs::read_dir(&directory)? {
        let path = entry?.path();
        if !kept.iter().any(|name| path.ends_with(name)) {
            helper.remove_tree(&path).map_err(|error| at(&path, &error))?;
        }
    }
    Ok(())
}

fn at(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[derive(Debug, PartialEq)]
struct Mount {
    path: PathBuf,
    is_memory_volume: bool,
}

/// Returns the mounts inside a directory from the table in `/proc/self/mounts`, the latest first.
fn mounts_below(directory: &Path, table: &[u8]) -> Vec<Mount> {
    let mut mounts = Vec::new();
    for line in table.rsplit(|byte| *byte == b'\n') {
        let mut fields = line.split(|byte| *byte == b' ');
        let (Some(source), Some(path)) = (fields.next(), fields.next().map(unescape)) else { continue };
        if path.starts_with(directory) && path != directory {
            mounts.push(Mount { path, is_memory_volume: source == MEMORY_VOLUME_SOURCE.as_bytes() });
        }
    }
    mounts
}

/// Decodes a path in which the kernel has written white space and backslashes in octal, such as `\040`.
fn unescape(field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    let mut rest = field;
    loop {
        rest = match rest {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', after @ ..] => {
                bytes.push((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'));
                after
            }
            [byte, after @ ..] => {
                bytes.push(*byte);
                after
            }
            [] => return OsString::from_vec(bytes).into(),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mounts_inside_the_directory_count() {
        let table = b"/dev/sdb /my\\040data ext4 rw 0 0\n\
            /dev/sdc /my\\040data-2/a ext4 rw 0 0\n\
            steersman-volume /my\\040data/nodes/v tmpfs rw 0 0\n\
            host:/backups /my\\040data/backups nfs rw 0 0\n";
        let expected = [
            Mount { path: "/my data/backups".into(), is_memory_volume: false },
            Mount { path: "/my data/nodes/v".into(), is_memory_volume: true },
        ];
        assert_eq!(mounts_below(Path::new("/my data"), table), expected);
    }
}
