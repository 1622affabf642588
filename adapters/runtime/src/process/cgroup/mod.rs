//! Control groups (cgroups): resource limits, out-of-memory counts, and killing all processes of a
//! container at once.
//!
//! `detect` finds out where cgroups can be created on this host. It supports version 1, version 2,
//! and the hybrid mode, in which version 1 has the controllers and version 2 is only used to kill and to pause.
//! `group` creates and uses the cgroups of one container, `pod` those of a whole pod, and `settings` has the files
//! that both write. `freezer` pauses a container.
//!
//! ```text
//! ROOT/pod-UID               the limits of the pod; it is also charged for the memory that ended containers leave
//! ROOT/pod-UID/NAME-ATTEMPT  the limits and the processes of a container
//! ROOT/shim-UID              the shim, in version 2 only. It must not take from the limits of the pod
//! ```
//!
//! Shims of releases up to 0.1.2 are in `ROOT/pod-UID/shim`, and give their pod only a weight.

mod detect;
mod freezer;
mod group;
mod pod;
mod settings;

pub(super) use detect::{Detected, detect};
pub(super) use freezer::Freezer;
pub(super) use group::Group;
pub(super) use pod::{join_shim_group, limit_pod, pod_groups, remove_groups};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::fs::{self, File};
use std::path::PathBuf;

/// The resource controllers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Controller {
    Cpu,
    Memory,
    Pids,
}

impl Controller {
    pub(super) const ALL: [Controller; 3] = [Controller::Cpu, Controller::Memory, Controller::Pids];

    /// Returns the kernel's name of the controller.
    pub(super) fn name(self) -> &'static str {
        match self {
            Controller::Cpu => "cpu",
            Controller::Memory => "memory",
            Controller::Pids => "pids",
        }
    }
}

impl fmt::Display for Controller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A cgroup hierarchy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hierarchy {
    /// The runtime's own cgroup, the parent of those of pods.
    pub(super) root: PathBuf,
    /// True if the hierarchy is version 2.
    pub(super) unified: bool,
    /// The available controllers.
    pub(super) controllers: Vec<Controller>,
}

/// All usable hierarchies of this host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cgroups {
    pub(super) hierarchies: Vec<Hierarchy>,
}

impl Cgroups {
    /// Returns whether a resource can be limited.
    pub(super) fn can_limit(&self, controller: Controller) -> bool {
        self.hierarchies.iter().any(|h| h.controllers.contains(&controller))
    }
}

/// A shared lock on the cgroups of a runtime, which other runtimes may use too. The last holder removes
/// those that have no pods.
#[derive(Debug)]
pub(super) struct Roots(Vec<(PathBuf, File)>);

impl Roots {
    pub(super) fn hold(cgroups: &Cgroups) -> Self {
        let locked = |root: &PathBuf| File::open(root).ok().filter(|file| file.try_lock_shared().is_ok());
        Roots(cgroups.hierarchies.iter().filter_map(|h| Some((h.root.clone(), locked(&h.root)?))).collect())
    }
}

impl Drop for Roots {
    fn drop(&mut self) {
        for (root, _) in self.0.iter().filter(|(_, file)| file.try_lock().is_ok()) {
            let _has_pods = fs::remove_dir(root);
        }
    }
}
