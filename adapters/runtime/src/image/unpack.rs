//! Unpacks one layer into a directory for overlayfs.
//!
//! This runs in a helper process whose root directory is the destination. No link in the archive can
//! therefore lead a write to the host.

use super::compression::{BUFFER_BYTES, decompress};
use super::digest::Hashed;
use super::entries::{Entry, for_each_entry, invalid};
use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps, XattrFlags};
use rustix::io::Errno;
use serde_json::Value;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Seek as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Component, Path, PathBuf};
use tar::EntryType;

/// Space that images leave free, so that the cluster's own data can still be written.
const RESERVED_BYTES: u64 = 64 << 20;
/// Bytes that may be written between two checks of the free space.
const CHECK_INTERVAL_BYTES: u64 = 8 << 20;
/// Space that an entry takes beside its content.
pub(super) const ENTRY_BYTES: u64 = 4096;
/// Symbolic links that are followed in one path, as in Linux.
const MAX_LINKS: usize = 40;

/// The file beside a layer with the directories that have no entry of their own. It is a list in JSON,
/// of strings or, where they are not UTF-8, of lists of bytes.
pub(crate) const IMPLIED_LIST: &str = "implied";
/// The list of those among them that precede the entry of their parent. Layers of earlier releases lack it.
pub(crate) const EARLY_LIST: &str = "early";

const WHITEOUT: &[u8] = b".wh.";
const OPAQUE: &[u8] = b".wh..wh..opq";

/// Returns an error unless the file system of a directory has room for so many bytes.
pub(super) fn check_space(directory: &Path, bytes: u64) -> io::Result<()> {
    let system = rustix::fs::statvfs(directory)?;
    let free = system.f_bavail.saturating_mul(system.f_frsize).saturating_sub(RESERVED_BYTES);
    if bytes <= free {
        return Ok(());
    }
    let needed = bytes.div_ceil(1 << 20);
    let free = free >> 20;
    let message = format!("no space left on the image disk: {needed} MiB more are needed, {free} MiB are free");
    Err(io::Error::new(io::ErrorKind::StorageFull, message))
}

/// Makes a directory the root of this process, and unpacks a layer there. It stops once the layer needs more than
/// `max_bytes`.
pub(crate) fn unpack(
    blob: impl Read,
    into: &Path,
    diff_id: &str,
    max_bytes: Option<u64>,
    is_in_user_namespace: bool,
) -> io::Result<()> {
    let implied_list = File::create(into.with_file_name(IMPLIED_LIST))?;
    let early_list = File::create(into.with_file_name(EARLY_LIST))?;
    rustix::process::chroot(into)?;
    std::env::set_current_dir("/")?;
    rustix::process::umask(Mode::from_raw_mode(0o022));
    let mut content = BufReader::with_capacity(BUFFER_BYTES, Hashed::new(decompress(blob)?));
    let mut layer = Layer { is_in_user_namespace, bytes_left: max_bytes, ..Layer::default() };
    for_each_entry(&mut content, |entry| layer.add(entry))?;
    // The digest covers the padding after the last entry, too.
    io::copy(&mut content, &mut io::sink())?;
    let found = content.get_ref().digest();
    if found != diff_id {
        return Err(invalid(format!("its content has the digest {found}, but the image expects {diff_id}")));
    }
    for (path, time) in layer.directory_times.iter().filter(|(path, _)| path.is_dir()) {
        set_time(path, *time)?;
    }
    write_list(implied_list, &layer.implied)?;
    write_list(early_list, &layer.early)
}

fn write_list(mut file: File, paths: &BTreeSet<PathBuf>) -> io::Result<()> {
    let to_json = |path: &PathBuf| path.to_str().map_or_else(|| path.as_os_str().as_bytes().into(), Value::from);
    file.write_all(Value::from_iter(paths.iter().map(to_json)).to_string().as_bytes())
}

#[derive(Default)]
struct Layer {
    is_in_user_namespace: bool,
    unchecked_bytes: u64,
    bytes_left: Option<u64>,
    /// Set last, since new entries change them.
    directory_times: Vec<(PathBuf, Timespec)>,
    /// The directory of the last entry, which is known to exist: as it was named, and without links.
    parent: Option<(PathBuf, PathBuf)>,
    implied: BTreeSet<PathBuf>,
    early: BTreeSet<PathBuf>,
}

impl Layer {
    fn add(&mut self, entry: &mut Entry<'_>) -> io::Result<()> {
        let named = absolute(&entry.path)?;
        let (Some(parent), Some(name)) = (named.parent(), named.file_name()) else { return Ok(()) };
        self.reserve(entry.stored_bytes())?;
        let parent = self.enter(parent)?;
        if name.as_bytes().starts_with(WHITEOUT) {
            return self.hide(&parent, name);
        }
        let path = parent.join(name);
        match fs::symlink_metadata(&path) {
            Ok(existing) if existing.is_dir() && entry.kind.is_dir() => {}
            Ok(existing) => {
                self.parent = None;
                if existing.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) }?;
            }
            Err(_) => {}
        }
        match entry.kind {
            EntryType::Directory => fs::create_dir_all(&path)?,
            EntryType::Regular => entry.copy_to(&mut File::create_new(&path)?, add_hole)?,
            EntryType::Symlink => std::os::unix::fs::symlink(&entry.target, &path)?,
            EntryType::Link => link(&entry.target, &path)?,
            EntryType::Fifo => crate::portable::mknodat(CWD, &path, FileType::Fifo, Mode::empty(), 0)?,
            // No container may open a device of its image, but it still replaces the file of a lower layer.
            EntryType::Char | EntryType::Block => return self.add_whiteout(&parent, name),
            kind => return Err(invalid(format!("unsupported type '{}'", kind.as_byte().escape_ascii()))),
        }
        let created = fs::symlink_metadata(&path)?;
        if created.file_type().is_char_device() {
            return self.mark(&parent, "origin", b"");
        }
        self.set_metadata(entry, &path, &created)?;
        if entry.kind.is_dir() {
            if self.implied.remove(&path) {
                let inner = self.implied.range(path.clone()..).take_while(|inner| inner.starts_with(&path));
                self.early.extend(inner.filter(|inner| inner.parent() == Some(&path)).cloned());
            }
            self.directory_times.push((path, entry.modified));
            return Ok(());
        }
        set_time(&path, entry.modified)
    }

    /// Returns a directory without the links on its way, and creates what is missing of it.
    fn enter(&mut self, named: &Path) -> io::Result<PathBuf> {
        if let Some((_, resolved)) = self.parent.as_ref().filter(|(last, _)| last == named) {
            return Ok(resolved.clone());
        }
        let resolved = resolve(Path::new("/"), named)?;
        let missing: Vec<&Path> = resolved.ancestors().take_while(|directory| !directory.is_dir()).collect();
        for directory in missing.into_iter().rev() {
            self.reserve(0)?;
            fs::create_dir(directory).map_err(|error| {
                io::Error::new(error.kind(), format!("failed to create the parent directory {directory:?}: {error}"))
            })?;
            // It may have inherited the set-group-ID bit.
            rustix::fs::chmod(directory, Mode::from_raw_mode(0o755))?;
            self.implied.insert(directory.to_owned());
        }
        self.parent = Some((named.to_owned(), resolved.clone()));
        Ok(resolved)
    }

    fn reserve(&mut self, bytes: u64) -> io::Result<()> {
        if let Some(left) = &mut self.bytes_left {
            *left = left.checked_sub(bytes.max(ENTRY_BYTES)).ok_or_else(|| {
                invalid(
                    "the unpacked layer exceeds the namespace's image quota, in which each file and directory counts as at \
                     least 4 KiB",
                )
            })?;
        }
        self.unchecked_bytes = self.unchecked_bytes.saturating_add(bytes).saturating_add(ENTRY_BYTES);
        if self.unchecked_bytes >= CHECK_INTERVAL_BYTES {
            check_space(Path::new("/"), bytes)?;
            self.unchecked_bytes = 0;
        }
        Ok(())
    }

    /// Converts a whiteout of the image format to that of overlayfs.
    fn hide(&self, parent: &Path, name: &OsStr) -> io::Result<()> {
        if name.as_bytes() == OPAQUE {
            return self.mark(parent, "opaque", b"y");
        }
        let hidden = OsStr::from_bytes(&name.as_bytes()[WHITEOUT.len()..]);
        if matches!(hidden.as_bytes(), b"" | b"." | b"..") {
            return Err(invalid("the whiteout entry has no valid file name"));
        }
        // A whiteout applies only to lower layers.
        match fs::symlink_metadata(parent.join(hidden)) {
            Ok(existing) if existing.is_dir() => self.mark(&parent.join(hidden), "opaque", b"y"),
            Ok(_) => Ok(()),
            Err(_) => self.add_whiteout(parent, hidden),
        }
    }

    fn add_whiteout(&self, parent: &Path, name: &OsStr) -> io::Result<()> {
        crate::portable::mknodat(CWD, parent.join(name), FileType::CharacterDevice, Mode::empty(), 0)?;
        // Without this attribute, overlayfs lists the whiteouts of a directory that only one layer has.
        self.mark(parent, "origin", b"")
    }

    /// Sets an attribute of overlayfs.
    fn mark(&self, directory: &Path, name: &str, value: &[u8]) -> io::Result<()> {
        let class = if self.is_in_user_namespace { "user" } else { "trusted" };
        Ok(rustix::fs::setxattr(directory, format!("{class}.overlay.{name}"), value, XattrFlags::empty())?)
    }

    /// Sets the owner first, since that clears set-user-ID bits and capabilities.
    fn set_metadata(&self, entry: &Entry<'_>, path: &Path, created: &fs::Metadata) -> io::Result<()> {
        if (created.uid(), created.gid()) != (entry.user, entry.group) {
            match std::os::unix::fs::lchown(path, Some(entry.user), Some(entry.group)) {
                // The user namespace lacks the ID, so the file belongs to the container's root.
                Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {}
                other => other?,
            }
        }
        if created.is_symlink() {
            return Ok(());
        }
        for (name, value) in entry.attributes().filter(|(name, _)| is_attribute_of_image(name)) {
            match rustix::fs::lsetxattr(path, name, value, XattrFlags::empty()) {
                // containerd skips those that the file system or the type of file cannot have, too.
                Ok(()) | Err(Errno::NOTSUP) => {}
                Err(Errno::PERM) if name.starts_with(b"user.") => {}
                // It names an ID that the namespace lacks.
                Err(Errno::PERM | Errno::INVAL) if self.is_in_user_namespace => {}
                Err(error) => {
                    return Err(io::Error::new(error.kind(), format!("attribute {}: {error}", name.escape_ascii())));
                }
            }
        }
        Ok(rustix::fs::chmod(path, Mode::from_raw_mode(entry.mode as _))?)
    }
}

/// Returns whether an image may set an extended attribute. The others steer overlayfs or the security
/// modules of the host.
pub(crate) fn is_attribute_of_image(name: &[u8]) -> bool {
    matches!(name, b"security.capability" | b"system.posix_acl_access" | b"system.posix_acl_default")
        || name.starts_with(b"user.") && !name.starts_with(b"user.overlay.")
}

/// Returns the path of an entry below the root, without `.` and `..`.
fn absolute(path: &Path) -> io::Result<PathBuf> {
    let mut result = PathBuf::from("/");
    for part in path.components() {
        match part {
            Component::Normal(name) => result.push(name),
            Component::ParentDir if !result.pop() => {
                return Err(invalid("the path contains `..` and could escape the image"));
            }
            _ => {}
        }
    }
    Ok(result)
}

/// Follows the symbolic links of a path as if `root` were the root directory. Its parts need not exist.
pub(crate) fn resolve(root: &Path, path: &Path) -> io::Result<PathBuf> {
    let mut resolved = PathBuf::new();
    let mut rest = path.to_owned();
    let mut links = 0;
    loop {
        let mut parts = rest.components();
        let mut target = PathBuf::new();
        match parts.next() {
            None => return Ok(Path::new("/").join(resolved)),
            Some(Component::RootDir) => resolved.clear(),
            Some(Component::ParentDir) => _ = resolved.pop(),
            Some(Component::CurDir | Component::Prefix(_)) => {}
            Some(Component::Normal(name)) => match fs::read_link(root.join(&resolved).join(name)) {
                Ok(_) if links == MAX_LINKS => return Err(Errno::LOOP.into()),
                Ok(found) => {
                    links += 1;
                    target = found;
                }
                Err(error) if error.kind() == io::ErrorKind::InvalidFilename => return Err(error),
                Err(_) => resolved.push(name),
            },
        }
        rest = target.join(parts);
    }
}

fn link(target: &Path, path: &Path) -> io::Result<()> {
    let linked = absolute(target).and_then(|_| {
        let directory = resolve(Path::new("/"), target.parent().unwrap_or(target))?;
        fs::hard_link(directory.join(target.file_name().unwrap_or_default()), path)
    });
    linked.map_err(|error| {
        io::Error::new(
            error.kind(),
            format!("failed to create a hard link to {target:?}, which must be in the same layer: {error}"),
        )
    })
}

fn add_hole(file: &mut File, bytes: u64) -> io::Result<()> {
    let end = file.seek(io::SeekFrom::Current(bytes.cast_signed()))?;
    file.set_len(end)
}

fn set_time(path: &Path, time: Timespec) -> io::Result<()> {
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}
