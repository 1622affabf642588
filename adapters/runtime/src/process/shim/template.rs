//! The template: one process per node, from which the shims of container pods are forked.
//!
//! A shim that is started as a program relocates its own copy of the program's data, which takes
//! several milliseconds and more memory than the shim itself needs. Forked shims share one copy.
//!
//! The standard input is a socket from the agent. Each message has the name of a pod's directory,
//! and a pipe for the shim's report. The template ends with the agent, and its shims go on.

use super::isolation;
use super::start;
use crate::process::sys::{exec, signals};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use steersman_network::descriptors;

/// Longest name of a file.
const NAME_MAX: usize = 255;

/// Forks a shim for each request, until the agent closes its socket.
pub(super) fn run(pods: &Path) -> io::Result<()> {
    let prepared = isolation::restart_read_only();
    rustix::thread::set_name(c"steer-template")?;
    signals::set_automatic_reaping(true);
    let mut name = [0; NAME_MAX];
    while let (length, Some(report)) = descriptors::receive(rustix::stdio::stdin(), &mut name)? {
        let mut report = File::from(report);
        if let Err(error) = &prepared {
            // The next request goes to a new template, which tries again.
            return write!(report, "{error}");
        }
        match exec::fork() {
            Ok(exec::Fork::Parent { .. }) => {}
            Ok(exec::Fork::Child) => {
                signals::set_automatic_reaping(false);
                start::run(&pods.join(OsStr::from_bytes(&name[..length])), report)
            }
            Err(error) => drop(write!(report, "cannot fork: {error}")),
        }
    }
    Ok(())
}
