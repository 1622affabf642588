//! Tests of the process runtime with real processes.
//!
//! Tests of mounts, other users and limits need root and are skipped without it. Tests of
//! unprivileged behaviour rerun themselves as an ordinary user if they are started as root. Pods
//! run `/bin/sh`, or `program.rs`, a separate binary, for sockets.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used)]

mod adoption;
mod conformance;
mod fixture;
mod identity;
mod lifecycle;
mod limits;
mod logs;
mod pauses;
mod ports;
mod unprivileged;
mod volumes;
