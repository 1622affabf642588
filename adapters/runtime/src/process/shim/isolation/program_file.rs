//! Protects the shim's own program from containers.
//!
//! An image can name `/proc/self/exe` as its interpreter. It then runs the host's file, and can open
//! that file through the mount from which the shim was started.

use super::tree::{READ_ONLY, copy_of_host};
use crate::id_map::IdMap;
use crate::process::sys::namespaces::unshare;
use rustix::fs::StatVfsMountFlags;
use rustix::thread::UnshareFlags;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::process::CommandExt as _;

/// Enters the user namespace of containers, and starts this program again from a read-only mount,
/// unless it is on one. Call it while the process has no state.
pub(in crate::process::shim) fn restart_read_only() -> io::Result<()> {
    // After a restart, the process has the privileges of its namespace and needs no other.
    let ids = IdMap::detect();
    ids.enter()?;
    if rustix::fs::statvfs("/proc/self/exe")?.f_flag.contains(StatVfsMountFlags::RDONLY) {
        return Ok(());
    }
    if ids != IdMap::Host {
        unshare(UnshareFlags::NEWNS)?;
    }
    let program = copy_of_host(std::env::current_exe()?, READ_ONLY)?;
    let mut command = std::process::Command::new(format!("/proc/self/fd/{}", program.as_raw_fd()));
    let mut args = std::env::args_os();
    Err(command.arg0(args.next().unwrap_or_default()).args(args).exec())
}
