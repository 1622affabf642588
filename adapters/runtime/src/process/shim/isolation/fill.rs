//! Gives an empty volume the files that the image has at its mount path, as Docker does.
//!
//! The copy may be cut off: by a full disk, by the end of the pod, or because a large directory takes longer than a
//! container may take to start. A marker in the volume then lets the next start continue it.
//!
//! The copy is made as root, while another container may use the volume. So all access is relative to descriptors,
//! follows no link, and writes only to files that it has just created.

use super::tree::is_directory;
use rustix::fs::{AtFlags, Dir, FileType, FlockOperation, Gid, Mode, OFlags, Stat, Uid};
use rustix::io::Errno;
use std::ffi::{CStr, CString};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};

/// The file that is in a volume until the copy is complete.
const MARKER: &CStr = c".steersman-filling";
/// The directory that a new file system has.
const LOST_AND_FOUND: &CStr = c"lost+found";
/// Maximum nesting of directories. Each level takes two descriptors and a stack frame.
const MAX_DEPTH: usize = 256;
const NEW_FILE: OFlags = OFlags::WRONLY.union(OFlags::CREATE).union(OFlags::EXCL).union(OFlags::CLOEXEC);

/// Copies a directory of the image to a volume, unless the volume has files. Both may be opened with `O_PATH`.
pub(super) fn fill(in_image: &OwnedFd, volume: &OwnedFd) -> io::Result<()> {
    if !is_directory(in_image)? || !is_directory(volume)? {
        return Ok(());
    }
    let source = open_directory(in_image, c".")?;
    let volume = open_directory(volume, c".")?;
    // Containers that share the volume take turns. NFS has no such lock for a directory.
    let _unsupported = rustix::fs::flock(&volume, FlockOperation::LockExclusive);
    let is_unfinished = rustix::fs::statat(&volume, MARKER, AtFlags::SYMLINK_NOFOLLOW).is_ok();
    if !is_unfinished && has_files(&volume)? {
        return Ok(());
    }
    // An image without files there must not remove the marker of another image's copy.
    if !has_files(&source)? {
        return set_owner_and_mode(&volume, &rustix::fs::fstat(&source)?);
    }
    if !is_unfinished {
        rustix::fs::openat(&volume, MARKER, NEW_FILE, Mode::RUSR)?;
    }
    copy_directory(&source, &volume, 0)?;
    Ok(rustix::fs::unlinkat(&volume, MARKER, AtFlags::empty())?)
}

/// Returns whether a directory has no files. It may be opened with `O_PATH`.
pub(super) fn is_empty(directory: &OwnedFd) -> io::Result<bool> {
    Ok(!has_files(&open_directory(directory, c".")?)?)
}

fn open_directory(parent: impl AsFd, name: &CStr) -> rustix::io::Result<OwnedFd> {
    rustix::fs::openat(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

/// Returns the names in a directory that are data. The listing is read as they are taken.
fn names_in(directory: &OwnedFd) -> io::Result<impl Iterator<Item = rustix::io::Result<CString>>> {
    let names = Dir::read_from(directory)?.map(|entry| entry.map(|entry| entry.file_name().to_owned()));
    Ok(names.filter(|name| !name.as_deref().is_ok_and(|name| [c".", c"..", LOST_AND_FOUND, MARKER].contains(&name))))
}

fn has_files(directory: &OwnedFd) -> io::Result<bool> {
    Ok(names_in(directory)?.next().transpose()?.is_some())
}

fn copy_directory(source: &OwnedFd, target: &OwnedFd, depth: usize) -> io::Result<()> {
    if depth == MAX_DEPTH {
        return Err(io::Error::other(format!("directories are nested deeper than {MAX_DEPTH} levels")));
    }
    for name in names_in(source)?.collect::<Result<Vec<_>, _>>()? {
        let stat = rustix::fs::statat(source, &name, AtFlags::SYMLINK_NOFOLLOW)?;
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::Directory => {
                unless_present(rustix::fs::mkdirat(target, &name, Mode::RWXU))?;
                copy_directory(&open_directory(source, &name)?, &open_directory(target, &name)?, depth + 1)?;
            }
            FileType::RegularFile => copy_file(source, target, &name, &stat)?,
            FileType::Symlink => {
                let link = rustix::fs::readlinkat(source, &name, Vec::new())?;
                unless_present(rustix::fs::symlinkat(&link, target, &name))?;
            }
            // Pipes and sockets hold no data, and images have no devices.
            _ => {}
        }
    }
    set_owner_and_mode(target, &rustix::fs::fstat(source)?)
}

/// Accepts an entry that an earlier attempt has created.
fn unless_present(created: rustix::io::Result<()>) -> rustix::io::Result<()> {
    if created == Err(Errno::EXIST) { Ok(()) } else { created }
}

/// Copies a file, unless an earlier attempt has. The time is set last, and so shows that a file is complete.
fn copy_file(source: &OwnedFd, target: &OwnedFd, name: &CStr, stat: &Stat) -> io::Result<()> {
    if let Ok(earlier) = rustix::fs::statat(target, name, AtFlags::SYMLINK_NOFOLLOW) {
        if (earlier.st_size, earlier.st_mtime) == (stat.st_size, stat.st_mtime) {
            return Ok(());
        }
        rustix::fs::unlinkat(target, name, AtFlags::empty())?;
    }
    let mut from = File::from(rustix::fs::openat(source, name, OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?);
    let mut to = File::from(rustix::fs::openat(target, name, NEW_FILE, Mode::RUSR)?);
    io::copy(&mut from, &mut to)?;
    set_owner_and_mode(&to, stat)?;
    to.set_modified(from.metadata()?.modified()?)
}

/// A program loses its set-user-ID and set-group-ID bits. Otherwise any pod could put a program that runs as root on a
/// volume that users of the host can reach.
fn set_owner_and_mode(file: impl AsFd, stat: &Stat) -> io::Result<()> {
    let mut mode = Mode::from_raw_mode(stat.st_mode);
    if !FileType::from_raw_mode(stat.st_mode).is_dir() {
        mode -= Mode::SUID | Mode::SGID;
    }
    let owned = rustix::fs::fchown(&file, Some(Uid::from_raw(stat.st_uid)), Some(Gid::from_raw(stat.st_gid)));
    for outcome in [owned, rustix::fs::fchmod(&file, mode)] {
        match outcome {
            // The user namespace lacks the ID, or an NFS server does not trust root.
            Ok(()) | Err(Errno::INVAL | Errno::PERM) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
    use std::path::{Path, PathBuf};
    use tempfile::TempDir;

    /// A directory of an image with a program, a nested file and a link, and an empty volume.
    struct Directories {
        image: PathBuf,
        volume: PathBuf,
        parent: TempDir,
    }

    impl Directories {
        fn new() -> Self {
            let parent = tempfile::tempdir().unwrap();
            let [image, volume] = ["image", "volume"].map(|name| parent.path().join(name));
            fs::create_dir_all(image.join("sub")).unwrap();
            fs::create_dir_all(volume.join("lost+found")).unwrap();
            fs::write(image.join("program"), "program").unwrap();
            fs::write(image.join("sub/file"), "file").unwrap();
            symlink("/nowhere", image.join("link")).unwrap();
            fs::set_permissions(image.join("program"), Permissions::from_mode(0o4755)).unwrap();
            fs::set_permissions(&image, Permissions::from_mode(0o750)).unwrap();
            Directories { image, volume, parent }
        }

        fn fill(&self) -> io::Result<()> {
            fill(&File::open(&self.image)?.into(), &File::open(&self.volume)?.into())
        }

        fn marker(&self) -> PathBuf {
            self.volume.join(MARKER.to_str().unwrap())
        }
    }

    #[test]
    fn only_an_empty_volume_gets_the_files() {
        let directories = Directories::new();
        let volume = &directories.volume;
        directories.fill().unwrap();
        assert_eq!(fs::read(volume.join("sub/file")).unwrap(), b"file");
        assert_eq!(fs::read_link(volume.join("link")).unwrap(), Path::new("/nowhere"));
        let modes = ["", "program"].map(|name| fs::metadata(volume.join(name)).unwrap().mode() & 0o7777);
        assert_eq!(modes, [0o750, 0o755]);
        assert!(!directories.marker().exists());

        fs::remove_file(volume.join("program")).unwrap();
        directories.fill().unwrap();
        assert!(!volume.join("program").exists());
    }

    #[test]
    fn a_copy_that_was_cut_off_continues() {
        let directories = Directories::new();
        fs::write(directories.marker(), "").unwrap();
        fs::write(directories.volume.join("program"), "pro").unwrap();
        directories.fill().unwrap();
        assert_eq!(fs::read(directories.volume.join("program")).unwrap(), b"program");
        assert!(directories.volume.join("sub/file").exists() && !directories.marker().exists());
    }

    #[test]
    fn links_in_the_volume_lead_no_write_out_of_it() {
        let directories = Directories::new();
        let outside = directories.parent.path().join("outside");
        fs::create_dir(&outside).unwrap();
        fs::write(directories.marker(), "").unwrap();
        symlink(outside.join("program"), directories.volume.join("program")).unwrap();
        symlink(&outside, directories.volume.join("sub")).unwrap();
        assert!(directories.fill().is_err());
        assert_eq!(fs::read_dir(outside).unwrap().count(), 0);
    }
}
