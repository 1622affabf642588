//! Duties of PID 1 in a container. Every orphaned process becomes its child, and stays a zombie
//! until it is waited for. The shims of pods are such orphans.

use super::sys::{exec, signals};
use rustix::process::{Pid, Signal, WaitOptions};
use std::io;

/// Forks if this process is PID 1, and returns in the child.
///
/// The parent reaps orphans, forwards signals, and exits with the child's exit code. In any other
/// process the call does nothing. Call it in `main` after [`super::init`], before any thread is
/// started.
///
/// # Errors
/// When the program cannot fork.
pub fn serve_as_first_process() -> io::Result<()> {
    if std::process::id() != 1 {
        return Ok(());
    }
    // Blocked before the fork, so that no signal is lost in between.
    let mask = signals::block_all()?;
    match exec::fork()? {
        exec::Fork::Child => {
            // A terminal sends signals to its whole foreground group. The child would get them
            // twice if the parent were in it.
            signals::lead_foreground();
            mask.restore()
        }
        exec::Fork::Parent { child } => exec::exit_now(wait_for_all(child)),
    }
}

/// Reaps all children, and returns the exit code of `child` once it has ended.
fn wait_for_all(child: u32) -> i32 {
    let child = Pid::from_raw(child.cast_signed());
    loop {
        let signal = signals::next();
        if signal != Some(Signal::CHILD) {
            if let (Some(child), Some(signal)) = (child, signal) {
                // The child may have ended already.
                let _gone = rustix::process::kill_process(child, signal);
            }
            continue;
        }
        while let Ok(Some((pid, status))) = rustix::process::wait(WaitOptions::NOHANG) {
            if Some(pid) == child {
                return status.exit_status().unwrap_or(128 + status.terminating_signal().unwrap_or(0));
            }
        }
    }
}
