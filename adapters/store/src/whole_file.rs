//! Files that are replaced completely or not at all.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use steersman_files::{Durability, Replacement, follow_links};

/// Writes a file with mode 0600 atomically: temporary file, sync, rename. Only a regular file is
/// replaced: symbolic links are followed, and pipes and character devices are written to.
///
/// # Errors
/// Errors of `write` and of the system, and when the path is a directory or a block device. The old
/// file stays unchanged.
pub fn write_whole<T>(path: &Path, write: impl FnOnce(&mut File) -> io::Result<T>) -> io::Result<T> {
    match fs::metadata(path).map(|metadata| metadata.file_type()) {
        Ok(kind) if kind.is_block_device() => {
            Err(io::Error::other("the path is a block device: specify a regular file"))
        }
        Ok(kind) if !kind.is_file() => write(&mut OpenOptions::new().write(true).open(path)?),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(_) | Err(_) => {
            let mut new = Replacement::new(&follow_links(path), Durability::Full).begin()?;
            let written = write(new.file())?;
            new.commit()?;
            Ok(written)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read as _, Write as _};
    use std::os::fd::AsRawFd as _;

    #[test]
    fn a_file_is_written_completely_or_not_at_all() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("a");
        write_whole(&path, |file| file.write_all(b"first")).expect("written");
        let failed =
            write_whole(&path, |file| file.write_all(b"sec").and_then(|()| Err::<(), _>(io::Error::other("full"))));
        assert!(failed.is_err());
        assert_eq!(fs::read(&path).expect("there"), b"first");
        assert_eq!(fs::read_dir(dir.path()).expect("a folder").count(), 1, "nothing half is left");
    }

    #[test]
    fn links_are_followed_and_pipes_are_written_to() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = |name: &str| dir.path().join(name);
        std::os::unix::fs::symlink("second", path("first")).expect("linked");
        std::os::unix::fs::symlink(path("file"), path("second")).expect("linked");
        fs::write(path("file.new"), "the user's").expect("written");
        for text in ["the target is missing", "it exists"] {
            write_whole(&path("first"), |file| file.write_all(text.as_bytes())).expect("written");
            assert_eq!(fs::read_to_string(path("file")).expect("there"), text);
        }
        assert!(path("first").is_symlink() && path("second").is_symlink() && path("file.new").exists());

        std::os::unix::fs::symlink("loop", path("loop")).expect("linked");
        assert!(write_whole(&path("loop"), |_| Ok(())).is_err() && write_whole(dir.path(), |_| Ok(())).is_err());

        let (mut reader, writer) = io::pipe().expect("a pipe");
        std::os::unix::fs::symlink(format!("/proc/self/fd/{}", writer.as_raw_fd()), path("pipe")).expect("linked");
        write_whole(&path("pipe"), |file| file.write_all(b"text")).expect("written");
        let mut text = [0; 4];
        reader.read_exact(&mut text).expect("read");
        assert!(&text == b"text" && path("pipe").is_symlink());
    }
}
