//! The options that restrict a mount.

use super::InvalidRestriction;
use crate::{Container, PodSpec, Str};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The options of one mount. They are written as for `mount -o`, such as `noexec,mode=700`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MountOptions {
    /// If true, programs in the mount cannot be run.
    pub no_exec: bool,
    /// If true, set-user-ID bits have no effect.
    pub no_suid: bool,
    /// If true, device files cannot be opened.
    pub no_dev: bool,
    /// The permissions of the volume's directory.
    pub mode: Option<u32>,
    /// The owner of the volume's directory, or of the mounted file.
    pub user: Option<u32>,
    /// The group of the volume's directory, or of the mounted file.
    pub group: Option<u32>,
    /// Whether the submounts of a read-only mount are read-only too. This option has no text form.
    pub recursive_read_only: RecursiveReadOnly,
}

/// The values of a volume mount's `recursiveReadOnly`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecursiveReadOnly {
    /// Submounts stay writable.
    #[default]
    Disabled,
    /// Submounts are read-only if the runtime supports that.
    IfPossible,
    /// Submounts are read-only. If the runtime cannot enforce that, the container does not start.
    Enabled,
}

impl MountOptions {
    /// Applies one option, such as `noexec` or `uid=70`. Returns false if it is unknown or malformed.
    #[must_use]
    pub fn set(&mut self, option: &str) -> bool {
        let id = |text: &str| text.parse::<u32>().ok().filter(|id| i32::try_from(*id).is_ok());
        let (slot, value) = match option.split_once('=') {
            Some(("mode", text)) => (&mut self.mode, u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o7777)),
            Some(("uid", text)) => (&mut self.user, id(text)),
            Some(("gid", text)) => (&mut self.group, id(text)),
            Some(_) | None => return self.set_flag(option),
        };
        *slot = value;
        value.is_some()
    }

    fn set_flag(&mut self, option: &str) -> bool {
        match option {
            "noexec" | "exec" => self.no_exec = option == "noexec",
            "nosuid" | "suid" => self.no_suid = option == "nosuid",
            "nodev" | "dev" => self.no_dev = option == "nodev",
            _ => return false,
        }
        true
    }

    /// Returns whether the options change the mode or the owner of a file.
    pub fn changes_permissions(&self) -> bool {
        self.mode.is_some() || self.user.is_some() || self.group.is_some()
    }

    /// Returns whether a runtime that cannot apply the options must refuse the container.
    pub fn is_required(&self) -> bool {
        let has_flags = self.no_exec || self.no_suid || self.no_dev;
        has_flags || self.changes_permissions() || self.recursive_read_only == RecursiveReadOnly::Enabled
    }
}

impl fmt::Display for MountOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags = [(self.no_exec, "noexec"), (self.no_suid, "nosuid"), (self.no_dev, "nodev")];
        let mut options: Vec<String> =
            flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, name)| name.to_owned()).collect();
        options.extend(self.mode.map(|mode| format!("mode={mode:o}")));
        options.extend(self.user.map(|user| format!("uid={user}")));
        options.extend(self.group.map(|group| format!("gid={group}")));
        f.write_str(&options.join(","))
    }
}

/// Parses the value of [`MOUNT_OPTIONS`](super::MOUNT_OPTIONS).
pub(super) fn parse(text: &str) -> Option<BTreeMap<Str, MountOptions>> {
    let written: BTreeMap<Str, Str> = serde_json::from_str(text).ok()?;
    let mut mounts = BTreeMap::new();
    for (path, list) in written {
        let mut options = MountOptions::default();
        if !list.split(',').all(|option| options.set(option)) {
            return None;
        }
        mounts.insert(path, options);
    }
    Some(mounts)
}

/// Returns the options for each of a container's mounts, combining the annotation with the Kubernetes fields.
pub(super) fn of_container(
    spec: &PodSpec,
    container: &Container,
    annotated: &BTreeMap<Str, MountOptions>,
    is_project: bool,
) -> Result<BTreeMap<Str, MountOptions>, InvalidRestriction> {
    let mut mounts = BTreeMap::new();
    for mount in &container.volume_mounts {
        let volume = spec.volumes.iter().find(|volume| volume.name == mount.name);
        let mut options = annotated.get(&mount.mount_path).copied().unwrap_or_default();
        if !mount.bind_mount_options.as_slice().iter().all(|option| options.set_flag(option)) {
            return Err(InvalidRestriction::new("bindMountOptions", "may list only noexec, nosuid and nodev"));
        }
        let empty_dir = volume.and_then(|volume| volume.empty_dir.as_ref());
        options.mode = options.mode.or_else(|| empty_dir?.extra.parse("mode"));
        let is_bind_mount = is_project && volume.is_some_and(|volume| volume.host_path.is_some());
        options.recursive_read_only = match mount.recursive_read_only.as_str() {
            // Docker makes a read-only bind mount recursively read-only by default.
            "" if is_bind_mount && mount.read_only => RecursiveReadOnly::IfPossible,
            "" | "Disabled" => RecursiveReadOnly::Disabled,
            "IfPossible" => RecursiveReadOnly::IfPossible,
            _ => RecursiveReadOnly::Enabled,
        };
        if options != MountOptions::default() {
            mounts.insert(mount.mount_path.clone(), options);
        }
    }
    Ok(mounts)
}
