//! The messages between a backup or a restore, and a node.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::backups::{Inventory, Place};

/// A command about files, in a stream to the node itself. A node of an earlier release refuses to open it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum FilesCommand {
    /// The output is a [`steersman_domain::backups::PlaceState`] as JSON.
    Look(Place),
    /// The output is a list of [`Measured`] as JSON.
    Measure(Vec<Place>),
    /// The output is that of [`SaveVolumes`].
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

/// Asks a node for archives that show its volumes at one common moment. The output has the archives in order, and
/// standard error a [`SaveNote`] in each message. The exit code is 0 only if there was such a moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SaveVolumes {
    /// Names of the volumes.
    pub volumes: Vec<Str>,
}

impl SaveVolumes {
    /// The exit code if files have changed meanwhile. Another attempt may find them quiet.
    pub const CHANGED: i32 = 1;
    /// The exit code if several pauses were too short. Another attempt would only pause the pods again.
    pub const TOO_BUSY: i32 = 2;

    /// Creates the request.
    pub fn new(volumes: Vec<Str>) -> Self {
        SaveVolumes { volumes }
    }
}

/// A message beside the archives of [`SaveVolumes`].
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
