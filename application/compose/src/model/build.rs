//! The keys `build` and `develop`.

use super::hook::Hook;
use super::keys::Keys;
use super::mounts::FileMount;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Build {
    /// An absolute path, or a URL.
    pub context: String,
    /// Relative to the context, or absolute. Exactly one of this and `dockerfile_inline` is set.
    pub dockerfile: Option<String>,
    pub dockerfile_inline: Option<String>,
    /// An argument that has no value anywhere is left out.
    pub args: BTreeMap<String, String>,
    pub target: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub tags: Vec<String>,
    pub platforms: Vec<String>,
    /// Absolute paths, URLs, or `service:NAME`.
    pub additional_contexts: BTreeMap<String, String>,
    pub cache_from: Vec<String>,
    pub cache_to: Vec<String>,
    pub no_cache: bool,
    pub pull: bool,
    pub network: Option<String>,
    pub extra_hosts: BTreeMap<String, Vec<String>>,
    /// In bytes.
    pub shm_size: Option<u64>,
    pub secrets: Vec<FileMount>,
    /// The path of each key by its id. The path is empty for the SSH agent.
    pub ssh: BTreeMap<String, String>,
    #[serde(skip)]
    pub keys: Keys,
}

#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Develop {
    pub watch: Vec<Watch>,
    #[serde(skip)]
    pub keys: Keys,
}

/// An entry of `develop.watch`.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Watch {
    pub path: PathBuf,
    pub action: WatchAction,
    /// The path in the container, which every action that syncs has.
    pub target: Option<String>,
    /// Patterns as in `.dockerignore`, relative to `path`.
    pub ignore: Vec<String>,
    pub include: Vec<String>,
    /// The command of `sync+exec`, which always has one.
    pub exec: Option<Hook>,
    pub initial_sync: bool,
    #[serde(skip)]
    pub keys: Keys,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum WatchAction {
    #[default]
    Rebuild,
    Restart,
    Sync,
    #[serde(rename = "sync+restart")]
    SyncRestart,
    #[serde(rename = "sync+exec")]
    SyncExec,
}
