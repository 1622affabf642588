//! System calls without a safe interface. Most get one here. Those whose safety depends on the state of
//! the whole process are `unsafe fn`, and the shim says at each call why that state holds.

pub(super) mod exec;
pub(super) mod namespaces;
pub(super) mod readable;
pub(super) mod seccomp;
pub(super) mod signals;
