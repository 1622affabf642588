//! Port for a node's persistent volume directories.

use super::{PodStream, Round, RoundRequest, RuntimeError, Standby, VolumeUsage};
use crate::Time;
use crate::volume_files::{Inventory, Place, Swap};
use std::path::Path;

/// Directories on a node that outlive pods, agents and restarts. Each is created once and only
/// removed on request.
///
/// A directory name is a single path segment made of letters, digits, `-`, `_` and `.`, and cannot start with a dot.
/// Any other name fails with [`RuntimeError::Refused`], which prevents access outside the root. [`Standby`] names
/// follow the same rules, and a standby may share its name with a volume.
///
/// All calls are idempotent. If you drop a future, its outcome is unknown.
#[async_trait::async_trait]
pub trait VolumeDirectories: Send + Sync {
    /// Returns the root; each directory is `root/name`.
    fn root(&self) -> &Path;

    /// Returns whether a directory exists.
    async fn exists(&self, name: &str) -> Result<bool, RuntimeError>;

    /// Creates an empty directory. If the directory already exists, it is left unchanged.
    async fn make(&self, name: &str) -> Result<(), RuntimeError>;

    /// Removes a directory with its contents; succeeds if it does not exist.
    async fn remove(&self, name: &str) -> Result<(), RuntimeError>;

    /// Measures a directory's usage. The more files it contains, the longer this takes. Returns `None` if the directory
    /// does not exist or is not measured. The default implementation always returns `None`.
    async fn usage(&self, _name: &str) -> Result<Option<VolumeUsage>, RuntimeError> {
        Ok(None)
    }

    /// Returns the names of the directories that contain files, in order. Files that a restore set aside elsewhere on
    /// the host are listed by path. The default implementation returns an empty list.
    async fn list(&self) -> Result<Vec<String>, RuntimeError> {
        Ok(Vec::new())
    }

    /// Opens a stream that outputs a directory as a gzipped tar archive. The stream exits with 0, or with 1 if files
    /// changed while it was reading them. The default implementation refuses.
    async fn pack(&self, _name: &str) -> Result<PodStream, RuntimeError> {
        Err(without_files())
    }

    /// Opens a stream that accepts an archive in the format that `pack` produces. The directory is only replaced once
    /// the archive is complete, and the old directory is kept under another name. The default implementation refuses.
    async fn unpack(&self, _name: &str) -> Result<PodStream, RuntimeError> {
        Err(without_files())
    }

    /// Returns whether a host path contains data, meaning that it exists and is not an empty directory. The default
    /// implementation refuses.
    #[doc(hidden)]
    async fn host_has_files(&self, _path: &Path) -> Result<bool, RuntimeError> {
        Err(without_files())
    }

    /// Walks the files at `place`, which must exist, without reading their content. Returns `None` for a host path that
    /// cannot be backed up. The default implementation always returns `None`.
    #[doc(hidden)]
    async fn inventory(&self, _place: &Place) -> Result<Option<Inventory>, RuntimeError> {
        Ok(None)
    }

    /// Like [`Self::pack`], but for a host path. The default implementation refuses.
    #[doc(hidden)]
    async fn pack_host(&self, _path: &Path) -> Result<PodStream, RuntimeError> {
        Err(without_files())
    }

    /// Opens a stream that accepts an archive and unpacks it next to `place`, ready for [`Self::swap`].
    ///
    /// The stream outputs warnings as text. The default implementation returns `None`, meaning that only
    /// [`Self::unpack`] is supported.
    #[doc(hidden)]
    async fn unpack_beside(&self, _place: &Place) -> Result<Option<PodStream>, RuntimeError> {
        Ok(None)
    }

    /// Moves the unpacked files into `place`. The old files are kept under another name, which [`Self::list`] returns
    /// for as long as they exist.
    #[doc(hidden)]
    async fn swap(&self, _place: &Place) -> Result<Swap, RuntimeError> {
        Ok(Swap::NotUnpacked)
    }

    /// Removes any files that were unpacked next to `place` but not swapped in.
    #[doc(hidden)]
    async fn discard_unpacked(&self, _place: &Place) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Starts the sending end of a replication round. `standby` is a stream opened by [`Self::receive_round`], on this
    /// node or another. The default implementation refuses.
    async fn begin_round(&self, _request: &RoundRequest, _standby: PodStream) -> Result<Box<dyn Round>, RuntimeError> {
        Err(without_files())
    }

    /// Opens a stream that receives one round into a standby, creating the standby if necessary.
    ///
    /// The stream exits with 0 once the round has been applied. Until then, other changes to that standby have to wait.
    /// The default implementation refuses.
    async fn receive_round(&self, _standby: &str) -> Result<PodStream, RuntimeError> {
        Err(without_files())
    }

    /// Returns a standby, or `None` if it does not hold a point-in-time copy.
    ///
    /// If a round was received but not applied, for example because of a crash, this method applies it first. The
    /// default implementation returns `None`.
    async fn standby(&self, _name: &str) -> Result<Option<Standby>, RuntimeError> {
        Ok(None)
    }

    /// Checks whether anything has modified a standby's files since its last round. If so, returns a description of the
    /// first difference. The next round repairs the damage. The default implementation finds no differences.
    async fn standby_damage(&self, _name: &str) -> Result<Option<String>, RuntimeError> {
        Ok(None)
    }

    /// Returns the names of all standbys in order, including those that don't hold a point-in-time copy. The default
    /// implementation returns an empty list.
    async fn standbys(&self) -> Result<Vec<String>, RuntimeError> {
        Ok(Vec::new())
    }

    /// Like [`Self::pack`], but for a standby. The default implementation refuses.
    async fn pack_standby(&self, _name: &str) -> Result<PodStream, RuntimeError> {
        Err(without_files())
    }

    /// Removes a standby; succeeds if it does not exist.
    async fn remove_standby(&self, _name: &str) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Turns a standby into a volume's directory. If the volume already had a directory, the old one is kept under
    /// another name. Fails if the standby does not hold a point-in-time copy.
    ///
    /// The promoted standby holds no copy, but still records its generation. Repeating the call succeeds until the
    /// standby is removed or receives a new round. The default implementation refuses.
    async fn promote(&self, _standby: &str, _volume: &str) -> Result<(), RuntimeError> {
        Err(without_files())
    }

    /// Returns the generation of a volume's directory. A directory inherits the generation of the standby that it was
    /// promoted from, and has generation 0 if it was never a standby. The default implementation returns 0.
    async fn generation(&self, _volume: &str) -> Result<u64, RuntimeError> {
        Ok(0)
    }

    /// Turns a volume's directory into a standby whose copy dates from `at`, replacing any standby with that name. No
    /// pod may be using the volume. The default implementation refuses.
    async fn demote(&self, _volume: &str, _standby: &str, _generation: u64, _at: Time) -> Result<(), RuntimeError> {
        Err(without_files())
    }
}

fn without_files() -> RuntimeError {
    RuntimeError::Refused("this node's volumes have no files to save or restore".into())
}

/// Returns whether a string is a valid directory name. See [`VolumeDirectories`] for the rules.
pub fn is_directory_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= 253
        && !name.starts_with('.')
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'))
}
