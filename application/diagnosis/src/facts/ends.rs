//! The meaning of the code, the reason and the times with which a container has ended.

use steersman_domain::compose::STOPPED;

/// A process that a signal has killed has the number of the signal plus this as its exit code.
const SIGNAL_BASE: i32 = 128;
const LAST_SIGNAL: i32 = 31;
const SIGKILL: i32 = 9;
pub(crate) const SIGSEGV: i32 = 11;
const SIGTERM: i32 = 15;

/// The reasons for an end that the node has caused, and not the container.
pub(crate) const ENDED_BY_NODE: &[&str] = &["Unknown", "ContainerStatusUnknown", "AgentStopped", "Replaced", STOPPED];

/// Returns the signal that has killed a process with this exit code.
pub(crate) fn signal_of(code: i32) -> Option<i32> {
    code.checked_sub(SIGNAL_BASE).filter(|signal| (1..=LAST_SIGNAL).contains(signal))
}

/// Returns whether an exit code is that of a program which has obeyed its stop signal, or was killed after it.
pub(crate) fn looks_stopped(code: i32) -> bool {
    code == 0 || matches!(signal_of(code), Some(SIGKILL | SIGTERM))
}
