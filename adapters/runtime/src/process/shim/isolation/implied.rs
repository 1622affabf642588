//! Implied directories, which a layer has only as the parents of its entries. In overlayfs, their default mode would
//! hide the mode that lower layers give them. A layer with only `tmp/x` would then close `/tmp` to all but root.
//!
//! containerd copies the attributes from the lower layers while it unpacks. Here a layer is unpacked once
//! for all images, so the same lookup happens when the layers are mounted.

use super::tree::Tree;
use crate::image::unpack::{EARLY_LIST, IMPLIED_LIST, is_attribute_of_image, resolve};
use rustix::fs::{Gid, Mode, OFlags, ResolveFlags, Uid, XattrFlags};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::ffi::{CString, OsString};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

/// Maximum size of an extended attribute, and of the list of their names, in Linux.
const MAX_ATTRIBUTE_BYTES: usize = 64 * 1024;

struct Layer<'a> {
    path: &'a Path,
    root: &'a OwnedFd,
    implied: BTreeSet<PathBuf>,
    early: BTreeSet<PathBuf>,
}

fn open(tree: &OwnedFd, path: &Path) -> rustix::io::Result<OwnedFd> {
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_SYMLINKS;
    rustix::fs::openat2(tree, path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty(), resolve)
}

fn read_list(layer: &Path, name: &str) -> io::Result<BTreeSet<PathBuf>> {
    let paths: Vec<CString> = serde_json::from_slice(&std::fs::read(layer.with_file_name(name))?)?;
    Ok(paths.into_iter().map(|path| OsString::from_vec(path.into_bytes()).into()).collect())
}

/// Gives each implied directory the attributes of the topmost layer that has an entry for it.
pub(super) fn restore(root: &Tree, paths: &[PathBuf], roots: &[OwnedFd]) -> io::Result<()> {
    let mut layers = Vec::new();
    for (path, root) in paths.iter().zip(roots) {
        let early = read_list(path, EARLY_LIST).unwrap_or_default();
        layers.push(Layer { path, root, implied: read_list(path, IMPLIED_LIST)?, early });
    }
    // The lowest layer is skipped: no layer is below it, so its implied directories hide no attributes.
    let implied: BTreeSet<&PathBuf> = layers.iter().rev().skip(1).flat_map(|layer| &layer.implied).collect();
    let mut unshared: Option<&Path> = None;
    for path in implied {
        if unshared.is_some_and(|tree| path.starts_with(tree)) {
            continue;
        }
        let mut holders = (0..layers.len()).filter(|at| !matches!(open(layers[*at].root, path), Err(Errno::NOENT)));
        let Some(top) = holders.next() else { continue };
        // If only one layer has this directory, no other layer has anything below it either. The directories below it
        // are then skipped. Most implied directories are in such trees, so this saves most lookups of a start.
        if holders.next().is_none() {
            unshared = Some(path);
        }
        if layers[top].implied.contains(path)
            && let Ok(merged) = open(&root.0, path)
        {
            match origin(&layers[top..], path) {
                Origin::Entry(defined) => copy_attributes(&defined, &merged)?,
                Origin::Created { layers, path } => inherit_group(layers, &path, &merged)?,
            }
        }
    }
    Ok(())
}

/// The source of a directory's attributes.
enum Origin<'a> {
    Entry(OwnedFd),
    /// No layer has an entry for the directory. The first of `layers` has created it, as the parent of an entry.
    Created {
        layers: &'a [Layer<'a>],
        path: PathBuf,
    },
}

/// Returns the origin of a directory of the first layer.
fn origin<'a>(layers: &'a [Layer<'a>], path: &Path) -> Origin<'a> {
    let mut creator = 0;
    let mut path = path.to_owned();
    for (index, layer) in layers.iter().enumerate() {
        let Ok(resolved) = resolve(layer.path, &path) else { break };
        match open(layer.root, &resolved) {
            Ok(directory) if !layer.implied.contains(&resolved) => return Origin::Entry(directory),
            Ok(_) => {
                creator = index;
                path = resolved;
            }
            Err(Errno::NOENT) => {}
            Err(_) => break,
        }
    }
    Origin::Created { layers: &layers[creator..], path }
}

/// Gives a new directory the group of a parent that had the set-group-ID bit when the first layer created it.
fn inherit_group(layers: &[Layer<'_>], path: &Path, merged: &OwnedFd) -> io::Result<()> {
    let Ok(created) = open(layers[0].root, path) else { return Ok(()) };
    // If the parent has an earlier entry in that layer, the group was inherited while it was unpacked.
    let mut group = rustix::fs::fstat(created)?.st_gid;
    let implied_parent = path.parent().filter(|it| layers[0].implied.contains(*it) || layers[0].early.contains(path));
    if let Some(Origin::Entry(parent)) = implied_parent.map(|parent| origin(&layers[1..], parent)) {
        let parent = rustix::fs::fstat(parent)?;
        if Mode::from_raw_mode(parent.st_mode).contains(Mode::SGID) {
            group = parent.st_gid;
        }
    }
    if rustix::fs::fstat(merged)?.st_gid != group {
        rustix::fs::fchown(merged, None, Some(Gid::from_raw(group)))?;
    }
    Ok(())
}

/// Changes only what differs, since a change copies the directory to the container's own layer.
fn copy_attributes(defined: &OwnedFd, merged: &OwnedFd) -> io::Result<()> {
    let mut names = Vec::with_capacity(MAX_ATTRIBUTE_BYTES);
    let _unsupported = rustix::fs::flistxattr(defined, rustix::buffer::spare_capacity(&mut names));
    for name in names.split(|byte| *byte == 0).filter(|name| is_attribute_of_image(name)) {
        let mut value = Vec::with_capacity(MAX_ATTRIBUTE_BYTES);
        rustix::fs::fgetxattr(defined, name, rustix::buffer::spare_capacity(&mut value))?;
        match rustix::fs::fsetxattr(merged, name, &value, XattrFlags::empty()) {
            Ok(()) | Err(Errno::NOTSUP) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let wanted = rustix::fs::fstat(defined)?;
    let found = rustix::fs::fstat(merged)?;
    if (wanted.st_mode, wanted.st_uid, wanted.st_gid) != (found.st_mode, found.st_uid, found.st_gid) {
        rustix::fs::fchown(merged, Some(Uid::from_raw(wanted.st_uid)), Some(Gid::from_raw(wanted.st_gid)))?;
        rustix::fs::fchmod(merged, Mode::from_raw_mode(wanted.st_mode))?;
    }
    Ok(())
}
