//! Volumes of type `nfs`.

use crate::Str;
use serde::Deserialize;

/// A directory that an NFS server exports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct NfsVolumeSource {
    /// Name or address of the server.
    pub server: Str,
    /// Path of the directory on the server.
    pub path: Str,
    /// If true, the directory is mounted read-only.
    pub read_only: bool,
}
