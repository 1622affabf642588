//! Reads the pod records of earlier releases, and writes records that 0.1.5 can read after a rollback.
//!
//! Releases up to 0.1.5 recorded no [`ShimVersion`]. Instead, they set a flag for each feature, in one of two files:
//!
//! | Release | Shim version | New in `sandbox.json` | New in `container.json` |
//! |---|---|---|---|
//! | 0.1.0 and 0.1.1 | 1 | | |
//! | 0.1.2 | 2 | | `is_resizable` |
//! | 0.1.3 | 3 | `isolation.mounts_images` | `is_pausable` |
//! | 0.1.4 | 4 | `sets_binary_variables` | |
//! | 0.1.5 | 5 | | `has_actions` |
//!
//! Each file therefore gives only a lower bound, and the shim's version is the highest of those bounds.

use super::cgroup::Cgroups;
use super::record::{Isolation, SandboxFile};
use super::shim_version::{Feature, ShimVersion};
use serde::{Deserialize, Serialize};
use std::mem;
use std::net::Ipv4Addr;
use steersman_domain::ports::{ExitCause, ExitRecord, SandboxOptions, SandboxSpec};

/// How a lost container's exit message starts in records that have no [`ExitCause`].
const LOST_MESSAGE: &str = "the exit status of the container is unknown";

/// The feature that `sets_binary_variables` stands for.
const BINARY_VARIABLES: Feature<'static> = Feature::BinaryVariable("");

/// The layout of `sandbox.json`.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredSandbox {
    spec: SandboxSpec,
    ip: Ipv4Addr,
    cgroups: Cgroups,
    log_max_bytes: u64,
    log_max_files: u32,
    #[serde(default)]
    released: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    isolation: Option<StoredIsolation>,
    #[serde(default)]
    sets_binary_variables: bool,
    #[serde(default)]
    shim_version: Option<ShimVersion>,
}

#[derive(Serialize, Deserialize)]
struct StoredIsolation {
    /// [`SandboxSpec::options`], in the place where every release reads them.
    options: SandboxOptions,
    lowest_service_port: u16,
    #[serde(default)]
    mounts_images: bool,
}

impl StoredSandbox {
    fn min_shim_version(&self) -> ShimVersion {
        if let Some(version) = self.shim_version {
            version
        } else if self.sets_binary_variables {
            BINARY_VARIABLES.first_version()
        } else if self.isolation.as_ref().is_some_and(|isolation| isolation.mounts_images) {
            Feature::ImageVolumes.first_version()
        } else {
            ShimVersion::FIRST
        }
    }
}

impl From<StoredSandbox> for SandboxFile {
    fn from(stored: StoredSandbox) -> Self {
        let shim_version = stored.min_shim_version();
        let StoredSandbox { mut spec, ip, cgroups, log_max_bytes, log_max_files, released, isolation, .. } = stored;
        let isolation = isolation.map(|isolation| {
            spec.options = isolation.options;
            Isolation { lowest_service_port: isolation.lowest_service_port }
        });
        SandboxFile { spec, ip, cgroups, log_max_bytes, log_max_files, released, isolation, shim_version }
    }
}

impl From<SandboxFile> for StoredSandbox {
    fn from(file: SandboxFile) -> Self {
        let SandboxFile { mut spec, ip, cgroups, log_max_bytes, log_max_files, released, isolation, shim_version } =
            file;
        let isolation = isolation.map(|isolation| StoredIsolation {
            options: mem::take(&mut spec.options),
            lowest_service_port: isolation.lowest_service_port,
            mounts_images: shim_version.supports(Feature::ImageVolumes),
        });
        StoredSandbox {
            spec,
            ip,
            cgroups,
            log_max_bytes,
            log_max_files,
            released,
            isolation,
            sets_binary_variables: shim_version.supports(BINARY_VARIABLES),
            shim_version: Some(shim_version),
        }
    }
}

/// The feature flags that a shim includes in each container's state, both on disk and in its responses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ShimFlags {
    is_resizable: bool,
    is_pausable: bool,
    has_actions: bool,
}

impl ShimFlags {
    /// The flags that this program's shims write.
    pub(super) const ALL: ShimFlags = ShimFlags { is_resizable: true, is_pausable: true, has_actions: true };

    /// Returns the earliest shim version that writes these flags.
    pub(super) fn min_shim_version(self) -> ShimVersion {
        if self.has_actions {
            Feature::Actions.first_version()
        } else if self.is_pausable {
            Feature::Pause.first_version()
        } else if self.is_resizable {
            Feature::Resize.first_version()
        } else {
            ShimVersion::FIRST
        }
    }
}

/// Sets the cause of a lost container's exit. Releases up to 0.1.5 recorded only a message.
pub(super) fn with_exit_cause(mut exit: ExitRecord) -> ExitRecord {
    if exit.signal == 9 && exit.message.starts_with(LOST_MESSAGE) {
        exit.cause = ExitCause::Lost;
    }
    exit
}

#[cfg(test)]
mod tests;
