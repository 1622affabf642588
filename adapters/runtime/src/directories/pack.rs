//! Writes a volume as a tar archive with gzip, while pods may change it.
//!
//! All access is relative to descriptors and follows no link, so a pod cannot lead it to files of
//! the host.

use super::change_times::{MIN_AGE, write_back};
use crate::portable::{FileSystem, file_system};
use flate2::Compression;
use flate2::write::GzEncoder;
use rustix::fs::{Dir, Mode, OFlags};
use rustix::io::Errno;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::hash::Hash as _;
use std::io::{self, BufWriter, Read as _, Write};
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use tar::{EntryType, Header};
use xxhash_rust::xxh3::Xxh3Default;

/// Maximum nesting of directories. Each level takes a descriptor and a stack frame.
pub(super) const MAX_DEPTH: usize = 256;
pub(super) const BUFFER_BYTES: usize = 64 * 1024;

/// Writes the archive of a directory. Returns whether no file has changed meanwhile, so that the
/// archive shows one moment.
pub(crate) fn pack(directory: &Path, to: impl Write) -> io::Result<bool> {
    let top = File::from(rustix::fs::open(
        directory,
        crate::portable::LOCATE | OFlags::DIRECTORY | OFlags::CLOEXEC,
        Mode::empty(),
    )?);
    let before = fingerprint(&top)?;
    std::thread::sleep(MIN_AGE);
    let encoder = BufWriter::with_capacity(BUFFER_BYTES, GzEncoder::new(to, Compression::fast()));
    let mut packer = Packer { archive: tar::Builder::new(encoder), linked: HashMap::new() };
    walk(&top, Path::new("."), 0, &mut |path, file, metadata| packer.add(path, file, metadata))?;
    packer.archive.into_inner()?.into_inner()?.finish()?.flush()?;
    Ok(before == fingerprint(&top)?)
}

/// Returns a number that changes with any file below a directory.
fn fingerprint(top: &File) -> io::Result<u64> {
    // In memory, a write to a mapped file changes no time.
    let reads_content = file_system(top)? == FileSystem::Memory;
    let mut hasher = Xxh3Default::new();
    let mut buffer = vec![0; BUFFER_BYTES];
    walk(top, Path::new("."), 0, &mut |path, file, metadata| {
        (path, metadata.ino(), metadata.len(), metadata.ctime(), metadata.ctime_nsec()).hash(&mut hasher);
        if reads_content && metadata.is_file() {
            let mut content = open_content(file)?.take(metadata.len());
            while let length @ 1.. = content.read(&mut buffer)? {
                hasher.update(&buffer[..length]);
            }
        }
        Ok(())
    })?;
    Ok(hasher.digest())
}

/// Visits a file, and then all below it by name. The descriptors have `O_PATH`.
fn walk(
    file: &File,
    path: &Path,
    depth: usize,
    visit: &mut impl FnMut(&Path, &File, &Metadata) -> io::Result<()>,
) -> io::Result<()> {
    let failed = |error: io::Error| io::Error::new(error.kind(), format!("{path:?}: {error}"));
    let metadata = file.metadata().map_err(failed)?;
    visit(path, file, &metadata).map_err(failed)?;
    if !metadata.is_dir() {
        return Ok(());
    }
    if depth == MAX_DEPTH {
        return Err(io::Error::other(format!("directories are nested deeper than {MAX_DEPTH} levels")));
    }
    for name in names_in(file).map_err(|error| failed(error.into()))? {
        match rustix::fs::openat(
            file,
            &name,
            crate::portable::LOCATE | OFlags::NOFOLLOW | OFlags::CLOEXEC,
            Mode::empty(),
        ) {
            Ok(child) => walk(&child.into(), &path.join(name), depth + 1, visit)?,
            Err(Errno::NOENT) => {}
            Err(error) => return Err(failed(error.into())),
        }
    }
    Ok(())
}

fn open_content(file: &File) -> io::Result<File> {
    File::open(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

fn names_in(directory: &File) -> rustix::io::Result<Vec<PathBuf>> {
    let mut names = Vec::new();
    let entries = match rustix::fs::openat(directory, ".", OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty()) {
        Err(Errno::NOENT) => return Ok(names),
        opened => Dir::new(opened?)?,
    };
    for entry in entries {
        match entry?.file_name().to_bytes() {
            b"." | b".." => {}
            name => names.push(OsStr::from_bytes(name).into()),
        }
    }
    names.sort_unstable();
    Ok(names)
}

struct Packer<W: Write> {
    archive: tar::Builder<W>,
    /// The first path of each file with several, by device and inode.
    linked: HashMap<(u64, u64), PathBuf>,
}

impl<W: Write> Packer<W> {
    fn add(&mut self, path: &Path, file: &File, metadata: &Metadata) -> io::Result<()> {
        let kind = match metadata.file_type() {
            kind if kind.is_dir() => EntryType::Directory,
            kind if kind.is_file() => EntryType::Regular,
            kind if kind.is_symlink() => EntryType::Symlink,
            kind if kind.is_fifo() => EntryType::Fifo,
            // Sockets and devices hold no data.
            _ => return Ok(()),
        };
        let mut header = header(kind, metadata);
        if metadata.nlink() > 1 && !metadata.is_dir() {
            match self.linked.entry((metadata.dev(), metadata.ino())) {
                Entry::Vacant(entry) => drop(entry.insert(path.to_owned())),
                Entry::Occupied(first) => {
                    header.set_entry_type(EntryType::Link);
                    return self.archive.append_link(&mut header, path, first.get());
                }
            }
        }
        match kind {
            EntryType::Regular => {
                let content = open_content(file)?;
                write_back(&content)?;
                header.set_size(metadata.len());
                // The size in the header holds, even if the file shrinks or grows now.
                self.archive.append_data(&mut header, path, content.chain(io::repeat(0)).take(metadata.len()))
            }
            EntryType::Symlink => {
                let target = rustix::fs::readlinkat(file, "", Vec::new())?;
                // `append_link` would drop repeated slashes from a short target.
                match header.set_link_name_literal(target.to_bytes()) {
                    Ok(()) => self.archive.append_data(&mut header, path, io::empty()),
                    Err(_) => self.archive.append_link(&mut header, path, OsStr::from_bytes(target.to_bytes())),
                }
            }
            _ => self.archive.append_data(&mut header, path, io::empty()),
        }
    }
}

/// Returns the user and the group of a file as containers see them: without root, the calling user is their root.
pub(super) fn owner_in_containers(metadata: &Metadata) -> (u32, u32) {
    let user = rustix::process::geteuid();
    let in_containers = |id: u32, own: u32| if id == own && !user.is_root() { 0 } else { id };
    (in_containers(metadata.uid(), user.as_raw()), in_containers(metadata.gid(), rustix::process::getegid().as_raw()))
}

fn header(kind: EntryType, metadata: &Metadata) -> Header {
    let (user, group) = owner_in_containers(metadata);
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(0);
    header.set_mode(metadata.mode() & 0o7777);
    header.set_uid(user.into());
    header.set_gid(group.into());
    header.set_mtime(metadata.mtime().try_into().unwrap_or(0));
    header
}
