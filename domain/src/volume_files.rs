//! The files on a node that a backup reads and a restore writes. See [`crate::ports::VolumeDirectories`] for the
//! operations.

use crate::{Str, Time};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// Where these files are located.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Place {
    /// The directory of the volume with this name.
    Volume(Str),
    /// A directory or file on the host. It is the only entry at the top level of its archive.
    Host(PathBuf),
}

/// The state of a place on a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaceState {
    /// Whether it has the volume's directory, or data at the host path.
    pub has_files: bool,
    /// The [generation](crate::ports::VolumeDirectories::generation) of that directory.
    pub generation: u64,
    /// Its standby of that volume.
    pub standby: Option<StandbyMoment>,
}

/// The point in time of a standby's copy. Later ones compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StandbyMoment {
    /// The generation of its last round.
    pub generation: u64,
    /// The time of that round.
    pub taken_at: Time,
}

/// The result of walking a location's files without reading their content.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The disk space that they use.
    pub bytes: u64,
    /// The number of files, directories and links.
    pub entries: u64,
    /// A string that a later walk only reproduces if nothing has changed in between. `None` if a change could go
    /// unnoticed.
    pub fingerprint: Option<String>,
    /// Whether there is anything besides directories and placeholders such as `.gitkeep`. Nodes before 0.1.5 do not say.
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
