//! Unpacks one layer into a directory for overlayfs.
//!
//! This runs in a helper process whose root directory is the destination. No link in the archive can
//! therefore lead a write to the host.

use super::compression::{BUFFER_BYTES, decompress};
use super::digest::Hashed;
use super::manifest::printable;
use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps, XattrFlags};
use rustix::io::Errno;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};
use tar::{Entry, EntryType};

/// Space that images leave free, so that the cluster's own data can still be written.
const RESERVED_BYTES: u64 = 64 << 20;
/// Bytes that may be written between two checks of the free space.
const CHECK_INTERVAL_BYTES: u64 = 8 << 20;
/// Space that an entry takes beside its content.
const ENTRY_BYTES: u64 = 4096;
/// Maximum size of the headers of one entry, which the archive reader keeps in memory.
const MAX_HEADER_BYTES: u64 = 1 << 20;

/// The file beside a layer with the directories that have no entry of their own, in JSON.
pub(crate) const IMPLIED_LIST: &str = "implied";
/// Maximum length of that list. Each directory in it costs every start a few lookups.
const MAX_IMPLIED: usize = 256;

const WHITEOUT: &[u8] = b".wh.";
const OPAQUE: &[u8] = b".wh..wh..opq";

/// Returns an error unless the file system of a directory has room for so many bytes.
pub(super) fn check_space(directory: &Path, bytes: u64) -> io::Result<()> {
    let system = rustix::fs::statvfs(directory)?;
    let free = system.f_bavail.saturating_mul(system.f_frsize).saturating_sub(RESERVED_BYTES);
    if bytes <= free {
        return Ok(());
    }
    let (needed, free) = (bytes.div_ceil(1 << 20), free >> 20);
    let message = format!("no space left on the disk of the images: {needed} MiB more are needed, {free} MiB are free");
    Err(io::Error::new(io::ErrorKind::StorageFull, message))
}

/// A reader that fails after a number of bytes, which its user can change while it is borrowed.
pub(super) struct Budgeted<'a, R> {
    pub(super) inner: R,
    pub(super) budget: &'a Cell<u64>,
}

impl<R: Read> Read for Budgeted<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(buffer)?;
        let left = self.budget.get().checked_sub(read as u64);
        self.budget.set(left.ok_or_else(|| invalid("the headers of an entry exceed 1 MiB"))?);
        Ok(read)
    }
}

/// Calls a function for each entry of a tar archive.
pub(super) fn for_each_entry<R: Read>(
    source: R,
    mut visit: impl FnMut(&mut Entry<'_, Budgeted<'_, R>>) -> io::Result<()>,
) -> io::Result<()> {
    let budget = Cell::new(MAX_HEADER_BYTES);
    let mut archive = tar::Archive::new(Budgeted { inner: source, budget: &budget });
    for entry in archive.entries()? {
        let mut entry = entry?;
        budget.set(u64::MAX);
        visit(&mut entry).map_err(|error| {
            let path = printable(&String::from_utf8_lossy(&entry.path_bytes()));
            io::Error::new(error.kind(), format!("entry {path:?}: {error}"))
        })?;
        io::copy(&mut entry, &mut io::sink())?;
        budget.set(MAX_HEADER_BYTES);
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

/// Makes a directory the root of this process, and unpacks a layer there. `opaque_attribute` marks
/// directories that hide those of lower layers.
pub(crate) fn unpack(blob: impl Read, into: &Path, diff_id: &str, opaque_attribute: &'static str) -> io::Result<()> {
    let implied_list = File::create(into.with_file_name(IMPLIED_LIST))?;
    rustix::process::chroot(into)?;
    std::env::set_current_dir("/")?;
    rustix::process::umask(Mode::from_raw_mode(0o022));
    let mut content = BufReader::with_capacity(BUFFER_BYTES, Hashed::new(decompress(blob)?));
    let mut layer = Layer {
        opaque_attribute,
        unchecked_bytes: 0,
        directory_times: Vec::new(),
        parent: PathBuf::new(),
        implied: BTreeSet::new(),
    };
    for_each_entry(&mut content, |entry| layer.add(entry))?;
    // The digest covers the padding after the last entry, too.
    io::copy(&mut content, &mut io::sink())?;
    let found = content.get_ref().digest();
    if found != diff_id {
        return Err(invalid(format!("its content has the digest {found}, but the image names {diff_id}")));
    }
    for (path, seconds) in &layer.directory_times {
        let _replaced_since = set_time(path, *seconds);
    }
    let mut implied: Vec<&str> = layer.implied.iter().filter_map(|path| path.to_str()).collect();
    implied.sort_by_key(|path| path.matches('/').count());
    implied.truncate(MAX_IMPLIED);
    Ok(serde_json::to_writer(io::BufWriter::new(implied_list), &implied)?)
}

struct Layer {
    opaque_attribute: &'static str,
    unchecked_bytes: u64,
    /// Set last, since new entries change them.
    directory_times: Vec<(PathBuf, u64)>,
    /// The directory of the last entry, which is known to exist.
    parent: PathBuf,
    implied: BTreeSet<PathBuf>,
}

impl Layer {
    fn add(&mut self, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let (path, kind) = (absolute(&entry.path()?)?, entry.header().entry_type());
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Ok(()) };
        if kind == EntryType::XGlobalHeader {
            return Ok(());
        }
        self.reserve(entry.size())?;
        if self.parent != parent {
            self.implied.extend(parent.ancestors().take_while(|dir| !dir.exists()).map(Path::to_owned));
            fs::create_dir_all(parent)?;
            self.parent = parent.to_owned();
        }
        if name.as_bytes().starts_with(WHITEOUT) {
            return self.hide(parent, name);
        }
        // Old archives mark directories only by a slash.
        let is_directory = kind.is_dir() || kind.is_file() && entry.path_bytes().ends_with(b"/");
        match fs::symlink_metadata(&path) {
            Ok(existing) if existing.is_dir() && is_directory => {}
            Ok(existing) if existing.is_dir() => fs::remove_dir_all(&path)?,
            Ok(_) => fs::remove_file(&path)?,
            Err(_) => {}
        }
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        match kind {
            _ if is_directory => fs::create_dir_all(&path)?,
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => write_file(entry, &path)?,
            EntryType::Symlink => std::os::unix::fs::symlink(target, &path)?,
            EntryType::Link => {
                return fs::hard_link(absolute(&target)?, &path).map_err(|error| {
                    io::Error::new(
                        error.kind(),
                        format!("hard link to {target:?}, which must be in its layer: {error}"),
                    )
                });
            }
            EntryType::Fifo => rustix::fs::mknodat(CWD, &path, FileType::Fifo, Mode::empty(), 0)?,
            // Many base images have them there, and the container's own `/dev` covers them.
            EntryType::Char | EntryType::Block if path.starts_with("/dev") => return Ok(()),
            EntryType::Char | EntryType::Block => return Err(invalid("a device outside of /dev is not allowed")),
            _ => return Err(invalid(format!("unsupported type {kind:?}"))),
        }
        set_metadata(entry, &path)?;
        let seconds = entry.header().mtime().unwrap_or(0);
        if is_directory {
            self.implied.remove(&path);
            self.directory_times.push((path, seconds));
            return Ok(());
        }
        set_time(&path, seconds)
    }

    fn reserve(&mut self, bytes: u64) -> io::Result<()> {
        self.unchecked_bytes = self.unchecked_bytes.saturating_add(bytes).saturating_add(ENTRY_BYTES);
        if self.unchecked_bytes >= CHECK_INTERVAL_BYTES {
            check_space(Path::new("/"), bytes)?;
            self.unchecked_bytes = 0;
        }
        Ok(())
    }

    /// Converts a whiteout of the image format to that of overlayfs.
    fn hide(&self, parent: &Path, name: &OsStr) -> io::Result<()> {
        let make_opaque = |path: &Path| rustix::fs::setxattr(path, self.opaque_attribute, b"y", XattrFlags::empty());
        let hidden = &name.as_bytes()[WHITEOUT.len()..];
        if name.as_bytes() == OPAQUE {
            return Ok(make_opaque(parent)?);
        }
        if matches!(hidden, b"" | b"." | b"..") {
            return Err(invalid("the whiteout names no file"));
        }
        let path = parent.join(OsStr::from_bytes(hidden));
        match rustix::fs::mknodat(CWD, &path, FileType::CharacterDevice, Mode::empty(), 0) {
            // A whiteout applies only to lower layers.
            Err(Errno::EXIST) if !path.is_symlink() && path.is_dir() => Ok(make_opaque(&path)?),
            Ok(()) | Err(Errno::EXIST) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Returns the path of an entry below the root.
fn absolute(path: &Path) -> io::Result<PathBuf> {
    if path.components().any(|part| part == Component::ParentDir) {
        return Err(invalid("a path with `..` could leave the image"));
    }
    Ok(Path::new("/").join(path).components().collect())
}

fn write_file(entry: &mut Entry<'_, impl Read>, path: &Path) -> io::Result<()> {
    let (mut file, mut left) = (File::create_new(path)?, entry.size());
    let mut content = BufReader::with_capacity(left.min(BUFFER_BYTES as u64) as usize, entry);
    while left > 0 {
        let chunk = content.fill_buf()?;
        if chunk.is_empty() {
            return Err(invalid("the archive ends within it"));
        }
        file.write_all(chunk)?;
        let written = chunk.len();
        content.consume(written);
        left = left.saturating_sub(written as u64);
    }
    Ok(())
}

/// Sets the owner first, since that clears set-user-ID bits and capabilities.
fn set_metadata(entry: &mut Entry<'_, impl Read>, path: &Path) -> io::Result<()> {
    let header = entry.header();
    let id = |id: io::Result<u64>| id.ok().and_then(|id| u32::try_from(id).ok());
    match std::os::unix::fs::lchown(path, id(header.uid()), id(header.gid())) {
        // The user namespace lacks the ID, so the file belongs to the container's root.
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {}
        other => other?,
    }
    if header.entry_type().is_symlink() {
        return Ok(());
    }
    rustix::fs::chmod(path, Mode::from_raw_mode(header.mode()? & 0o7777))?;
    for extension in entry.pax_extensions()?.into_iter().flatten().flatten() {
        let Some(name) = extension.key().ok().and_then(|key| key.strip_prefix("SCHILY.xattr.")) else { continue };
        // Other attributes steer overlayfs or the security modules of the host.
        if name == "security.capability" || name.starts_with("user.") && !name.starts_with("user.overlay.") {
            match rustix::fs::lsetxattr(path, name, extension.value_bytes(), XattrFlags::empty()) {
                Ok(()) | Err(Errno::NOTSUP | Errno::PERM | Errno::INVAL) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(())
}

fn set_time(path: &Path, seconds: u64) -> io::Result<()> {
    let time = Timespec { tv_sec: seconds.try_into().unwrap_or(0), tv_nsec: 0 };
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}
