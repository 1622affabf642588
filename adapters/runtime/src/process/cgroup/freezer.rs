//! The freezer of a cgroup of version 2. Its processes stop once their current system call has ended.

use super::settings::at;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

const FREEZE: &str = "cgroup.freeze";

/// The freezer of a container. Dropping it thaws the container.
#[derive(Debug)]
pub(in crate::process) struct Freezer(PathBuf);

impl Freezer {
    /// Returns the freezer of a cgroup. Kernels before 5.2 have none.
    pub(super) fn of(dir: &Path) -> Option<Self> {
        dir.join(FREEZE).exists().then(|| Freezer(dir.to_owned()))
    }

    /// Begins to stop the processes.
    pub(in crate::process) fn freeze(&self) -> io::Result<()> {
        let file = self.0.join(FREEZE);
        fs::write(&file, "1").map_err(|error| at(&file, &error))
    }

    /// Returns whether all processes have stopped. A cgroup that was removed has none.
    pub(in crate::process) fn is_frozen(&self) -> bool {
        match fs::read_to_string(self.0.join("cgroup.events")) {
            Ok(events) => events.lines().any(|line| line == "frozen 1"),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }
}

impl Drop for Freezer {
    fn drop(&mut self) {
        let _has_ended = fs::write(self.0.join(FREEZE), "0");
    }
}
