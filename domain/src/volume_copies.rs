//! Tracks a local volume's copies on other nodes, and its progress when it moves to another node.
//!
//! The record is a volume annotation that only the leader writes. Users request a move or a promotion with separate
//! annotations.

use crate::{PersistentVolume, Str, Time};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// On a local volume: the record of its copies on other nodes, as JSON. It is also the finalizer that keeps the volume
/// until those copies are removed.
///
/// See [`Copies`].
pub const COPIES: &str = "steersman.io/copies";
/// On a local volume: requests a move to the given node. The controller removes the annotation when it is done.
pub const MOVE_TO: &str = "steersman.io/move-to";
/// On a local volume: requests promotion of its standby. With the value [`MIXED_MOMENTS`], one pod's standbys may be
/// from different points in time. The controller removes the annotation when it is done.
pub const PROMOTE: &str = "steersman.io/promote";
/// The value of [`PROMOTE`] that allows one pod's standbys to be from different points in time.
pub const MIXED_MOMENTS: &str = "mixed-moments";
/// On a local volume: keeps its pods from starting until its files are restored. A restored Job carries it until the
/// Job's status is restored.
pub const RESTORING: &str = "steersman.io/restoring";
/// The condition on a claim that has a standby. Its `lastProbeTime` is when the standby's copy was taken.
pub const STANDBY_CONDITION: &str = "Standby";
/// The number of consecutive failures after which a move or promotion is abandoned. A leader change causes at most one
/// failure.
pub const MAX_FAILURES: u8 = 3;

/// A volume's progress in moving to its standby's node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Stage {
    /// The volume stays on its node.
    #[default]
    Settled,
    /// A round copies the volume while its pods keep running.
    Copying,
    /// The volume's pods are being evicted.
    Stopping,
    /// A final round copies the volume while pods are blocked from starting.
    LastRound,
    /// The standby has all the data, and its node is turning it into the volume's directory.
    Activating,
    /// Like `Activating`, but without a final round, because the volume is lost.
    Promoting,
    /// [`Stage::Activating`] has finished, and the controller is assigning the volume to the standby's node.
    Moved,
    /// Like `Moved`, but after [`Stage::Promoting`].
    Promoted,
}

impl Stage {
    /// Returns whether the scheduler holds back the volume's pods.
    pub fn holds_scheduling(self) -> bool {
        self >= Stage::Stopping
    }

    /// Returns whether the volume's node refuses to mount it for any more pods.
    pub fn is_sealed(self) -> bool {
        self >= Stage::LastRound
    }

    /// Returns whether the other node now has the volume's directory, so the move cannot be undone.
    pub fn has_arrived(self) -> bool {
        self >= Stage::Moved
    }
}

/// The failure causes that decisions need to distinguish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureKind {
    /// The volume's node responds, but has lost the directory.
    Missing,
    /// The files could be copied, but not within the maximum pause.
    Pause,
    /// One pod's standbys are from different points in time.
    MixedMoments,
    /// Any other cause, such as a node that does not respond or a full disk.
    #[serde(other)]
    Other,
}

/// A failed round, or another failed task on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// The cause.
    pub kind: FailureKind,
    /// A human-readable description.
    pub message: String,
}

impl Failure {
    /// Creates a failure of the kind [`FailureKind::Other`].
    pub fn other(message: impl ToString) -> Self {
        Failure { kind: FailureKind::Other, message: message.to_string() }
    }
}

/// A standby on another node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StandbyRecord {
    /// The node that holds the standby.
    pub node: Str,
    /// The standby's copy is at least this recent. If this is unset, the standby must not be promoted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub taken_at: Option<Time>,
    /// True if the volume's pods could not run on the standby's node at the time it was chosen.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unfit: bool,
    /// The failure of the last attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// Consecutive failures in this step, up to [`MAX_FAILURES`].
    pub failures: u8,
}

/// Cleanup that a node still has to do on its local files for a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Cleanup {
    /// The volume has moved away, so its old directory becomes the standby. Holds the time that the copy dates from.
    Demote(Time),
    /// The volume has moved away and does not need a standby, so its old directory is removed.
    RemoveDirectory,
    /// The standby on the node is no longer needed.
    RemoveStandby,
}

/// A pending cleanup, and the node that has to do it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Leftover {
    /// The node.
    pub node: Str,
    /// What the node has to do.
    pub cleanup: Cleanup,
    /// The value of [`Copies::generation`] when the cleanup was assigned. Restoring a backup can bring back a cleanup
    /// that is already done, so the node keeps any files from a later generation.
    #[serde(default)]
    pub generation: u64,
}

impl Leftover {
    /// Returns whether the cleanup applies to a volume directory of this generation. It only applies to directories
    /// from before the move. If the volume has since moved back, its directory has the move's generation or a later
    /// one, and must be kept.
    pub fn covers_directory(&self, generation: u64) -> bool {
        self.cleanup != Cleanup::RemoveStandby && generation < self.generation
    }
}

/// The outcome of a move or a promotion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Ending {
    /// False if the request was refused or abandoned.
    pub has_succeeded: bool,
    /// A human-readable description.
    pub message: String,
}

/// The record of a volume's copies, as stored in [`COPIES`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Copies {
    /// The number of times the volume has changed nodes. A standby rejects rounds from a lower generation.
    pub generation: u64,
    /// Identifies the current combination of stage, standby and group. Nodes reject commands from a different step, and
    /// results from a different step are not recorded. Set by [`Copies::write_to`].
    pub step: u64,
    /// The current stage.
    pub stage: Stage,
    /// This volume and the others on the node that share pods with it, in order. They move together, and a single round
    /// covers all their standbys.
    pub group: Vec<Str>,
    /// The interval between rounds. `None` means that a standby only exists for a single move.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interval_millis: Option<u64>,
    /// The longest that a round may pause the pods, in milliseconds.
    pub max_pause_millis: u64,
    /// The standby, which is also the target of a move.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<StandbyRecord>,
    /// The previous standby, which is kept until the current one holds a copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<StandbyRecord>,
    /// Pending cleanups. Each node performs its own in this order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub leftovers: Vec<Leftover>,
    /// Why the volume is not getting a standby, or why its move is not progressing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
    /// When the volume last changed nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moved_at: Option<Time>,
    /// If that change was a promotion, the most seconds of writes that the old node's failure has lost. A node that was
    /// only cut off may have accepted more writes afterwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_seconds: Option<u64>,
    /// How the last move or promotion ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ending: Option<Ending>,
}

impl Copies {
    /// Returns a volume's record, if it has one.
    pub fn of(volume: &PersistentVolume) -> Option<Self> {
        serde_json::from_str(volume.metadata.annotations.get(COPIES)?).ok()
    }

    /// Returns the stage of a volume.
    pub fn stage_of(volume: &PersistentVolume) -> Stage {
        Copies::of(volume).map_or(Stage::Settled, |copies| copies.stage)
    }

    /// Writes the record to a volume that was read from the store, and adds or removes the finalizer. A new step is
    /// numbered with the volume's revision, so it never matches an earlier step.
    pub fn write_to(mut self, volume: &mut PersistentVolume) {
        let old = Copies::of(volume).unwrap_or_default();
        if self.stage != old.stage || self.group != old.group || self.standby_node() != old.standby_node() {
            self.step = volume.metadata.resource_version.0;
            if let Some(standby) = &mut self.standby {
                standby.failures = 0;
            }
        }
        let meta = &mut volume.metadata;
        if self.standby.is_none() && self.previous.is_none() && self.leftovers.is_empty() {
            meta.finalizers.retain(|finalizer| finalizer != COPIES);
        } else if !meta.has_finalizer(COPIES) && !meta.is_deleting() {
            meta.finalizers.push(COPIES.into());
        }
        let json = serde_json::to_string(&self).expect("the record has no map, so JSON can express it");
        meta.annotations.insert(COPIES, json.into());
    }

    /// Returns the interval between rounds, if the volume keeps a standby.
    pub fn interval(&self) -> Option<Duration> {
        self.interval_millis.map(Duration::from_millis)
    }

    /// Returns the node of the standby.
    pub fn standby_node(&self) -> Option<&Str> {
        self.standby.as_ref().map(|standby| &standby.node)
    }

    /// Returns when the standby's copy was taken.
    pub fn taken_at(&self) -> Option<Time> {
        self.standby.as_ref()?.taken_at
    }

    /// Returns the failure of the last round or activation.
    pub fn failure(&self) -> Option<&Failure> {
        self.standby.as_ref()?.failure.as_ref()
    }

    /// Returns whether the volume's node has reported that the directory is gone.
    pub fn is_missing(&self) -> bool {
        self.failure().is_some_and(|failure| failure.kind == FailureKind::Missing)
    }

    /// Returns the next cleanup of a node.
    pub fn next_leftover(&self, node: &str) -> Option<&Leftover> {
        self.leftovers.iter().find(|leftover| leftover.node == node)
    }

    /// Returns whether a node holds the standby or has a pending cleanup, and is therefore allowed to read the volume.
    pub fn involves(&self, node: &str) -> bool {
        self.standby_node().is_some_and(|standby| standby == node) || self.next_leftover(node).is_some()
    }
}

/// Returns whether an update legitimately assigns a volume to another node. There are two cases: the new node has
/// activated the volume's standby, or the record was restored from a backup and the new node holds a later generation.
pub(crate) fn is_handover(new: &PersistentVolume, old: &PersistentVolume) -> bool {
    let copies = Copies::of(old).unwrap_or_default();
    let has_arrived = copies.stage.has_arrived() && new.made_by() == copies.standby_node();
    let is_later = Copies::of(new).is_some_and(|later| later.generation > copies.generation);
    new.made_by().is_some()
        && (has_arrived || is_later && old.made_by().is_some_and(|node| new.made_by() != Some(node)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Revision;

    fn written(copies: Copies, volume: &mut PersistentVolume, revision: u64) -> Copies {
        volume.metadata.resource_version = Revision(revision);
        copies.write_to(volume);
        Copies::of(volume).expect("a record")
    }

    #[test]
    fn a_step_lasts_as_long_as_its_stage_and_its_standby() {
        let mut volume = PersistentVolume::default();
        let standby = StandbyRecord { node: "b".into(), ..StandbyRecord::default() };
        let first = written(Copies { standby: Some(standby.clone()), ..Copies::default() }, &mut volume, 5);
        assert_eq!(first.step, 5);
        assert!(volume.metadata.has_finalizer(COPIES));

        let failing = StandbyRecord { failures: 2, failure: Some(Failure::other("full")), ..standby };
        let second = written(Copies { standby: Some(failing.clone()), ..first }, &mut volume, 6);
        assert_eq!((second.step, &second.standby), (5, &Some(failing)));

        let third = written(Copies { stage: Stage::LastRound, ..second }, &mut volume, 7);
        assert_eq!((third.step, third.standby.as_ref().map(|standby| standby.failures)), (7, Some(0)));

        assert_eq!(written(Copies { standby: None, ..third }, &mut volume, 8).step, 8);
        assert!(!volume.metadata.has_finalizer(COPIES));
    }
}
