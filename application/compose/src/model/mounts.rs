//! The volumes, files and devices in a container.

use super::keys::Keys;
use serde::Serialize;

/// An entry of a service's `volumes`.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Mount {
    #[serde(rename = "type")]
    pub kind: MountKind,
    /// The absolute path of a bind mount, the key of a volume, or an image. An anonymous volume has none.
    pub source: Option<String>,
    /// Without `.`, `..` and a final slash.
    pub target: String,
    pub read_only: bool,
    pub bind: BindOptions,
    pub volume: VolumeOptions,
    pub tmpfs: TmpfsOptions,
    #[serde(skip)]
    pub keys: Keys,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum MountKind {
    #[default]
    Volume,
    Bind,
    Tmpfs,
    Image,
    Npipe,
    Cluster,
}

#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct BindOptions {
    /// Whether a missing source is created as a directory, as for every short form.
    pub create_host_path: bool,
    pub propagation: Option<String>,
    /// `z` or `Z`.
    pub selinux: Option<String>,
    #[serde(skip)]
    pub keys: Keys,
}

#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct VolumeOptions {
    /// Whether a new volume starts empty, and not with the image's files.
    pub nocopy: bool,
    pub subpath: Option<String>,
    #[serde(skip)]
    pub keys: Keys,
}

#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct TmpfsOptions {
    /// In bytes.
    pub size: Option<u64>,
    pub mode: Option<u32>,
    #[serde(skip)]
    pub keys: Keys,
}

/// An entry of the `secrets` or `configs` of a service, or of the `secrets` of a build.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct FileMount {
    /// The key of the top-level entry.
    pub source: String,
    /// The absolute path in the container. For a build, the id of the secret.
    pub target: String,
    pub uid: Option<String>,
    pub gid: Option<String>,
    pub mode: Option<u32>,
    #[serde(skip)]
    pub keys: Keys,
}

/// An entry of `devices`.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Device {
    /// A path of the host, or the name of a CDI device.
    pub source: String,
    pub target: String,
    /// Letters of `rwm`.
    pub permissions: String,
    #[serde(skip)]
    pub keys: Keys,
}
