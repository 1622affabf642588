//! Reconciles a persistent volume.

use super::note;
use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::{Moment, Outcome};
use crate::snapshot::Snapshot;
use crate::storage::release_volume;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::csi::CsiSource;
use steersman_domain::{
    DIRECTORY, Key, Node, Object, PROVISIONED_BY, PersistentVolume, PersistentVolumeClaim, Resource, Str, Time,
    VOLUME_PROTECTION,
};

/// Time after the deletion of a node until its directories are abandoned: it may only be
/// re-registering.
const NODE_RETURN_TIMEOUT: Duration = Duration::from_secs(60);

type Volume = Arc<PersistentVolume>;

/// Returns the terminating volumes that wait for a deleted node.
pub(super) fn waiting_for_node<'a>(node: &'a Str, snapshot: &'a Snapshot) -> impl Iterator<Item = Key> + 'a {
    let is_waiting = move |volume: &&Volume| volume.metadata.is_deleting() && volume.made_by() == Some(node);
    snapshot.all::<PersistentVolume>().filter(is_waiting).map(|volume| volume.key())
}

pub(super) fn reconcile(snapshot: &Snapshot, volume: &Volume, now: Moment) -> Outcome {
    let mut outcome = Outcome::default();
    let to = volume.spec.claim_ref.as_ref();
    let claim = to.and_then(|to| snapshot.get::<PersistentVolumeClaim>(&to.namespace, &to.name));
    let claim = claim.filter(|claim| volume.belongs_to(claim));
    if volume.metadata.is_deleting() {
        finalize(snapshot, volume, claim.is_some(), now, &mut outcome);
        return outcome;
    }
    let name = &volume.metadata.name;
    match (to, claim) {
        (None, _) => set_phase(volume, "Available", "", "", now, &mut outcome),
        (Some(to), _) if to.uid.0.is_empty() => {
            outcome.why.push(format!("reserved for claim {}/{}", to.namespace, to.name));
            set_phase(volume, "Available", "", "", now, &mut outcome);
        }
        (Some(_), Some(claim)) if claim.spec.volume_name == *name => {
            outcome.why.push(format!("bound to claim {}/{}", claim.metadata.namespace, claim.metadata.name));
            set_phase(volume, "Bound", "", "", now, &mut outcome);
        }
        // The claim is about to be updated.
        (Some(_), Some(claim)) if claim.spec.volume_name.is_empty() => {
            outcome.why.push(format!("being bound to claim {}/{}", claim.metadata.namespace, claim.metadata.name));
        }
        (Some(_), Some(claim)) => {
            outcome
                .why
                .push(format!("this volume is not needed, because its claim uses volume {}", claim.spec.volume_name));
            if volume.metadata.annotations.contains_key(PROVISIONED_BY) && volume.spec.reclaim_policy == "Delete" {
                // An external provisioner deletes its volume once that is released.
                match volume.made_by() {
                    Some(_) => outcome.writes.push(delete(volume)),
                    None => set_phase(volume, "Released", "", "", now, &mut outcome),
                }
            } else {
                outcome
                    .writes
                    .push(Write::Update(Object::PersistentVolume(Arc::new(release_volume(volume))), Part::Main));
            }
        }
        (Some(_), None) => reclaim(volume, now, &mut outcome),
    }
    outcome
}

/// Writes the phase if it has changed.
fn set_phase(volume: &Volume, phase: &str, reason: &str, message: &str, now: Moment, outcome: &mut Outcome) {
    let status = &volume.status;
    if status.phase == phase && status.reason == reason && status.message == message {
        return;
    }
    let mut changed = PersistentVolume::clone(volume);
    if status.phase != phase {
        changed.status.last_phase_transition_time = Some(now.time.truncated());
    }
    changed.status.phase = phase.into();
    changed.status.reason = reason.into();
    changed.status.message = message.into();
    outcome.writes.push(Write::Update(Object::PersistentVolume(Arc::new(changed)), Part::Status));
}

fn delete(volume: &Volume) -> Write {
    let options = DeleteOptions { uid: Some(volume.metadata.uid.clone()), ..DeleteOptions::default() };
    Write::Delete(volume.key(), options)
}

/// Applies the reclaim policy after the claim was deleted.
fn reclaim(volume: &Volume, now: Moment, outcome: &mut Outcome) {
    const NOT_DELETED: &str = "directories with a user-defined path are not deleted automatically: delete the directory and \
        then this object, or set persistentVolumeReclaimPolicy to Retain";
    // A CSI driver also deletes the volumes that an administrator has created for it.
    let driver = CsiSource::of(volume).map(|source| source.driver);
    let provisioner = volume.metadata.annotations.get(PROVISIONED_BY).or(driver.as_ref());
    match (volume.spec.reclaim_policy.as_str(), volume.made_by(), provisioner) {
        ("Delete", Some(_), _) => {
            outcome.why.push("deleting the volume, because its claim no longer exists".into());
            outcome.writes.push(delete(volume));
        }
        ("Delete", None, None) => {
            outcome.why.push(format!("its claim no longer exists: {NOT_DELETED}"));
            if volume.status.phase != "Failed" {
                let key = volume.key();
                let uid = volume.metadata.uid.clone();
                outcome.notes.push(note(key, uid, true, "VolumeFailedDelete", NOT_DELETED.into()));
            }
            set_phase(volume, "Failed", "VolumeFailedDelete", NOT_DELETED, now, outcome);
        }
        (policy, _, provisioner) => {
            let handler = provisioner
                .filter(|_| policy == "Delete")
                .map_or("a person".into(), |provisioner| format!("{provisioner:?}"));
            outcome.why.push(format!("its claim no longer exists, but the volume is kept until {handler} reclaims it"));
            set_phase(volume, "Released", "", "", now, outcome);
        }
    }
}

/// Removes the finalizer of a terminating volume when no claim uses it.
fn finalize(snapshot: &Snapshot, volume: &Volume, is_bound: bool, now: Moment, outcome: &mut Outcome) {
    let meta = &volume.metadata;
    let without = |finalizer: &str| {
        let mut free = PersistentVolume::clone(volume);
        free.metadata.finalizers.retain(|f| f != finalizer);
        Write::Update(Object::PersistentVolume(Arc::new(free)), Part::Main)
    };
    if is_bound {
        outcome.why.push("terminating, but its claim still exists".into());
    } else if meta.has_finalizer(VOLUME_PROTECTION) {
        outcome.why.push("terminating, and no longer used by any claim".into());
        outcome.writes.push(without(VOLUME_PROTECTION));
    } else if let Some(node) = volume.made_by().filter(|_| meta.has_finalizer(DIRECTORY)) {
        let end = meta.deletion_timestamp.map_or(Time::default(), |at| at.after(NODE_RETURN_TIMEOUT));
        if snapshot.get::<Node>("", node).is_some() {
            outcome.why.push(format!("waiting for node {node} to remove its directory"));
        } else if now.time < end {
            outcome.why.push(format!(
                "node {node} no longer exists: waiting in case it rejoins and can remove the \
                volume's directory"
            ));
            outcome.requeue_after(end.since(now.time));
        } else {
            outcome.why.push(format!("node {node} no longer exists, so the volume's directory is not removed"));
            outcome.writes.push(without(DIRECTORY));
        }
    } else if volume.status.phase == "Bound" {
        // An external provisioner deletes the storage, and removes its own finalizer, only in this phase.
        outcome
            .why
            .push("terminating: marked as Released so that other controllers can remove their finalizers".into());
        set_phase(volume, "Released", "", "", now, outcome);
    }
}
