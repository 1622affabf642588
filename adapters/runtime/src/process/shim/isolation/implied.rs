//! Directories that a layer has only as the parents of its entries. In overlayfs their default mode
//! would replace that of the lower layers, so that a layer with `tmp/x` closed `/tmp` to all but root.

use super::tree::Tree;
use crate::image::unpack::IMPLIED_LIST;
use rustix::fs::{Gid, Mode, OFlags, ResolveFlags, Uid};
use std::collections::BTreeSet;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

fn open(tree: &OwnedFd, path: &PathBuf) -> Option<OwnedFd> {
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_SYMLINKS;
    rustix::fs::openat2(tree, path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty(), resolve).ok()
}

/// Gives each such directory the mode and owner of the topmost layer that has an entry for it.
pub(super) fn restore(root: &Tree, paths: &[PathBuf], layers: &[OwnedFd]) -> rustix::io::Result<()> {
    let read = |layer: &PathBuf| serde_json::from_slice(&std::fs::read(layer.with_file_name(IMPLIED_LIST)).ok()?).ok();
    let implied: Vec<BTreeSet<PathBuf>> = paths.iter().map(|layer| read(layer).unwrap_or_default()).collect();
    // Those of the lowest layer hide nothing.
    for path in implied.iter().rev().skip(1).flatten().collect::<BTreeSet<_>>() {
        let mut defining = layers.iter().zip(&implied).filter(|(_, implied)| !implied.contains(path));
        let Some((defined, merged)) = defining.find_map(|(layer, _)| open(layer, path)).zip(open(&root.0, path)) else {
            continue;
        };
        let (wanted, found) = (rustix::fs::fstat(defined)?, rustix::fs::fstat(&merged)?);
        if (wanted.st_mode, wanted.st_uid, wanted.st_gid) != (found.st_mode, found.st_uid, found.st_gid) {
            rustix::fs::fchown(&merged, Some(Uid::from_raw(wanted.st_uid)), Some(Gid::from_raw(wanted.st_gid)))?;
            rustix::fs::fchmod(&merged, Mode::from_raw_mode(wanted.st_mode))?;
        }
    }
    Ok(())
}
