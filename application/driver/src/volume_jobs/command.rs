//! The commands by which the leader has nodes work on standbys. A node carries one out only if the volume's record, as the
//! node itself reads it, still asks for it. So the commands of a former leader change nothing.

use crate::api::streams::VolumeCommand;
use serde::{Deserialize, Serialize};
use steersman_application::volume_jobs::{RoundKind, VolumeStep};
use steersman_domain::volume_copies::Cleanup;

/// A command. The output of the last three is one `JobResult` as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(crate) enum StandbyCommand {
    /// To the node of the standby: the stream receives one round.
    Receive { step: u64 },
    /// To the node of the volume: the stream leads to the standby, and the next `Send` uses it.
    Connect { step: u64 },
    /// To the node of the volumes: one round on their connected streams.
    Send { volumes: Vec<VolumeStep>, kind: RoundKind, max_pause_millis: u64 },
    /// To the node of the standbys: they become the directories of their volumes.
    Activate { volumes: Vec<VolumeStep>, accepts_mixed_moments: bool },
    /// To a node with a leftover.
    Tidy(Cleanup),
}

impl VolumeCommand for StandbyCommand {
    const VERB: &'static str = "standby";
}
