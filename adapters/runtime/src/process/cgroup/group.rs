//! The cgroups of one container, one in each hierarchy of the host.

use super::freezer::{Freezer, thaw_killed};
use super::pod::{kill_process, pod_group, remove_dir};
use super::settings::{CPU_QUOTA, apply, at};
use super::{Cgroups, Controller, Hierarchy};
use std::fs::{self, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use steersman_domain::ports::Limits;

/// The cgroups of one container.
#[derive(Debug)]
pub(in crate::process) struct Group {
    /// Its directory in each hierarchy that it uses.
    dirs: Vec<(PathBuf, Hierarchy)>,
}

/// Returns whether a container needs a cgroup in a hierarchy. Joining one costs time.
///
/// Version 2 can kill all processes at once. Every container has a weight, and its memory counts for its pod even
/// without a limit.
fn is_needed(hierarchy: &Hierarchy, limits: &Limits) -> bool {
    hierarchy.unified || hierarchy.controllers != [Controller::Pids] || limits.pids_limit > 0
}

/// Returns the cgroup at or below `dir` that contains a process.
fn cgroup_of(pid: u32, dir: &Path) -> Option<PathBuf> {
    if fs::read_to_string(dir.join("cgroup.procs")).ok()?.lines().any(|line| line.parse() == Ok(pid)) {
        return Some(dir.to_owned());
    }
    let children = fs::read_dir(dir).ok()?.flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    children.into_iter().find_map(|child| cgroup_of(pid, &child.path()))
}

impl Group {
    /// Creates the cgroups of a container, and sets its weight and limits.
    pub(in crate::process) fn create(cgroups: &Cgroups, pod: &str, name: &str, limits: &Limits) -> io::Result<Self> {
        let mut group = Group { dirs: Vec::new() };
        let mut needed = cgroups.hierarchies.iter().filter(|hierarchy| is_needed(hierarchy, limits));
        let added = needed.try_for_each(|hierarchy| group.add(hierarchy, pod, name));
        if let Err(error) = added.and_then(|()| group.set_limits(limits)) {
            group.remove();
            return Err(error);
        }
        Ok(group)
    }

    fn add(&mut self, hierarchy: &Hierarchy, pod: &str, name: &str) -> io::Result<()> {
        let pod_dir = pod_group(hierarchy, pod);
        let dir = pod_dir.join(name);
        fs::create_dir_all(&dir).map_err(|error| at(&dir, &error))?;
        self.dirs.push((dir.clone(), hierarchy.clone()));
        // The shim's umask would hide the limits from users other than root, and runtimes size their heaps by them.
        fs::set_permissions(&dir, Permissions::from_mode(0o755)).map_err(|error| at(&dir, &error))?;
        if hierarchy.unified {
            let control = pod_dir.join("cgroup.subtree_control");
            for controller in &hierarchy.controllers {
                fs::write(&control, format!("+{controller}")).map_err(|error| at(&control, &error))?;
            }
        }
        Ok(())
    }

    /// Sets the weight and the limits, also while the container runs.
    pub(in crate::process) fn set_limits(&self, limits: &Limits) -> io::Result<()> {
        for (dir, hierarchy) in &self.dirs {
            apply(hierarchy, dir, limits)?;
            if hierarchy.unified && hierarchy.controllers.contains(&Controller::Memory) && limits.memory_limit_bytes > 0
            {
                // The kernel then kills the whole container, and not one of its processes.
                let _optional = fs::write(dir.join("memory.oom.group"), "1");
            }
        }
        Ok(())
    }

    /// Returns the files through which a process joins, by writing `0` to each.
    pub(in crate::process) fn procs_files(&self) -> io::Result<Vec<File>> {
        self.dirs.iter().map(|(dir, _)| OpenOptions::new().write(true).open(dir.join("cgroup.procs"))).collect()
    }

    /// Like [`Self::procs_files`], for a command that runs beside the container's main process. A container that starts
    /// containers of its own moves that process to a child cgroup, and version 2 then admits no process to the parent.
    pub(in crate::process) fn procs_files_beside(&self, pid: u32) -> io::Result<Vec<File>> {
        let open = |(dir, hierarchy): &(PathBuf, Hierarchy)| {
            let nested = if hierarchy.unified { cgroup_of(pid, dir) } else { None };
            OpenOptions::new().write(true).open(nested.as_ref().unwrap_or(dir).join("cgroup.procs"))
        };
        self.dirs.iter().map(open).collect()
    }

    /// Returns whether every process of the container is in a cgroup, so that `kill` and `is_empty`
    /// are exact.
    pub(in crate::process) fn tracks_processes(&self) -> bool {
        !self.dirs.is_empty()
    }

    /// Returns the freezer of the container.
    pub(in crate::process) fn freezer(&self) -> Option<Freezer> {
        // Version 2 comes last, and is preferred.
        self.dirs.iter().rev().find_map(|(dir, _)| Freezer::of(dir))
    }

    /// Sends SIGKILL to all processes.
    pub(in crate::process) fn kill(&self) {
        let killed = self.dirs.iter().any(|(dir, h)| h.unified && fs::write(dir.join("cgroup.kill"), "1").is_ok());
        if !killed {
            for member in self.members() {
                kill_process(member);
            }
        }
        for (dir, _) in &self.dirs {
            thaw_killed(dir);
        }
    }

    /// Returns whether no process is left.
    pub(in crate::process) fn is_empty(&self) -> bool {
        self.members().is_empty()
    }

    /// Returns all processes.
    pub(in crate::process) fn members(&self) -> Vec<u32> {
        // All hierarchies have the same members, so one is enough. If version 2 exists, it is
        // always used.
        let Some((dir, _)) = self.dirs.iter().find(|(_, h)| h.unified).or_else(|| self.dirs.first()) else {
            return Vec::new();
        };
        let text = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).filter(|pid| *pid != 0).collect()
    }

    /// Returns how many processes the kernel has killed for exceeding the memory limit.
    pub(in crate::process) fn oom_kills(&self) -> u64 {
        let Some((dir, _)) = self.dirs.iter().find(|(_, h)| h.controllers.contains(&Controller::Memory)) else {
            return 0;
        };
        ["memory.events", "memory.oom_control"]
            .iter()
            .filter_map(|file| fs::read_to_string(dir.join(file)).ok())
            .flat_map(|text| text.lines().map(str::to_owned).collect::<Vec<_>>())
            .filter_map(|line| line.strip_prefix("oom_kill ")?.trim().parse::<u64>().ok())
            .sum()
    }

    /// Removes the cgroups. Returns true if none is left.
    pub(in crate::process) fn remove(&self) -> bool {
        for (dir, hierarchy) in &self.dirs {
            if !hierarchy.unified && hierarchy.controllers.contains(&Controller::Cpu) {
                // Version 1 refuses a pod a lower quota than that of a child, even for a while after its removal.
                let _has_none = fs::write(dir.join(CPU_QUOTA), "-1");
            }
        }
        // All are tried, even if one fails.
        self.dirs.iter().filter(|(dir, _)| !remove_dir(dir)).count() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::super::remove_groups;
    use super::*;

    #[test]
    fn members_are_killed_one_by_one_where_the_kernel_cannot_kill_a_group() {
        let parent = format!("steersman-unit-{}", std::process::id());
        let mut cgroups = super::super::detect(&parent).cgroups;
        cgroups.hierarchies.retain(|h| !h.unified && h.controllers.contains(&Controller::Pids));
        let Some(root) = cgroups.hierarchies.first().map(|h| h.root.clone()) else { return };
        let limits = Limits { pids_limit: 9, ..Limits::default() };
        let group = Group::create(&cgroups, "u", "app-0", &limits).unwrap();
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        for mut join in group.procs_files().unwrap() {
            std::io::Write::write_all(&mut join, child.id().to_string().as_bytes()).unwrap();
        }
        assert!(group.tracks_processes() && !group.is_empty());
        assert_eq!(fs::read_to_string(root.join("pod-u/app-0/pids.max")).unwrap().trim(), "9");
        group.kill();
        let status = child.wait().unwrap();
        assert_eq!(std::os::unix::process::ExitStatusExt::signal(&status), Some(9));
        assert!(group.is_empty() && group.remove() && remove_groups(&cgroups, "u"));
        for hierarchy in super::super::detect(&parent).cgroups.hierarchies {
            fs::remove_dir(hierarchy.root).unwrap();
        }
    }

    #[test]
    fn a_cgroup_that_version_1_has_frozen_is_thawed_by_a_kill_and_with_its_pod() {
        let dir = tempfile::tempdir().unwrap();
        let hierarchy = Hierarchy { root: dir.path().to_owned(), unified: false, controllers: Vec::new() };
        let cgroups = Cgroups { hierarchies: vec![hierarchy] };
        let group = Group::create(&cgroups, "u", "app-0", &Limits::default()).unwrap();
        assert!(group.freezer().is_none());
        let state = dir.path().join("pod-u/app-0/freezer.state");
        fs::write(&state, "FREEZING\n").unwrap();
        let freezer = group.freezer().unwrap();
        assert!(!freezer.is_frozen());
        for is_shim_lost in [false, true] {
            freezer.freeze().unwrap();
            assert!(freezer.is_frozen());
            if is_shim_lost {
                // Unlike a cgroup, a directory with files stays.
                assert!(!remove_groups(&cgroups, "u"));
            } else {
                group.kill();
            }
            assert_eq!(fs::read_to_string(&state).unwrap(), "THAWED");
        }
    }

    #[test]
    fn cgroups_are_created_only_where_needed() {
        let dir = tempfile::tempdir().unwrap();
        let tree = |name: &str, unified, controllers| Hierarchy { root: dir.path().join(name), unified, controllers };
        let cgroups = Cgroups {
            hierarchies: vec![
                tree("cpu", false, vec![Controller::Cpu]),
                tree("memory", false, vec![Controller::Memory]),
                tree("pids", false, vec![Controller::Pids]),
                tree("unified", true, vec![]),
            ],
        };
        let limits = Limits { memory_limit_bytes: 4096, ..Limits::default() };
        let group = Group::create(&cgroups, "u1", "app-0", &limits).unwrap();
        let weight = fs::read_to_string(dir.path().join("cpu/pod-u1/app-0/cpu.shares")).unwrap();
        assert_eq!(weight, "2", "a container without a request has the least weight");
        assert!(!dir.path().join("pids").exists());
        assert_eq!(fs::read_to_string(dir.path().join("memory/pod-u1/app-0/memory.limit_in_bytes")).unwrap(), "4096");
        assert!(dir.path().join("unified/pod-u1/app-0").exists());
        fs::write(dir.path().join("memory/pod-u1/app-0/memory.oom_control"), "under_oom 0\noom_kill 3\n").unwrap();
        assert_eq!(group.oom_kills(), 3);
        fs::write(dir.path().join("unified/pod-u1/app-0/cgroup.procs"), "12\n0\n34\n").unwrap();
        assert_eq!(group.members(), [12, 34]);
    }

    #[test]
    fn memory_is_counted_without_a_limit() {
        let dir = tempfile::tempdir().unwrap();
        let memory = Hierarchy { root: dir.path().into(), unified: false, controllers: vec![Controller::Memory] };
        let group = Group::create(&Cgroups { hierarchies: vec![memory] }, "u", "app-0", &Limits::default()).unwrap();
        assert!(group.tracks_processes() && dir.path().join("pod-u/app-0").exists());
    }
}
