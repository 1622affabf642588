//! System calls without a safe interface. All `unsafe` code of the crate is in this module.

pub(super) mod exec;
pub(super) mod namespaces;
pub(super) mod readable;
pub(super) mod seccomp;
pub(super) mod signals;
