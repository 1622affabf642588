//! Port for the directories of persistent volumes on a node.

use super::{PodStream, RuntimeError};
use std::path::Path;

/// Directories on a node that outlive pods, agents and restarts. Each is created once and only
/// removed on request.
///
/// A name is a single path segment (letters, digits, `-`, `_` and `.`, not starting with a dot).
/// Other names fail with [`RuntimeError::Refused`], so that nothing outside the root is accessed.
/// All calls are idempotent. Dropping a future leaves the outcome unknown.
#[async_trait::async_trait]
pub trait VolumeDirectories: Send + Sync {
    /// Returns the root; each directory is `root/name`.
    fn root(&self) -> &Path;

    /// Returns whether a directory exists.
    async fn exists(&self, name: &str) -> Result<bool, RuntimeError>;

    /// Creates an empty directory; an existing one stays unchanged.
    async fn make(&self, name: &str) -> Result<(), RuntimeError>;

    /// Removes a directory with its contents; succeeds if it does not exist.
    async fn remove(&self, name: &str) -> Result<(), RuntimeError>;

    /// Returns the names of the directories that hold files, in order. The default has none.
    async fn list(&self) -> Result<Vec<String>, RuntimeError> {
        Ok(Vec::new())
    }

    /// Opens a stream whose output is a directory as a tar archive with gzip. It ends with 0, or with
    /// 1 if files have changed meanwhile. The default refuses.
    async fn pack(&self, _name: &str) -> Result<PodStream, RuntimeError> {
        Err(without_files())
    }

    /// Opens a stream whose input is such an archive. Only a whole one replaces the directory, and
    /// the former directory stays under another name. The default refuses.
    async fn unpack(&self, _name: &str) -> Result<PodStream, RuntimeError> {
        Err(without_files())
    }
}

fn without_files() -> RuntimeError {
    RuntimeError::Refused("the volumes of this node have no files to save or restore".into())
}

/// Returns whether a text is a valid directory name: see [`VolumeDirectories`].
pub fn is_directory_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= 253
        && !name.starts_with('.')
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'))
}
