//! The errors of devices.

use std::io;
use std::path::{Path, PathBuf};
use steersman_domain::Str;
use steersman_domain::ports::RuntimeError;

/// The reason why a device is not offered, or a container does not get it.
#[derive(Debug, thiserror::Error)]
pub(in crate::process) enum DeviceError {
    #[error("{}: {source}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("{} is neither a device nor a directory that contains devices", .0.display())]
    NotADevice(PathBuf),
    #[error("{} is not a CDI file: {reason}", path.display())]
    InvalidCdi { path: PathBuf, reason: String },
    #[error("no CDI file defines a device of kind {0}: generate one with the vendor's tool")]
    UnknownKind(String),
    #[error(
        "the node does not have {amount} of {resource} free: wait for another container to exit, or see its condition \
         Devices"
    )]
    NoneFree { resource: Str, amount: i64 },
    #[error("no CDI file defines the device {0}")]
    UnknownCdiDevice(String),
    #[error("the device plugin for {resource} failed: {reason}")]
    Plugin { resource: Str, reason: String },
    #[error("the node no longer offers {0}: add it to --devices, or recreate the pod")]
    Withdrawn(Str),
    #[error("the device {} is meant to be read-only, which the node cannot enforce", .0.display())]
    ReadOnly(PathBuf),
    #[error("cannot record the devices of a pod: {0}")]
    Record(io::Error),
}

impl From<DeviceError> for RuntimeError {
    fn from(error: DeviceError) -> Self {
        match error {
            DeviceError::Withdrawn(_) | DeviceError::ReadOnly(_) => RuntimeError::Refused(error.to_string()),
            _ => RuntimeError::Unavailable(error.to_string()),
        }
    }
}

/// Fails if a device's cgroup permissions, such as `rm`, do not allow writing. Empty permissions allow everything.
pub(super) fn check_writable(device: &Path, permissions: &str) -> Result<(), DeviceError> {
    if permissions.is_empty() || permissions.contains('w') { Ok(()) } else { Err(DeviceError::ReadOnly(device.into())) }
}
