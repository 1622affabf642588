//! The controller of standbys, moves and promotions of local volumes. It decides where a standby lives and when a volume
//! enters the next stage, and writes that into the volume's [`Copies`]. The work on files follows from these records
//! as [`crate::volume_jobs`], whose results are written there too.
//!
//! ```text
//! a move:       Settled → Copying → Stopping → LastRound → Activating → Moved → Settled
//! a drain:      Settled ─────────────────────→ LastRound → Activating → Moved → Settled
//! a promotion:  Settled ─────────────────────────────────→ Promoting → Promoted → Settled
//! ```
//!
//! Only the last write of each line changes the node of the volume. Until then the first node keeps all data, and no pod
//! can start on the second one.

mod condition;
mod fit;
mod group;
mod handover;
mod loss;
mod obstacle;
mod plan;
mod standbys;
#[cfg(test)]
mod tests;

use super::changes::pod_versions;
use super::{Moment, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use fit::PodFit;
pub(super) use group::settings;
use group::{Group, local_volumes};
use plan::Plan;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::ports::Change;
use steersman_domain::volume_copies::{COPIES, Copies, MOVE_TO, PROMOTE};
use steersman_domain::{Key, Kind, Node, PersistentVolume, Resource, VOLUMES_DIRECTORY};

/// The controller. Its state is only a view of the nodes, for dry runs of the scheduler.
#[derive(Debug)]
pub(crate) struct VolumeMoves {
    fit: PodFit,
}

impl VolumeMoves {
    /// Creates the controller for a cluster with this default runtime.
    pub(crate) fn new(default_runtime: &str) -> Self {
        VolumeMoves { fit: PodFit::new(default_runtime) }
    }
}

/// Returns whether a volume has or needs a record. Most volumes never do.
fn is_concerned(snapshot: &Snapshot, volume: &PersistentVolume) -> bool {
    let annotations = &volume.metadata.annotations;
    volume.made_by().is_some()
        && ([COPIES, MOVE_TO, PROMOTE].iter().any(|name| annotations.contains_key(name))
            || settings(snapshot, volume).standby.is_some())
}

/// Returns one key for each group of these volumes.
fn groups<'a>(snapshot: &'a Snapshot, volumes: impl Iterator<Item = &'a Arc<PersistentVolume>>) -> Vec<Key> {
    let concerned = volumes.filter(|volume| is_concerned(snapshot, volume));
    let keys: BTreeSet<Key> = concerned.map(|volume| Group::of(snapshot, volume).key()).collect();
    keys.into_iter().collect()
}

/// Returns whether a change of a node can affect the volumes or the standbys on it.
fn affects_volumes(change: &Change) -> bool {
    let Change::Put { before: Some(before), after } = change else { return true };
    let (Some(old), Some(new)) = (before.typed::<Node>(), after.typed::<Node>()) else { return true };
    old.is_ready() != new.is_ready()
        || old.spec != new.spec
        || old.metadata.labels != new.metadata.labels
        || old.metadata.annotations.get(VOLUMES_DIRECTORY) != new.metadata.annotations.get(VOLUMES_DIRECTORY)
}

impl Reconciler for VolumeMoves {
    fn name(&self) -> &'static str {
        "volume-move-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        match key.kind {
            Kind::PersistentVolume => {
                let (Change::Put { after: stored, .. } | Change::Delete { before: stored, .. }) = change;
                let copies = stored.typed::<PersistentVolume>().and_then(|volume| Copies::of(volume));
                let mut names = copies.unwrap_or_default().group;
                names.push(key.name.clone());
                groups(snapshot, names.iter().filter_map(|name| snapshot.get::<PersistentVolume>("", name)))
            }
            Kind::PersistentVolumeClaim => groups(snapshot, snapshot.volumes_of(&key.namespace, &key.name)),
            Kind::Pod => groups(snapshot, pod_versions(change).flat_map(|pod| local_volumes(snapshot, pod))),
            Kind::StorageClass => self.all(snapshot),
            Kind::Node if affects_volumes(change) => {
                let all = snapshot.all::<PersistentVolume>();
                groups(snapshot, all.filter(|volume| volume.metadata.annotations.contains_key(COPIES)))
            }
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        groups(snapshot, snapshot.all::<PersistentVolume>())
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let Some(volume) = snapshot.get::<PersistentVolume>("", &key.name) else { return Outcome::default() };
        let group = Group::of(snapshot, volume);
        // A group that has changed since the trigger has been triggered again under its new key.
        if group.key() != volume.key() || !group.members.iter().any(|member| is_concerned(snapshot, member.volume)) {
            return Outcome::default();
        }
        if group.members.iter().any(|member| member.copies.stage.has_arrived()) {
            return handover::complete(snapshot, group, now.time);
        }
        Plan::new(snapshot, &mut self.fit, group, now.time).decide()
    }
}
