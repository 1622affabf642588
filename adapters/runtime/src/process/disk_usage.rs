//! The disk space that a pod uses.

use crate::helper::Helper;
use crate::id_map::IdMap;
use crate::{layout, tree_size};
use std::fs::{self, DirEntry};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use steersman_domain::ports::DiskUsage;

/// Measures the directory of a pod. Without root, the helper reads what belongs to the users of containers.
pub(super) fn of_pod(pod: &Path, helper: Option<&Helper>) -> DiskUsage {
    let helper = helper.filter(|helper| *helper.ids() != IdMap::Host);
    let measure = |tree: &Path, skip: Option<&str>| tree_size::measure(tree, skip, helper);
    let name = |entry: &DirEntry| entry.file_name().to_string_lossy().as_ref().into();
    let mut usage = DiskUsage::default();
    for container in entries(&pod.join(layout::CONTAINERS)) {
        let roots = entries(&container.path()).map(|attempt| attempt.path().join(layout::ROOT));
        let kept = entries(&layout::kept_dir(pod).join(container.file_name())).map(|image| image.path());
        let roots = roots.chain(kept).flat_map(|root| [layout::CHANGES, layout::DECLARED].map(|part| root.join(part)));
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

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
