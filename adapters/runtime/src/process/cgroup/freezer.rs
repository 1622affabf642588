//! The freezer of a cgroup, in both versions.
//!
//! A process that version 1 has frozen does not even end by SIGKILL. So code that kills the members of a cgroup must
//! then call [`thaw_killed`].

use super::settings::at;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The files of a freezer, and their values.
#[derive(Debug)]
struct Interface {
    control: &'static str,
    freeze: &'static str,
    thaw: &'static str,
    state: &'static str,
    /// The line in `state` once all processes have stopped.
    frozen: &'static str,
}

static VERSION_1: Interface =
    Interface { control: "freezer.state", freeze: "FROZEN", thaw: "THAWED", state: "freezer.state", frozen: "FROZEN" };
/// Kernels before 5.2 lack these files.
static VERSION_2: Interface =
    Interface { control: "cgroup.freeze", freeze: "1", thaw: "0", state: "cgroup.events", frozen: "frozen 1" };

fn interface_of(dir: &Path) -> Option<&'static Interface> {
    [&VERSION_2, &VERSION_1].into_iter().find(|interface| dir.join(interface.control).exists())
}

/// Returns whether a cgroup can be frozen.
pub(super) fn has_freezer(dir: &Path) -> bool {
    interface_of(dir).is_some()
}

/// Lets the processes of a cgroup end after SIGKILL. They run no more code of their own, so a pause still holds.
pub(super) fn thaw_killed(dir: &Path) {
    let control = dir.join(VERSION_1.control);
    if control.exists() {
        let _was_removed = fs::write(control, VERSION_1.thaw);
    }
}

/// The freezer of a container. Dropping it thaws the container.
#[derive(Debug)]
pub(in crate::process) struct Freezer {
    dir: PathBuf,
    interface: &'static Interface,
}

impl Freezer {
    pub(super) fn of(dir: &Path) -> Option<Self> {
        interface_of(dir).map(|interface| Freezer { dir: dir.to_owned(), interface })
    }

    /// Begins to stop the processes.
    pub(in crate::process) fn freeze(&self) -> io::Result<()> {
        let file = self.dir.join(self.interface.control);
        fs::write(&file, self.interface.freeze).map_err(|error| at(&file, &error))
    }

    /// Returns whether all processes have stopped. A cgroup that was removed has none.
    pub(in crate::process) fn is_frozen(&self) -> bool {
        match fs::read_to_string(self.dir.join(self.interface.state)) {
            Ok(state) => state.lines().any(|line| line == self.interface.frozen),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }
}

impl Drop for Freezer {
    fn drop(&mut self) {
        let _has_ended = fs::write(self.dir.join(self.interface.control), self.interface.thaw);
    }
}
