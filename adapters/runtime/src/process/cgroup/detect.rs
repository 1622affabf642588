//! Detects where cgroups can be created, by trying it.

use super::freezer::has_freezer;
use super::{Cgroups, Controller, Hierarchy};
use std::fs;
use std::path::{Path, PathBuf};

/// Rounds of moving processes out of a cgroup. One that forks meanwhile leaves its child behind.
const MAX_MOVES: u32 = 3;
/// The name of the controller of version 1 that pauses processes.
const FREEZER: &str = "freezer";

/// The result of the detection.
#[derive(Clone, Debug, Default)]
pub(in crate::process) struct Detected {
    pub(in crate::process) cgroups: Cgroups,
    /// Unavailable controllers, with the reason.
    pub(in crate::process) missing: Vec<(Controller, String)>,
}

/// A mounted cgroup hierarchy, and the cgroup of this process in it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Tree {
    mount: PathBuf,
    unified: bool,
    /// Controllers of a version 1 hierarchy. Empty for version 2, where the cgroup lists them.
    controllers: Vec<Controller>,
    current: PathBuf,
}

/// Creates the cgroup `parent` in every useful hierarchy, and reports which resources can be
/// limited.
pub(in crate::process) fn detect(parent: &str) -> Detected {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let current = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let mut found = detect_in(&trees(&mounts, &current), parent);
    let hierarchies = &mut found.cgroups.hierarchies;
    // Each hierarchy slows the start of a container, so this one is used only where no other can pause.
    if !hierarchies.iter().any(|hierarchy| has_freezer(&hierarchy.root))
        && let Some(freezer) = freezer_hierarchy(&mounts, &current, parent)
    {
        hierarchies.insert(0, freezer);
    }
    found
}

/// Creates the cgroup `parent` in the hierarchy of version 1 that has the freezer. That limits no resource, so the
/// hierarchy has no controllers.
fn freezer_hierarchy(mounts: &str, current: &str, parent: &str) -> Option<Hierarchy> {
    for line in mounts.lines() {
        let mut fields = line.split(' ').skip(1);
        let (Some(mount), Some("cgroup"), Some(options)) = (fields.next(), fields.next(), fields.next()) else {
            continue;
        };
        if options.split(',').any(|option| option == FREEZER) {
            let current = current_group(current, FREEZER);
            let tree = Tree { mount: PathBuf::from(mount), unified: false, controllers: Vec::new(), current };
            return detect_v1(&tree, parent).ok().map(|(hierarchy, _)| hierarchy);
        }
    }
    None
}

fn detect_in(trees: &[Tree], parent: &str) -> Detected {
    let mut found = Detected::default();
    let mut reasons: Vec<(Controller, String)> = Vec::new();
    for tree in trees {
        let result = if tree.unified { detect_v2(tree, parent) } else { detect_v1(tree, parent) };
        match result {
            Ok((hierarchy, problems)) => {
                reasons.extend(problems);
                found.cgroups.hierarchies.push(hierarchy);
            }
            Err(reason) if tree.unified => {
                reasons.extend(Controller::ALL.map(|c| (c, absence(tree, c).unwrap_or_else(|| reason.clone()))));
            }
            Err(reason) => reasons.extend(tree.controllers.iter().map(|c| (*c, reason.clone()))),
        }
    }
    for controller in Controller::ALL.into_iter().filter(|c| !found.cgroups.can_limit(*c)) {
        let reason = reasons.iter().find(|(c, _)| *c == controller).map(|(_, reason)| reason.clone());
        found
            .missing
            .push((controller, reason.unwrap_or_else(|| format!("the {controller} controller is not mounted"))));
    }
    found
}

/// Returns the cgroup of this process in the hierarchy of a controller. The empty name stands for version 2.
fn current_group(current: &str, controller: &str) -> PathBuf {
    for line in current.lines() {
        let mut parts = line.splitn(3, ':').skip(1);
        if let (Some(names), Some(path)) = (parts.next(), parts.next())
            && names.split(',').any(|name| name == controller)
        {
            return PathBuf::from(path);
        }
    }
    PathBuf::from("/")
}

/// Returns the hierarchies with relevant controllers. Version 2 comes last.
fn trees(mounts: &str, current: &str) -> Vec<Tree> {
    let mut found: Vec<Tree> = Vec::new();
    for line in mounts.lines() {
        let mut fields = line.split(' ').skip(1);
        let (Some(mount), Some(kind), Some(options)) = (fields.next(), fields.next(), fields.next()) else { continue };
        let controllers: Vec<_> =
            Controller::ALL.into_iter().filter(|c| options.split(',').any(|option| option == c.name())).collect();
        let unified = kind == "cgroup2";
        if unified || (kind == "cgroup" && !controllers.is_empty()) {
            let controllers = if unified { Vec::new() } else { controllers };
            let current = current_group(current, controllers.first().map_or("", |first| first.name()));
            found.push(Tree { mount: PathBuf::from(mount), unified, controllers, current });
        }
    }
    found.sort_by_key(|tree| tree.unified);
    found
}

/// Returns possible parents of the runtime's cgroup, in order of preference: the root cgroup if it
/// is writable, then the parent of our own cgroup, then our own cgroup, if a service manager has
/// delegated them.
fn candidates(tree: &Tree) -> Vec<PathBuf> {
    let current = tree.mount.join(tree.current.strip_prefix("/").unwrap_or(&tree.current));
    let mut list = vec![tree.mount.clone()];
    list.extend(current.parent().filter(|p| p.starts_with(&tree.mount)).map(Path::to_path_buf));
    list.push(current);
    list.dedup();
    list
}

fn create_root(candidate: &Path, parent: &str) -> Result<PathBuf, String> {
    let root = candidate.join(parent);
    fs::create_dir_all(&root).map_err(|e| format!("{}: {e}", root.display()))?;
    // A cgroup that another user left there is useless: pods need cgroups below it.
    rustix::fs::access(&root, rustix::fs::Access::WRITE_OK).map_err(|e| format!("{}: {e}", root.display()))?;
    Ok(root)
}

type Outcome = Result<(Hierarchy, Vec<(Controller, String)>), String>;

fn detect_v1(tree: &Tree, parent: &str) -> Outcome {
    let mut reason = String::new();
    for candidate in candidates(tree) {
        match create_root(&candidate, parent) {
            Ok(root) => {
                return Ok((Hierarchy { root, unified: false, controllers: tree.controllers.clone() }, Vec::new()));
            }
            Err(error) => reason = error,
        }
    }
    Err(format!("cannot create cgroups ({reason}): run steer as root, or delegate the cgroups to its user"))
}

fn detect_v2(tree: &Tree, parent: &str) -> Outcome {
    let mut best: Option<(Hierarchy, Vec<(Controller, String)>)> = None;
    let mut reason = String::new();
    vacate_namespace_root(tree);
    for candidate in candidates(tree) {
        let root = match create_root(&candidate, parent) {
            Ok(root) => root,
            Err(error) => {
                reason = error;
                continue;
            }
        };
        if let Err(error) = may_join(tree, &root) {
            reason = error;
            continue;
        }
        let mut problems = Vec::new();
        let mut controllers = Vec::new();
        for controller in Controller::ALL {
            match enable(&candidate, &root, controller) {
                Ok(()) => controllers.push(controller),
                Err(problem) => problems.push((controller, absence(tree, controller).unwrap_or(problem))),
            }
        }
        let better = best.as_ref().is_none_or(|(h, _)| h.controllers.len() < controllers.len());
        if better {
            best = Some((Hierarchy { root, unified: true, controllers }, problems));
        }
        if best.as_ref().is_some_and(|(h, _)| h.controllers.len() == Controller::ALL.len()) {
            break;
        }
    }
    best.ok_or_else(|| {
        format!(
            "cannot create cgroups ({reason}): run steer as root, or with `systemd-run --user --scope -p Delegate=yes \
             steer up`; if steer runs in a container, start the container with --privileged"
        )
    })
}

/// Returns why not even the top of a version 2 hierarchy has a controller, if that is so.
fn absence(tree: &Tree, controller: Controller) -> Option<String> {
    if lists(&tree.mount.join("cgroup.controllers"), controller) {
        return None;
    }
    Some(match is_host_root(&tree.mount) {
        true => format!(
            "the {controller} controller is not available in this kernel: on the kernel command line, replace any \
             cgroup_disable={controller} with cgroup_enable={controller} (Raspberry Pi: /boot/firmware/cmdline.txt)"
        ),
        false => format!("the {controller} controller is not available in this container: enable it on the host"),
    })
}

/// Returns whether a file of a cgroup names a controller.
fn lists(file: &Path, controller: Controller) -> bool {
    fs::read_to_string(file).is_ok_and(|names| names.split_whitespace().any(|name| name == controller.name()))
}

/// Moves all processes to a child if this one is in the root of a cgroup namespace, as in a
/// container. Unlike the root of the host, it cannot pass on controllers while it has processes.
fn vacate_namespace_root(tree: &Tree) {
    if tree.current != Path::new("/") || !has_own_processes(&tree.mount) {
        return;
    }
    let child = tree.mount.join("init");
    if fs::create_dir_all(&child).is_err() {
        return;
    }
    for _ in 0..MAX_MOVES {
        for pid in fs::read_to_string(tree.mount.join("cgroup.procs")).unwrap_or_default().lines() {
            // The process may have ended. One that stays is reported with the controllers.
            let _not_moved = fs::write(child.join("cgroup.procs"), pid);
        }
    }
}

/// Returns whether our processes can be moved there. Version 2 also requires write access to the
/// common ancestor.
fn may_join(tree: &Tree, root: &Path) -> Result<(), String> {
    let current = tree.mount.join(tree.current.strip_prefix("/").unwrap_or(&tree.current));
    let common = root.ancestors().find(|a| current.starts_with(a)).unwrap_or(&tree.mount);
    let procs = common.join("cgroup.procs");
    rustix::fs::access(&procs, rustix::fs::Access::WRITE_OK).map_err(|error| format!("{}: {error}", procs.display()))
}

/// Enables a version 2 controller for the children of `root`. Every ancestor must enable it, too.
fn enable(candidate: &Path, root: &Path, controller: Controller) -> Result<(), String> {
    let mut chain: Vec<&Path> = root.ancestors().take_while(|a| a.starts_with(candidate)).collect();
    chain.reverse();
    for group in chain {
        if !lists(&group.join("cgroup.controllers"), controller) {
            return Err(format!(
                "the {controller} controller is not available in {}: delegate it (systemd: Delegate=yes)",
                group.display()
            ));
        }
        let control = group.join("cgroup.subtree_control");
        if !lists(&control, controller) {
            // The kernel would accept `cpu` and `pids`, and then refuse every process below the cgroup.
            if has_own_processes(group) {
                return Err(format!(
                    "{} already contains processes: start steer in a child cgroup (systemd: DelegateSubgroup=main)",
                    group.display()
                ));
            }
            fs::write(&control, format!("+{controller}")).map_err(|error| {
                format!("cannot enable the {controller} controller below {}: {error}", group.display())
            })?;
        }
    }
    Ok(())
}

/// The root of the host is the only cgroup without a type.
fn is_host_root(group: &Path) -> bool {
    !group.join("cgroup.type").exists()
}

/// Returns whether a cgroup has processes, unless it is the root of the host.
fn has_own_processes(group: &Path) -> bool {
    !is_host_root(group) && fs::read(group.join("cgroup.procs")).is_ok_and(|procs| !procs.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HYBRID: &str = "tmpfs /sys/fs/cgroup tmpfs rw 0 0\n\
        cgroup /sys/fs/cgroup/cpu,cpuacct cgroup rw,relatime,cpu,cpuacct 0 0\n\
        cgroup /sys/fs/cgroup/cpuset cgroup rw,relatime,cpuset 0 0\n\
        cgroup2 /sys/fs/cgroup/unified cgroup2 rw,relatime 0 0\n\
        cgroup /sys/fs/cgroup/memory cgroup rw,relatime,memory 0 0\n";

    #[test]
    fn a_mixed_host_has_its_limits_in_version_1_and_version_2_last() {
        let found = trees(HYBRID, "4:memory:/job/7\n2:cpu,cpuacct:/\n0::/\n");
        let shown: Vec<_> = found
            .iter()
            .map(|t| (t.mount.to_str().unwrap(), t.controllers.clone(), t.current.to_str().unwrap()))
            .collect();
        assert_eq!(
            shown,
            [
                ("/sys/fs/cgroup/cpu,cpuacct", vec![Controller::Cpu], "/"),
                ("/sys/fs/cgroup/memory", vec![Controller::Memory], "/job/7"),
                ("/sys/fs/cgroup/unified", vec![], "/"),
            ]
        );
        let memory = candidates(&found[1]);
        let shown: Vec<_> = memory.iter().map(|p| p.to_str().unwrap()).collect();
        assert_eq!(shown, ["/sys/fs/cgroup/memory", "/sys/fs/cgroup/memory/job", "/sys/fs/cgroup/memory/job/7"]);
    }

    #[test]
    fn the_freezer_of_version_1_is_a_hierarchy_without_controllers() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(freezer_hierarchy(HYBRID, "0::/\n", "steersman"), None);
        let mounts = format!("{HYBRID}cgroup {} cgroup rw,freezer 0 0\n", dir.path().display());
        let expected = Hierarchy { root: dir.path().join("steersman"), unified: false, controllers: vec![] };
        assert_eq!(freezer_hierarchy(&mounts, "7:freezer:/\n0::/\n", "steersman"), Some(expected));
    }

    #[test]
    fn the_root_cgroup_is_its_own_only_candidate() {
        let tree = &trees("c /cg cgroup2 rw 0 0", "0::/")[0];
        assert_eq!(candidates(tree), [PathBuf::from("/cg"), PathBuf::from("/cg/")][..1]);
    }

    #[test]
    fn available_v2_controllers_are_enabled_for_children() {
        let dir = tempfile::tempdir().unwrap();
        let parent = dir.path().join("steersman");
        fs::create_dir(&parent).unwrap();
        fs::write(dir.path().join("cgroup.procs"), "").unwrap();
        for group in [dir.path(), &parent] {
            fs::write(group.join("cgroup.controllers"), "memory pids").unwrap();
            fs::write(group.join("cgroup.subtree_control"), "pids").unwrap();
        }
        let tree = Tree { mount: dir.path().into(), unified: true, controllers: vec![], current: "/".into() };
        let (hierarchy, problems) = detect_v2(&tree, "steersman").unwrap();
        assert_eq!(hierarchy.controllers, [Controller::Memory, Controller::Pids]);
        // The kernel would add the values. An ordinary file keeps only the last write.
        assert_eq!(fs::read_to_string(parent.join("cgroup.subtree_control")).unwrap(), "+pids");
        assert_eq!(problems.len(), 1);
        assert!(problems[0].1.contains("cpu controller is not available"), "{problems:?}");
    }

    #[test]
    fn no_controller_is_enabled_below_a_cgroup_with_processes() {
        let dir = tempfile::tempdir().unwrap();
        for (file, text) in [("type", "domain"), ("procs", "7\n"), ("controllers", "cpu"), ("subtree_control", "")] {
            fs::write(dir.path().join(format!("cgroup.{file}")), text).unwrap();
        }
        let tree = Tree { mount: dir.path().into(), unified: true, controllers: vec![], current: "/".into() };
        let (hierarchy, problems) = detect_v2(&tree, "steersman").unwrap();
        // The kernel would also remove the process from the root, and the controller would be enabled.
        assert_eq!(fs::read_to_string(dir.path().join("init/cgroup.procs")).unwrap(), "7");
        assert!(
            hierarchy.controllers.is_empty() && problems[0].1.contains("already contains processes"),
            "{problems:?}"
        );
        assert_eq!(fs::read_to_string(dir.path().join("cgroup.subtree_control")).unwrap(), "");
    }

    #[test]
    fn missing_controllers_name_their_remedy() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("cgroup.controllers"), "cpu pids").unwrap();
        let trees = [Tree { mount: dir.path().into(), unified: true, controllers: vec![], current: "/".into() }];
        let reasons = || detect_in(&trees, "steersman").missing.into_iter().map(|(_, reason)| reason).collect();
        // Without `cgroup.procs`, nothing can be moved, as for a user in a login session.
        let unprivileged: Vec<String> = reasons();
        assert!(unprivileged[0].contains("systemd-run --user --scope"), "{unprivileged:?}");
        assert!(unprivileged[1].contains("cgroup_disable=memory"), "{unprivileged:?}");
        fs::write(dir.path().join("cgroup.procs"), "7\n").unwrap();
        fs::write(dir.path().join("steersman/cgroup.controllers"), "cpu pids").unwrap();
        let as_root = reasons();
        assert!(matches!(&as_root[..], [memory] if memory.contains("cgroup_disable=memory")), "{as_root:?}");
        assert!(!dir.path().join("init").exists(), "the processes of a host stay where they are");
        fs::write(dir.path().join("cgroup.type"), "domain").unwrap();
        assert!(reasons().iter().any(|reason| reason.contains("not available in this container")));
    }

    #[test]
    fn a_delegated_cgroup_is_used_if_the_root_is_not_writable() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("user/session")).unwrap();
        // A file in place of the directory simulates missing permissions, since root can write
        // everywhere.
        fs::write(dir.path().join("steersman"), "").unwrap();
        let tree = Tree {
            mount: dir.path().into(),
            unified: false,
            controllers: vec![Controller::Pids],
            current: "/user/session".into(),
        };
        let (hierarchy, _) = detect_v1(&tree, "steersman").unwrap();
        assert_eq!(hierarchy.root, dir.path().join("user/steersman"));
        let tree = Tree { unified: true, controllers: vec![], ..tree };
        let error = detect_v2(&tree, "steersman").unwrap_err();
        assert!(error.contains("cgroup.procs"), "processes cannot be moved there: {error}");
        fs::write(dir.path().join("user/session/cgroup.procs"), "").unwrap();
        assert_eq!(detect_v2(&tree, "steersman").unwrap().0.root, dir.path().join("user/session/steersman"));
    }
}
