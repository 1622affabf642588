//! The files on a node that a backup reads and a restore writes. See [`crate::ports::VolumeDirectories`] for the
//! operations.

use crate::{Str, Time};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The location of a set of files on a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Place {
    /// The directory of the volume with this name.
    Volume(Str),
    /// A directory or file on the host. It is the only entry at the top level of its archive.
    Host(PathBuf),
}

/// What a node has at a [`Place`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaceState {
    /// Whether the volume's directory exists, or the host path contains data.
    pub has_files: bool,
    /// The [generation](crate::ports::VolumeDirectories::generation) of the volume's directory.
    pub generation: u64,
    /// The node's standby for the volume, if it has one.
    pub standby: Option<StandbyMoment>,
}

/// The point in time of a standby's copy. Later copies compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StandbyMoment {
    /// The generation of the standby's last round.
    pub generation: u64,
    /// The time of that round.
    pub taken_at: Time,
}

/// The result of walking a location's files without reading their content.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The disk space that the files use.
    pub bytes: u64,
    /// The number of files, directories and links.
    pub entries: u64,
    /// A fingerprint of the files. A later walk only produces the same value if nothing has changed in between. `None`
    /// if a change could go unnoticed.
    pub fingerprint: Option<String>,
    /// Whether there is anything besides directories and placeholders such as `.gitkeep`. `None` if the node did not
    /// report this.
    #[serde(default)]
    pub has_files: Option<bool>,
}

/// The result of moving unpacked files into place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Swap {
    /// The files are in place, and there were none before.
    Filled,
    /// The files are in place, and the old ones are kept at this path.
    Replaced(PathBuf),
    /// There are no unpacked files staged for this location.
    NotUnpacked,
}
