//! The cgroups of a whole pod and of its shim, one in each hierarchy of the host.

use super::freezer::thaw_killed;
use super::settings::{CPU_QUOTA, apply, at, cpu_weight};
use super::{Cgroups, Controller, Hierarchy};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use steersman_domain::ports::Limits;

pub(super) fn pod_group(hierarchy: &Hierarchy, pod: &str) -> PathBuf {
    hierarchy.root.join(format!("pod-{pod}"))
}

fn shim_group(hierarchy: &Hierarchy, pod: &str) -> PathBuf {
    hierarchy.root.join(format!("shim-{pod}"))
}

/// Returns the cgroups of a pod, one in each hierarchy.
pub(in crate::process) fn pod_groups(cgroups: &Cgroups, pod: &str) -> Vec<(PathBuf, bool)> {
    cgroups.hierarchies.iter().map(|h| (pod_group(h, pod), h.unified)).collect()
}

/// Moves the calling shim to a cgroup beside that of its pod, so that stopping the agent's service does not stop the
/// shim.
pub(in crate::process) fn join_shim_group(cgroups: &Cgroups, pod: &str) {
    for hierarchy in cgroups.hierarchies.iter().filter(|h| h.unified) {
        let dir = shim_group(hierarchy, pod);
        // If this fails, only that independence is lost.
        let _ignored = fs::create_dir_all(&dir).and_then(|()| fs::write(dir.join("cgroup.procs"), "0"));
    }
}

/// Sets the weight and the limits of a pod, and creates its cgroups if they are missing. Cgroups compete only with
/// their siblings, so the weights of containers count only within their pod.
pub(in crate::process) fn limit_pod(cgroups: &Cgroups, pod: &str, limits: &Limits) -> io::Result<()> {
    for hierarchy in &cgroups.hierarchies {
        let has_cpu = hierarchy.controllers.contains(&Controller::Cpu);
        if !has_cpu && !hierarchy.controllers.contains(&Controller::Memory) {
            continue;
        }
        let dir = pod_group(hierarchy, pod);
        fs::create_dir_all(&dir).map_err(|error| at(&dir, &error))?;
        match apply(hierarchy, &dir, limits) {
            // Version 1 refuses a quota above that of an ancestor, such as the container in which the node runs. The
            // quota of that ancestor then limits the pod.
            Err(error) if has_cpu && !hierarchy.unified && error.kind() == io::ErrorKind::InvalidInput => {
                let quota = dir.join(CPU_QUOTA);
                fs::write(&quota, "-1").map_err(|error| at(&quota, &error))?;
                apply(hierarchy, &dir, &Limits { cpu_limit_milli: 0, ..*limits })?;
            }
            applied => applied?,
        }
        if has_cpu && hierarchy.unified {
            // The shim works for its pod, which must not gain a larger share by flooding its log.
            let (file, weight) = cpu_weight(true, limits.cpu_request_milli);
            let _has_no_group = fs::write(shim_group(hierarchy, pod).join(file), weight);
        }
    }
    Ok(())
}

/// Kills the remaining processes of a pod and removes its cgroups. Returns true if none is left.
pub(in crate::process) fn remove_groups(cgroups: &Cgroups, pod: &str) -> bool {
    let mut all = true;
    for hierarchy in &cgroups.hierarchies {
        let dir = pod_group(hierarchy, pod);
        let containers = fs::read_dir(&dir).into_iter().flatten().flatten().map(|entry| entry.path());
        for group in containers.chain([shim_group(hierarchy, pod)]).filter(|path| path.is_dir()) {
            if fs::write(group.join("cgroup.kill"), "1").is_err() {
                let text = fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
                text.lines().filter_map(|l| l.parse().ok()).for_each(kill_process);
            }
            // The shim may have died during a pause.
            thaw_killed(&group);
            all &= remove_dir(&group);
        }
        all &= remove_dir(&dir);
    }
    all
}

/// Removes a cgroup and its children, which a privileged container may have created.
pub(super) fn remove_dir(dir: &Path) -> bool {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_dir(&entry.path());
        }
    }
    fs::remove_dir(dir).is_ok() || !dir.exists()
}

pub(super) fn kill_process(pid: u32) {
    if let Some(pid) = rustix::process::Pid::from_raw(pid.cast_signed()).filter(|p| p.as_raw_pid() > 1) {
        // The process may have ended already.
        let _gone = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn both_versions(dir: &Path) -> Cgroups {
        let tree = |name: &str, unified| Hierarchy {
            root: dir.join(name),
            unified,
            controllers: vec![Controller::Cpu, Controller::Memory],
        };
        Cgroups { hierarchies: vec![tree("v1", false), tree("v2", true)] }
    }

    #[test]
    fn pods_have_the_weight_of_their_requests_in_both_versions() {
        let dir = tempfile::tempdir().unwrap();
        let cgroups = both_versions(dir.path());
        let weights = |pod: &str, cpu_request_milli: i64| {
            limit_pod(&cgroups, pod, &Limits { cpu_request_milli, ..Limits::default() }).unwrap();
            ["v1/pod-{}/cpu.shares", "v2/pod-{}/cpu.weight"].map(|file| {
                let text = fs::read_to_string(dir.path().join(file.replace("{}", pod))).unwrap();
                text.parse::<i64>().unwrap()
            })
        };
        let [large, large_v2] = weights("a", 900);
        let [small, small_v2] = weights("b", 100);
        assert_eq!((large / small, large_v2 / small_v2), (9, 9));
    }

    #[test]
    fn the_shim_has_the_weight_of_its_pod_and_none_of_its_limits() {
        let dir = tempfile::tempdir().unwrap();
        let cgroups = both_versions(dir.path());
        join_shim_group(&cgroups, "a");
        let limits = Limits { cpu_request_milli: 500, cpu_limit_milli: 500, memory_limit_bytes: 4096, pids_limit: 0 };
        limit_pod(&cgroups, "a", &limits).unwrap();
        for (file, expected) in [
            ("v1/pod-a/memory.limit_in_bytes", Some("4096")),
            ("v1/pod-a/cpu.cfs_quota_us", Some("50000")),
            ("v2/pod-a/memory.max", Some("4096")),
            ("v2/pod-a/cpu.max", Some("50000 100000")),
            ("v2/pod-a/memory.oom.group", None),
            ("v2/shim-a/cgroup.procs", Some("0")),
            ("v2/shim-a/cpu.weight", Some("20")),
            ("v2/shim-a/memory.max", None),
        ] {
            assert_eq!(fs::read_to_string(dir.path().join(file)).ok().as_deref(), expected, "{file}");
        }
    }
}
