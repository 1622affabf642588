//! Port for the directories of persistent volumes on a node.

use super::{PodStream, Round, RoundRequest, RuntimeError, Standby, VolumeUsage};
use crate::Time;
use crate::backups::{Inventory, Place, Swap};
use std::path::Path;

/// Directories on a node that outlive pods, agents and restarts. Each is created once and only
/// removed on request.
///
/// A name is a single path segment (letters, digits, `-`, `_` and `.`, not starting with a dot).
/// Other names fail with [`RuntimeError::Refused`], so that nothing outside the root is accessed.
/// A [`Standby`] has such a name too, which may be that of a volume.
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

    /// Measures a directory, which takes longer the more files it has. Returns `None` if it does not exist, or is not
    /// measured. The default measures none.
    async fn usage(&self, _name: &str) -> Result<Option<VolumeUsage>, RuntimeError> {
        Ok(None)
    }

    /// Returns the names of the directories that hold files, in order. Files that a restore has kept aside elsewhere on
    /// the host appear with their paths. The default has none.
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

    /// Returns whether a path of the host has data: it exists, and is no empty directory. The default refuses.
    #[doc(hidden)]
    async fn host_has_files(&self, _path: &Path) -> Result<bool, RuntimeError> {
        Err(without_files())
    }

    /// Walks the files of a place that exists. Returns `None` for a path of the host that no backup can have, as the
    /// default does for every place.
    #[doc(hidden)]
    async fn inventory(&self, _place: &Place) -> Result<Option<Inventory>, RuntimeError> {
        Ok(None)
    }

    /// Like [`Self::pack`], for a path of the host. The default refuses.
    #[doc(hidden)]
    async fn pack_host(&self, _path: &Path) -> Result<PodStream, RuntimeError> {
        Err(without_files())
    }

    /// Opens a stream whose input is an archive, and leaves its files beside a place for [`Self::swap`]. The output has
    /// warnings as text. The default returns `None`, since it can only [`Self::unpack`].
    #[doc(hidden)]
    async fn unpack_beside(&self, _place: &Place) -> Result<Option<PodStream>, RuntimeError> {
        Ok(None)
    }

    /// Puts the files that wait beside a place into it. The former ones stay under another name, which [`Self::list`]
    /// returns for as long as they exist.
    #[doc(hidden)]
    async fn swap(&self, _place: &Place) -> Result<Swap, RuntimeError> {
        Ok(Swap::NotUnpacked)
    }

    /// Removes the files that wait beside a place, if there are any.
    #[doc(hidden)]
    async fn discard_unpacked(&self, _place: &Place) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Begins a round to the stream that [`Self::receive_round`] has opened, on this node or on another one. The default
    /// refuses.
    async fn begin_round(&self, _request: &RoundRequest, _standby: PodStream) -> Result<Box<dyn Round>, RuntimeError> {
        Err(without_files())
    }

    /// Opens the stream that receives one round into a standby, which is created if it is missing. The stream ends with 0
    /// once the standby shows the round. Other changes of that standby wait for the end. The default refuses.
    async fn receive_round(&self, _standby: &str) -> Result<PodStream, RuntimeError> {
        Err(without_files())
    }

    /// Returns a standby, or `None` if it shows no moment. It first completes a round that is stored but not yet applied,
    /// as after a crash. The default has none.
    async fn standby(&self, _name: &str) -> Result<Option<Standby>, RuntimeError> {
        Ok(None)
    }

    /// Compares a standby with what its rounds have written. Returns a difference, if something else has changed its files
    /// since the last round. The next round mends that. The default finds none.
    async fn standby_damage(&self, _name: &str) -> Result<Option<String>, RuntimeError> {
        Ok(None)
    }

    /// Returns the names of all standbys in order, including those that show no moment. The default has none.
    async fn standbys(&self) -> Result<Vec<String>, RuntimeError> {
        Ok(Vec::new())
    }

    /// Like [`Self::pack`], for a standby. The default refuses.
    async fn pack_standby(&self, _name: &str) -> Result<PodStream, RuntimeError> {
        Err(without_files())
    }

    /// Removes a standby; succeeds if it does not exist.
    async fn remove_standby(&self, _name: &str) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Turns a standby into the directory of a volume. A former directory of that volume stays under another name. Fails
    /// if the standby shows no moment.
    ///
    /// The standby then shows none, but keeps its generation, and a repeated call succeeds, until the standby is removed
    /// or receives a round. The default refuses.
    async fn promote(&self, _standby: &str, _volume: &str) -> Result<(), RuntimeError> {
        Err(without_files())
    }

    /// Returns the generation of the standby that has become the directory of a volume, or 0 if none has. The default
    /// is 0.
    async fn generation(&self, _volume: &str) -> Result<u64, RuntimeError> {
        Ok(0)
    }

    /// Turns the directory of a volume into a standby that shows the given moment, and replaces any standby of that name.
    /// No pod may use the volume. The default refuses.
    async fn demote(&self, _volume: &str, _standby: &str, _generation: u64, _at: Time) -> Result<(), RuntimeError> {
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
