//! The persistent volume controller: binds claims to volumes, provisions volumes as the storage
//! class defines, and handles the deletion of both.
//!
//! Each binding starts with the volume: its `claimRef`, written with a revision precondition,
//! decides which claim owns it, so that two claims never share one. The claim is updated
//! afterwards. The scheduler binds claims with `WaitForFirstConsumer` together with their pod; this
//! controller does so only for pods that were created with a node name, and for claims on which
//! another scheduler has selected a node. Source of the algorithm:
//! Kubernetes `pkg/controller/volume/persistentvolume/pv_controller.go` and
//! `pkg/controller/volume/{pvcprotection,pvprotection}`.

pub(super) mod attachments;
mod claim;
mod clone;
pub mod ephemeral;
#[cfg(test)]
mod tests;
mod volume;

use super::changes::pod_versions;
use super::{Moment, Note, Outcome, Reconciler};
use crate::claims::source::{source_key, waiting_for};
use crate::snapshot::Snapshot;
use crate::storage::is_settled;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::ports::Change;
use steersman_domain::{
    Key, Kind, Node, ObjectReference, PersistentVolume, PersistentVolumeClaim, Resource, Revision, Str, Uid,
    VOLUMES_DIRECTORY,
};

/// The persistent volume controller. Its state only avoids repeated work and events.
#[derive(Debug, Default)]
pub struct Storage {
    /// Last event message by claim, to avoid duplicates.
    last_events: BTreeMap<Key, String>,
    /// Volumes assigned on the snapshot of this revision, which later claims must not use.
    assigned: (Revision, BTreeSet<Str>),
}

/// Returns an object before and after a change.
fn before_and_after<T: Resource>(change: &Change) -> [Option<&std::sync::Arc<T>>; 2] {
    match change {
        Change::Put { before, after } => [before.as_ref().and_then(|b| b.typed::<T>()), after.typed::<T>()],
        Change::Delete { before, .. } => [before.typed::<T>(), None],
    }
}

fn claim_key(to: &ObjectReference) -> Key {
    Key::new(Kind::PersistentVolumeClaim, &to.namespace, &to.name)
}

fn volume_key(name: &str) -> Key {
    Key::cluster(Kind::PersistentVolume, name)
}

/// Returns the unbound claims.
fn unbound_claims(snapshot: &Snapshot) -> impl Iterator<Item = Key> {
    snapshot.all::<PersistentVolumeClaim>().filter(|claim| !is_settled(claim)).map(|claim| claim.key())
}

/// Returns the source of a changed claim, whose deletion may wait for that claim, and the clones that have waited for
/// it to be bound.
fn affected_by_cloning(change: &Change, snapshot: &Snapshot) -> Vec<Key> {
    let [before, after] = before_and_after::<PersistentVolumeClaim>(change);
    let mut keys = Vec::from_iter(before.and_then(|claim| source_key(claim)));
    let is_bound = |claim: &std::sync::Arc<PersistentVolumeClaim>| claim.status.phase == "Bound";
    if after.is_some_and(is_bound) && !before.is_some_and(is_bound) {
        keys.extend(waiting_for(snapshot, change.key()).map(|claim| claim.key()));
    }
    keys
}

impl Reconciler for Storage {
    fn name(&self) -> &'static str {
        "persistentvolume-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        match key.kind {
            Kind::PersistentVolumeClaim => {
                let mut keys = vec![key.clone()];
                keys.extend(snapshot.volumes_of(&key.namespace, &key.name).map(|volume| volume.key()));
                keys.extend(before_and_after::<PersistentVolumeClaim>(change).into_iter().flatten().filter_map(
                    |claim| {
                        let name = &claim.spec.volume_name;
                        (!name.is_empty()).then(|| volume_key(name))
                    },
                ));
                keys.extend(affected_by_cloning(change, snapshot));
                keys
            }
            Kind::PersistentVolume => {
                let [before, after] = before_and_after::<PersistentVolume>(change);
                let claims = [before, after].into_iter().flatten().filter_map(|volume| volume.spec.claim_ref.as_ref());
                let mut keys: Vec<Key> = std::iter::once(key.clone()).chain(claims.map(claim_key)).collect();
                let is_free = |volume: &PersistentVolume| volume.spec.claim_ref.is_none();
                let is_changed =
                    |free: &PersistentVolume| before.is_none_or(|old| !is_free(old) || old.spec != free.spec);
                if after.is_some_and(|after| is_free(after) && is_changed(after)) {
                    keys.extend(unbound_claims(snapshot));
                    // Includes claims that have lost this volume.
                    let referring =
                        snapshot.all::<PersistentVolumeClaim>().filter(|claim| claim.spec.volume_name == key.name);
                    keys.extend(referring.map(|claim| claim.key()));
                }
                keys
            }
            Kind::Pod => {
                let named = |claim: &Str| Key::new(Kind::PersistentVolumeClaim, &key.namespace, claim);
                pod_versions(change).flat_map(|pod| pod.claims()).map(|(_, claim)| named(&claim)).collect()
            }
            Kind::StorageClass => unbound_claims(snapshot).collect(),
            Kind::Node => {
                let can_provision = |node: Option<&std::sync::Arc<Node>>| {
                    node.is_some_and(|n| n.is_ready() && n.metadata.annotations.contains_key(VOLUMES_DIRECTORY))
                };
                let [before, after] = before_and_after::<Node>(change);
                let mut keys = match after {
                    None => volume::waiting_for_node(&key.name, snapshot).collect(),
                    _ if can_provision(after) && !can_provision(before) => unbound_claims(snapshot).collect(),
                    _ => Vec::new(),
                };
                let state = |node: Option<&std::sync::Arc<Node>>| node.map(|node| claim::unreachable_since(node));
                if before.is_some() && state(before) != state(after) {
                    let own = snapshot.all::<PersistentVolume>().filter(|volume| volume.made_by() == Some(&key.name));
                    keys.extend(own.filter_map(|volume| volume.spec.claim_ref.as_ref()).map(claim_key));
                }
                keys
            }
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let volumes = snapshot.all::<PersistentVolume>().map(|volume| volume.key());
        volumes.chain(snapshot.all::<PersistentVolumeClaim>().map(|claim| claim.key())).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        if key.kind == Kind::PersistentVolume {
            return snapshot
                .get::<PersistentVolume>("", &key.name)
                .map(|v| volume::reconcile(snapshot, v, now))
                .unwrap_or_default();
        }
        if self.assigned.0 != snapshot.revision() {
            self.assigned = (snapshot.revision(), BTreeSet::new());
        }
        match snapshot.get::<PersistentVolumeClaim>(&key.namespace, &key.name) {
            Some(claim) => self.reconcile_claim(snapshot, claim, now),
            None => {
                self.last_events.remove(key);
                Outcome::default()
            }
        }
    }
}

/// Returns an event of this controller.
fn note(about: Key, uid: Uid, is_warning: bool, reason: &'static str, message: String) -> Note {
    Note { about, uid, is_warning, reason, message }
}
