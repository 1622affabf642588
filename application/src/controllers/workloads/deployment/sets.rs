//! Working copies of a Deployment's ReplicaSets: adoption, counts and scaling.

use super::{Rollout, revision};
use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::Note;
use crate::controllers::ownership::controller_reference;
use crate::rollout::bounds;
use std::sync::Arc;
use steersman_domain::selector::Selector;
use steersman_domain::{Deployment, Object, Pod, ReplicaSet, Resource};

/// A ReplicaSet in its current and its desired state.
pub(super) struct Set {
    /// `None`: it must be created.
    before: Option<Arc<ReplicaSet>>,
    pub(super) desired: ReplicaSet,
    /// Event to record after a successful write.
    pub(super) note: Option<Note>,
    /// Marked for deletion; other changes are ignored.
    pub(super) is_surplus: bool,
}

impl Set {
    pub(super) fn existing(set: &Arc<ReplicaSet>) -> Self {
        Set { before: Some(set.clone()), desired: ReplicaSet::clone(set), note: None, is_surplus: false }
    }

    pub(super) fn to_create(set: ReplicaSet) -> Self {
        Set { before: None, desired: set, note: None, is_surplus: false }
    }

    /// Returns the write for the desired state, if it differs.
    pub(super) fn into_write(self) -> Option<(Write, Option<Note>)> {
        let write = match self.before {
            None => Write::Create(Object::ReplicaSet(Arc::new(self.desired))),
            Some(before) if self.is_surplus => {
                let uid = Some(before.metadata.uid.clone());
                let resource_version = Some(before.metadata.resource_version);
                Write::Delete(before.key(), DeleteOptions { uid, resource_version, ..DeleteOptions::default() })
            }
            Some(before) if *before == self.desired => return None,
            Some(_) => Write::Update(Object::ReplicaSet(Arc::new(self.desired)), Part::Main),
        };
        Some((write, self.note))
    }

    /// Returns the desired replicas.
    pub(super) fn replicas(&self) -> i32 {
        self.desired.replicas()
    }

    /// Returns the available pods that will stay: while a ReplicaSet is scaled down, its status may
    /// include pods that are about to be deleted.
    pub(super) fn available(&self) -> i32 {
        self.desired.status.available_replicas.min(self.replicas())
    }

    /// Returns whether the status reflects the current spec. After scaling, its counts may include
    /// deleted pods.
    pub(super) fn is_observed(&self) -> bool {
        self.desired.status.observed_generation >= self.desired.metadata.generation
    }

    pub(super) fn is_active(&self) -> bool {
        self.replicas() > 0
    }
}

impl Rollout<'_> {
    /// Collects the ReplicaSets: adopts matching ones without an owner, and releases those that no
    /// longer match.
    pub(super) fn claim(&mut self, selector: &Selector) {
        let meta = &self.before.metadata;
        let mut sets = Vec::new();
        for set in self.snapshot.controlled::<ReplicaSet>(&meta.uid) {
            if selector.matches(&set.metadata.labels) {
                sets.push(Set::existing(set));
            } else if !meta.is_deleting() {
                let mut released = ReplicaSet::clone(set);
                released.metadata.owner_references.retain(|o| o.uid != meta.uid);
                self.outcome.why.push(format!("{} no longer matches the selector: released", set.metadata.name));
                self.outcome.writes.push(Write::Update(Object::ReplicaSet(Arc::new(released)), Part::Main));
            }
        }
        if !meta.is_deleting() {
            for set in self.snapshot.unmanaged::<ReplicaSet>(&meta.namespace) {
                if !set.metadata.is_deleting() && selector.matches(&set.metadata.labels) {
                    let mut adopted = Set::existing(set);
                    adopted.desired.metadata.owner_references.push(controller_reference(&**self.before));
                    self.outcome.why.push(format!("{} matches the selector: adopted", set.metadata.name));
                    sets.push(adopted);
                }
            }
        }
        sets.sort_by(|a, b| age(&a.desired).cmp(&age(&b.desired)));
        self.sets = sets;
    }

    /// Finds the ReplicaSet with the current template; if there are several, the oldest.
    pub(super) fn find_new(&mut self) {
        let template = &self.deployment.spec.template;
        self.new = self.sets.iter().position(|set| revision::same_template(&set.desired.spec.template, template));
    }

    /// Returns the indexes of all other ReplicaSets, oldest first.
    pub(super) fn old(&self) -> Vec<usize> {
        (0..self.sets.len()).filter(|at| Some(*at) != self.new).collect()
    }

    /// Returns the desired replicas of all ReplicaSets.
    pub(super) fn total(&self) -> i32 {
        self.sets.iter().map(Set::replicas).fold(0, i32::saturating_add)
    }

    /// Returns the pods that count against the surge: desired ones, and surplus ones that still
    /// exist. The status alone does not suffice, because it lacks pods that are just being created.
    pub(super) fn surge_total(&self) -> i32 {
        let active_pods = |set: &Set| {
            let pods = self.snapshot.controlled::<Pod>(&set.desired.metadata.uid);
            i32::try_from(pods.filter(|pod| pod.is_active()).count()).unwrap_or(i32::MAX)
        };
        self.sets.iter().map(|set| set.replicas().max(active_pods(set))).fold(0, i32::saturating_add)
    }

    /// Returns a ReplicaSet, except that at index `except`, whose controller may not have observed its
    /// latest replicas.
    pub(super) fn unobserved(&self, except: Option<usize>) -> Option<&Set> {
        let others = self.sets.iter().enumerate().filter(|(at, _)| Some(*at) != except);
        others.map(|(_, set)| set).find(|set| !set.is_observed())
    }

    /// Scales a ReplicaSet and prepares the event. Returns whether the number changed. The
    /// annotations store the replicas of the Deployment at that time, which distinguishes later
    /// scaling from a rollout.
    pub(super) fn scale_to(&mut self, at: usize, replicas: i32) -> bool {
        let wanted = self.deployment.replicas();
        let max = bounds::max_total(&self.deployment);
        let Some(set) = self.sets.get_mut(at) else { return false };
        revision::set_replicas(&mut set.desired.metadata, wanted, max);
        let from = set.desired.replicas();
        if from == replicas {
            return false;
        }
        set.desired.spec.replicas = Some(replicas);
        let name = set.desired.metadata.name.clone();
        let direction = if replicas > from { "up" } else { "down" };
        // A ReplicaSet may be scaled twice in one pass (unhealthy pods first); the event covers
        // both.
        let start = set.before.as_ref().map_or(0, |before| before.replicas());
        let message = format!("Scaled {direction} replica set {name} from {start} to {replicas}");
        let note = self.note("ScalingReplicaSet", message);
        self.explain(format!("scaling {name} {direction} from {from} to {replicas}"));
        if let Some(set) = self.sets.get_mut(at) {
            set.note = Some(note);
        }
        true
    }

    /// Deletes old ReplicaSets without pods beyond the history limit, lowest revision first.
    pub(super) fn clean_up(&mut self) {
        let Some(limit) = history_limit(&self.deployment) else { return };
        let mut old = self.old();
        old.retain(|&at| !self.sets[at].desired.metadata.is_deleting());
        let surplus = old.len().saturating_sub(limit);
        old.sort_by_key(|&at| revision::of(&self.sets[at].desired.metadata));
        for at in old.into_iter().take(surplus) {
            let set = &mut self.sets[at];
            let status = &set.desired.status;
            let is_idle = status.replicas.0 == 0 && set.desired.replicas() == 0;
            if is_idle && set.desired.metadata.generation <= status.observed_generation {
                set.is_surplus = true;
                let name = set.desired.metadata.name.clone();
                self.explain(format!("{name} exceeds the revision history limit of {limit}: deleted"));
            }
        }
    }
}

fn age(set: &ReplicaSet) -> impl Ord {
    let meta = &set.metadata;
    (meta.creation_timestamp.is_none(), meta.creation_timestamp, meta.name.clone())
}

/// Returns how many old ReplicaSets are kept; `None`: all.
fn history_limit(deployment: &Deployment) -> Option<usize> {
    match deployment.spec.revision_history_limit {
        None => Some(10),
        Some(i32::MAX) => None,
        Some(limit) => Some(usize::try_from(limit).unwrap_or(0)),
    }
}
