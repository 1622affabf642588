//! Stub of the process runtime for systems other than Linux. Its errors say what is missing.

#[path = "config.rs"]
mod config;

pub use config::{OpenError, ProcessConfig, UsageSource};
use std::ffi::OsString;
use std::process::ExitCode;

/// The process runtime, which needs Linux: subreapers, cgroups, seccomp user notification, and all
/// of 127.0.0.0/8 on loopback.
#[derive(Debug)]
pub struct ProcessRuntime {
    _private: (),
}

impl ProcessRuntime {
    /// Always returns an error.
    pub async fn open(_config: ProcessConfig) -> Result<Self, OpenError> {
        Err(OpenError::Unsupported(
            "process pods need Linux (subreapers, cgroups, seccomp user notification): use another runtime class, or \
                run steer in a Linux machine",
        ))
    }
}

/// Returns an empty list, since no pod runs as a process on this system.
///
/// # Errors
/// Never.
pub fn claimed_addresses() -> std::io::Result<Vec<std::net::Ipv4Addr>> {
    Ok(Vec::new())
}

/// Does nothing, since this system has no such scores.
pub fn protect_from_oom_killer() {}

/// Does nothing, since there are no shims on this system.
pub fn init() {}

/// Does nothing, since there are no shims on this system that could become zombies.
///
/// # Errors
/// Never.
pub fn serve_as_first_process() -> std::io::Result<()> {
    Ok(())
}

/// Fails, since there are no shims on this system.
pub fn shim_main(_args: Vec<OsString>) -> ExitCode {
    ExitCode::FAILURE
}
