//! The link `/var/lib/kubelet` of the host, for CSI drivers that enter the host and mount there.
//!
//! It leads to the [`KubeletDirectory`] of the first node that needs it. A directory or a link of another program is
//! never replaced.

use crate::kubelet_directory::KubeletDirectory;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Returns whether a path is the kubelet's directory of a node: `DATA/nodes/NAME/kubelet`.
pub(super) fn is_directory_of_node(path: &Path) -> bool {
    path.ends_with(KubeletDirectory::NAME) && path.ancestors().nth(2).is_some_and(|nodes| nodes.ends_with("nodes"))
}

/// Returns the directory of the node that has the link, if a node has it.
pub(super) fn owner() -> Option<PathBuf> {
    owner_of(Path::new(KubeletDirectory::PATH))
}

fn owner_of(link: &Path) -> Option<PathBuf> {
    fs::read_link(link).ok().filter(|target| is_directory_of_node(target))
}

/// Lets the link lead to the directory of a node. Fails if the path is taken.
pub(super) fn claim(directory: &Path) -> io::Result<()> {
    claim_at(Path::new(KubeletDirectory::PATH), directory)
}

fn claim_at(link: &Path, directory: &Path) -> io::Result<()> {
    match owner_of(link) {
        Some(owner) if owner == directory => return Ok(()),
        // That node was deleted or renamed.
        Some(owner) if !owner.try_exists()? => fs::remove_file(link)?,
        Some(_) | None => {}
    }
    std::os::unix::fs::symlink(directory, link)
}

/// Removes the link if it leads into a directory that is being deleted.
pub(super) fn release(deleted: &Path) -> io::Result<()> {
    match owner() {
        Some(owner) if owner.starts_with(deleted) => fs::remove_file(KubeletDirectory::PATH),
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_node_keeps_the_link_while_it_exists() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link");
        let first = dir.path().join("nodes/a/kubelet");
        let second = dir.path().join("nodes/b/kubelet");
        fs::create_dir_all(&first).unwrap();
        claim_at(&link, &first).unwrap();
        claim_at(&link, &first).unwrap();
        assert_eq!(claim_at(&link, &second).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        fs::remove_dir(&first).unwrap();
        claim_at(&link, &second).unwrap();
        assert_eq!(fs::read_link(&link).unwrap(), second);
    }

    #[test]
    fn the_link_of_another_program_stays_even_if_it_leads_nowhere() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link");
        let foreign = dir.path().join("unmounted/disk/kubelet");
        std::os::unix::fs::symlink(&foreign, &link).unwrap();
        claim_at(&link, &dir.path().join("nodes/a/kubelet")).unwrap_err();
        assert_eq!(fs::read_link(&link).unwrap(), foreign);
    }
}
