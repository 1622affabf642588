//! File layout of a pod, shared by the agent and the shim.
//!
//! ```text
//! DATA/next-address                      last assigned octet
//! DATA/disk-check                        rewritten to see whether the disk works
//! DATA/kept/UID/NAME/IMAGE               changes of a container to its image, if they outlast the container
//! DATA/kept/UID/.volumes, .work          `emptyDir` volumes and working directories, while the node is stopped
//! DATA/log                               the logs once more, for collectors: see `node_logs`
//! DATA/pods/UID/sandbox.json             spec and address of the pod
//! DATA/pods/UID/devices.json             the devices of its containers
//! DATA/pods/UID/origin.json              its namespace and workload, for `log_archive`
//! DATA/pods/UID/root-NAME.json           the layers and mounts of a container, for `steer why`
//! DATA/pods/UID/shim.json                process of the shim
//! DATA/pods/UID/shim.sock, shim.lock, shim.log
//! DATA/pods/UID/containers/NAME/ATTEMPT/ container.json, exit.json, 0.log, 1.log …
//! DATA/pods/UID/containers/NAME/ATTEMPT/root  changes of a running container to its image; its image volumes
//! DATA/pods/UID/containers/NAME/ATTEMPT/started  exists before a container runs that starts only once
//! DATA/pods/UID/hosts, resolv.conf, hostname  name resolution of its containers
//! DATA/pods/UID/shm                      mount point of `/dev/shm`, in the namespace of the shim
//! DATA/pods/UID/volumes/NAME/data        content of the volume; `volume.json` is beside it
//! DATA/pods/UID/volumes/NAME/nfs         in place of `data`: mount point of an NFS export
//! DATA/pods/UID/work/NAME                default working directory of a process; anonymous volumes of a container
//! DATA/pods/UID/mnt                      empty directory for preparing mounts
//! ```

use std::path::{Path, PathBuf};

pub(crate) const SANDBOX: &str = "sandbox.json";
pub(crate) const DEVICES: &str = "devices.json";
pub(crate) const ORIGIN: &str = "origin.json";
pub(crate) const SHIM: &str = "shim.json";
pub(crate) const SOCKET: &str = "shim.sock";
pub(crate) const LOCK: &str = "shim.lock";
pub(crate) const SHIM_LOG: &str = "shim.log";
pub(crate) const CONTAINERS: &str = "containers";
pub(crate) const CONTAINER: &str = "container.json";
pub(crate) const STARTED: &str = "started";
pub(crate) const EXIT: &str = "exit.json";
pub(crate) const VOLUMES: &str = "volumes";
pub(crate) const VOLUME: &str = "volume.json";
pub(crate) const VOLUME_DATA: &str = "data";
pub(crate) const VOLUME_NFS: &str = "nfs";
/// The source of a memory volume in the table of mounts.
pub(crate) const MEMORY_VOLUME_SOURCE: &str = "steersman-volume";
pub(crate) const LINKS: &str = "links.json";
pub(crate) const WORK: &str = "work";
pub(crate) const HOSTS: &str = "hosts";
pub(crate) const RESOLV_CONF: &str = "resolv.conf";
pub(crate) const HOSTNAME: &str = "hostname";
pub(crate) const ROOT: &str = "root";
pub(crate) const SHARED_MEMORY: &str = "shm";
pub(crate) const MNT: &str = "mnt";
pub(crate) const KEPT: &str = "kept";
/// The upper directory of an overlay.
pub(crate) const CHANGES: &str = "changes";
/// Beside it, the directories for the `VOLUME` entries of the image.
pub(crate) const DECLARED: &str = "declared";

/// Returns the directory of the files that the containers of a pod keep.
pub(crate) fn kept_dir(pod: &Path) -> PathBuf {
    let pods = pod.parent().unwrap_or(pod);
    pods.with_file_name(KEPT).join(pod.file_name().unwrap_or_default())
}

/// Returns the record of the parts of a container's root.
pub(crate) fn root_file(pod: &Path, container: &str) -> PathBuf {
    pod.join(format!("root-{container}.json"))
}

/// Returns the directory of a container attempt, below that of its pod.
pub(crate) fn attempt_dir(pod: &Path, container: &str, attempt: u32) -> PathBuf {
    pod.join(CONTAINERS).join(container).join(attempt.to_string())
}

/// Returns whether a string is a valid path component here: letters, digits, `-`, `_` and `.`, not
/// starting with a dot.
pub(crate) fn is_safe_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= 253
        && !name.starts_with('.')
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'))
}

/// Returns the attempts of a container that have a directory, in order.
pub(crate) fn attempts(pod: &Path, container: &str) -> Vec<u32> {
    let mut found: Vec<u32> = std::fs::read_dir(pod.join(CONTAINERS).join(container))
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .collect();
    found.sort_unstable();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_could_leave_the_directory_are_not_safe() {
        assert!(is_safe_name("3f0c-a.b_c"));
        for bad in ["", ".", "..", "a/b", "a b", ".hidden", "a\0"] {
            assert!(!is_safe_name(bad), "{bad:?}");
        }
    }
}
