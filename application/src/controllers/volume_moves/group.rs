//! The volumes of a node that share pods. A pod needs all of its volumes on one node and of one moment, so every decision
//! is about such a group.

use crate::client::{Part, Write};
use crate::controllers::Note;
use crate::snapshot::Snapshot;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::volume_copies::{Cleanup, Copies, Leftover, MOVE_TO, PROMOTE, Stage, StandbyRecord};
use steersman_domain::volume_settings::{Setting, VolumeSettings};
use steersman_domain::{Key, Object, PersistentVolume, PersistentVolumeClaim, Pod, Resource, StorageClass, Str};

/// One volume of a group.
pub(super) struct Member<'a> {
    pub(super) volume: &'a Arc<PersistentVolume>,
    pub(super) claim: Option<&'a Arc<PersistentVolumeClaim>>,
    pub(super) settings: VolumeSettings,
    /// The record, which the decision changes.
    pub(super) copies: Copies,
}

/// Volumes that move together, with their pods.
pub(super) struct Group<'a> {
    /// The node of the volumes.
    pub(super) node: Str,
    /// The volumes, in the order of their names. There is at least one.
    pub(super) members: Vec<Member<'a>>,
    /// The pods with one of the claims, on any node or on none. One that has ended counts only while it is being deleted:
    /// a drained node keeps it until the volumes have left, and so it stands in for its replacement.
    pub(super) pods: Vec<&'a Arc<Pod>>,
}

fn claim_of<'a>(snapshot: &'a Snapshot, volume: &PersistentVolume) -> Option<&'a Arc<PersistentVolumeClaim>> {
    let reference = volume.spec.claim_ref.as_ref()?;
    let claim = snapshot.get::<PersistentVolumeClaim>(&reference.namespace, &reference.name)?;
    volume.belongs_to(claim).then_some(claim)
}

/// Returns whether a claim ends with its pod.
pub(super) fn is_ephemeral(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.controller().is_some_and(|owner| owner.kind == "Pod")
}

/// Returns whether a pod's node stops it in time after losing its connection.
pub(super) fn is_fenced(pod: &Pod) -> bool {
    pod.is_unique() && pod.patience().is_some()
}

/// Returns the settings that apply to a volume. A volume that will not be used again needs no standby.
pub(in crate::controllers) fn settings(snapshot: &Snapshot, volume: &PersistentVolume) -> VolumeSettings {
    let claim = claim_of(snapshot, volume).filter(|claim| !is_ephemeral(claim));
    let Some(claim) = claim else { return VolumeSettings::default() };
    let class = snapshot.get::<StorageClass>("", claim.class());
    let mut settings = VolumeSettings::of(claim, class.map(|class| &**class));
    // Parameters change only by a new class of the same name. The gap between the two must not cost the standbys.
    if class.is_none() && !claim.metadata.annotations.contains_key(Setting::Standby.annotation()) {
        settings.standby = Copies::of(volume).and_then(|copies| copies.interval());
    }
    settings
}

/// Returns the local volumes of a pod that its replacement would use too.
pub(super) fn local_volumes<'a>(snapshot: &'a Snapshot, pod: &Pod) -> Vec<&'a Arc<PersistentVolume>> {
    pod.claims()
        .filter(|(volume, _)| volume.ephemeral.is_none())
        .filter_map(|(_, name)| snapshot.get::<PersistentVolumeClaim>(&pod.metadata.namespace, &name))
        .filter_map(|claim| snapshot.get::<PersistentVolume>("", &claim.spec.volume_name))
        .filter(|volume| volume.made_by().is_some())
        .collect()
}

fn pods_of<'a>(snapshot: &'a Snapshot, volume: &PersistentVolume) -> Vec<&'a Arc<Pod>> {
    let Some(claim) = claim_of(snapshot, volume) else { return Vec::new() };
    let pods = snapshot.pods_with(&claim.metadata.namespace, &claim.metadata.name);
    pods.filter(|pod| !pod.is_terminal() || pod.metadata.is_deleting()).collect()
}

/// Returns the volumes that shared pods with an unused volume, and are unused as well. They stay together between two
/// pods, and while a workload is scaled to zero.
fn former_companions<'a>(snapshot: &'a Snapshot, volume: &PersistentVolume) -> Vec<&'a Arc<PersistentVolume>> {
    let mut companions = Vec::new();
    for name in Copies::of(volume).unwrap_or_default().group {
        if let Some(other) = snapshot.get::<PersistentVolume>("", &name)
            && Copies::of(other).is_some_and(|copies| copies.group.contains(&volume.metadata.name))
            && claim_of(snapshot, volume).is_some()
            && claim_of(snapshot, other).is_some()
            && pods_of(snapshot, other).is_empty()
        {
            companions.push(other);
        }
    }
    companions
}

impl<'a> Group<'a> {
    /// Returns the group of a volume.
    pub(super) fn of(snapshot: &'a Snapshot, volume: &'a Arc<PersistentVolume>) -> Self {
        let mut volumes = BTreeMap::new();
        let mut pods = BTreeMap::new();
        let mut open = vec![volume];
        while let Some(next) = open.pop() {
            if next.made_by() != volume.made_by() || volumes.insert(&next.metadata.name, next).is_some() {
                continue;
            }
            let users = pods_of(snapshot, next);
            if users.is_empty() {
                open.extend(former_companions(snapshot, next));
            }
            for pod in users {
                if pods.insert(&pod.metadata.name, pod).is_none() {
                    open.extend(local_volumes(snapshot, pod));
                }
            }
        }
        Group {
            node: volume.made_by().cloned().unwrap_or_default(),
            members: volumes.into_values().map(|volume| Member::of(snapshot, volume)).collect(),
            pods: pods.into_values().collect(),
        }
    }

    /// Returns the key under which the group is reconciled.
    pub(super) fn key(&self) -> Key {
        self.members[0].volume.key()
    }

    /// Returns the stage that all volumes have. A group that has changed, or was written in part, starts again.
    pub(super) fn stage(&self) -> Stage {
        let first = self.members[0].copies.stage;
        if self.members.iter().all(|member| member.copies.stage == first) { first } else { Stage::Settled }
    }

    pub(super) fn set_stage(&mut self, stage: Stage) {
        for member in &mut self.members {
            member.copies.stage = stage;
        }
    }

    /// Returns the value of an annotation of any of the volumes.
    pub(super) fn annotation(&self, name: &str) -> Option<&'a Str> {
        self.members.iter().find_map(|member| member.volume.metadata.annotations.get(name))
    }

    /// Returns the pods that may be using the volumes.
    pub(super) fn pods_on_node(&self) -> Vec<&'a Arc<Pod>> {
        self.pods.iter().copied().filter(|pod| pod.spec.node_name == self.node && !pod.is_terminal()).collect()
    }

    /// Returns whether a pod waits for a node, or has ended and is about to be replaced.
    pub(super) fn has_waiting_pod(&self) -> bool {
        self.pods.iter().any(|pod| pod.is_terminal() || pod.spec.node_name.is_empty() && !pod.metadata.is_deleting())
    }
}

impl<'a> Member<'a> {
    fn of(snapshot: &'a Snapshot, volume: &'a Arc<PersistentVolume>) -> Self {
        Member {
            volume,
            claim: claim_of(snapshot, volume),
            settings: settings(snapshot, volume),
            copies: Copies::of(volume).unwrap_or_default(),
        }
    }

    /// Returns the name by which users know the volume.
    pub(super) fn title(&self) -> String {
        match self.claim {
            Some(claim) => format!("claim {}", claim.metadata.name),
            None => format!("volume {}", self.volume.metadata.name),
        }
    }

    /// Has a node remove a standby.
    pub(super) fn discard(&mut self, standby: Option<StandbyRecord>) {
        let generation = self.copies.generation;
        let leftover =
            standby.map(|standby| Leftover { node: standby.node, cleanup: Cleanup::RemoveStandby, generation });
        self.copies.leftovers.extend(leftover);
    }

    /// Returns the write of the record into `changed`, a copy of the volume, if anything differs from the stored volume.
    pub(super) fn write(&self, mut changed: PersistentVolume, ends_request: bool) -> Option<Write> {
        if ends_request {
            changed.metadata.annotations.remove(MOVE_TO);
            changed.metadata.annotations.remove(PROMOTE);
        }
        self.copies.clone().write_to(&mut changed);
        (changed != **self.volume).then(|| Write::Update(Object::PersistentVolume(Arc::new(changed)), Part::Main))
    }

    /// Returns an Event about the claim, or about a volume without one.
    pub(super) fn note(&self, is_warning: bool, reason: &'static str, message: String) -> Note {
        match self.claim {
            Some(claim) => Note { about: claim.key(), uid: claim.metadata.uid.clone(), is_warning, reason, message },
            None => {
                let uid = self.volume.metadata.uid.clone();
                Note { about: self.volume.key(), uid, is_warning, reason, message }
            }
        }
    }
}
