//! The record of the parts of a container's root, which outlasts the container and the agent.

use crate::layout;
use crate::process::record;
use crate::process::wire::Launch;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use steersman_domain::inspection::Account;

/// `root-NAME.json`: the last attempt to start a container.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct RootFile {
    /// The directories of the image, the top one first.
    pub(super) layers: Vec<PathBuf>,
    /// The changes to the image, if they outlast the container.
    pub(super) changes: Option<PathBuf>,
    pub(super) mounts: Vec<Mount>,
    pub(super) working_dir: PathBuf,
    /// The first word of the command.
    pub(super) program: String,
    /// The value of `PATH`.
    pub(super) search_path: String,
    pub(super) user: Option<Account>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Mount {
    pub(super) target: PathBuf,
    /// `None` if the host does not see the files.
    pub(super) source: Option<PathBuf>,
    pub(super) sub_path: PathBuf,
}

impl RootFile {
    pub(super) fn read(pod: &Path, container: &str) -> Option<Self> {
        record::read_json(&layout::root_file(pod, container)).ok()?
    }
}

/// Records the root of a container that is about to start. A process has the files of the host, and gets no record.
pub(in crate::process::agent) fn remember(pod: &Path, launch: &Launch) {
    let Some(image) = &launch.image else { return };
    let mut mounts = Vec::new();
    for mount in &launch.mounts {
        let is_mounted_by_shim = image.memory_volumes.iter().any(|(source, _)| *source == mount.source);
        let source = if is_mounted_by_shim { None } else { Some(mount.source.clone()) };
        mounts.push(Mount { target: mount.target.clone(), source, sub_path: mount.sub_path.clone() });
    }
    let credentials = &launch.credentials;
    let groups = credentials.groups.iter().flatten().copied().chain(credentials.group).collect();
    let search_path = launch.env.iter().find(|(name, _)| name == "PATH").map(|(_, value)| value.clone());
    let root = RootFile {
        layers: image.layers.clone(),
        changes: image.kept.as_ref().map(|kept| kept.join(layout::CHANGES)),
        mounts,
        working_dir: launch.working_dir.clone().unwrap_or_default(),
        program: launch.command.first().cloned().unwrap_or_default(),
        search_path: search_path.unwrap_or_default(),
        user: credentials.user.map(|id| Account { id, groups }),
    };
    if let Err(error) = record::write_json(&layout::root_file(pod, &launch.name), &root, false) {
        tracing::debug!(container = %launch.name, %error, "failed to record a container's root filesystem");
    }
}
