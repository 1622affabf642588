//! The messages of `steer backup save --volumes` between its client and a node.

use super::streams::VolumeCommand;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use steersman_domain::Str;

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

impl VolumeCommand for SaveVolumes {
    const VERB: &'static str = "save-together";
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
