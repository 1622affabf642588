//! The disk space that a pod uses.

use super::helper::{Helper, HelperTask};
use super::id_map::IdMap;
use super::layout;
use std::collections::BTreeSet;
use std::fs::{self, DirEntry};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use steersman_domain::ports::{DiskUsage, TreeSize};

/// Measures the directory of a pod. Without root, the helper reads what belongs to the users of containers.
pub(super) fn of_pod(pod: &Path, helper: Option<&Helper>) -> DiskUsage {
    let measure = |tree: &Path, skip: Option<&str>| {
        let (size, is_complete) = of_tree(tree, skip);
        let helper = helper.filter(|helper| !is_complete && *helper.ids() != IdMap::Host);
        helper.and_then(|helper| helper.query(&HelperTask::Measure(tree.to_owned()), None).ok()).unwrap_or(size)
    };
    let name = |entry: &DirEntry| entry.file_name().to_string_lossy().as_ref().into();
    let mut usage = DiskUsage::default();
    for container in entries(&pod.join(layout::CONTAINERS)) {
        let roots = entries(&container.path()).map(|attempt| attempt.path().join(layout::ROOT).join("changes"));
        let roots = roots.chain([pod.join(layout::WORK).join(container.file_name())]);
        usage.roots.push((name(&container), roots.map(|root| measure(&root, None)).sum()));
        usage.logs.push((name(&container), measure(&container.path(), Some(layout::ROOT))));
    }
    let device = |path: &Path| fs::metadata(path).ok().map(|meta| meta.dev());
    for volume in entries(&pod.join(layout::VOLUMES)) {
        let data = volume.path().join(layout::VOLUME_DATA);
        // Volumes of the host have no such directory, and those in memory are mounts.
        if device(&data) == device(pod) {
            usage.volumes.push((name(&volume), measure(&data, None)));
        }
    }
    usage
}

fn entries(dir: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten()
}

/// Returns the size of a tree without the entries named `skip`, and whether all directories were
/// readable. Symbolic links are not followed, and hard links count once.
pub(super) fn of_tree(root: &Path, skip: Option<&str>) -> (TreeSize, bool) {
    let mut size = TreeSize::default();
    let mut is_complete = true;
    let mut linked = BTreeSet::new();
    let mut next = vec![root.to_owned()];
    while let Some(path) = next.pop() {
        let listed = fs::read_dir(path);
        is_complete &= !listed.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied);
        for entry in listed.into_iter().flatten().flatten().filter(|entry| skip.is_none_or(|s| entry.file_name() != s))
        {
            // Entries that were deleted in the meantime use no space.
            let Ok(meta) = entry.metadata() else { continue };
            if meta.is_dir() {
                next.push(entry.path());
            } else if meta.nlink() > 1 && !linked.insert(meta.ino()) {
                continue;
            }
            // The kernel counts blocks of 512 bytes, independent of the file system.
            size.bytes = size.bytes.saturating_add(meta.blocks().saturating_mul(512));
            size.inodes += 1;
        }
    }
    (size, is_complete)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_counts_once_and_for_its_part() {
        let pod = tempfile::tempdir().unwrap();
        let files = ["containers/a/0/0.log", "containers/a/1/root/changes/f", "work/a/f", "volumes/v/data/deep/f"];
        for path in files.map(|file| pod.path().join(file)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            // Random, since file systems may compress.
            let mut random = io::Read::take(fs::File::open("/dev/urandom").unwrap(), 1 << 20);
            let mut file = fs::File::create(path).unwrap();
            io::copy(&mut random, &mut file).unwrap();
            file.sync_all().unwrap();
        }
        fs::hard_link(pod.path().join(files[3]), pod.path().join("volumes/v/data/again")).unwrap();
        std::os::unix::fs::symlink(pod.path(), pod.path().join("volumes/v/data/loop")).unwrap();
        fs::create_dir_all(pod.path().join("volumes/of-host")).unwrap();
        let usage = of_pod(pod.path(), None);
        let parts = [&usage.roots, &usage.logs, &usage.volumes].into_iter().flatten();
        let found: Vec<_> = parts.map(|(name, size)| (name.as_str(), size.bytes >> 20, size.inodes)).collect();
        assert_eq!(found, [("a", 2, 2), ("a", 1, 3), ("v", 1, 3)]);
    }
}
