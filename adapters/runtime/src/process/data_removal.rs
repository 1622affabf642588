//! Deletes what nodes have left in a data directory. `rm` cannot do that without root, since the files of
//! containers belong to subordinate IDs, and with root it would descend into whatever is mounted there.

use super::kubelet_link;
use super::mount_table::{self, Mount};
use crate::helper::Helper;
use crate::layout;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::Path;

/// Deletes the entries of a directory in which no pod runs, except those named in `kept`. It follows no links.
/// `shim` is the command of [`ProcessConfig::shim`](super::ProcessConfig::shim). Blocks.
///
/// # Errors
/// When an entry cannot be deleted. When anything but the volume of a pod is mounted in the directory; then
/// nothing is deleted.
pub fn empty_data_dir(directory: &Path, kept: &[&str], shim: Vec<OsString>) -> io::Result<()> {
    let directory = directory.canonicalize()?;
    let mounts = mount_table::read()?;
    if let Some(foreign) = mounts.iter().find(|mount| is_inside(mount, &directory) && !is_of_pods(mount)) {
        let message = format!("a file system is mounted at {}: unmount it first", foreign.point.display());
        return Err(io::Error::new(io::ErrorKind::ResourceBusy, message));
    }
    release_from_host(&directory)?;
    let helper = Helper::new(shim);
    for entry in fs::read_dir(&directory)? {
        let path = entry?.path();
        if !kept.iter().any(|name| path.ends_with(name)) {
            helper.remove_tree(&path).map_err(|error| at(&path, &error))?;
        }
    }
    Ok(())
}

/// Unmounts the volumes that pods and CSI drivers have left in a directory, and removes the host's link into it. The
/// files on those volumes stay. The path has no symbolic links.
pub(super) fn release_from_host(directory: &Path) -> io::Result<()> {
    mount_table::detach(|mount| is_inside(mount, directory) && is_of_pods(mount))?;
    kubelet_link::release(directory)
}

fn at(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

fn is_inside(mount: &Mount, directory: &Path) -> bool {
    mount.point.starts_with(directory) && mount.point != directory
}

fn is_of_pods(mount: &Mount) -> bool {
    mount.source == Path::new(layout::MEMORY_VOLUME_SOURCE) || is_place_of_volumes(&mount.point)
}

/// Returns whether a path is in `pods/UID/volumes` of a runtime, or in the kubelet's directory of a node.
fn is_place_of_volumes(path: &Path) -> bool {
    path.ancestors().any(|directory| {
        let is_in_pod = directory.ancestors().nth(2).is_some_and(|pods| pods.ends_with("pods"));
        (is_in_pod && directory.ends_with(layout::VOLUMES)) || kubelet_link::is_directory_of_node(directory)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_volumes_of_pods_are_unmounted() {
        for path in ["/d/nodes/n/containers/pods/u/volumes/v/nfs", "/d/nodes/n/kubelet", "/d/nodes/n/kubelet/plugins/a"]
        {
            assert!(is_place_of_volumes(Path::new(path)), "{path}");
        }
        for path in ["/d/backups", "/d/nodes/n/volumes", "/d/nodes/n/volumes/pvc-1", "/d/nodes/n/containers/pods"] {
            assert!(!is_place_of_volumes(Path::new(path)), "{path}");
        }
    }
}
