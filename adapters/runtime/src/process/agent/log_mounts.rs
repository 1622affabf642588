//! Shows the logs of the node to containers that mount the host's `/var/log`, without writing there:
//! a host can have several nodes, and their user may not be root.

use crate::process::node_logs::{self, CONTAINERS, PODS, VAR_LOG};
use crate::process::wire::MountPoint;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use steersman_domain::ports::MountPropagation;

/// The directory below the node's logs that stands in for a `/var/log` without mount points.
const STAND_IN: &str = "host";

/// Returns the path in the node's logs for `/var/log/pods`, `/var/log/containers` and what is below.
pub(super) fn redirect(pod: &Path, path: &Path) -> io::Result<Option<PathBuf>> {
    let Ok(below) = path.strip_prefix(VAR_LOG) else { return Ok(None) };
    let Some(part) = [PODS, CONTAINERS].into_iter().find(|part| below.starts_with(part)) else { return Ok(None) };
    let root = node_logs::root(pod);
    node_logs::make_dir(&root.join(part))?;
    Ok(Some(root.join(below)))
}

/// Adds the node's logs to each mount that contains their place.
pub(super) fn add(pod: &Path, mounts: &mut Vec<MountPoint>) -> io::Result<()> {
    add_within(Path::new(VAR_LOG), &node_logs::root(pod), mounts)
}

fn add_within(var_log: &Path, root: &Path, mounts: &mut Vec<MountPoint>) -> io::Result<()> {
    let given = mounts.clone();
    for (at, mount) in given.iter().enumerate() {
        let source = mount.source.join(&mount.sub_path);
        if mount.source == var_log && [PODS, CONTAINERS].iter().any(|part| mount.sub_path.starts_with(part)) {
            mounts[at].source = root.to_owned();
        }
        // Further mounts inside this one would appear on the host.
        if mount.propagation == MountPropagation::Bidirectional {
            continue;
        }
        let Ok(below) = var_log.strip_prefix(&source) else { continue };
        let mut entries = Vec::new();
        if ![PODS, CONTAINERS].iter().all(|part| fs::symlink_metadata(var_log.join(part)).is_ok_and(|m| m.is_dir())) {
            // A mount of more, such as the host's root, is not a collector's, and stays exact.
            if source != var_log {
                continue;
            }
            entries = stand_in(var_log, &root.join(STAND_IN))?;
            mounts[at] = MountPoint { source: root.join(STAND_IN), sub_path: PathBuf::new(), ..mount.clone() };
        }
        for part in [PODS, CONTAINERS] {
            node_logs::make_dir(&root.join(part))?;
            entries.push(root.join(part));
        }
        for source in entries {
            let target = mount.target.join(below).join(source.file_name().unwrap_or_default());
            let covers =
                |other: &MountPoint| target.starts_with(&other.target) && !mount.target.starts_with(&other.target);
            if !given.iter().any(covers) {
                mounts.push(MountPoint { source, sub_path: PathBuf::new(), target, ..mount.clone() });
            }
        }
    }
    Ok(())
}

/// Prepares the stand-in, and returns the files and directories of the host to mount in it.
fn stand_in(var_log: &Path, directory: &Path) -> io::Result<Vec<PathBuf>> {
    node_logs::make_dir(directory)?;
    let mut entries = Vec::new();
    for entry in fs::read_dir(var_log)?.flatten().filter(|e| e.file_name() != PODS && e.file_name() != CONTAINERS) {
        match fs::read_link(entry.path()) {
            // It exists after the first start. A mount would show its target, which may be anywhere.
            Ok(target) => drop(std::os::unix::fs::symlink(target, directory.join(entry.file_name()))),
            Err(_) => entries.push(entry.path()),
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the mounts for those given as source, subpath and target, below a temporary root.
    fn mounts(host: &[&str], given: &[(&str, &str, &str)]) -> Vec<String> {
        let dir = tempfile::tempdir().unwrap();
        let var_log = dir.path().join("var/log");
        host.iter().for_each(|name| fs::create_dir_all(var_log.join(name)).unwrap());
        let point = |(source, sub_path, target): &(&str, &str, &str)| MountPoint {
            sub_path: sub_path.into(),
            read_only: true,
            ..MountPoint::new(dir.path().join(source), target.into())
        };
        let mut mounts = given.iter().map(point).collect();
        add_within(&var_log, &dir.path().join("node"), &mut mounts).unwrap();
        assert_eq!(fs::read_dir(var_log).unwrap().count(), host.len(), "the host is unchanged");
        assert!(mounts.iter().all(|mount| mount.read_only));
        let show = |mount: &MountPoint| {
            let source: PathBuf = mount.source.strip_prefix(dir.path()).unwrap().join(&mount.sub_path).iter().collect();
            format!("{} {}", source.display(), mount.target.display())
        };
        mounts.iter().map(show).collect()
    }

    #[test]
    fn logs_are_mounted_on_the_directories_of_the_host() {
        let shown = mounts(&["pods", "containers"], &[("var", "", "/v")]);
        assert_eq!(shown, ["var /v", "node/pods /v/log/pods", "node/containers /v/log/containers"]);
    }

    #[test]
    fn a_stand_in_has_the_entries_of_a_host_without_them() {
        let shown = mounts(&["journal"], &[("var", "log", "/l"), ("other", "", "/l/containers")]);
        assert_eq!(shown, ["node/host /l", "other /l/containers", "var/log/journal /l/journal", "node/pods /l/pods"]);
        assert_eq!(mounts(&["journal"], &[("var", "", "/v")]), ["var /v"]);
    }

    #[test]
    fn only_the_subpaths_of_pods_lead_to_the_node() {
        let shown = mounts(&["app"], &[("var/log", "pods", "/p"), ("var/log", "app", "/a")]);
        assert_eq!(shown, ["node/pods /p", "var/log/app /a"]);
    }
}
