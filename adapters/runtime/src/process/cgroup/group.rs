//! The cgroups of one container, one in each hierarchy of the host.

mod resize;

use super::{Cgroups, Controller, Hierarchy};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use steersman_domain::ports::Limits;

/// Period of CPU quotas in microseconds: the kernel's default.
const CPU_PERIOD_US: i64 = 100_000;

/// The cgroups of one container.
#[derive(Debug)]
pub(in crate::process) struct Group {
    /// Directory, and whether the hierarchy is version 2.
    dirs: Vec<(PathBuf, bool)>,
    memory: Option<PathBuf>,
}

impl Group {
    /// Creates the cgroups of a container, and sets its weight and limits.
    ///
    /// A version 1 hierarchy is used only if it has a limit to enforce, since joining costs time.
    /// Version 2 is always used, since it can kill all processes at once. Limits without a
    /// controller are skipped; the node reports them.
    pub(in crate::process) fn create(cgroups: &Cgroups, pod: &str, name: &str, limits: &Limits) -> io::Result<Self> {
        let mut group = Group { dirs: Vec::new(), memory: None };
        for hierarchy in &cgroups.hierarchies {
            let wanted: Vec<(Controller, Setting)> = hierarchy
                .controllers
                .iter()
                .flat_map(|c| settings(*c, hierarchy.unified, limits).into_iter().map(|s| (*c, s)))
                .collect();
            if !hierarchy.unified && wanted.is_empty() {
                continue;
            }
            if let Err(error) = group.add(hierarchy, pod, name, &wanted) {
                group.remove();
                return Err(error);
            }
        }
        Ok(group)
    }

    fn add(
        &mut self,
        hierarchy: &Hierarchy,
        pod: &str,
        name: &str,
        wanted: &[(Controller, Setting)],
    ) -> io::Result<()> {
        let pod_dir = pod_group(hierarchy, pod);
        let dir = pod_dir.join(name);
        let with_path =
            |path: &Path, error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        fs::create_dir_all(&dir).map_err(|e| with_path(&dir, e))?;
        self.dirs.push((dir.clone(), hierarchy.unified));
        if hierarchy.unified {
            for controller in &hierarchy.controllers {
                let control = pod_dir.join("cgroup.subtree_control");
                fs::write(&control, format!("+{controller}")).map_err(|e| with_path(&control, e))?;
            }
        }
        if hierarchy.controllers.contains(&Controller::Memory) {
            self.memory = Some(dir.clone());
        }
        for (_, setting) in wanted {
            let path = dir.join(setting.file);
            match fs::write(&path, &setting.value) {
                Ok(()) => {}
                Err(_) if setting.optional => {}
                Err(error) => return Err(with_path(&path, error)),
            }
        }
        Ok(())
    }

    /// Returns the files through which a process joins, by writing `0` to each.
    pub(in crate::process) fn procs_files(&self) -> io::Result<Vec<File>> {
        self.dirs.iter().map(|(dir, _)| OpenOptions::new().write(true).open(dir.join("cgroup.procs"))).collect()
    }

    /// Returns whether every process of the container is in a cgroup, so that `kill` and `is_empty`
    /// are exact.
    pub(in crate::process) fn tracks_processes(&self) -> bool {
        !self.dirs.is_empty()
    }

    /// Sends SIGKILL to all processes.
    pub(in crate::process) fn kill(&self) {
        let killed = self.dirs.iter().any(|(dir, v2)| *v2 && fs::write(dir.join("cgroup.kill"), "1").is_ok());
        if !killed {
            for member in self.members() {
                kill_process(member);
            }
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
        let Some((dir, _)) = self.dirs.iter().find(|(_, v2)| *v2).or_else(|| self.dirs.first()) else {
            return Vec::new();
        };
        let text = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).filter(|pid| *pid != 0).collect()
    }

    /// Returns how many processes the kernel has killed for exceeding the memory limit.
    pub(in crate::process) fn oom_kills(&self) -> u64 {
        let Some(dir) = &self.memory else { return 0 };
        ["memory.events", "memory.oom_control"]
            .iter()
            .filter_map(|file| fs::read_to_string(dir.join(file)).ok())
            .flat_map(|text| text.lines().map(str::to_owned).collect::<Vec<_>>())
            .filter_map(|line| line.strip_prefix("oom_kill ")?.trim().parse::<u64>().ok())
            .sum()
    }

    /// Removes the cgroups. Returns true if none is left.
    pub(in crate::process) fn remove(&self) -> bool {
        // All are tried, even if one fails.
        self.dirs.iter().filter(|(dir, _)| !remove_dir(dir)).count() == 0
    }
}

/// Sets the weight of a pod's cgroup to the total request of its running containers. Cgroups
/// compete only with their siblings, so the weights of containers count only within their pod.
pub(in crate::process) fn set_pod_weight(cgroups: &Cgroups, pod: &str, cpu_request_milli: i64) -> io::Result<()> {
    for hierarchy in cgroups.hierarchies.iter().filter(|h| h.controllers.contains(&Controller::Cpu)) {
        let (file, value) = cpu_weight(hierarchy.unified, cpu_request_milli);
        let path = pod_group(hierarchy, pod).join(file);
        fs::write(&path, value).map_err(|e| io::Error::new(e.kind(), format!("{}: {e}", path.display())))?;
    }
    Ok(())
}

/// Returns the cgroups of a pod, one in each hierarchy.
pub(in crate::process) fn pod_groups(cgroups: &Cgroups, pod: &str) -> Vec<(PathBuf, bool)> {
    cgroups.hierarchies.iter().map(|h| (pod_group(h, pod), h.unified)).collect()
}

/// Kills the remaining processes of a pod and removes its cgroups. Returns true if none is left.
pub(in crate::process) fn remove_groups(cgroups: &Cgroups, pod: &str) -> bool {
    let mut all = true;
    for (dir, _) in pod_groups(cgroups, pod) {
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() {
                if fs::write(path.join("cgroup.kill"), "1").is_err() {
                    let text = fs::read_to_string(path.join("cgroup.procs")).unwrap_or_default();
                    text.lines().filter_map(|l| l.parse().ok()).for_each(kill_process);
                }
                all &= remove_dir(&path);
            }
        }
        all &= remove_dir(&dir);
    }
    all
}

fn pod_group(hierarchy: &Hierarchy, pod: &str) -> PathBuf {
    hierarchy.root.join(format!("pod-{pod}"))
}

/// Removes a cgroup and its children, which a privileged container may have created.
fn remove_dir(dir: &Path) -> bool {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_dir(&entry.path());
        }
    }
    fs::remove_dir(dir).is_ok() || !dir.exists()
}

fn kill_process(pid: u32) {
    if let Some(pid) = rustix::process::Pid::from_raw(pid.cast_signed()).filter(|p| p.as_raw_pid() > 1) {
        // The process may have ended already.
        let _gone = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
    }
}

/// A file of a cgroup and its value.
#[derive(Debug, PartialEq, Eq)]
struct Setting {
    file: &'static str,
    value: String,
    /// Not all kernels have this file.
    optional: bool,
}

/// Returns the file and value for a CPU weight, as Kubernetes computes it: 1024 shares per core,
/// and the minimum without a request.
fn cpu_weight(unified: bool, request_milli: i64) -> (&'static str, String) {
    let shares = request_milli.saturating_mul(1024).saturating_div(1000).clamp(2, 262_144);
    match unified {
        true => ("cpu.weight", (1 + (shares - 2) * 9999 / 262_142).to_string()),
        false => ("cpu.shares", shares.to_string()),
    }
}

/// Returns the settings for the limits of one controller.
fn settings(controller: Controller, unified: bool, limits: &Limits) -> Vec<Setting> {
    let required = |file: &'static str, value: String| Setting { file, value, optional: false };
    let optional = |file: &'static str, value: String| Setting { file, value, optional: true };
    let mut list = Vec::new();
    match controller {
        Controller::Cpu => {
            let (file, weight) = cpu_weight(unified, limits.cpu_request_milli);
            list.push(required(file, weight));
            // The kernel rejects quotas below 1 ms.
            let quota = limits.cpu_limit_milli.saturating_mul(CPU_PERIOD_US / 1000).max(1000);
            if limits.cpu_limit_milli > 0 && unified {
                list.push(required("cpu.max", format!("{quota} {CPU_PERIOD_US}")));
            } else if limits.cpu_limit_milli > 0 {
                list.push(required("cpu.cfs_period_us", CPU_PERIOD_US.to_string()));
                list.push(required("cpu.cfs_quota_us", quota.to_string()));
            }
        }
        Controller::Memory if limits.memory_limit_bytes > 0 => {
            let bytes = limits.memory_limit_bytes.to_string();
            if unified {
                list.push(required("memory.max", bytes));
                list.push(optional("memory.swap.max", "0".to_owned()));
                list.push(optional("memory.oom.group", "1".to_owned()));
            } else {
                list.push(required("memory.limit_in_bytes", bytes.clone()));
                list.push(optional("memory.memsw.limit_in_bytes", bytes));
            }
        }
        Controller::Pids if limits.pids_limit > 0 => list.push(required("pids.max", limits.pids_limit.to_string())),
        Controller::Memory | Controller::Pids => {}
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits =
        Limits { cpu_request_milli: 500, cpu_limit_milli: 1500, memory_limit_bytes: 1 << 20, pids_limit: 7 };

    fn shown(controller: Controller, unified: bool) -> Vec<(&'static str, String)> {
        settings(controller, unified, &LIMITS).into_iter().map(|s| (s.file, s.value)).collect()
    }

    #[test]
    fn limits_use_the_files_of_each_cgroup_version() {
        assert_eq!(
            shown(Controller::Cpu, false),
            [
                ("cpu.shares", "512".into()),
                ("cpu.cfs_period_us", "100000".into()),
                ("cpu.cfs_quota_us", "150000".to_owned())
            ]
        );
        assert_eq!(
            shown(Controller::Cpu, true),
            [("cpu.weight", "20".to_owned()), ("cpu.max", "150000 100000".to_owned())]
        );
        assert_eq!(shown(Controller::Memory, false)[0], ("memory.limit_in_bytes", "1048576".to_owned()));
        assert_eq!(shown(Controller::Memory, true)[0], ("memory.max", "1048576".to_owned()));
        assert_eq!(shown(Controller::Pids, true), [("pids.max", "7".to_owned())]);
        let nothing = |controller| settings(controller, false, &Limits::default()).is_empty();
        assert!(nothing(Controller::Memory) && nothing(Controller::Pids));
    }

    #[test]
    fn containers_without_a_request_have_the_least_weight() {
        assert_eq!(cpu_weight(false, 0), ("cpu.shares", "2".to_owned()));
        assert_eq!(cpu_weight(true, 0), ("cpu.weight", "1".to_owned()));
    }

    #[test]
    fn pods_have_the_weight_of_their_requests_in_both_versions() {
        let dir = tempfile::tempdir().unwrap();
        let tree = |name: &str, unified| Hierarchy {
            root: dir.path().join(name),
            unified,
            controllers: vec![Controller::Cpu],
        };
        let cgroups = Cgroups { hierarchies: vec![tree("v1", false), tree("v2", true)] };
        let weights = |pod: &str, milli: i64| {
            for tree in ["v1", "v2"] {
                fs::create_dir_all(dir.path().join(tree).join(format!("pod-{pod}"))).unwrap();
            }
            set_pod_weight(&cgroups, pod, milli).unwrap();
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
}
