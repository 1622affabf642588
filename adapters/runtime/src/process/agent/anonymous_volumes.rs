//! Volumes for the directories that an image declares as `VOLUME`. Many Compose files give their database no volume,
//! since Docker creates one there. Without it, a restart of the container would discard the data.
//!
//! They are in the container's working directory on the host. So they count as its disk usage, and end with the pod.

use crate::layout;
use crate::process::wire::MountPoint;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};
use xxhash_rust::xxh3::xxh3_128;

/// Takes from `declared` the absolute paths that can be mount points, and returns a mount for each.
pub(super) fn take(pod: &Path, container: &str, declared: &mut Vec<PathBuf>) -> io::Result<Vec<MountPoint>> {
    let mut mounts = Vec::new();
    for path in std::mem::take(declared) {
        if path.parent().is_none() || path.components().any(|part| part == Component::ParentDir) {
            declared.push(path);
            continue;
        }
        // The next image of the container may write the same path with a slash at its end.
        let target: PathBuf = path.components().collect();
        let name = format!("{:032x}", xxh3_128(target.as_os_str().as_bytes()));
        let source = pod.join(layout::WORK).join(container).join(name);
        // An existing directory has got its owner and its mode from the image.
        if !source.exists() {
            fs::create_dir_all(&source)?;
            fs::set_permissions(&source, Permissions::from_mode(0o755))?;
        }
        mounts.push(MountPoint { is_filled: true, ..MountPoint::new(source, target) });
    }
    Ok(mounts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_start_of_a_container_gets_the_same_directory_for_a_path() {
        let pod = tempfile::tempdir().unwrap();
        let mut declared = ["/data", "/", "/logs", "/data/../etc"].map(PathBuf::from).to_vec();
        let first = take(pod.path(), "db", &mut declared).unwrap();
        assert_eq!(declared, ["/", "/data/../etc"].map(PathBuf::from));
        assert!(first[0].source.is_dir() && first[0].source != first[1].source);
        for (container, is_same) in [("db", true), ("sidecar", false)] {
            let again = take(pod.path(), container, &mut vec!["/data/".into()]).unwrap();
            assert_eq!(again[0].source == first[0].source, is_same, "{container}");
        }
    }
}
