//! Gives a claim of a running cluster the files of a backup.
//!
//! The claim names its volume before that exists, and a new volume is blocked from its creation on. So no pod gets an empty
//! directory, wherever the restore is interrupted, and the same request goes on from there.

use super::Present;
use super::objects::new_metadata;
use crate::backups::Refusal;
use crate::backups::protocol::RestoreRequest;
use crate::client::{DeleteOptions, Part, Write};
use crate::storage::ProvisioningMethod;
use std::sync::Arc;
use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::volume_copies::{COPIES, Cleanup, Copies, Leftover, RESTORING, StandbyRecord};
use steersman_domain::{
    DIRECTORY, LOCAL_PROVISIONER, Node, Object, PersistentVolume, PersistentVolumeClaim, Resource as _, StorageClass,
    Str, Time, Uid, VOLUME_PROTECTION, VOLUMES_DIRECTORY,
};

/// The beginning of the names of provisioned volumes, before a UID.
const VOLUME_PREFIX: &str = "pvc-";
/// The beginnings of the annotations with which a claim was bound to its former volume.
const BINDING_ANNOTATIONS: [&str; 3] =
    ["pv.kubernetes.io/", "volume.kubernetes.io/", "volume.beta.kubernetes.io/storage-provisioner"];

/// A claim in a backup, with the volume that it had.
pub(super) struct SavedClaim<'a> {
    /// The claim as it is to be created: see [`unbound`].
    pub(super) claim: PersistentVolumeClaim,
    pub(super) volume: &'a PersistentVolume,
}

/// The writes after which a claim has a volume that can be restored.
pub(super) struct ClaimPlan {
    /// The name of that volume.
    pub(super) volume: Str,
    pub(super) writes: Vec<Write>,
    /// The change to the claim, in words.
    pub(super) step: String,
}

/// Returns a saved claim under a name, without its volume.
pub(super) fn unbound(saved: &PersistentVolumeClaim, namespace: &str, name: &str) -> PersistentVolumeClaim {
    let mut claim = saved.clone();
    claim.metadata = new_metadata(&saved.metadata, namespace);
    if claim.metadata.name != name {
        // The next apply of the project would take the copy for a volume that its file has lost.
        claim.metadata.labels.remove(PROJECT_LABEL);
        claim.metadata.name = name.into();
    }
    claim.spec.volume_name = Str::default();
    for key in saved.metadata.annotations.keys() {
        if BINDING_ANNOTATIONS.iter().any(|prefix| key.starts_with(*prefix)) {
            claim.metadata.annotations.remove(key);
        }
    }
    claim
}

/// Returns the name of a provisioned volume.
pub(super) fn volume_name(uid: &Uid) -> Str {
    format!("{VOLUME_PREFIX}{uid}").into()
}

fn refused(claim: &PersistentVolumeClaim, reason: &str) -> Refusal {
    Refusal::Impossible(format!("claim {}/{} {reason}", claim.metadata.namespace, claim.metadata.name))
}

/// Plans the restore of a claim. Returns `None` if the claim has files that are to stay.
pub(super) fn plan(
    saved: &SavedClaim<'_>,
    present: &Present,
    request: &RestoreRequest,
    new_uid: &dyn Fn() -> Uid,
) -> Result<Option<ClaimPlan>, Refusal> {
    let existing = present.claims.get(&saved.claim.metadata.name);
    let mut claim = existing.map_or(&saved.claim, |claim| claim).clone();
    if claim.metadata.is_deleting() {
        return Err(refused(&claim, "is being deleted: wait until it is gone, then restore it"));
    }
    let mut writes = Vec::new();
    let mut cleanups = None;
    if claim.spec.volume_name.is_empty() {
        claim.spec.volume_name = volume_name(&new_uid());
        let object = Object::PersistentVolumeClaim(Arc::new(claim.clone()));
        writes.push(if existing.is_some() { Write::Update(object, Part::Main) } else { Write::Create(object) });
    } else if let Some(volume) = present.volumes.get(&claim.spec.volume_name) {
        let name = &volume.metadata.name;
        // No pod has used a volume without the finalizer, so the first one would get an empty directory at any time.
        let is_missing = present.has_files.get(name) == Some(&false) && volume.metadata.has_finalizer(DIRECTORY);
        if !request.replace && !is_missing && !volume.metadata.annotations.contains_key(RESTORING) {
            return Ok(None);
        }
        let provisioner = if volume.is_for(&claim) { volume.made_by() } else { None };
        let Some(node) = provisioner else {
            return Err(refused(&claim, "has no volume provisioned by a node: restore with --as"));
        };
        if present.nodes.contains_key(node) {
            if request.node.as_deref().is_some_and(|wanted| node.as_str() != wanted) {
                let remedy = "restore it on that node, or first delete the claim (or the node, if it is lost)";
                return Err(refused(&claim, &format!("is on node {node}: {remedy}")));
            }
            let step = if is_missing {
                if !request.replace && !present.lost_standbys.contains(name) {
                    check_standbys(volume, &claim, present)?;
                }
                format!("restore its files, which are missing on node {node}")
            } else {
                format!("replace its files on node {node}, set the current ones aside, and restart its pods")
            };
            return Ok(Some(ClaimPlan { volume: name.clone(), writes, step }));
        }
        cleanups = remaining_cleanups(volume, &claim, present.lost_standbys.contains(name))?;
        writes.extend(abandon(volume, &claim)?);
    }
    let node = choose_node(present, request.node.as_deref(), saved.volume.made_by())?;
    let Some(mut volume) = blocked_volume(&claim, saved.volume, node) else {
        return Err(refused(&claim, "is waiting for a volume that no node can provision: restore with --as"));
    };
    if let Some(copies) = cleanups {
        copies.write_to(&mut volume);
    }
    writes.push(Write::Create(Object::PersistentVolume(Arc::new(volume))));
    let step = format!("restore its files to a new volume on node {}", node.metadata.name);
    Ok(Some(ClaimPlan { volume: claim.spec.volume_name.clone(), writes, step }))
}

/// Refuses to fill a lost directory while a standby may have later data, which the next round would replace.
fn check_standbys(volume: &PersistentVolume, claim: &PersistentVolumeClaim, present: &Present) -> Result<(), Refusal> {
    let copies = Copies::of(volume).unwrap_or_default();
    for standby in copies.standby.iter().chain(&copies.previous).filter(|it| present.nodes.contains_key(&it.node)) {
        if let Some(taken_at) = standby.taken_at {
            return Err(promote_first(claim, standby, taken_at));
        }
    }
    Ok(())
}

fn promote_first(claim: &PersistentVolumeClaim, standby: &StandbyRecord, taken_at: Time) -> Refusal {
    let reason = format!(
        "has a standby on node {} with data from {taken_at}: first run `steer volume promote {} -n {}`. If you then \
         restore, the standby's files are set aside",
        standby.node, claim.metadata.name, claim.metadata.namespace
    );
    refused(claim, &reason)
}

/// Returns the record by which the successor of a lost volume has its unfinished standbys removed. A complete standby
/// forbids the restore, since it may have the only copy of the writes after the backup.
fn remaining_cleanups(
    volume: &PersistentVolume,
    claim: &PersistentVolumeClaim,
    is_standby_lost: bool,
) -> Result<Option<Copies>, Refusal> {
    let Some(copies) = Copies::of(volume) else { return Ok(None) };
    let mut leftovers = copies.leftovers;
    // The directory on a former node stays, as it does after a promotion.
    leftovers.retain(|leftover| leftover.cleanup == Cleanup::RemoveStandby);
    for standby in copies.standby.into_iter().chain(copies.previous) {
        if !is_standby_lost && let Some(taken_at) = standby.taken_at {
            return Err(promote_first(claim, &standby, taken_at));
        }
        leftovers.push(Leftover { node: standby.node, cleanup: Cleanup::RemoveStandby, generation: copies.generation });
    }
    Ok(Some(Copies { generation: copies.generation, leftovers, ..Copies::default() }))
}

/// Returns the writes that remove the volume of a deleted node. Its claim is bound again to the next volume of that name.
fn abandon(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> Result<Vec<Write>, Refusal> {
    let known = [COPIES, DIRECTORY, VOLUME_PROTECTION];
    if let Some(other) = volume.metadata.finalizers.iter().find(|finalizer| !known.contains(&finalizer.as_str())) {
        return Err(refused(
            claim,
            &format!(
                "has a volume that the finalizer {other} prevents from being replaced: \
            delete the claim first"
            ),
        ));
    }
    let mut released = volume.clone();
    released.metadata.finalizers.clear();
    // With the record, the controller would bring its finalizer back.
    released.metadata.annotations.remove(COPIES);
    let mut writes = vec![Write::Update(Object::PersistentVolume(Arc::new(released)), Part::Main)];
    if !volume.metadata.is_deleting() {
        let options = DeleteOptions { uid: Some(volume.metadata.uid.clone()), ..DeleteOptions::default() };
        writes.push(Write::Delete(volume.key(), options));
    }
    Ok(writes)
}

/// Returns the node for a new volume: the wanted one, else the former one, else the only one that is ready.
///
/// Among several others the user chooses, since only the pods that are yet to come know where they can run.
pub(super) fn choose_node<'a>(
    present: &'a Present,
    wanted: Option<&str>,
    former: Option<&Str>,
) -> Result<&'a Node, Refusal> {
    let mut nodes: Vec<&Node> = present.nodes.values().map(Arc::as_ref).collect();
    nodes.retain(|node| node.is_ready() && node.metadata.annotations.contains_key(VOLUMES_DIRECTORY));
    let name = wanted.or(former.map(Str::as_str)).unwrap_or_default();
    if let Some(node) = nodes.iter().find(|node| node.metadata.name == name) {
        return Ok(node);
    }
    match nodes[..] {
        [] => Err(Refusal::Impossible("no ready node has a volume directory".into())),
        [node] if wanted.is_none() => Ok(node),
        _ => {
            let names: Vec<&str> = nodes.iter().map(|node| node.metadata.name.as_str()).collect();
            let names = names.join(", ");
            Err(Refusal::Impossible(format!("node {name} is not ready for volumes: set --node to one of {names}")))
        }
    }
}

/// Returns the volume that a claim names, as the node would provision it, but reserved and closed to pods.
fn blocked_volume(claim: &PersistentVolumeClaim, saved: &PersistentVolume, node: &Node) -> Option<PersistentVolume> {
    // The provisioner names a volume after the UID of the claim, which a new claim does not have yet.
    let mut pattern = PersistentVolumeClaim::default();
    pattern.metadata.namespace = claim.metadata.namespace.clone();
    pattern.metadata.name = claim.metadata.name.clone();
    pattern.metadata.uid = Uid(claim.spec.volume_name.strip_prefix(VOLUME_PREFIX)?.into());
    pattern.spec.resources = claim.spec.resources.clone();
    pattern.spec.access_modes = claim.spec.access_modes.clone();
    pattern.spec.volume_mode = claim.spec.volume_mode.clone();
    // The class itself may no longer exist.
    let mut class = StorageClass::default();
    class.metadata.name = claim.class().into();
    class.provisioner = LOCAL_PROVISIONER.into();
    class.reclaim_policy = saved.spec.reclaim_policy.clone();
    let ProvisioningMethod::Made(mut volume) = ProvisioningMethod::of(&pattern, &class, Some(node))? else {
        return None;
    };
    let reference = volume.spec.claim_ref.as_mut()?;
    reference.uid = Uid::default();
    reference.resource_version = Str::default();
    volume.metadata.annotations.insert(RESTORING, "waiting for its turn".into());
    // With this finalizer, a cancelled restore leaves a missing directory and not an empty one.
    volume.metadata.finalizers.push(DIRECTORY.into());
    Some(*volume)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(taken_at: Option<Time>) -> PersistentVolume {
        let standby = StandbyRecord { node: "b".into(), taken_at, ..StandbyRecord::default() };
        let leftovers = vec![Leftover { node: "c".into(), cleanup: Cleanup::RemoveDirectory, generation: 0 }];
        let mut volume = PersistentVolume::default();
        Copies { standby: Some(standby), leftovers, ..Copies::default() }.write_to(&mut volume);
        volume
    }

    #[test]
    fn a_copy_beside_a_claim_is_no_part_of_its_project() {
        let mut saved = PersistentVolumeClaim::default();
        saved.metadata.name = "data".into();
        saved.metadata.labels.insert(PROJECT_LABEL, "shop".into());
        let is_labelled = |name| unbound(&saved, "shop", name).metadata.labels.contains_key(PROJECT_LABEL);
        assert_eq!(["data", "earlier"].map(is_labelled), [true, false]);
    }

    #[test]
    fn a_lost_volume_gives_way_unless_its_standby_is_complete() {
        let claim = PersistentVolumeClaim::default();
        let unfinished = volume(None);
        assert_eq!(abandon(&unfinished, &claim).expect("the finalizer is known").len(), 2);
        let cleanups = remaining_cleanups(&unfinished, &claim, false).expect("no data is lost").expect("a record");
        assert_eq!(cleanups.leftovers, [Leftover { node: "b".into(), cleanup: Cleanup::RemoveStandby, generation: 0 }]);

        let refusal =
            remaining_cleanups(&volume(Some(Time::from_secs(1))), &claim, false).expect_err("it may be newer");
        assert!(refusal.to_string().contains("steer volume promote"), "{refusal}");
        remaining_cleanups(&volume(Some(Time::from_secs(1))), &claim, true).expect("its node has lost that standby");
    }
}
