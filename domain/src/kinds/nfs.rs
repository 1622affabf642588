//! Volumes of type `nfs`.

use crate::Str;
use serde::{Deserialize, Serialize};

/// A directory that an NFS server exports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct NfsVolumeSource {
    /// Path of the directory on the server.
    pub path: Str,
    /// If true, the directory is mounted read-only.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    /// Name or address of the server.
    pub server: Str,
}

impl NfsVolumeSource {
    /// Creates a source that is mounted for reading and writing.
    pub fn new(server: &str, path: &str) -> Self {
        NfsVolumeSource { path: path.into(), read_only: false, server: server.into() }
    }
}
