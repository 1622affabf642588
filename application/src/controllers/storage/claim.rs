//! Reconciles a persistent volume claim.

use super::{Storage, clone, note};
use crate::claims::source::{CLONE_OF, awaited_original, being_copied_to, creator, local_source};
use crate::client::{Part, Write};
use crate::controllers::{Moment, Outcome};
use crate::snapshot::Snapshot;
use crate::storage::{MatchingVolumes, ProvisioningMethod, SELECTED_NODE, bound, is_possible, is_settled, taken};
use std::sync::Arc;
use steersman_domain::csi::{CsiSource, field, set_field};
use steersman_domain::meta::condition;
use steersman_domain::volume_copies::Copies;
use steersman_domain::{
    CLAIM_PROTECTION, LOCAL_PROVISIONER, Node, Object, PersistentVolume, PersistentVolumeClaim,
    PersistentVolumeClaimStatus, Pod, Quantity, Resource, StorageClass, Str, Time, default_class,
};

/// Maximum number of unsuitable volumes named for a pending claim.
const MAX_NAMED_VOLUMES: usize = 5;

/// The annotation by which a resizer marks a volume that has grown without its file system.
const SIZE_OF_FILE_SYSTEM: &str = "volume.alpha.kubernetes.io/pre-resize-capacity";

type Claim = Arc<PersistentVolumeClaim>;

fn update_claim(claim: PersistentVolumeClaim, part: Part) -> Write {
    Write::Update(Object::PersistentVolumeClaim(Arc::new(claim)), part)
}

fn update_volume(volume: PersistentVolume) -> Write {
    Write::Update(Object::PersistentVolume(Arc::new(volume)), Part::Main)
}

impl Storage {
    pub(super) fn reconcile_claim(&mut self, snapshot: &Snapshot, claim: &Claim, _: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        if claim.metadata.is_deleting() {
            finalize(snapshot, claim, &mut outcome);
        } else if is_settled(claim) {
            match stranded(snapshot, claim) {
                Some(message) => self.record_event(claim, true, "VolumeUnreachable", message, &mut outcome),
                None => drop(self.last_events.remove(&claim.key())),
            }
            sync_bound(snapshot, claim, &mut outcome);
        } else {
            self.find_volume(snapshot, claim, &mut outcome);
        }
        outcome
    }

    /// Records an event about a claim, once.
    fn record_event(
        &mut self,
        claim: &Claim,
        is_warning: bool,
        reason: &'static str,
        message: String,
        outcome: &mut Outcome,
    ) {
        outcome.why.push(message.clone());
        let key = claim.key();
        if self.last_events.get(&key) != Some(&message) {
            self.last_events.insert(key.clone(), message.clone());
            outcome.notes.push(note(key, claim.metadata.uid.clone(), is_warning, reason, message));
        }
    }

    /// Finds a volume for an unbound claim.
    fn find_volume(&mut self, snapshot: &Snapshot, claim: &Claim, outcome: &mut Outcome) {
        let meta = &claim.metadata;
        // Assigned before a crash, or in a write that is not observed yet.
        if let Some(volume) = snapshot.volumes_of(&meta.namespace, &meta.name).find(|v| v.belongs_to(claim)) {
            return self.bind_reserved(volume, claim, outcome);
        }
        if !claim.spec.volume_name.is_empty() {
            return self.bind_named(snapshot, claim, outcome);
        }
        if claim.spec.storage_class_name.is_none()
            && let Some(class) = default_class(snapshot.all::<StorageClass>())
        {
            let mut defaulted = PersistentVolumeClaim::clone(claim);
            defaulted.spec.storage_class_name = Some(class.metadata.name.clone());
            outcome.why.push(format!("no storage class set: using the default, {}", class.metadata.name));
            outcome.writes.push(update_claim(defaulted, Part::Main));
            return;
        }
        self.bind_any(snapshot, claim, outcome);
    }

    /// Binds the claim to the volume that is reserved for it, once that has its data.
    fn bind_reserved(&mut self, volume: &PersistentVolume, claim: &Claim, outcome: &mut Outcome) {
        if let Some(original) = awaited_original(volume) {
            let node = volume.made_by().map_or("", Str::as_str);
            let message = format!("waiting for node {node} to copy volume {original}");
            return self.record_event(claim, false, "Cloning", message, outcome);
        }
        outcome.why.push(format!("volume {} is reserved for this claim", volume.metadata.name));
        if volume.metadata.annotations.contains_key(CLONE_OF) {
            outcome.writes.push(clone::finish(volume));
        } else {
            outcome.writes.push(update_claim(bound(claim, &volume.metadata.name), Part::Main));
        }
    }

    /// Binds the claim to the volume that it names.
    fn bind_named(&mut self, snapshot: &Snapshot, claim: &Claim, outcome: &mut Outcome) {
        let name = &claim.spec.volume_name;
        let Some(volume) = snapshot.get::<PersistentVolume>("", name) else {
            return self.record_event(
                claim,
                true,
                "FailedBinding",
                format!("waiting for volume {name:?}, which does not exist"),
                outcome,
            );
        };
        if volume.spec.claim_ref.is_some() && !volume.is_for(claim) {
            return self.record_event(
                claim,
                true,
                "FailedBinding",
                format!("volume {name:?} already bound to a different claim."),
                outcome,
            );
        }
        match volume.lacks(claim) {
            Some(reason) => {
                let message = format!("Cannot bind to requested volume {name:?}: it {reason}");
                self.record_event(claim, true, "VolumeMismatch", message, outcome);
            }
            None => self.assign(volume, claim, outcome),
        }
    }

    fn assign(&mut self, volume: &Arc<PersistentVolume>, claim: &Claim, outcome: &mut Outcome) {
        outcome.why.push(format!("binding to volume {}", volume.metadata.name));
        self.assigned.1.insert(volume.metadata.name.clone());
        outcome.writes.push(update_volume(taken(volume, claim)));
    }

    /// Binds the claim to any suitable volume.
    fn bind_any(&mut self, snapshot: &Snapshot, claim: &Claim, outcome: &mut Outcome) {
        let meta = &claim.metadata;
        let class = snapshot.get::<StorageClass>("", claim.class());
        let prebound = snapshot.volumes_of(&meta.namespace, &meta.name);
        let suitable = MatchingVolumes::of(claim, prebound.chain(snapshot.volumes_of("", "")));
        if suitable.is_empty()
            && let Some(class) = class
            && let Some(source) = local_source(claim, class)
        {
            return match clone::begin(snapshot, claim, class, source) {
                Ok(write) => {
                    outcome.why.push("provisioning a volume on the node of its source".into());
                    outcome.writes.push(write);
                }
                Err(error) => self.record_event(claim, true, "ProvisioningFailed", error.to_string(), outcome),
            };
        }
        let is_prebound = |volume: &PersistentVolume| volume.is_for(claim);
        let waits = class.is_some_and(|class| class.waits_for_consumer()) && suitable.best(is_prebound).is_none();
        if waits
            && let Some(class) = class
            && let Some(selected) = meta.annotations.get(SELECTED_NODE)
        {
            return self.provision_on_selected(snapshot, claim, class, selected, outcome);
        }
        // A pod that was created with a node name has bypassed the scheduler.
        let pods = || snapshot.pods_with(&meta.namespace, &meta.name).filter(|pod| pod.is_active());
        let node = pods().find(|pod| !pod.spec.node_name.is_empty()).map(|pod| &pod.spec.node_name);
        let node = node.filter(|_| waits).map(|name| snapshot.get::<Node>("", name));
        if waits && node.is_none() {
            let message = match pods().next() {
                Some(pod) => format!("waiting for pod {} to be scheduled", pod.metadata.name),
                None => "waiting for first consumer to be created before binding".into(),
            };
            return self.record_event(claim, false, "WaitForFirstConsumer", message, outcome);
        }
        let node = node.flatten();
        let is_unassigned = |volume: &PersistentVolume| !self.assigned.1.contains(&volume.metadata.name);
        let found = match node {
            Some(node) => suitable.on((&node.metadata.name, &node.metadata.labels), is_unassigned),
            None => suitable.best(is_unassigned),
        };
        match (found, class) {
            (Some(volume), _) => self.assign(&volume.clone(), claim, outcome),
            (None, Some(class)) => self.provision(snapshot, claim, class, node, outcome),
            (None, None) => {
                let classes =
                    || snapshot.all::<StorageClass>().map(|class| class.metadata.name.as_str()).collect::<Vec<_>>();
                let message = match claim.class() {
                    "" => "no persistent volumes available for this claim and no storage class is set".into(),
                    class => {
                        format!("storageclass.storage.k8s.io {class:?} not found: existing classes are {:?}", classes())
                    }
                };
                let reason = if claim.class().is_empty() { "FailedBinding" } else { "ProvisioningFailed" };
                self.record_event(
                    claim,
                    true,
                    reason,
                    format!("{message}{}", mismatch_reasons(snapshot, claim)),
                    outcome,
                );
            }
        }
    }

    /// Provisions a volume on the node that a scheduler has selected. It has found no existing volume for the claim, and
    /// may have planned the free ones for others. If the node cannot create one, the removal of the annotation tells the
    /// scheduler to select again.
    fn provision_on_selected(
        &mut self,
        snapshot: &Snapshot,
        claim: &Claim,
        class: &StorageClass,
        selected: &Str,
        outcome: &mut Outcome,
    ) {
        let obstacle = match snapshot.get::<Node>("", selected) {
            Some(node) if is_possible(claim, class, node) => {
                return self.provision(snapshot, claim, class, Some(node), outcome);
            }
            Some(_) => format!("cannot provision a volume of the class {} for this claim", class.metadata.name),
            None => "does not exist".to_owned(),
        };
        let mut unselected = PersistentVolumeClaim::clone(claim);
        unselected.metadata.annotations.remove(SELECTED_NODE);
        outcome.writes.push(update_claim(unselected, Part::Main));
        let message = format!("the selected node {selected} {obstacle}");
        self.record_event(claim, true, "ProvisioningFailed", message, outcome);
    }

    /// Provisions a volume for the claim, as its storage class defines.
    fn provision(
        &mut self,
        snapshot: &Snapshot,
        claim: &Claim,
        class: &StorageClass,
        node: Option<&Arc<Node>>,
        outcome: &mut Outcome,
    ) {
        let local = class.provisioner == LOCAL_PROVISIONER;
        let node = node.cloned().or_else(|| if local { least_used_node(snapshot, claim, class) } else { None });
        match ProvisioningMethod::of(claim, class, node.as_deref()) {
            Some(ProvisioningMethod::Made(volume)) => {
                outcome.why.push(format!("provisioning volume {} for it", volume.metadata.name));
                outcome.writes.push(Write::Create(Object::PersistentVolume(Arc::new(*volume))));
            }
            Some(ProvisioningMethod::Asked(annotated)) => {
                if *annotated != **claim {
                    outcome.writes.push(update_claim(*annotated, Part::Main));
                }
                let message = format!(
                    "Waiting for a volume to be created either by the external provisioner '{}' or manually by the system \
                     administrator. If volume creation is delayed, please verify that the provisioner is running and \
                     correctly registered.",
                    creator(claim, class)
                );
                self.record_event(claim, false, "ExternalProvisioning", message, outcome);
            }
            None => {
                let name = &class.metadata.name;
                let message = match local {
                    true => format!("no node can provision a volume of the class {name}"),
                    false => format!(
                        "no suitable volume of the class {name} is available, and the class does not \
                        provision any"
                    ),
                };
                self.record_event(
                    claim,
                    true,
                    "FailedBinding",
                    format!("{message}{}", mismatch_reasons(snapshot, claim)),
                    outcome,
                );
            }
        }
    }
}

/// Returns why the available volumes do not suit a claim.
fn mismatch_reasons(snapshot: &Snapshot, claim: &Claim) -> String {
    if let Some(source) = claim.spec.source() {
        return format!(" (a claim that is populated from {source} can bind only to a volume reserved for that claim)");
    }
    let free = snapshot.volumes_of("", "");
    let lacking = free.filter_map(|v| Some(format!("{} {}", v.metadata.name, v.lacks(claim)?)));
    let named: Vec<String> = lacking.take(MAX_NAMED_VOLUMES).collect();
    if named.is_empty() { String::new() } else { format!(" ({})", named.join("; ")) }
}

/// Returns the node with the fewest volumes among those that can provision one.
fn least_used_node(snapshot: &Snapshot, claim: &Claim, class: &StorageClass) -> Option<Arc<Node>> {
    let can_provision = |node: &&Arc<Node>| {
        node.is_ready()
            && !node.spec.unschedulable
            && node.spec.taints.iter().all(|taint| taint.effect == "PreferNoSchedule")
            && is_possible(claim, class, node)
    };
    let volumes = |node: &Node| {
        snapshot.all::<PersistentVolume>().filter(|volume| volume.made_by() == Some(&node.metadata.name)).count()
    };
    snapshot.all::<Node>().filter(can_provision).min_by_key(|node| (volumes(node), node.metadata.name.clone())).cloned()
}

/// Returns when a node became unreachable, if it is.
pub(super) fn unreachable_since(node: &Node) -> Option<Time> {
    condition(&node.status.conditions, "Ready").filter(|ready| ready.status == "Unknown")?.last_transition_time
}

/// Explains a claim whose directory is on a lost node.
fn stranded(snapshot: &Snapshot, claim: &Claim) -> Option<String> {
    let volume = snapshot.get::<PersistentVolume>("", &claim.spec.volume_name)?;
    let name = volume.made_by()?;
    // A pod on an unreachable node keeps the claim for as long as that node exists.
    let (state, to_delete) = match snapshot.get::<Node>("", name) {
        Some(node) => (format!("has been unreachable since {}", unreachable_since(node)?), "the node and the claim"),
        None => ("was deleted".to_owned(), "the claim"),
    };
    let namespace = &claim.metadata.namespace;
    let claim = &claim.metadata.name;
    // Deleting the claim would delete its standby too.
    if let Some(standby) = Copies::of(volume).and_then(|copies| copies.standby).filter(|it| it.taken_at.is_some()) {
        return Some(format!(
            "The latest data of claim {claim} is on node {name}, which {state}. Start it, or promote the standby on \
             node {} with `steer volume promote {claim} -n {namespace}`",
            standby.node
        ));
    }
    Some(format!(
        "The data of claim {claim} is only on node {name}, which {state}. Start it, or delete {to_delete} to start \
         with an empty volume"
    ))
}

/// Keeps a bound claim consistent with its volume.
fn sync_bound(snapshot: &Snapshot, claim: &Claim, outcome: &mut Outcome) {
    let name = &claim.spec.volume_name;
    let lost = |message: &str, outcome: &mut Outcome| {
        outcome.why.push(message.into());
        if claim.status.phase != "Lost" {
            let mut changed = PersistentVolumeClaim::clone(claim);
            changed.status.phase = "Lost".into();
            let key = claim.key();
            let uid = claim.metadata.uid.clone();
            outcome.write_with_event(
                update_claim(changed, Part::Status),
                note(key, uid, true, "ClaimLost", message.into()),
            );
        }
    };
    let Some(volume) = snapshot.get::<PersistentVolume>("", name) else {
        return lost("Bound claim has lost its PersistentVolume. Data on the volume is lost!", outcome);
    };
    if !volume.belongs_to(claim) {
        if volume.spec.claim_ref.is_some() && !volume.is_for(claim) {
            return lost("Two claims are bound to the same volume, this one is bound incorrectly", outcome);
        }
        outcome.why.push(format!("volume {name} exists again, so the claim is bound to it again"));
        outcome.writes.push(update_volume(taken(volume, claim)));
        return;
    }
    if claim.size() > volume.size() && volume.made_by().is_some() {
        let mut grown = PersistentVolume::clone(volume);
        grown.spec.capacity = claim.spec.resources.requests.clone();
        outcome.why.push(format!("expanded together with volume {name}"));
        outcome.writes.push(update_volume(grown));
        return;
    }
    outcome.why.push(format!("bound to volume {name}"));
    // The resizer of a driver and the node report a new size, once the file system has it too.
    if claim.status.phase == "Bound" && CsiSource::of(volume).is_some() {
        return;
    }
    let mut status = PersistentVolumeClaimStatus {
        phase: "Bound".into(),
        access_modes: volume.spec.access_modes.clone(),
        capacity: volume.spec.capacity.clone(),
        ..claim.status.clone()
    };
    if let Some(size) = volume.metadata.annotations.get(SIZE_OF_FILE_SYSTEM).and_then(|size| Quantity::parse(size).ok())
    {
        status.capacity.insert("storage", size);
    }
    let attributes: Str = field(&volume.spec.extra, "volumeAttributesClassName");
    if !attributes.is_empty() {
        set_field(&mut status.extra, "currentVolumeAttributesClassName", &attributes);
    }
    if status == claim.status {
        return;
    }
    let is_newly_bound = claim.status.phase != "Bound";
    let write = update_claim(PersistentVolumeClaim { status, ..PersistentVolumeClaim::clone(claim) }, Part::Status);
    match volume.made_by().filter(|_| is_newly_bound) {
        None => outcome.writes.push(write),
        Some(node) => {
            let message =
                format!("Successfully provisioned volume {name}: a directory on node {node}, without a size limit");
            let key = claim.key();
            let uid = claim.metadata.uid.clone();
            outcome.write_with_event(write, note(key, uid, false, "ProvisioningSucceeded", message));
        }
    }
}

/// Returns whether a pod keeps a terminating claim.
fn keeps_claim(pod: &Pod, claim: &Str) -> bool {
    // A pod without a node cannot start any more: terminating claims are never mounted.
    if pod.spec.node_name.is_empty() {
        return false;
    }
    // In a foreground deletion, a pod that has ended waits for the claims of its ephemeral volumes.
    let has_ended = pod.metadata.is_deleting() && pod.metadata.deletion_grace_period_seconds == Some(0);
    !has_ended || pod.claims().any(|(volume, name)| name == *claim && volume.ephemeral.is_none())
}

/// Removes the finalizer of a terminating claim when no pod on a node uses it, and no node copies it.
fn finalize(snapshot: &Snapshot, claim: &Claim, outcome: &mut Outcome) {
    let meta = &claim.metadata;
    if !meta.has_finalizer(CLAIM_PROTECTION) {
        return;
    }
    let user = snapshot.pods_with(&meta.namespace, &meta.name).find(|pod| keeps_claim(pod, &meta.name));
    if let Some(pod) = user {
        outcome.why.push(format!("terminating, but still used by pod {}", pod.metadata.name));
        return;
    }
    if let Some(copy) = being_copied_to(snapshot, &claim.key()) {
        outcome.why.push(format!("terminating, but still being copied to claim {copy}"));
        return;
    }
    outcome.why.push("terminating, and no longer used by any pod".into());
    let mut free = PersistentVolumeClaim::clone(claim);
    free.metadata.finalizers.retain(|finalizer| finalizer != CLAIM_PROTECTION);
    outcome.writes.push(update_claim(free, Part::Main));
}
