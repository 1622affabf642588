//! The files on a node that a backup reads and a restore writes. [`crate::ports::VolumeDirectories`] has the operations.

use crate::{Str, Time};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The place of such files.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Place {
    /// The directory of the volume with this name.
    Volume(Str),
    /// A directory or a file of the host. Its archive has that one entry below the top.
    Host(PathBuf),
}

/// The state of a place on a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaceState {
    /// True if it has the directory of a volume, or data at a path of the host.
    pub has_files: bool,
    /// The [generation](crate::ports::VolumeDirectories::generation) of that directory.
    pub generation: u64,
    /// Its standby of that volume.
    pub standby: Option<StandbyMoment>,
}

/// The moment that a standby shows. Later ones compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StandbyMoment {
    /// The generation of its last round.
    pub generation: u64,
    /// The time of that round.
    pub taken_at: Time,
}

/// The result of a walk over the files of a place, which reads none of their content.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The room that they take on the disk.
    pub bytes: u64,
    /// The number of files, directories and links.
    pub entries: u64,
    /// A text that a later walk returns only if nothing has changed since this walk. `None` if a change could go unnoticed.
    pub fingerprint: Option<String>,
}

/// The result of putting unpacked files in their place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Swap {
    /// They are there, and the place had none before.
    Filled,
    /// They are there, and the former ones are kept at this path.
    Replaced(PathBuf),
    /// No unpacked files wait beside the place.
    NotUnpacked,
}
