//! The standby commands that the leader sends to nodes. A node rereads the volume's record, and runs a command only if
//! the record still asks for it. Commands from a former leader therefore have no effect.

use serde::{Deserialize, Serialize};
use steersman_application::volume_jobs::{RoundKind, VolumeStep};
use steersman_domain::volume_copies::Cleanup;

/// A step in the work on a standby. `Send`, `Activate` and `Tidy` reply with one `JobResult` as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum StandbyCommand {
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
