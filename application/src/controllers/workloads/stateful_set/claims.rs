//! Persistent volume claims of a StatefulSet: one per claim template and ordinal. They are created
//! before the pod and kept after it, so that the next pod of the same name gets its data. Owner
//! references implement the retention policy through garbage collection. Source of the rules:
//! Kubernetes `pkg/controller/statefulset/stateful_set_utils.go`.

use super::{MAX_CHANGES_PER_PASS, StatefulSetPass};
use crate::client::{Part, Write};
use crate::controllers::Outcome;
use crate::controllers::ownership::controller_reference;
use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::{
    Key, Kind, Object, OwnerReference, PersistentVolumeClaim, PersistentVolumeClaimStatus, Pod, PodPhase, Resource,
    StatefulSet,
};

/// Returns the StatefulSets that create a claim of this name.
pub(super) fn sets_of_claim<'a>(claim: &'a Key, snapshot: &'a Snapshot) -> impl Iterator<Item = Key> + 'a {
    let sets = snapshot.in_namespace::<StatefulSet>(&claim.namespace);
    sets.filter(|set| set.has_claim(&claim.name)).map(|set| set.key())
}

impl StatefulSetPass<'_> {
    /// Maintains the claims of all existing pods. Returns whether surplus pods may be deleted.
    pub(super) fn reconcile_claims(&self, outcome: &mut Outcome) -> bool {
        let mut may_delete = true;
        let pods = self.pods.iter().filter(|_| !self.set.spec.volume_claim_templates.is_empty());
        for (ordinal, pod) in pods {
            let is_wanted = self.desired_ordinals().contains(ordinal);
            // A terminating pod that is recreated: its claims are maintained then.
            if is_wanted && pod.metadata.is_deleting() {
                continue;
            }
            if outcome.writes.len() >= MAX_CHANGES_PER_PASS {
                return false;
            }
            may_delete &= self.ensure_claims(*ordinal, Some(pod), outcome) || is_wanted;
        }
        may_delete
    }

    /// Maintains the claims of an ordinal, with or without a pod. Returns whether they are ready
    /// for the pod to be created or deleted.
    pub(super) fn ensure_claims(&self, ordinal: i32, pod: Option<&Pod>, outcome: &mut Outcome) -> bool {
        let mut is_ready = true;
        for template in &self.set.spec.volume_claim_templates {
            let name = self.set.claim_name(&template.metadata.name, ordinal);
            match self.snapshot.get::<PersistentVolumeClaim>(&self.key.namespace, &name) {
                Some(claim) => is_ready &= self.apply_retention(claim, ordinal, pod, outcome),
                // A running pod has its claims, and a surplus one needs none.
                None if pod.is_none_or(|pod| {
                    pod.status.phase == PodPhase::Pending && self.desired_ordinals().contains(&ordinal)
                }) =>
                {
                    self.create_claim(template, ordinal, outcome);
                    is_ready = false;
                }
                None => {}
            }
        }
        is_ready
    }

    fn create_claim(&self, template: &PersistentVolumeClaim, ordinal: i32, outcome: &mut Outcome) {
        let mut claim = PersistentVolumeClaim { status: PersistentVolumeClaimStatus::default(), ..template.clone() };
        let set = self.set;
        let meta = &mut claim.metadata;
        meta.name = set.claim_name(&template.metadata.name, ordinal);
        meta.namespace = self.key.namespace.clone();
        for (key, value) in set.spec.selector.match_labels.iter() {
            meta.labels.insert(key.as_str(), value.clone());
        }
        if set.claims_go_with_set() {
            meta.owner_references.push(controller_reference(&**set));
        }
        let name = &meta.name;
        let set_name = &set.metadata.name;
        let message = format!("create Claim {name} Pod {set_name}-{ordinal} in StatefulSet {set_name} success");
        outcome.why.push(format!("creating claim {name} for pod {set_name}-{ordinal}"));
        let note = self.note("SuccessfulCreate", message);
        outcome.write_with_event(Write::Create(Object::PersistentVolumeClaim(Arc::new(claim))), note);
    }

    /// Sets the owners of a claim according to the retention policy. Returns whether they are
    /// correct and the claim remains available for its next pod.
    fn apply_retention(
        &self,
        claim: &PersistentVolumeClaim,
        ordinal: i32,
        pod: Option<&Pod>,
        outcome: &mut Outcome,
    ) -> bool {
        let set = self.set;
        let meta = &claim.metadata;
        let pod_name = format!("{}-{ordinal}", set.metadata.name);
        let is_former_pod = |owner: &OwnerReference| {
            owner.kind == Kind::Pod.info().kind
                && owner.name == pod_name
                && pod.is_none_or(|pod| pod.metadata.uid != owner.uid)
        };
        let has_stale_owner = meta.owner_references.iter().any(is_former_pod);
        if pod.is_none() && meta.is_deleting() {
            outcome.why.push(format!("claim {} is terminating: pod {pod_name} is waiting for a new one", meta.name));
            return false;
        }
        if has_stale_owner && set.claims_go_with_pods() {
            outcome.why.push(format!("claim {} is deleted along with the scaled-down pod {pod_name}", meta.name));
            return pod.is_some();
        }
        let other = |owner: &&OwnerReference| {
            owner.uid != set.metadata.uid
                && !is_former_pod(owner)
                && pod.is_none_or(|pod| pod.metadata.uid != owner.uid)
        };
        let mut owners: Vec<OwnerReference> = meta.owner_references.iter().filter(other).cloned().collect();
        // Another controller manages it.
        if owners.iter().any(|owner| owner.controller == Some(true)) {
            return true;
        }
        let deleted_with_pod = set.claims_go_with_pods() && !self.desired_ordinals().contains(&ordinal);
        match pod.filter(|_| deleted_with_pod) {
            Some(pod) => owners.push(controller_reference(pod)),
            None if set.claims_go_with_set() => owners.push(controller_reference(&**set)),
            None => {}
        }
        if owners.len() == meta.owner_references.len() && owners.iter().all(|o| meta.owner_references.contains(o)) {
            return true;
        }
        let retention = match owners.last().filter(|owner| owner.controller == Some(true)) {
            Some(owner) => format!("is deleted with {} {}", owner.kind, owner.name),
            None => "is always retained".into(),
        };
        outcome.why.push(format!("claim {} {retention}", meta.name));
        let mut changed = claim.clone();
        changed.metadata.owner_references = owners;
        outcome.writes.push(Write::Update(Object::PersistentVolumeClaim(Arc::new(changed)), Part::Main));
        false
    }
}
