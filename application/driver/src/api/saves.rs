//! The messages between a backup or a restore, and a node.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use steersman_domain::backups::{Inventory, Place};

/// A command that reads or replaces files on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum FilesCommand {
    /// The output is a [`steersman_domain::backups::PlaceState`] as JSON.
    Look(Place),
    /// The output is a list of [`Measured`] as JSON.
    Measure(Vec<Place>),
    /// Outputs one archive per place, all captured at the same moment. Each message on standard error is a
    /// [`SaveNote`]. The exit code is 0 only if the archives are consistent with each other.
    Save(Vec<Place>),
    /// The input is an archive, which the node unpacks beside the place. The output has warnings as text.
    Unpack(Place),
    /// Puts the unpacked files in their place. The output is a `Swap` as JSON.
    Swap(Place),
    /// Removes the unpacked files.
    Discard(Place),
}

/// The reply to [`FilesCommand::Measure`] for one place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Measured {
    /// Its inventory.
    Files(Inventory),
    /// The node takes no inventory of such a place.
    Unsupported,
    /// The reason why it cannot be read.
    Unreadable(String),
}

/// The exit code of [`FilesCommand::Save`] if files changed during the copy. Another attempt may succeed.
pub const EXIT_CHANGED: i32 = 1;
/// The exit code of [`FilesCommand::Save`] if several pauses were too short. Another attempt would only pause the pods
/// again.
pub const EXIT_TOO_BUSY: i32 = 2;

/// A message that accompanies the archives of [`FilesCommand::Save`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SaveNote {
    /// The pods were paused for this long.
    Paused(Duration),
    /// Further output belongs to the next volume.
    EndOfArchive,
    /// The reason why the archives show no single moment.
    NoMoment(String),
}
